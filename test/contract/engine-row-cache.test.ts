/** Scans that may come from memory against those that may not. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { keyAfter, toHex, utf8 } from '../../src/base/bytes.ts';
import { createLevelEngineFactory, dataKey } from '../../src/engine/index.ts';
import { CachedReads } from '../../src/engine/level/cache/cached-reads.ts';
import { RowCache } from '../../src/engine/level/cache/row-cache.ts';
import type { EngineSnapshot, ScanPage } from '../../src/env/engine.ts';
import { createRng } from '../../src/env/rng.ts';

const KEYS = 600;
const keyOf = (i: number) => dataKey(Uint8Array.of(i >> 8, i));
const rangeOf = (from: number, to: number) => ({ start: keyOf(from), end: keyOf(to) });
const textOf = ({ entries, more }: ScanPage) => `${entries.flat().map(toHex).join()} ${more}`;

test.each([40_000, 4_000_000])(
  'both show the same under writes, with %i bytes of cache',
  async (blockCacheBytes) => {
    const path = await mkdtemp(join(tmpdir(), 'braid-rows-'));
    const engine = await createLevelEngineFactory({ blockCacheBytes }).open({ path, createIfMissing: true });
    onTestFinished(() => engine.close().then(() => rm(path, { recursive: true })));
    await engine.raiseFormat?.();
    const rng = createRng(blockCacheBytes);
    const write = (keys: number) => {
      const batch = engine.createBatch();
      for (let i = 0; i < keys; i++) {
        if (rng.below(4) === 0) {
          batch.del(keyOf(rng.below(KEYS)));
        } else {
          batch.put(keyOf(rng.below(KEYS)), utf8(String(rng.below(1e6)).repeat(rng.below(200) === 0 ? 1000 : 1)));
        }
      }
      return engine.write(batch);
    };
    let hits = 0;
    const compare = async (view: { snapshot?: EngineSnapshot }) => {
      const from = rng.below(KEYS);
      const range = rangeOf(from, from + rng.below(300));
      const shape = { limit: 1 + rng.below(200), maxBytes: 1 + rng.below(4000), reverse: rng.below(2) === 0 };
      const page = await engine.scan({ range, ...shape, ...view, isCacheable: true });
      expect(textOf(page)).toBe(textOf(await engine.scan({ range, ...shape, ...view })));
      hits += Number(page.entries.some(([key, value]) => key.buffer === value.buffer));
    };
    const snapshots = [engine.snapshot(), engine.snapshot(), engine.snapshot()];
    // How many scans come from memory depends on how they race the writes and each other.
    for (let round = 0; round < (hits > 100 ? 200 : 1000); round++) {
      const written = write(round % 100 === 0 ? 3000 : rng.below(3));
      await compare({ snapshot: snapshots[0] as EngineSnapshot });
      snapshots.splice(rng.below(3), 1, engine.snapshot())[0]?.close();
      await Promise.all([written, ...snapshots.map((snapshot) => compare({ snapshot }))]);
      await Promise.all([compare({}), compare({}), compare({})]);
    }
    expect(hits).toBeGreaterThan(100);
  },
  120_000,
);

const SHAPE = { limit: 9, maxBytes: 1e6, reverse: false, keysOnly: false, lengthsOnly: false };
const pageOf = (i: number): ScanPage => ({ entries: [[keyOf(i), new Uint8Array(100)]], more: false });

test('a page that was read while one of its keys was on its way to the disk is not kept', () => {
  const cache = new RowCache(1e6);
  cache.noteWrite(keyOf(1));
  const { mark } = cache;
  cache.settle();
  [1, 2].forEach((i) => cache.keep(rangeOf(i, i + 1), pageOf(i), false, mark));
  expect([1, 2].map((i) => cache.read(rangeOf(i, i + 1), SHAPE, cache.mark))).toEqual([undefined, pageOf(2)]);
});

test('a long scan stays within the limit, and leaves rows that are in use', () => {
  const cache = new RowCache(10_000);
  for (let i = 0; i < KEYS; i++) {
    cache.keep(rangeOf(i, i + 1), pageOf(i), false, 0);
    expect(cache.read(rangeOf(0, 1), SHAPE, 0)).toEqual(pageOf(0));
    expect(cache.bytes).toBeLessThanOrEqual(10_000);
  }
});

test('a snapshot may be closed while its scan is running', async () => {
  const path = await mkdtemp(join(tmpdir(), 'braid-rows-'));
  const engine = await createLevelEngineFactory().open({ path, createIfMissing: true });
  onTestFinished(() => engine.close().then(() => rm(path, { recursive: true })));
  const batch = engine.createBatch();
  for (let i = 0; i < 9000; i++) {
    batch.put(keyOf(i), utf8(String(i)));
  }
  await engine.write(batch);
  const scan = (start: Uint8Array, limit: number) => {
    const snapshot = engine.snapshot();
    const page = engine.scan({ range: { start, end: keyOf(9000) }, limit, isCacheable: true, snapshot });
    snapshot.close();
    return page;
  };
  await scan(keyOf(0), 4096);
  const { entries } = await scan(keyAfter(keyOf(4095)), 5000);
  expect(entries).toHaveLength(9000 - 4096);
});

test('a small page is kept at its second read, and a larger one at its first', async () => {
  const reads = new CachedReads(
    () => Promise.resolve([]),
    () => Promise.resolve(undefined),
    1e6,
  );
  const diskReads = async (from: number, rows: number) => {
    const entries = Array.from({ length: rows }, (_, i) => pageOf(from + i).entries[0]!);
    let count = 0;
    for (let i = 0; i < 4; i++) {
      await reads.page(rangeOf(from, from + 50), { ...SHAPE, limit: 50 }, reads.mark, () => {
        count++;
        return Promise.resolve({ entries, more: false });
      });
    }
    return count;
  };
  expect([await diskReads(0, 0), await diskReads(100, 8), await diskReads(200, 9)]).toEqual([2, 2, 1]);
});
