/** The recorded ranges of a part agree with a plain list of everything that was added. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { compareBytes } from '../../src/base/bytes.ts';
import { isEmptyRange, rangeContains, rangeCovers } from '../../src/base/key-range.ts';
import { decodeAddedRanges, encodeAddedRanges } from '../../src/codec/change-record.ts';
import { Bounds } from '../../src/region/changes/bounds.ts';
import { Coverage, withShortBounds } from '../../src/region/changes/coverage.ts';

const LETTERS = [0, 1, 255];
const KEYS = [[], ...LETTERS.flatMap((a) => [[a], ...LETTERS.map((b) => [a, b])])].map((key) => Uint8Array.from(key));
const key = fc.constantFrom(...KEYS);
const range = fc.record({ start: key, end: key });
const asked = range.filter((one) => !isEmptyRange(one));

test('a key is recorded since the first range that contains it, and a child inherits its keys', async () => {
  await fc.assert(
    fc.property(fc.array(range, { minLength: 1, maxLength: 6 }), asked, (added, wanted) => {
      const coverage = new Coverage();
      added.forEach((one, i) =>
        coverage.add(decodeAddedRanges(encodeAddedRanges({ sinceTs: BigInt(i), ranges: [one] }))),
      );
      const firstOf = (one: Uint8Array) => added.findIndex((other) => rangeContains(other, one));
      expect(KEYS.map((one) => coverage.includes(one))).toEqual(KEYS.map((one) => firstOf(one) >= 0));

      const keys = KEYS.filter((one) => rangeContains(wanted, one));
      const firsts = keys.map(firstOf);
      expect(coverage.sinceTs(wanted)).toBe(firsts.includes(-1) ? undefined : BigInt(Math.max(...firsts)));

      const child = new Coverage();
      child.add({ sinceTs: 0n, ranges: coverage.overlapping(wanted) });
      expect(keys.map((one) => child.includes(one))).toEqual(firsts.map((first) => first >= 0));
    }),
  );
});

test('short bounds contain the range', async () => {
  const long = fc
    .array(fc.constantFrom(254, 255), { minLength: 126, maxLength: 131 })
    .map((one) => Uint8Array.from(one));
  await fc.assert(
    fc.property(fc.record({ start: long, end: long }), (one) => {
      const short = withShortBounds(one);
      expect(Math.max(short.start.length, short.end.length)).toBeLessThanOrEqual(128);
      expect(rangeCovers(short, one)).toBe(true);
    }),
  );
});

test('bounds count like a sorted array, also after replacements', async () => {
  const bytes = fc.array(fc.constantFrom(...LETTERS), { maxLength: 6 }).map((one) => Uint8Array.from(one));
  await fc.assert(
    fc.property(fc.array(bytes, { maxLength: 60 }), fc.array(bytes), (added, keys) => {
      const sorted = added.toSorted(compareBytes);
      const bounds = new Bounds([...sorted.map(() => Uint8Array.of(7, 7, 7)), undefined]);
      sorted.forEach((one, at) => bounds.replace(at, one));
      for (const one of [...keys, ...added]) {
        expect(bounds.countUpTo(one)).toBe(sorted.filter((bound) => compareBytes(bound, one) <= 0).length);
      }
    }),
  );
});
