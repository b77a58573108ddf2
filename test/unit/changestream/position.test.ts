/** Positions of watches come back as they were, stay short, and nothing else is taken for one. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { LAST_NUMBER } from '../../../src/changestream/change.ts';
import {
  decodePosition,
  encodePosition,
  POSITION_CHARS_MAX,
  type Progress,
  type Reached,
} from '../../../src/changestream/position.ts';
import { NO_SETTING, ProgressLog } from '../../../src/changestream/progress-log.ts';

const ts = fc.bigInt({ min: 1n, max: 2n ** 62n });
const bytes = fc.uint8Array({ maxLength: 12 });
const part = fc.record({ start: bytes, end: bytes, openTs: ts, regionId: fc.nat() });
const reached: fc.Arbitrary<Reached> = fc
  .tuple(part, ts, fc.integer({ min: 0, max: LAST_NUMBER }))
  .map(([one, at, number]) => ({ ...one, after: { ts: at, number } }));

const plain = (value: unknown): unknown =>
  JSON.parse(JSON.stringify(value, (_, one: unknown) => (typeof one === 'bigint' ? `${one}n` : one)));

test('come back as they were', async () => {
  const expected = fc
    .tuple(part, fc.array(fc.string(), { maxLength: 3 }))
    .map(([one, missing]) => ({ ...one, missing }));
  await fc.assert(
    fc.property(
      fc.array(reached, { minLength: 1, maxLength: 8 }),
      fc.array(expected, { maxLength: 3 }),
      (parts, waiting) => {
        const progress = {
          ...NO_SETTING,
          recordedTs: 7n,
          rangeMark: 9,
          reached: parts,
          expected: waiting,
          othersAfterTs: undefined,
        };
        expect(plain(decodePosition(encodePosition(progress)))).toEqual(plain(progress));
      },
    ),
    { numRuns: 200 },
  );
});

test('of very many regions are cut, and say from when on the others begin', () => {
  const many = Array.from({ length: 2_000 }, (_, i): Reached => {
    const key = Buffer.from(`user/${(i * 7_919) % 100_003}/${i}`);
    return {
      start: key,
      end: key,
      regionId: i,
      openTs: BigInt(i + 1),
      after: { ts: BigInt(10_000 + i * 31), number: i },
    };
  });
  const text = encodePosition({ ...NO_SETTING, reached: many, othersAfterTs: undefined });
  expect(text.length).toBeLessThanOrEqual(POSITION_CHARS_MAX);
  const back = decodePosition(text) as Progress;
  // The commit at 10,000 was not read to its end.
  expect(back.othersAfterTs).toBe(9_999n);
  expect(back.reached.length).toBeGreaterThan(20);
  expect(back.reached.every(({ after }) => after.ts > 60_000n)).toBe(true);
});

test('other text is no position', async () => {
  await fc.assert(
    fc.property(fc.string({ maxLength: 60 }), (text) => {
      expect(decodePosition(text)).toBeUndefined();
    }),
    { numRuns: 200 },
  );
});

test('a moment that was kept stays what it was', () => {
  const log = new ProgressLog();
  const one: Reached = {
    start: Uint8Array.of(1),
    end: Uint8Array.of(2),
    openTs: 1n,
    regionId: 1,
    after: { ts: 5n, number: 0 },
  };
  log.restart(new Map([['a', one]]), NO_SETTING);
  const before = log.now;
  log.step('a', { ts: 6n, number: 1 });
  const between = log.now;
  log.step('a', { ts: 7n, number: 2 });
  const at = (text: string): unknown => decodePosition(text)?.reached[0]?.after;
  expect([before, between, log.now].map((moment) => at(moment.encode()))).toEqual([
    { ts: 5n, number: 0 },
    { ts: 6n, number: 1 },
    { ts: 7n, number: 2 },
  ]);
});
