import { expect, test } from 'vitest';
import { MIB } from '../../../src/base/units.ts';
import { HeavyKeys } from '../../../src/region/split/heavy-keys.ts';
import { RegionSize } from '../../../src/region/split/size.ts';

function measure(size: RegionSize, records: readonly number[]): RegionSize {
  const heavy = new HeavyKeys();
  records.forEach((bytes) => heavy.add(bytes));
  size.measure();
  size.setMeasured(
    records.reduce((sum, bytes) => sum + bytes),
    records.length,
    heavy.count(),
  );
  return size;
}

const UNIFORM = Array.from({ length: 4000 }, () => 4096);
const SKEWED = Array.from({ length: 4000 }, (_, i) => (i < 20 ? MIB : 100));

test.each([
  ['values are replaced by small ones', true, UNIFORM, 2000, 20],
  ['the few large values may be gone', true, SKEWED, 20, 10],
  ['values keep their size', false, UNIFORM, 2000, 4096],
  ['few values are touched', false, UNIFORM, 100, 20],
])('when %s, a size is suspect: %s', (_, isSuspect, records, keys, bytes) => {
  const size = measure(new RegionSize(), records);
  size.noteWritten(keys * bytes, 0, keys);
  expect(size.isSuspect).toBe(isSuspect);
});

test('a suspicion that is never confirmed causes ever fewer measurements', () => {
  const size = measure(new RegionSize(), SKEWED);
  const checks: number[] = [];
  for (let check = 1; check <= 100; check++) {
    size.noteWritten(1000, 0, 10);
    if (size.isDueOnSuspicion()) {
      checks.push(check);
      measure(size, SKEWED);
    }
  }
  expect(checks).toEqual([2, 6, 14, 30, 62]);
});

test('collected versions add up until the region is measured', () => {
  const size = measure(new RegionSize(), UNIFORM);
  size.noteCollected(MIB);
  expect(size.isMuchCollected).toBe(false);
  size.noteCollected(MIB);
  expect([size.isMuchCollected, size.isDue(Infinity)]).toEqual([true, false]);
  expect(measure(size, UNIFORM).isMuchCollected).toBe(false);
});

test.each([
  ['ends', [16_000, 16_000, 0]],
  ['slows down', [16_000, 16_000, 100]],
  ['has deleted as many keys as the region had', [32_000, 32_000, 32_000]],
])('a region is measured only when a range deletion %s', (_, steps) => {
  const size = new RegionSize();
  size.setMeasured(80 * MIB, 80_000);
  const isDueAfter = (keys: number) => {
    size.noteWritten(0, keys);
    return size.isDue(Infinity);
  };
  expect(steps.map(isDueAfter)).toEqual([false, false, true]);
});

test('a region whose size is estimated is measured only after a long range deletion', () => {
  const size = new RegionSize();
  size.setMeasured(2000 * MIB, 2_000_000);
  for (let check = 0; check < 15; check++) {
    size.noteGrowth(-100 * MIB, -100_000);
    size.noteWritten(0, 100_000);
    expect(size.isDue(Infinity)).toBe(false);
  }
  expect([size.bytes, size.keys, size.isDue(Infinity)]).toEqual([500 * MIB, 500_000, true]);
});

test.each([
  ['keeps an estimate that it cannot disprove', 1050, 1100],
  ['lowers an estimate', 900, 1000],
  ['raises an estimate', 1200, 1200],
])('a scan during which the region grows %s', (_, scanned, expected) => {
  const size = new RegionSize();
  size.setMeasured(1000, 1000);
  size.measure();
  size.noteGrowth(100, 100);
  size.setMeasured(scanned, scanned);
  expect([size.bytes, size.keys]).toEqual([expected, expected]);
});

test('the fractions of sampled keys add up', () => {
  const size = new RegionSize();
  size.setMeasured(1000, 100);
  for (let sample = 0; sample < 11; sample++) {
    size.noteGrowth(14, 1.4);
  }
  expect([size.keys, size.known.keys]).toEqual([115, 115]);
});
