import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { rangesOverlap } from '../../src/base/key-range.ts';
import { ResolvedTs, revisionFor } from '../../src/changestream/resolved.ts';
import { laterTs } from '../../src/meta/timestamp.ts';

const rangeOf = (start: number, end: number) => ({ start: Uint8Array.of(start), end: Uint8Array.of(end) });
const mark = { askedTs: 0n, ts: 0n, ranges: [], isVersioned: true };

test('a partition must be read up to the latest revision of the regions that it overlaps', async () => {
  const revisions = fc.array(fc.bigInt({ min: 0n, max: 99n }), { minLength: 1, maxLength: 9 });
  await fc.assert(
    fc.property(revisions, fc.nat(40), fc.nat(20), (all, start, length) => {
      const ranges = all.map((revision, i) => ({ ...rangeOf(3 * i + 5, 3 * i + 8), revision }));
      const keys = rangeOf(start, start + length + 1);
      const overlapped = ranges.filter((range) => rangesOverlap(range, keys));
      expect(revisionFor({ ...mark, ranges }, keys)).toBe(
        overlapped.map(({ revision }) => revision).reduce(laterTs, 0n),
      );
    }),
  );
});

test('nothing from before the first mark is resolved, and the timestamp never goes back', () => {
  const resolved = new ResolvedTs();
  const marks = [
    [10n, 5n],
    [20n, 9n],
    [30n, 25n],
    [40n, 22n],
    [50n, 50n],
  ] as const;
  const values = marks.map(([askedTs, ts]) => [resolved.pass({ ...mark, askedTs, ts }), resolved.value]);
  expect(values).toEqual([
    [false, undefined],
    [false, undefined],
    [true, 25n],
    [false, 25n],
    [true, 50n],
  ]);
});
