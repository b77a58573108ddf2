/**
 * Each adapter and its reference implementation get the same random calls, most of them without waiting for earlier ones. All
 * results must be equal. The keys are in three regions.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { AbstractLevel } from 'abstract-level';
import { ClassicLevel } from 'classic-level';
import { MemoryStore, type SessionData } from 'express-session';
import { Keyv } from 'keyv';
import { createStorage, type Storage } from 'unstorage';
import { expect, onTestFinished, test } from 'vitest';
import { BraidStore } from '../../../src/adapters/express-session.ts';
import { KeyvBraid } from '../../../src/adapters/keyv.ts';
import { BraidLevel } from '../../../src/adapters/level/index.ts';
import { braidDriver } from '../../../src/adapters/unstorage.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import { forSeeds, seedsOf } from '../../support/replay.ts';
import { HOUR_MS, type Setting, splitAt } from './setting.ts';

const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];
const CALLS_PER_SEED = 150;

interface Input {
  readonly key: string;
  readonly keys: string[];
  readonly value: string;
  readonly flag: boolean;
}

type Calls = Record<string, (input: Input) => Promise<unknown>>;

function drawInput(rng: Rng, value: string): Input {
  const keys = Array.from({ length: 1 + rng.below(4) }, () => rng.pick(KEYS));
  return { key: rng.pick(KEYS), keys, value, flag: rng.chance(0.5) };
}

async function play(calls: Calls, seed: number, isSerial: boolean): Promise<object[]> {
  const rng = createRng(seed);
  // Writes are drawn more often, so that most reads find something.
  const names = Object.keys(calls).flatMap((name) => (/^(set|put|batch)/.test(name) ? [name, name, name] : [name]));
  const results: Promise<object>[] = [];
  await calls['clear']?.(drawInput(rng, ''));
  for (let i = 0; i < CALLS_PER_SEED; i++) {
    const [name, input] = [rng.pick(names), drawInput(rng, `v${i}`)];
    results.push((calls[name] as Calls[string])(input).then((result) => ({ name, input, result })));
    // Keyv passes a set to its store one microtask later than other calls.
    await Promise.resolve();
    if (rng.chance(0.15) || isSerial) {
      await results.at(-1);
    }
  }
  return Promise.all(results);
}

/** The reference gets one call at a time, because classic-level's thread pool would make its results vary between runs. */
const compare = (adapter: Calls, reference: Calls): Promise<void> =>
  forSeeds(seedsOf(3), async (seed) => {
    expect(await play(adapter, seed, false)).toEqual(await play(reference, seed, true));
  });

const levelCalls = (level: AbstractLevel<string | Uint8Array>): Calls => ({
  put: ({ key, value }) => level.put(key, value),
  del: ({ key }) => level.del(key),
  batch: ({ key: deleted, keys, value }) =>
    level.batch(keys.map((key) => (key === deleted ? { type: 'del', key } : { type: 'put', key, value }))),
  get: ({ key }) => level.get(key),
  has: ({ key }) => level.has(key),
  getMany: ({ keys }) => level.getMany(keys),
  hasMany: ({ keys }) => level.hasMany(keys),
  iterator: ({ key, flag }) => level.iterator({ lte: key, reverse: flag }).all(),
  clear: () => level.clear(),
  clearRange: ({ key, flag }) => level.clear({ gt: key, limit: flag ? 1 : -1 }),
  async snapshot({ keys }) {
    await using snapshot = level.snapshot();
    return [await level.getMany(keys, { snapshot }), await level.iterator({ snapshot }).all()];
  },
});

const keyvCalls = (cache: Keyv): Calls => ({
  set: ({ key, value, flag }) => cache.set(key, value, flag ? HOUR_MS + 1 : undefined),
  setMany: ({ keys, value }) => cache.setMany(keys.map((key, i) => ({ key, value: `${value}.${i}` }))),
  delete: ({ key }) => cache.delete(key),
  deleteMany: ({ keys }) => cache.deleteMany(keys),
  get: ({ key }) => cache.get(key),
  getMany: ({ keys }) => cache.getMany(keys),
  has: ({ key }) => cache.has(key),
  hasMany: ({ keys }) => cache.hasMany(keys),
  clear: () => cache.clear(),
});

const storageCalls = (storage: Storage): Calls => ({
  setItem: ({ key, value, flag }) => storage.setItem(key, { value }, flag ? { ttl: 3600.5 } : {}),
  setItems: ({ keys, value }) => storage.setItems(keys.map((key, i) => ({ key, value: `${value}.${i}` }))),
  removeItem: ({ key }) => storage.removeItem(key),
  getItem: ({ key }) => storage.getItem(key),
  getItems: ({ keys }) => storage.getItems(keys),
  hasItem: ({ key }) => storage.hasItem(key),
  getKeys: async () => (await storage.getKeys()).toSorted(),
  clear: () => storage.clear(),
});

function sessionCalls(store: MemoryStore, nowMs: number): Calls {
  const sessionOf = ({ keys, value }: Input): SessionData => {
    // A quarter of the cookies have expired.
    const originalMaxAge = (keys.length - 1.5) * HOUR_MS;
    return { cookie: { originalMaxAge, expires: new Date(nowMs + originalMaxAge) }, user: value };
  };
  return {
    set: (input) => promisify(store.set.bind(store))(input.key, sessionOf(input)),
    touch: (input) => promisify(store.touch.bind(store))(input.key, sessionOf(input)),
    destroy: ({ key }) => promisify(store.destroy.bind(store))(key),
    get: async ({ key }) => (await promisify(store.get.bind(store))(key)) ?? null,
    all: () => promisify(store.all.bind(store))(),
    length: () => promisify(store.length.bind(store))(),
    clear: () => promisify(store.clear.bind(store))(),
  };
}

export function differentialTests(setting: Setting): void {
  const split = (start: string): Promise<void> => splitAt(setting, [`${start}c`, `${start}e`]);

  test('BraidLevel behaves like classic-level', async () => {
    await split('level/');
    const directory = mkdtempSync(join(tmpdir(), 'braid-level-'));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    await using reference = new ClassicLevel(directory);
    await using level = new BraidLevel(setting.db);
    await compare(levelCalls(level), levelCalls(reference));
  });

  test('KeyvBraid behaves like a Map', async () => {
    await split('keyv/keyv/keyv:');
    await compare(keyvCalls(new Keyv(new KeyvBraid(setting.db), { throwOnErrors: true })), keyvCalls(new Keyv()));
  });

  test('braidDriver behaves like the memory driver', async () => {
    await split('unstorage/');
    await compare(storageCalls(createStorage({ driver: braidDriver(setting.db) })), storageCalls(createStorage()));
  });

  test('BraidStore behaves like MemoryStore', async () => {
    await split('session/');
    const nowMs = Date.now();
    await compare(sessionCalls(new BraidStore(setting.db), nowMs), sessionCalls(new MemoryStore(), nowMs));
  });
}
