import { describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { KeySample } from '../../../src/cli/import/key-sample.ts';

const ROWS = 40_000;
const keyOf = (number: number): Uint8Array => utf8(String(number).padStart(5, '0'));
/** The rows fill ten regions to two thirds. */
const LIMITS = { bytes: 600_000, keys: 1_000_000 };

function sampleOf(order: (line: number) => number): KeySample {
  const sample = new KeySample();
  for (let line = 0; line < ROWS; line++) {
    sample.add(keyOf(order(line)), 100);
  }
  return sample;
}

describe('the boundaries that an import creates ahead', () => {
  test.each([
    ['sorted', (line: number) => line],
    ['unsorted', (line: number) => (line * 7_919) % ROWS],
    ['alternating', (line: number) => (line % 2) * (ROWS / 2) + Math.floor(line / 2)],
  ])('cut %s rows into regions that are neither split nor merged again', (_, order) => {
    const borders = sampleOf(order).bordersFor(FULL_RANGE, LIMITS);
    const edges = [0, ...borders.map((key) => Number(fromUtf8(key).padEnd(5, '0'))), ROWS];
    const sizes = edges.slice(1).map((edge, i) => 100 * (edge - (edges[i] as number)));
    expect(sizes.length).toBeLessThanOrEqual(12);
    expect(Math.min(...sizes)).toBeGreaterThanOrEqual(LIMITS.bytes / 3);
    expect(Math.max(...sizes)).toBeLessThanOrEqual(LIMITS.bytes);
  });

  test('cut no tenant below half a region', () => {
    const sample = new KeySample();
    for (let line = 0; line < ROWS; line++) {
      sample.add(utf8(`tenant/${Math.floor(line / 2_900)}/${line}`), 100);
    }
    const borders = sample.bordersFor(FULL_RANGE, LIMITS).map(fromUtf8);
    expect(borders.length).toBeGreaterThan(5);
    expect(borders.filter((key) => !/^tenant\/\d+$/.test(key))).toEqual([]);
  });

  test('follow the limit on keys if rows are small', () => {
    expect(sampleOf((line) => line).bordersFor(FULL_RANGE, { bytes: 1e9, keys: 15_000 })).toHaveLength(3);
  });

  test('leave a region whole if its rows fit, as when a file is imported again', () => {
    expect(sampleOf((line) => line).bordersFor({ start: keyOf(4_000), end: keyOf(8_000) }, LIMITS)).toEqual([]);
  });

  test('do not divide the rows of one key', () => {
    expect(sampleOf(() => 7).bordersFor(FULL_RANGE, LIMITS)).toEqual([]);
  });
});
