/** The functions of `braidkv/backup` on an object store that has no lock, as S3 has none. */
import { describe, expect, test } from 'vitest';
import { type BackupEvent, createBackup, restoreBackup, verifyBackup } from '../../../src/backup/index.ts';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { isoTime, parseIsoTime } from '../../../src/base/iso-time.ts';
import { VERSION } from '../../../src/base/version.ts';
import { packageVersion } from '../../../src/cli/package-version.ts';
import { arrayKey, prefix } from '../../../src/index.ts';
import { MemoryObjectStore, type StoreCall } from '../../support/memory-object-store.ts';
import { ENTRIES, RULE, World } from '../cli/backup-world.ts';

const INJECTED = new Error('injected');

function threeRegions(): World {
  const world = new World(ENTRIES);
  world.regions.borders = [utf8('b'), utf8('user:')];
  world.documents = [RULE];
  return world;
}

async function expectComplete(store: MemoryObjectStore): Promise<void> {
  const target = new World();
  expect((await verifyBackup(store)).problems).toEqual([]);
  await restoreBackup(target.admin(), store);
  expect([target.content(), target.applied.length]).toEqual([ENTRIES, 1]);
}

test('a backup, its verification and its restore return plain results and report their phases', async () => {
  const store = new MemoryObjectStore();
  const phases: string[] = [];
  const onEvent = (event: BackupEvent): void => void (event.type === 'phase-ended' && phases.push(event.phase));
  const manifest = await createBackup(threeRegions().admin(), store, { prefixes: ['user:', utf8('a')], onEvent });
  expect([...store.objects.keys()].sort()).toEqual([
    'documents.yaml',
    'manifest.json',
    'range-000001.braid',
    'range-000002.braid',
  ]);
  expect(await verifyBackup(store, { onEvent })).toEqual({ manifest, problems: [] });
  const target = new World({ a: 'mine' });
  await expect(restoreBackup(target.admin(), store)).rejects.toMatchObject({
    code: 'Refused',
    problem: 'conflict',
    conflicts: 1,
  });
  expect(await restoreBackup(target.admin(), store, { dryRun: true })).toMatchObject({ written: 2, conflicts: 1 });
  expect(target.content()).toEqual({ a: 'mine' });
  expect(await restoreBackup(target.admin(), store, { onConflict: 'keep', onEvent })).toMatchObject({
    written: 2,
    kept: 1,
    isPartial: false,
  });
  expect(phases).toEqual(['copy', 'verify', 'check', 'restore']);
});

test.each(['before', 'after'] as const)(
  'a backup is completed by a second call, whichever store call fails (%s)',
  async (hook) => {
    let hasFailed = true;
    for (let failing = 1; hasFailed; failing++) {
      expect(failing).toBeLessThan(50);
      const store = new MemoryObjectStore();
      let calls = 0;
      // The store stays broken, as if the process had died at this call.
      store[hook] = () => (++calls >= failing ? Promise.reject(INJECTED) : undefined);
      await createBackup(threeRegions().admin(), store).catch((error: unknown) => expect(error).toBe(INJECTED));
      hasFailed = calls >= failing;
      store[hook] = () => {};
      if (!store.objects.has('manifest.json')) {
        await createBackup(threeRegions().admin(), store);
      }
      await expectComplete(store);
    }
  },
);

test('of two writers, whenever the second starts, at most one succeeds, and the backup is intact or can be completed', async () => {
  let hasSecondWriter = true;
  for (let pausedCall = 1; hasSecondWriter; pausedCall++) {
    expect(pausedCall).toBeLessThan(50);
    const store = new MemoryObjectStore();
    const outcomes: unknown[] = [];
    const write = async (): Promise<void> => {
      const writing = createBackup(threeRegions().admin(), store, { concurrency: 1 });
      outcomes.push(
        await writing.then(
          () => 'done',
          (error: { readonly code?: string }) => error.code,
        ),
      );
    };
    let calls = 0;
    store.before = ({ type }: StoreCall) => (type !== 'remove' && ++calls === pausedCall ? write() : undefined);
    await write();
    store.before = () => {};
    hasSecondWriter = outcomes.length === 2;
    if (!outcomes.includes('done')) {
      await write();
    }
    expect(outcomes.filter((outcome) => outcome !== 'Refused')).toEqual(['done']);
    await expectComplete(store);
  }
});

test('a backup without a timestamp that an earlier version left unfinished starts again', async () => {
  const store = new MemoryObjectStore();
  store.before = ({ name }) => (name === 'range-000003.braid' ? Promise.reject(INJECTED) : undefined);
  await expect(createBackup(threeRegions().admin(), store, { concurrency: 1 })).rejects.toBe(INJECTED);
  store.before = () => {};
  const origin = fromUtf8(store.objects.get('unfinished.jsonl')!);
  store.objects.set('unfinished.jsonl', utf8(origin.replace(/,"consistentAt":"\d+"/, '')));
  const world = threeRegions();
  const events: string[] = [];
  await createBackup(world.admin(), store, { onEvent: ({ type }) => void events.push(type) });
  expect([world.regions.reads, events[0]]).toEqual([3, 'restarted']);
  await expectComplete(store);
});

describe('a prefix that matches no key', () => {
  const keys = ['logs/1', 'session:a', 'session:b', 'shop/carts/1', 'shop/orders/1', 'shop/orders/2', 'version'];

  test.each([
    ['shpo/', ['shop/', 'session:', 'logs/', 'version']],
    ['shop/order/', ['shop/orders/', 'shop/carts/', 'session:', 'logs/', 'version']],
    ['shop/orders/', undefined],
  ])('such as %s gets the suggestions %j', async (prefix, expected) => {
    const from = new World(Object.fromEntries(keys.map((key) => [key, 'v'])));
    from.regions.borders = [utf8('shop/d')];
    const store = new MemoryObjectStore();
    await createBackup(from.admin(), store);
    const restore = (options: object, to = new World()) => restoreBackup(to.admin(), store, { prefix, ...options });
    expect((await restore({ exact: true })).similarPrefixes?.map(fromUtf8)).toEqual(expected);
    for (const onConflict of ['refuse', 'keep']) {
      const to = new World();
      expect(await restore({ onConflict }, to).catch((error: unknown) => error)).toMatchObject(
        expected === undefined ? { written: 2 } : { code: 'Refused', details: { similarPrefixes: expected } },
      );
      expect(to.audited, 'only a restore that is not refused begins').toHaveLength(expected === undefined ? 1 : 0);
    }
  });
});

test('a prefix matches although the last block of its file has only other keys', async () => {
  const large = 'v'.repeat(600_000);
  const store = new MemoryObjectStore();
  await createBackup(new World({ a: 'v', b: large, c: large, d: large }).admin(), store);
  const to = new World();
  await restoreBackup(to.admin(), store, { prefix: 'a', onConflict: 'keep' });
  expect(to.content()).toEqual({ a: 'v' });
});

test.each<[typeof createBackup | typeof restoreBackup, object]>([
  [createBackup, { prefix: 'a' }],
  [createBackup, { prefixes: 'a' }],
  [createBackup, { concurrency: 0 }],
  [createBackup, { bytesPerSecond: 1 }],
  [restoreBackup, { onConflict: 'overwrite' }],
  [restoreBackup, { prefix: 1 }],
  [restoreBackup, { dryrun: true }],
  [createBackup, { prefixes: [] }],
  [createBackup, { prefixes: ['a', ''] }],
  [restoreBackup, { prefix: '', exact: true }],
  [restoreBackup, { prefix: 'a', toPrefix: new Uint8Array() }],
])('%o refuses the options %j before it writes', async (call, options) => {
  const store = new MemoryObjectStore();
  await expect(call(threeRegions().admin(), store, options)).rejects.toMatchObject({ code: 'InvalidArgument' });
  expect(store.objects.size).toBe(0);
});

test('the version in a manifest is that of package.json', () => {
  expect(VERSION).toBe(packageVersion());
});

test('the times of a manifest are parsed as Date writes them', () => {
  for (const ms of [0, 951_782_400_000, 1_709_251_199_999, 1_798_761_599_001]) {
    expect([isoTime(ms), parseIsoTime(new Date(ms).toISOString())]).toEqual([new Date(ms).toISOString(), ms]);
  }
  expect(['', 'yesterday', '2025-02-29T00:00:00.000Z'].map(parseIsoTime)).toEqual([undefined, undefined, undefined]);
});

test('an array prefix selects whole elements in a backup and in a restore', async () => {
  const text = (...parts: string[]): string => fromUtf8(arrayKey().encode(parts));
  // A view with binary keys can write these, which are not valid UTF-8.
  const binary = (name: string): Uint8Array => Uint8Array.of(...arrayKey().encode([name]), 0xff);
  const source = new World({ [text('ann', 'x')]: '1', [text('anna', 'x')]: '2' });
  source.regions.put(binary('ann'), utf8('3'));
  const [part, whole] = [new MemoryObjectStore(), new MemoryObjectStore()];
  const { ranges } = await createBackup(source.admin(), part, { prefixes: [['ann', 'x'], ['ann']] });
  expect(ranges).toEqual([prefix(['ann'])]);
  await createBackup(source.admin(), whole);
  for (const [store, options] of [
    [part, {}],
    [whole, { prefix: ['ann'] }],
  ] as const) {
    const target = new World();
    await restoreBackup(target.admin(), store, options);
    expect(target.content()).toEqual({ [text('ann', 'x')]: '1', [fromUtf8(binary('ann'))]: '3' });
  }
  const target = new World({ [text('bob', 'old')]: '4' });
  target.regions.put(binary('bob'), utf8('5'));
  await restoreBackup(target.admin(), whole, { prefix: ['ann'], toPrefix: ['bob'], exact: true });
  expect(target.content()).toEqual({ [text('bob', 'x')]: '1', [fromUtf8(binary('bob'))]: '3' });
  await expect(restoreBackup(target.admin(), whole, { prefix: [] })).rejects.toThrow('prefix is empty');
  await expect(createBackup(source.admin(), new MemoryObjectStore(), { prefixes: [[]] })).rejects.toThrow('is empty');
});
