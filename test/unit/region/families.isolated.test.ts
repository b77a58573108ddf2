/** A new row in the table of families is enough for its records to be sized, hashed, sent in snapshots and cleaned. */
import { expect, test, vi } from 'vitest';
import { fromUtf8, toHex, utf8 } from '../../../src/base/bytes.ts';
import { encodeDataValue } from '../../../src/codec/data-value.ts';
import { FAMILIES, type Family } from '../../../src/engine/families.ts';
import { dataKey } from '../../../src/engine/keyspace.ts';
import { HashJob } from '../../../src/region/consistency/hash.ts';
import { SnapshotSender } from '../../../src/region/snapshot/send.ts';
import { SizeScan } from '../../../src/region/split/size-scan.ts';
import { sketchRegion, StoreHarness } from '../../support/store-harness.ts';

const lockKey = (key: Uint8Array) => Uint8Array.of(0x6c, ...key);
const LOCKS: Family = {
  storedRange: ({ start, end }) => ({
    start: lockKey(start),
    end: end.length === 0 ? Uint8Array.of(0x6d) : lockKey(end),
  }),
  userKeyOf: (stored) => stored.subarray(1),
  isValidValue: () => true,
  isHashed: true,
  isCounted: true,
  isCached: false,
  usesValueFiles: false,
  needsCapture: false,
};
// The spy also gives this file a worker of its own, so no other test sees the changed table.
vi.spyOn(LOCKS, 'userKeyOf');
(FAMILIES as Family[]).splice(2, 0, LOCKS);

const region = sketchRegion({ id: 1, start: 'b', end: 'y' });

async function storeWith(rows: readonly string[], locks: readonly string[]) {
  const s = await StoreHarness.open({ cleanBatchKeys: 2 });
  const batch = s.engine.createBatch();
  rows.forEach((key) => batch.put(dataKey(utf8(key)), encodeDataValue(utf8('v'), 0)));
  locks.forEach((key) => batch.put(lockKey(utf8(key)), utf8('lock')));
  await s.wait(s.engine.write(batch));
  return s;
}

test('sizes come in the order of the user keys, across the pages of both families', async () => {
  const keys = Array.from({ length: 9_000 }, (_, i) => `k${String(i).padStart(4, '0')}`);
  const s = await storeWith(
    keys.filter((_, i) => i % 3 !== 0),
    ['a', ...keys.filter((_, i) => i % 3 === 0), 'z'],
  );
  const scan = new SizeScan(s.engine, region);
  const found: string[] = [];
  for (let pages = 0; pages < 20 && !scan.isDone; pages++) {
    found.push(...(await s.wait(scan.next())).map(({ userKey }) => fromUtf8(userKey)));
  }
  expect(found).toEqual(keys);
});

test('the hash covers the records inside the region', async () => {
  const hashWith = async (locks: string[]) => {
    const s = await storeWith(['c'], locks);
    const hash = await s.wait(
      new Promise<Uint8Array>((done) => {
        const options = { index: 1, range: region.range, regionState: utf8(''), isUrgent: true, onProgress: () => {} };
        void new HashJob({ ...options, ctx: s.ctx, done });
      }),
    );
    return toHex(hash);
  };
  expect(await hashWith(['d'])).not.toBe(await hashWith([]));
  expect(await hashWith(['a', 'z'])).toBe(await hashWith([]));
});

test('a snapshot contains the records inside the region', async () => {
  const s = await storeWith(['c'], ['a', 'd', 'e', 'z']);
  const snapshot = s.engine.snapshot();
  const source = { region, index: 9, term: 6, snapshot, close: () => snapshot.close() };
  const chunks = await s.wait(
    (async () => {
      const all = [];
      for await (const chunk of new SnapshotSender({ engine: s.engine, source, chunkBytes: 1024 })) {
        all.push(chunk);
      }
      return all;
    })(),
  );
  expect(chunks.at(-1)).toMatchObject({ type: 'end', keys: 3 });
});

test('cleaning a range deletes the records of every family, and no others', async () => {
  const s = await storeWith(['a', 'c', 'd', 'e'], ['a', 'c', 'd', 'e', 'f', 'x', 'z']);
  const batch = s.engine.createBatch();
  const task = s.workers.addCleanTask(batch, region.range);
  await s.wait(s.engine.write(batch));
  s.workers.startCleaning(task);
  await s.run(() => s.toStores.length > 0);
  const locks = await s.wait(
    s.engine.scan({ range: LOCKS.storedRange({ start: utf8(''), end: utf8('') }), limit: 10 }),
  );
  expect([await s.keys(), locks.entries.map(([key]) => fromUtf8(key))]).toEqual([['a'], ['la', 'lz']]);
});
