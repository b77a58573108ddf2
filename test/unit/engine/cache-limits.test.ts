/** The point cache and the row cache on both sides of their limits, and with keys that nearly match. */
import { describe, expect, test } from 'vitest';
import { keyAfter } from '../../../src/base/bytes.ts';
import { PointCache, UNKNOWN } from '../../../src/engine/level/cache/point-cache.ts';
import { RowCache } from '../../../src/engine/level/cache/row-cache.ts';
import type { ScanPage } from '../../../src/env/engine.ts';

const SHAPE = { limit: 9999, maxBytes: 1e9, reverse: false, keysOnly: false, lengthsOnly: false };
const keyOf = (i: number): Uint8Array => Uint8Array.of(i >> 8, i);
const rangeOf = (from: number, to: number) => ({ start: keyOf(from), end: keyOf(to) });
const pageOf = (from: number, to: number, more = false, bytes = 1): ScanPage => ({
  entries: Array.from({ length: to - from }, (_, i) => [keyOf(from + i), new Uint8Array(bytes).fill(from + i)]),
  more,
});

describe('the point cache', () => {
  /** So small that all keys share one bucket. */
  const ONE_BUCKET = 256;

  test.each([
    // Bytes of the cache, the key and the value.
    [1e6, 1, 0, true],
    [1e6, 255, 255, true],
    [1e6, 256, 256, true],
    [1e6, 1, 2048, true],
    [1e6, 1, 2049, false],
    [1e6, 2044, 2048, true],
    [1e6, 2045, 2048, false],
    [1e6, 4092, undefined, true],
    [1e6, 4093, undefined, false],
    [100, 6, 90, true],
    [100.5, 6, 91, false],
    [0, 1, 0, false],
  ])('of %d bytes, given a key of %i and a value of %s', (bytes, keyBytes, valueBytes, isKept) => {
    const cache = new PointCache(bytes);
    const key = new Uint8Array(keyBytes).fill(1);
    const value = valueBytes === undefined ? undefined : Uint8Array.from({ length: valueBytes }, (_, i) => i + 2);
    cache.keep(key, value, 0);
    expect(cache.read(key)).toEqual(isKept ? value : UNKNOWN);
  });

  test('tells apart the keys of one bucket that differ in one byte or in length', () => {
    const cache = new PointCache(ONE_BUCKET);
    cache.keep(Uint8Array.of(1, 2, 3), Uint8Array.of(4), 0);
    const others = [[0, 2, 3], [1, 0, 3], [1, 2, 0], [1, 2], [1, 2, 3, 4], []];
    expect(others.map((bytes) => cache.read(Uint8Array.from(bytes)))).toEqual(others.map(() => UNKNOWN));
  });

  test('holds the three newest keys of a bucket, each once and until it is written', () => {
    const cache = new PointCache(ONE_BUCKET);
    const held = (): number[] => [1, 2, 3, 4, 5].flatMap((i) => cache.read(keyOf(i))?.[0] ?? []);
    [1, 2, 3, 4, 4].forEach((i) => cache.keep(keyOf(i), Uint8Array.of(i), 0));
    expect(held()).toEqual([2, 3, 4]);
    cache.noteWrite(keyOf(3), 1);
    cache.keep(keyOf(3), Uint8Array.of(3), 0);
    cache.keep(keyOf(5), Uint8Array.of(5), 1);
    expect(held()).toEqual([2, 4, 5]);
  });

  test('knows of writes before its first value, in every bucket', () => {
    const cache = new PointCache(4 * ONE_BUCKET);
    const keys = Array.from({ length: 40 }, (_, i) => keyOf(i));
    cache.noteWrite(keyOf(1), 7);
    keys.forEach((key) => cache.keep(key, undefined, 6));
    expect(keys.filter((key) => cache.read(key) !== UNKNOWN)).toEqual([]);
  });

  test.each([
    [122, true],
    [123, false],
  ])('keeps a record until the ring overwrites its first byte: after a value of %i bytes', (bytes, isKept) => {
    const cache = new PointCache(ONE_BUCKET);
    const [first, second] = [new Uint8Array(122).fill(1), new Uint8Array(bytes).fill(2)];
    cache.keep(keyOf(1), first, 0);
    cache.keep(keyOf(2), second, 0);
    expect([cache.read(keyOf(1)), cache.read(keyOf(2))]).toEqual([isKept ? first : UNKNOWN, second]);
  });
});

describe('the row cache', () => {
  const has = (cache: RowCache, from: number, to: number, reverse = false): boolean =>
    cache.read(rangeOf(from, to), { ...SHAPE, reverse }, cache.mark) !== undefined;

  function write(cache: RowCache, i: number, times = 1): void {
    for (let n = 0; n < times; n++) {
      cache.noteWrite(keyOf(i));
    }
    cache.settle();
  }

  /** A miss, the given writes while the database is read, and then its page. */
  function readDuring(cache: RowCache, writes: () => void): boolean {
    const { mark } = cache;
    expect(has(cache, 10, 20)).toBe(false);
    writes();
    return cache.keep(rangeOf(10, 20), pageOf(10, 20), false, mark);
  }

  describe.each([0, 2047, 5000])('after %i earlier writes', (earlier) => {
    test.each([
      // Writes elsewhere, the key of one more write, writes elsewhere.
      [0, 9, 0, true],
      [0, 10, 0, false],
      [0, 19, 0, false],
      [0, 20, 0, true],
      [2047, 9, 0, true],
      [2048, 9, 0, false],
      [0, 15, 2047, false],
      [0, 15, 2048, false],
      [2047, 15, 0, false],
      [2048, 15, 0, false],
    ])('keeps a page only if it knows all writes since: %i, key %i, %i', (before, key, after, isKept) => {
      const cache = new RowCache(1e6);
      write(cache, 0, earlier);
      const writes = (): void => [write(cache, 0, before), write(cache, key), write(cache, 0, after)].at(-1);
      expect([readDuring(cache, writes), has(cache, 10, 20)]).toEqual([isKept, isKept]);
    });
  });

  test('refuses a page whose write is forgotten, although other misses keep it remembering', () => {
    const cache = new RowCache(1e6);
    const writes = (): void => {
      write(cache, 15);
      has(cache, 50, 60);
      write(cache, 0, 2048);
    };
    expect(readDuring(cache, writes)).toBe(false);
  });

  test('refuses a page of a snapshot that is older than the writes it remembers', () => {
    const cache = new RowCache(1e6);
    write(cache, 0, 3000);
    const { mark } = cache;
    write(cache, 15);
    expect(cache.read(rangeOf(10, 20), SHAPE, mark)).toBeUndefined();
    expect(cache.keep(rangeOf(10, 20), pageOf(10, 20), false, mark)).toBe(false);
  });

  test('shows no rows to a snapshot that is older than they are', () => {
    const cache = new RowCache(1e6);
    write(cache, 15);
    readDuring(cache, () => {});
    expect([0, 1].map((mark) => cache.read(rangeOf(10, 20), SHAPE, mark))).toEqual([undefined, pageOf(10, 20)]);
  });

  test.each([
    [127, [false, true, true]],
    [128, [true, false, true]],
    [256, [true, true, false]],
    [300, [true, true, true]],
  ])('loses at most 128 rows to a write of key %i', (key, held) => {
    const cache = new RowCache(1e6);
    cache.keep(rangeOf(0, 300), pageOf(0, 300), false, 0);
    write(cache, key);
    for (const reverse of [false, true]) {
      expect([has(cache, 0, 128, reverse), has(cache, 128, 256, reverse), has(cache, 256, 300, reverse)]).toEqual(held);
    }
    cache.keep(rangeOf(0, 300), pageOf(0, 300), false, cache.mark);
    expect(cache.read(rangeOf(0, 300), SHAPE, cache.mark)).toEqual(pageOf(0, 300));
    [0, 128, 256].forEach((i) => write(cache, i));
    expect(cache.bytes).toBe(0);
  });

  test('knows a range only as far as a cut page reached', () => {
    const [forward, backward] = [new RowCache(1e6), new RowCache(1e6)];
    forward.keep(rangeOf(0, 99), pageOf(10, 20, true), false, 0);
    backward.keep(rangeOf(0, 99), { entries: pageOf(10, 20).entries.toReversed(), more: true }, true, 0);
    expect(forward.read({ start: keyOf(0), end: keyAfter(keyOf(19)) }, SHAPE, 0)).toEqual(pageOf(10, 20));
    expect(backward.read(rangeOf(10, 99), SHAPE, 0)).toEqual(pageOf(10, 20));
    expect([has(forward, 0, 20), has(backward, 9, 99), has(backward, 9, 99, true)]).toEqual([false, false, false]);
  });

  test.each([
    [2046, true],
    [2047, false],
  ])('takes rows of up to 2 KiB: values of %i bytes', (bytes, isKept) => {
    expect(new RowCache(1e6).keep(rangeOf(0, 2), pageOf(0, 2, false, bytes), false, 0)).toBe(isKept);
  });

  test('counts its rows and their overhead, and may be exactly full', () => {
    const keep = (cache: RowCache): boolean => cache.keep(rangeOf(0, 2), pageOf(0, 2, false, 1000), false, 0);
    const roomy = new RowCache(1e6);
    keep(roomy);
    expect(roomy.bytes).toBe(2004 + 4 + 5 * 8 + 800);
    expect([keep(new RowCache(roomy.bytes)), keep(new RowCache(roomy.bytes - 1))]).toEqual([true, false]);
  });
});
