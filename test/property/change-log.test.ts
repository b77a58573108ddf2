/** The leader's log of recent changes gives the same answers as a plain list that forgets nothing. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { TextRange } from '../../src/base/key-texts.ts';
import { ChangeLog } from '../../src/region/conflicts/change-log.ts';

/** There are few keys, so that most of them are written several times. */
const KEYS = ['a', 'b', 'c', 'd'];
const RANGES: readonly TextRange[] = [
  { start: '', end: 'b' },
  { start: 'b', end: 'd' },
  { start: 'c', end: '' },
  { start: 'd', end: '' },
];

interface Change {
  readonly keys: readonly string[];
  readonly ranges: readonly TextRange[];
  /** It is undefined while the change is only proposed. */
  readonly revision?: bigint;
}

const step = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({
      type: fc.constant('propose'),
      keys: fc.array(fc.constantFrom(...KEYS), { maxLength: 2 }),
      ranges: fc.oneof({ weight: 4, arbitrary: fc.constant([]) }, fc.subarray([...RANGES], { maxLength: 2 })),
    }),
  },
  { weight: 4, arbitrary: fc.record({ type: fc.constant('apply'), gap: fc.bigInt(1n, 2n) }) },
  fc.record({ type: fc.constant('refuse'), at: fc.nat() }),
  fc.record({ type: fc.constant('forget') }),
);

const keysIn = (ranges: readonly TextRange[]): string[] =>
  KEYS.filter((key) => ranges.some(({ start, end }) => key >= start && (end === '' || key < end)));

const keysChangedBy = (changes: readonly Change[]): string[] =>
  changes.flatMap(({ keys, ranges }) => [...keys, ...keysIn(ranges)]);

/** Returns the questions that the log answers differently from the list. */
function wrongAnswers(log: ChangeLog, list: readonly Change[], after: bigint, ignored: ReadonlySet<string>): string[] {
  const wrong: string[] = [];
  const later = list.filter(({ revision }) => revision === undefined || revision > after);
  for (const certainty of ['applied', 'proposed'] as const) {
    const changes = later.filter(({ revision }) => certainty === 'proposed' || revision !== undefined);
    const changed = keysChangedBy(changes);
    for (const key of KEYS) {
      if (log.hasKey(key, after, certainty) !== changed.includes(key)) {
        wrong.push(`hasKey of ${key} after ${after}, ${certainty}`);
      }
    }
    for (const range of RANGES) {
      const inside = keysIn([range]);
      const written = changes.flatMap(({ keys }) => keys).filter((key) => inside.includes(key) && !ignored.has(key));
      const found = log.findKey([range], after, certainty, ignored);
      if (found === undefined ? written.length > 0 : !written.includes(found)) {
        wrong.push(`findKey from "${range.start}" after ${after}, ${certainty}`);
      }
      const isChanged =
        written.length > 0 || changes.some(({ ranges }) => keysIn(ranges).some((key) => inside.includes(key)));
      if (certainty === 'proposed' && log.mayHaveChanged([range], after, ignored) !== isChanged) {
        wrong.push(`mayHaveChanged from "${range.start}" after ${after}`);
      }
    }
  }
  return wrong;
}

test('the log knows every change after its floor', async () => {
  await fc.assert(
    fc.property(
      fc.array(step, { maxLength: 50, size: 'max' }),
      fc.subarray(KEYS, { maxLength: 1 }),
      (steps, ignored) => {
        const log = new ChangeLog();
        const applied: Required<Change>[] = [];
        const proposed: Change[] = [];
        let [revision, forgotten] = [0n, 0];
        for (const next of steps) {
          if (next.type === 'propose') {
            const change = { keys: next.keys, ranges: next.ranges };
            log.propose(change, change.keys, change.ranges);
            proposed.push(change);
          } else if (next.type === 'forget') {
            log.forgetOlderHalf();
            forgotten += Math.ceil((applied.length - forgotten) / 2);
          } else if (proposed.length > 0 && next.type === 'refuse') {
            log.settle(proposed.splice(next.at % proposed.length, 1)[0]!, undefined);
          } else if (proposed.length > 0 && next.type === 'apply') {
            const change = proposed.shift()!;
            revision += next.gap;
            log.settle(change, revision);
            if (change.keys.length + change.ranges.length > 0) {
              applied.push({ ...change, revision });
            }
          }
          expect([log.floor, Math.sign(log.bytes)]).toEqual([
            applied[forgotten - 1]?.revision ?? 0n,
            Math.sign(applied.length - forgotten),
          ]);
          const wrong: string[] = [];
          for (let after = log.floor; after <= revision; after++) {
            wrong.push(...wrongAnswers(log, [...applied, ...proposed], after, new Set(ignored)));
          }
          expect(wrong).toEqual([]);
        }
      },
    ),
  );
});
