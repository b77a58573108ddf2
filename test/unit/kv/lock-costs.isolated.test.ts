/** The time of the search for abandoned locks, and the memory of reads over locks with large values. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { KIB } from '../../../src/base/units.ts';
import { encodeKeyState, NO_STATE } from '../../../src/codec/txn-records.ts';
import { keyStateKey } from '../../../src/engine/keyspace.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { Engine } from '../../../src/env/engine.ts';
import { type Meter, MeteredEngine } from '../../../src/storage/metered-engine.ts';
import { withSnapshot } from '../../../src/storage/pages.ts';
import { ReadBatcher } from '../../../src/storage/read-batcher.ts';
import { StateIndex } from '../../../src/storage/state-index.ts';
import { readLockStates, unsettledStates } from '../../../src/storage/versions.ts';
import { AbandonedLocks } from '../../../src/store/jobs/abandoned-locks.ts';
import { inBatch, instantEngine } from '../../support/instant-engine.ts';
import { drainMicrotasks, ManualClock } from '../../support/manual-clock.ts';
import { numbered, someRegion, stub } from '../../support/stubs.ts';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

const TICK_MS = 500;

async function engineWithLocks(count: number, valueBytes: number, hasIndex = true) {
  const engine = await instantEngine();
  const keys = numbered(count, (i) => utf8(`k${100_000 + i}`));
  const unused = { ttlMs: 1, minCommitTs: 0n, txnSize: 1, isAsync: false, secondaries: [], valueTtlMs: 0 };
  const state = encodeKeyState({
    ...NO_STATE,
    lock: { ...unused, type: 'put', startTs: 5n, primary: utf8('primary'), value: new Uint8Array(valueBytes) },
  });
  await inBatch(engine, (batch) => keys.forEach((key) => batch.put(keyStateKey(key), state)));
  if (hasIndex) {
    await new StateIndex(engine).load(() => {});
  }
  return { engine, keys };
}

test.each([
  [100, [2_000, 2_500, 3_000, 3_500, 4_000, 4_500, 5_000, 5_500, 6_000]],
  [10_000, [2_000, 3_000, 4_000, 5_000, 6_000]],
  [30_000, [3_000, 6_000]],
])('%i abandoned locks are searched at no more than 10,000 a second, and all are resolved', async (count, timesMs) => {
  const { engine } = await engineWithLocks(count, 0);
  const clock = new ManualClock();
  const resolvedAt = new Map<number, number>();
  const resolve = (locks: readonly unknown[]): Promise<boolean> => {
    resolvedAt.set(clock.monoMs(), (resolvedAt.get(clock.monoMs()) ?? 0) + locks.length);
    return Promise.resolve(true);
  };
  const region = { ...someRegion(), range: FULL_RANGE };
  const context = { engine, clock, meta: { regionOfKey: () => region }, locks: { resolver: { resolve } } };
  const search = new AbandonedLocks(context as never, () => true);
  search.tick();
  // The search yields to the event loop once for every 512 locks.
  let turns = 0;
  while (turns < count && (await clock.step())) {
    turns++;
  }
  expect(turns).toBe(Math.floor(count / 512));
  while (clock.monoMs() < 6_000) {
    await clock.settle(sleep(clock, TICK_MS, 'test'));
    search.tick();
    await clock.runAll();
  }
  // The resolver of this test removes no lock, so each search finds all of them again once they are two seconds old.
  expect([...resolvedAt]).toEqual(timesMs.map((atMs) => [atMs, count]));
});

/** Returns an engine that counts, before each page, the records of earlier pages that are still in memory. */
function tracked(engine: Engine) {
  const records: WeakRef<ArrayBufferLike>[] = [];
  const counts = { pages: 0, survivors: 0 };
  const copy = (stored: Uint8Array): Uint8Array => {
    const own = Uint8Array.from(stored);
    records.push(new WeakRef(own.buffer));
    return own;
  };
  const copying = stub<Engine>({
    observers: engine.observers,
    snapshot: () => engine.snapshot(),
    getMany: async (...args: Parameters<Engine['getMany']>) =>
      (await engine.getMany(...args)).map((stored) => stored && copy(stored)),
    scan: async (options: Parameters<Engine['scan']>[0]) => {
      const page = await engine.scan(options);
      return { ...page, entries: page.entries.map(([key, stored]) => [key, copy(stored)] as const) };
    },
  });
  const meter = stub<Meter>({
    readBytesMax: Infinity,
    step: async <T>(read: () => Promise<T>, sizeOf: (result: T) => unknown): Promise<T> => {
      // A weak reference keeps its target until the end of the turn.
      await drainMicrotasks();
      collectGarbage();
      counts.survivors = Math.max(counts.survivors, records.filter((record) => record.deref() !== undefined).length);
      const result = await read();
      counts.pages++;
      sizeOf(result);
      return result;
    },
    tryTake: () => true,
    add: () => {},
    release: () => {},
    expectsLargeRead: () => true,
    noteBytesRead: () => {},
  });
  return { metered: new MeteredEngine(new ReadBatcher(copying), meter), counts };
}

test.each(['by key', 'from the index', 'in a scan'])(
  'locks that are read %s keep no earlier page alive',
  async (how) => {
    const { engine, keys } = await engineWithLocks(24, 300 * KIB, how === 'from the index');
    const { metered, counts } = tracked(engine);
    const states = how === 'by key' ? await readLockStates(metered, keys) : [];
    if (how !== 'by key') {
      await withSnapshot(metered, async (view) => {
        for await (const page of unsettledStates(view, FULL_RANGE)) {
          states.push(...page.map(({ state }) => state));
        }
      });
    }
    expect(states.map(({ lock }) => [lock?.startTs, fromUtf8(lock!.primary), lock?.value.length])).toEqual(
      keys.map(() => [5n, 'primary', 0]),
    );
    expect(counts.pages).toBeGreaterThan(1);
    // A page has at least three records. The shared decoder keeps a view of the last one that it has read.
    expect(counts.survivors).toBeLessThanOrEqual(1);
  },
);
