/** The checker of restore points accepts every content that a history allows, and refuses wrong ones. */
import { expect, test } from 'vitest';
import { checkRestorePoints, type RestoredPoint } from '../../../jepsen-lite/checker/archive.ts';
import { operationsOf } from '../../../jepsen-lite/history.ts';
import { record, type Step } from './histories.ts';

type Changes = RestoredPoint['changes'];
type Point = readonly [fromMs: number, untilMs: number, changes: Changes];

const DONE = { f: 'done' } as const;
const ACCOUNTS = ['x', 'y', 'z'];
const RULES = { accountsOf: (key: string) => (ACCOUNTS.includes(key) ? ACCOUNTS : undefined), ttlSlackNs: 50e6 };

const HISTORY: readonly Step[] = [
  [10, 20, { f: 'put', key: 'a', value: 'first' }, DONE],
  [30, 40, { f: 'put', key: 'a', value: 'second' }, DONE],
  [50, 60, { f: 'put', key: 'a', value: 'refused' }, 'fail'],
  [70, 80, { f: 'delete', key: 'a' }, DONE],
  [90, 100, { f: 'put', key: 'a', value: 'third' }, DONE],
  [110, 120, { f: 'delete-range', start: 'a', end: 'b' }, DONE],
  [130, 140, { f: 'put', key: 'a', value: 'unknown' }, 'info'],
  [150, 160, { f: 'put', key: 'a', value: 'brief', ttlSeconds: 1 }, DONE],
];
const TRANSFERS: readonly Step[] = [
  [10, 20, { f: 'transfer', keys: ['x', 'y'], amount: 10 }, { f: 'transfer', isDone: true }],
  [30, 40, { f: 'transfer', keys: ['y', 'z'], amount: 20 }, 'fail'],
];

function problemsOf(steps: readonly Step[], ...points: readonly Point[]): string {
  const restored = points.map(([fromMs, untilMs, changes], i) => ({
    name: `p${i}`,
    fromNs: fromMs * 1e6,
    untilNs: untilMs * 1e6,
    changes,
  }));
  return checkRestorePoints(operationsOf(record(steps)), restored, RULES)
    .map(({ text }) => text)
    .join('\n');
}

const a = (value: string, expiresMs?: number): Changes => ({
  a: { value, expiresNs: expiresMs === undefined ? undefined : expiresMs * 1e6 },
});
const balances = (values: Readonly<Record<string, number>>): Changes =>
  Object.fromEntries(Object.entries(values).map(([key, balance]) => [key, { value: String(balance) }]));

test.each<[string, ...Point]>([
  ['nothing before the first write', 1, 5, {}],
  ['a write in flight that is absent', 15, 16, {}],
  ['a write in flight that is present', 15, 16, a('first')],
  ['the state at its start', 25, 45, a('first')],
  ['the state at its end', 25, 45, a('second')],
  ['nothing after a delete', 85, 86, {}],
  ['nothing after a range deletion', 125, 126, {}],
  ['a write with an unknown outcome that took effect late', 200, 210, a('unknown')],
  ['a value with its expiry', 200, 210, a('brief', 1155)],
  ['an expired value that is not removed yet', 2000, 2010, a('brief', 1155)],
  ['nothing after an expiry', 2000, 2010, {}],
])('a point may have %s', (_, ...point) => {
  expect(problemsOf(HISTORY, point)).toBe('');
});

test.each<[string, RegExp, ...Point]>([
  ['a lost put', /has nothing at a, but #0 was acknowledged/, 25, 26, {}],
  ['an overwritten value', /has first at a, but #2 was acknowledged/, 45, 46, a('first')],
  ['a later put', /#2 wrote that after the point/, 25, 26, a('second')],
  ['a later delete', /has nothing at a/, 45, 65, {}],
  ['a refused put', /no client has written/, 65, 66, a('refused')],
  ['a lost delete', /has second at a/, 85, 86, a('second')],
  ['a lost range deletion', /has third at a/, 125, 126, a('third')],
  ['a key that was never written', /at b, but no client/, 1, 5, { b: { value: 'first' } }],
  ['a lost expiry', /another expiry/, 200, 210, a('brief')],
  ['a later expiry', /another expiry/, 200, 210, a('brief', 1300)],
  ['an earlier expiry', /another expiry/, 200, 210, a('brief', 1000)],
  ['an added expiry', /another expiry/, 25, 26, a('first', 1000)],
  ['a value that has expired early', /has nothing at a/, 200, 210, {}],
  ['an older value in place of an expired one', /has third at a/, 2000, 2010, a('third')],
])('a point with %s is refused', (_, problem, ...point) => {
  expect(problemsOf(HISTORY, point)).toMatch(problem);
});

test('a point keeps the keys of its predecessor that it does not list', () => {
  const first: Point = [45, 46, a('second')];
  expect(problemsOf(HISTORY, first, [65, 66, {}], [85, 86, { a: null }])).toBe('');
  expect(problemsOf(HISTORY, first, [65, 66, {}], [85, 86, {}])).toMatch(/^the restore point p2 .* has second/);
});

test('a point with a write has every write that was acknowledged before that began', () => {
  const steps: Step[] = [...HISTORY, [41, 44, { f: 'put', key: 'b', value: 'later' }, DONE]];
  const b = { b: { value: 'later' } };
  expect(problemsOf(steps, [25, 45, { ...a('second'), ...b }])).toBe('');
  expect(problemsOf(steps, [25, 45, { ...a('first'), ...b }])).toMatch(/has first at a, but #2 was acknowledged/);
});

test('a transfer in flight is whole or absent', () => {
  expect(problemsOf(TRANSFERS, [15, 16, {}], [17, 18, balances({ x: 90, y: 110 })], [45, 46, {}])).toBe('');
});

test.each<[string, RegExp, ...Point]>([
  ['half of a transfer', /point p1 .* has a total of 290/, 15, 16, balances({ x: 90 })],
  ['a lost transfer', /has 100 in x/, 25, 26, {}],
  ['a later transfer', /has 90 in x/, 5, 6, balances({ x: 90, y: 110 })],
  ['an aborted transfer', /has 90 in y/, 45, 46, balances({ x: 90, y: 90, z: 120 })],
])('a point with %s is refused', (_, problem, ...point) => {
  expect(problemsOf(TRANSFERS, [1, 2, {}], point)).toMatch(problem);
});
