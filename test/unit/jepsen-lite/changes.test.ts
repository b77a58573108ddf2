import { expect, test } from 'vitest';
import { checkChanges, type Delivery } from '../../../jepsen-lite/checker/changes.ts';
import type { Operation, Request } from '../../../jepsen-lite/history.ts';

const DONE = { type: 'ok', response: { f: 'done' } } as const;
const write = (i: number, request: Request, outcome: Operation['outcome']): Operation => ({
  i,
  process: i,
  request,
  outcome,
  callNs: 10 * i,
  returnNs: outcome.type === 'info' ? Infinity : 10 * i + 5,
});
const put = (i: number, value: string, outcome: Operation['outcome'] = DONE): Operation =>
  write(i, { f: 'put', key: 'k', value }, outcome);
const WRITES = [
  put(0, 'u', { type: 'info' }),
  put(1, 'a'),
  put(2, 'r', { type: 'fail' }),
  put(3, 'b'),
  write(
    4,
    { f: 'cas', key: 'k', expected: 'b', value: null },
    { type: 'ok', response: { f: 'cas', swapped: true, actual: 'b' } },
  ),
];

/** `b2a` is the value b at revision 2 in place of a; `-` is a deletion. */
const deliveries = (reader: string, text: string): Delivery[] =>
  text.split(' ').map(([value = '', revision = '', previous]) => ({
    reader,
    key: 'k',
    value: value === '-' ? null : value,
    revision,
    ...(previous === undefined ? {} : { previous }),
  }));

const check = (logs: readonly string[], { mayRepeat = false, haveCaughtUp = true } = {}): string =>
  checkChanges(
    WRITES,
    logs.flatMap((text, i) => deliveries(`r${i}`, text)),
    { readers: logs.map((_, i) => ({ name: `r${i}`, mayRepeat })), haveCaughtUp },
  )
    .map(({ text }) => text)
    .join();

test.each(['a1 b2a -3b', 'u1 a2 b3 -4', 'a1 b2 -3 u4'])('%s is right', (log) => {
  expect(check([log, log])).toBe('');
});

test.each([
  ['b2 -3', 'never got #1'],
  ['a1 b2', 'never got #4'],
  ['a1 a1 b2 -3', 'twice'],
  ['a1 a2 b3 -4', 'no write explains'],
  ['a1 r2 b3 -4', 'no write explains'],
  ['a1 -2 b3 -4', 'no write explains'],
  ['b1 -2 a3', 'after a later change'],
  ['a2 b1 -3', 'after a later change'],
  ['a1 b2u -3', 'replaced u, not a'],
])('%s is wrong: %s', (log, words) => {
  expect(check([log])).toContain(words);
});

test('a group may repeat, a reader may be behind without a hole, and all agree', () => {
  expect(check(['a1 b2 a1 b2 -3'], { mayRepeat: true })).toBe('');
  expect(check(['a1'], { haveCaughtUp: false })).toBe('');
  expect(check(['b2'], { haveCaughtUp: false })).toContain('never got #1');
  expect(check(['u1 a2 b3 -4', 'a2 b3 -4'])).toContain('different changes');
});
