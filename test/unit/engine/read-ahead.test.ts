import { expect, test } from 'vitest';
import { compareBytes, keyAfter } from '../../../src/base/bytes.ts';
import { type KeyRange, rangeContains } from '../../../src/base/key-range.ts';
import { dataKey } from '../../../src/engine/index.ts';
import { CachedReads, type Source } from '../../../src/engine/level/cache/cached-reads.ts';
import { WALKED_ROWS_MIN } from '../../../src/engine/level/cache/read-ahead.ts';

const PAGE = 1024;
const ROWS = 8 * PAGE;
const keyOf = (i: number) => dataKey(Uint8Array.of(i >> 8, i));
const ALL = { start: keyOf(0), end: keyOf(ROWS) };

function setUp(blockCacheBytes = 2 ** 24) {
  let rows = Array.from({ length: ROWS }, (_, i) => [keyOf(i), Uint8Array.of(0)] as const);
  const counts = { ahead: 0, asked: 0, isBroken: false };
  const pageOf =
    (shown: typeof rows, who: 'ahead' | 'asked'): Source['page'] =>
    (range, { limit, reverse }) => {
      counts[who]++;
      const inside = shown.filter(([key]) => rangeContains(range, key));
      const entries = (reverse ? inside.toReversed() : inside).slice(0, limit);
      return counts.isBroken && who === 'ahead'
        ? Promise.reject(new Error('unreadable'))
        : Promise.resolve({ entries, more: entries.length === limit });
    };
  const reads = new CachedReads(
    { values: () => Promise.resolve([]), page: (range, shape) => pageOf(rows, 'ahead')(range, shape) },
    blockCacheBytes,
  );
  const write = (i: number) => {
    reads.noteWrite(keyOf(i));
    rows = rows.with(i, [keyOf(i), Uint8Array.of(1)]);
    reads.settle();
  };
  /** @returns the values, read page by page with a new view for each */
  async function walk(pages: number, reverse = false, behindPage: (page: number) => void = () => {}) {
    const values: number[] = [];
    let range: KeyRange = ALL;
    for (let page = 1; page <= pages && compareBytes(range.start, range.end) < 0; page++) {
      const shape = { limit: PAGE, maxBytes: 1e6, reverse, keysOnly: false, lengthsOnly: false };
      const { entries } = await reads.page(range, shape, { mark: reads.mark, page: pageOf(rows, 'asked') });
      const last = entries.at(-1)?.[0] as Uint8Array;
      values.push(...entries.map(([, value]) => value[0] as number));
      range = reverse ? { start: ALL.start, end: last } : { start: keyAfter(last), end: ALL.end };
      behindPage(page);
    }
    return values;
  }
  return { counts, write, walk };
}

test.each([false, true])('a long walk finds its pages read, each once (reverse: %s)', async (reverse) => {
  const { counts, walk } = setUp();
  expect(await walk(7, reverse)).toHaveLength(7 * PAGE);
  expect(counts).toMatchObject({ asked: WALKED_ROWS_MIN / PAGE, ahead: 4 });
  await walk(7, reverse);
  expect(counts).toMatchObject({ asked: WALKED_ROWS_MIN / PAGE, ahead: 4 });
});

test('nothing is read in vain for a short walk, or for a cache without room', async () => {
  const [short, full] = [setUp(), setUp(1000)];
  await short.walk(3);
  await full.walk(8);
  expect([short.counts.ahead, full.counts.ahead]).toEqual([0, 0]);
});

test('a write into the page that is read ahead is seen, and writes elsewhere do not spoil it', async () => {
  const { counts, write, walk } = setUp();
  const values = await walk(7, false, (page) => write(page === 5 ? 5 * PAGE + 9 : 0));
  expect(values.flatMap((value, i) => (value === 1 ? [i] : []))).toEqual([5 * PAGE + 9]);
  expect(counts.asked).toBe(WALKED_ROWS_MIN / PAGE + 1);
});

test('a fault in reading ahead leaves the page to its reader', async () => {
  const { counts, walk } = setUp();
  counts.isBroken = true;
  expect(await walk(8)).toHaveLength(ROWS);
  expect(counts.asked).toBe(8);
});
