import { expect, test } from 'vitest';
import { valueFileName } from '../../src/engine/level/values/readers.ts';
import { isEvicted } from '../builds/cache.ts';
import { CONTROL, formatSummary, type Series } from '../builds/summary.ts';

const series = (label: string, ...totals: [calls: number, stores: number][]): Series => ({
  label,
  samples: totals.map(([calls, stores]) => ({ calls, stores, pd: 0, archiver: 0, client: 10 * calls, readBytes: 0 })),
});

test('a comparison sums all rounds without the warm-up, and takes its error from the control', () => {
  const sides = [
    series('old', [100, 9_000], [200, 10_000], [500, 13_000]),
    series('new', [0, 0], [100, 3_000], [400, 6_000]),
    series(CONTROL, [0, 0], [100, 800], [400, 3_800]),
  ];
  expect(formatSummary(sides, 2).replaceAll(/ +/g, ' ').split('\n').slice(1)).toEqual([
    'old 200 10.0 0.0 0.0 10.0 1.000 1.000 0',
    'new 200 15.0 0.0 0.0 10.0 1.500 1.250 0',
    'control 200 9.5 0.0 0.0 10.0 0.950 0.975 0',
    'The error of the control is 5.0 % (20.0 % in the worst round) for the stores, and 2.5 % (10.0 % in the worst round) for all processes.',
  ]);
});

test('half of the value files are evicted, also among every second or fourth file, and no other files', () => {
  const evicted = (step: number): string[] =>
    Array.from({ length: 32 }, (_, i) => valueFileName(i * step)).filter(isEvicted);
  expect([1, 2, 4].map((step) => evicted(step).length)).toEqual([16, 16, 16]);
  expect(isEvicted('000001.ldb')).toBe(false);
});
