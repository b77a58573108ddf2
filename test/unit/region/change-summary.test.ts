/** The summary of a region's changes never omits one, and stays exact for quiet keys beside busy ones. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { EMPTY_BYTES, prefixEnd, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE, isEmptyRange, type KeyRange, rangeContains, rangesOverlap } from '../../../src/base/key-range.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';
import { ChangeSummary } from '../../../src/region/changes/summary.ts';
import { numbered } from '../../support/stubs.ts';

const prefix = (text: string): KeyRange => ({ start: utf8(text), end: prefixEnd(utf8(text)) });

function write(summary: ChangeSummary, key: string, ms: number): void {
  summary.beginCommit(tsAt(ms));
  summary.noteKey(utf8(key), 16);
}

test('no change is omitted, whatever is merged, split or deleted', async () => {
  const letters = fc.string({ unit: fc.constantFrom('a', 'b', 'c'), minLength: 1, maxLength: 4 });
  const key = fc.tuple(fc.constantFrom('', 'b'.repeat(127)), letters).map((parts) => utf8(parts.join('')));
  const range = fc.record({ start: key, end: fc.oneof(key, fc.constant(EMPTY_BYTES)) }).filter((r) => !isEmptyRange(r));
  const step = fc.record({ pauseMs: fc.integer({ min: 1, max: 20_000 }), kind: fc.nat(9), key, range });
  const steps = fc.array(step, { minLength: 20, maxLength: 150, size: 'max' });
  const property = fc.property(steps, fc.array(fc.tuple(range, fc.nat(150)), { minLength: 10 }), (all, questions) => {
    let summary = ChangeSummary.startingAt(FULL_RANGE, 0n, 0n);
    const changes: { ts: bigint; touches: (keys: KeyRange) => boolean }[] = [];
    for (const one of all) {
      const ts = summary.throughTs + tsAt(one.pauseMs);
      summary.beginCommit(ts);
      if (one.kind === 0) {
        const halves = [
          { start: EMPTY_BYTES, end: one.key },
          { start: one.key, end: EMPTY_BYTES },
        ].map((half) => ChangeSummary.inherited(half, ts, [summary]));
        summary = ChangeSummary.inherited(FULL_RANGE, ts, halves);
      } else if (one.kind < 3) {
        summary.noteRange(one.range);
        changes.push({ ts, touches: (keys) => rangesOverlap(keys, one.range) });
      } else {
        summary.noteKey(one.key, 8);
        changes.push({ ts, touches: (keys) => rangeContains(keys, one.key) });
      }
    }
    for (const [keys, at] of questions) {
      const afterTs = changes[at % changes.length]?.ts ?? 0n;
      const throughTs = summary.unchangedThrough(keys, afterTs);
      expect(changes.filter(({ ts, touches }) => ts > afterTs && ts <= throughTs && touches(keys))).toEqual([]);
    }
  });
  await fc.assert(property, { seed: 33, numRuns: 50 });
});

test('a quiet prefix stays exact beside thousands of busy keys and deleted ranges', () => {
  const summary = ChangeSummary.startingAt(FULL_RANGE, tsAt(1), tsAt(1));
  write(summary, 'config/quiet/a', 10);
  for (let i = 0; i < 3_000; i++) {
    write(
      summary,
      i % 10 === 0 ? 'config/busy/a' : `${i % 2 === 0 ? 'album' : 'photo'}/${(i * 7_919) % 10_007}`,
      20 + i,
    );
    summary.noteRange(prefix(`photo/${i}/`));
  }
  write(summary, 'config/quiet/a', 60_000);
  expect(summary.unchangedThrough(prefix('config/quiet/'), tsAt(10))).toBe(tsAt(60_000) - 1n);
  expect(summary.unchangedThrough(prefix('empty/'), tsAt(1))).toBe(tsAt(60_000));
  expect(summary.unchangedThrough(prefix('config/busy/'), tsAt(100))).toBe(tsAt(100));
  expect(summary.unchangedThrough(prefix('empty/'), 5n)).toBe(5n);
});

test('a busy prefix costs nothing for each key, omits no change, and leaves the proofs of others', () => {
  const summary = ChangeSummary.startingAt(FULL_RANGE, 0n, 0n);
  const randomKey = (i: number) => `log/${(i * 7_919) % 10_007}`;
  for (let i = 0; i < 3_000; i++) {
    write(summary, i === 1_000 ? 'config/a' : randomKey(i), 10 + i);
  }
  expect(summary.content.keys.map(({ start }) => Buffer.from(start).toString())).toEqual(['config/a']);
  const proven = (keys: string, afterMs: number) => summary.unchangedThrough(prefix(keys), tsAt(afterMs));
  expect([proven('config/', 0), proven('config/', 1_010), proven(randomKey(2_999), 3_000)]).toEqual([
    tsAt(1_010) - 1n,
    tsAt(3_009),
    tsAt(3_000),
  ]);
  // After a pause, the keys of the prefix are noted again.
  write(summary, 'log/1', 20_000);
  expect([proven('log/2', 3_009), proven('log/2', 3_008), proven('log/1', 3_009)]).toEqual([
    tsAt(20_000),
    tsAt(3_008),
    tsAt(20_000) - 1n,
  ]);
});

test('a region whose keys are all random is busy as a whole, for five minutes at a time', () => {
  const summary = ChangeSummary.startingAt(prefix('log/'), 0n, 0n);
  const busy = numbered(70_000, (i) => (write(summary, `log/${(i * 7_919) % 10_007}`, 5 * i), summary.isAllBusy));
  expect([busy[100], busy[1_000], busy.at(-1)]).toEqual([false, true, true]);
  expect(busy.slice(1_000).filter((is) => !is).length).toBeGreaterThan(0);
  expect(busy.filter((is) => !is).length).toBeLessThan(2_000);
});
