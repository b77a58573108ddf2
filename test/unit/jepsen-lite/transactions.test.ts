/** The checkers of transactions find each planted anomaly and accept serial histories. */
import { describe, expect, test } from 'vitest';
import { checkHistory } from '../../../jepsen-lite/checkers.ts';
import type { ListStep, ListTransaction, Response } from '../../../jepsen-lite/history.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import { forSeeds, seedsOf } from '../../support/replay.ts';
import { record, type Step } from './histories.ts';

const textsOf = (steps: readonly Step[]): string[] => checkHistory(record(steps)).problems.map(({ text }) => text);

/** In `text`, `x+1` appends 1 to the list x, and `x=1,2` reads that list as [1, 2]. */
function txn(
  fromMs: number,
  toMs: number,
  text: string,
  outcome: 'ok' | 'fail' | 'info' = 'ok',
  isolation: ListTransaction['isolation'] = 'serializable',
): Step {
  const words = text.split(' ');
  const steps = words.map((word) => ({ key: word.charAt(0), ...(word[1] === '+' && { append: word.slice(2) }) }));
  const lists = words.filter((word) => word[1] === '=').map((word) => word.match(/\d+/g) ?? []);
  return [fromMs, toMs, { f: 'lists', steps, isolation }, outcome === 'ok' ? { f: 'lists', lists } : outcome];
}

const concurrent = (...texts: string[]): Step[] => texts.map((text) => txn(0, 10, text));
const withSnapshots = (...texts: string[]): Step[] => texts.map((text) => txn(0, 10, text, 'ok', 'snapshot'));

/** Executes transactions one by one, each at a moment within its interval. Intervals overlap, and some outcomes are hidden. */
function serialHistory(rng: Rng, count: number): Step[] {
  const state = new Map<string, readonly string[]>();
  let elements = 0;
  return Array.from({ length: count }, (_, n): Step => {
    const outcome = rng.pick(['ok', 'ok', 'ok', 'ok', 'fail', 'info'] as const);
    const changed = new Map<string, readonly string[]>();
    const lists: (readonly string[])[] = [];
    const steps = Array.from({ length: 1 + rng.below(4) }, (): ListStep => {
      const key = `${Math.floor(n / 100)}/${rng.below(4)}`;
      const list = changed.get(key) ?? state.get(key) ?? [];
      if (rng.chance(0.5)) {
        lists.push(list);
        return { key };
      }
      changed.set(key, [...list, String(++elements)]);
      return { key, append: String(elements) };
    });
    if (outcome === 'ok' || (outcome === 'info' && rng.chance(0.5))) {
      changed.forEach((list, key) => state.set(key, list));
    }
    const isolation = rng.pick(['serializable', 'serializable', 'snapshot'] as const);
    const answer = outcome === 'ok' ? ({ f: 'lists', lists } as const) : outcome;
    return [10 + n - rng.below(10), 10 + n + rng.below(10), { f: 'lists', steps, isolation }, answer];
  });
}

describe('lists', () => {
  test.each<[string, Step[]]>([
    ['G0 (write cycle):', concurrent('x+1 y+2', 'x+3 y+4', 'x=1,3 y=4,2')],
    ['G0 (write cycle) in real time', [txn(0, 1, 'x+1'), txn(2, 3, 'x+2'), txn(0, 5, 'x=2,1')]],
    ['G1a', [txn(0, 10, 'x+1', 'fail'), txn(0, 10, 'x=1')]],
    ['G1a', [txn(0, 10, 'x+1', 'fail'), ...concurrent('x+2 x+3', 'x=1', 'x=2,3')]],
    ['G1b', concurrent('x+1 x+2', 'x=1')],
    ['G1c', concurrent('x+1 y=2', 'y+2 x=1')],
    ['G-single (read skew):', concurrent('x+1 y+2', 'x=1 y=', 'y=2')],
    ['G-single (read skew):', [txn(0, 10, 'x+1 y+2', 'info'), txn(20, 30, 'x=1 y=')]],
    ['G-single (read skew):', withSnapshots('x+1 y+2', 'x=1 y=')],
    ['G-single (read skew):', withSnapshots('x= x+1', 'x= x+2', 'x=1,2')],
    ['G-single (read skew) in real time', [txn(0, 9, 'x+1'), txn(1, 2, 'x=1'), txn(3, 4, 'x=')]],
    ['G-single (read skew) in real time', [txn(1, 2, 'x+1'), txn(3, 4, 'y+2'), txn(0, 9, 'x= y=2')]],
    ['G2', concurrent('x= y+1', 'y= x+2')],
    ['G2', concurrent('x= y+1', 'y= x+2', 'x=2 y=1')],
    ['G2', concurrent('x+1', 'y+2', 'x=1 y=', 'x= y=2')],
    ['G2', concurrent('x= x+1', 'x= x+2')],
    ['stale read', [txn(0, 1, 'x+1'), txn(2, 3, 'x='), txn(4, 5, 'x=1')]],
    ['stale read', [txn(0, 1, 'x+1'), txn(2, 3, 'x=', 'ok', 'per-key'), txn(4, 5, 'x=1')]],
    ['future read', [txn(0, 1, 'x=1'), txn(2, 3, 'x+1')]],
    ['lost update', concurrent('x+1 x=1', 'x+2 x=2')],
    ['lost append', [...concurrent('x+1', 'x+2'), txn(20, 30, 'x=2')]],
    ['lost append', concurrent('x+1 x+2', 'x=2')],
    ['duplicate append', concurrent('x+1', 'x=1,1')],
    ['garbage read', concurrent('y+1', 'x=1')],
    ['internal read', concurrent('x+1 x=')],
    ['internal read', concurrent('x=1 x+1')],
  ])('%s is found (%#)', (name, steps) => {
    expect(textsOf(steps)[0]?.slice(0, name.length)).toBe(name);
  });

  test.each<[string, Step[]]>([
    ['write skew under snapshot isolation', withSnapshots('x= y+1', 'y= x+2', 'x=2 y=1')],
    ['an unknown outcome that never shows', [txn(0, 1, 'x+1', 'info'), txn(2, 3, 'x=')]],
    ['an unknown outcome that shows late', [txn(0, 1, 'x+1', 'info'), txn(2, 3, 'x='), txn(4, 5, 'x=1')]],
    ['separate reads during a commit', [txn(0, 9, 'x+1 y+2'), txn(1, 2, 'x=1 y=', 'ok', 'per-key')]],
    ['a read at the instant of an acknowledgment', [txn(0, 1, 'x+1'), txn(1, 2, 'x=')]],
  ])('%s is accepted', (_, steps) => {
    expect(textsOf(steps)).toEqual([]);
  });

  test('a cycle is explained edge by edge', () => {
    expect(textsOf(concurrent('x= y+1', 'y= x+2'))[0]?.split('\n  ')).toEqual([
      'G2 (write skew): no order of these transactions explains what they saw',
      '#1 precedes #0 because it read y without the append of #0',
      '#0 precedes #1 because it read x without the append of #1',
      '#1 (serializable, 0.00 to 10.00 ms): read y [], append 2 to x',
      '#0 (serializable, 0.00 to 10.00 ms): read x [], append 1 to y',
    ]);
  });

  test('serial histories pass, and fail once a write skew is added', () =>
    forSeeds(seedsOf(100), (seed) => {
      const steps = serialHistory(createRng(seed), 150);
      expect(textsOf(steps)).toEqual([]);
      expect(textsOf([...steps, txn(50, 60, 'x= y+1'), txn(55, 65, 'y= x+2')])).toEqual([expect.stringMatching(/^G2/)]);
    }));

  test('a long history needs neither quadratic time nor a deep stack', () => {
    const late = [txn(1e6, 1e6 + 9, 'x+1'), txn(1e6 + 1, 1e6 + 2, 'x=1'), txn(1e6 + 3, 1e6 + 4, 'x=')];
    expect(textsOf([...serialHistory(createRng(1), 20_000), ...late])).toEqual([expect.stringMatching(/^G-single/)]);
  });
});

describe('bank', () => {
  const keys = ['a', 'b'] as const;
  const transfer = (answer: boolean | 'fail' | 'info', amount = 10): Step => [
    10,
    20,
    { f: 'transfer', keys, amount },
    typeof answer === 'boolean' ? { f: 'transfer', isDone: answer } : answer,
  ];
  const audit = (atMs: number, ...balances: number[]): Step => [
    atMs,
    atMs + 1,
    { f: 'audit', keys },
    { f: 'balances', balances },
  ];

  test.each<[string, Step[], RegExp]>([
    ['half a transfer', [transfer(true), audit(15, 90, 100)], /total of 190 instead of 200/],
    ['a lost transfer', [transfer(true), audit(30, 100, 100)], /found 100 in a.*only 90 to 90/],
    ['a transfer that is applied twice', [transfer('info'), audit(30, 80, 120)], /only 90 to 100/],
    ['a failed transfer that is applied', [transfer('fail'), audit(30, 90, 110)], /only 100 to 100/],
    ['a declined transfer that is applied', [transfer(false), audit(30, 90, 110)], /only 100 to 100/],
    ['an overdraft', [transfer(true, 60), transfer(true, 60), audit(15, -20, 220)], /found -20 in a/],
    [
      'a stale plain read',
      [transfer(true), [30, 31, { f: 'balance', keys: ['b'] }, { f: 'balances', balances: [100] }]],
      /found 100 in b/,
    ],
  ])('%s is found', (_, steps, text) => {
    expect(textsOf(steps)).toEqual([expect.stringMatching(text)]);
  });

  test('concurrent and unknown transfers may show or not', () => {
    const audits = [
      audit(0, 100, 100),
      audit(12, 100, 100),
      audit(15, 90, 110),
      audit(30, 90, 110),
      audit(40, 85, 115),
    ];
    expect(textsOf([transfer(true), transfer('info', 5), ...audits])).toEqual([]);
  });
});

describe('phantoms', () => {
  const range = { start: 'a', end: 'z' };
  const found = (elements: string[]): Response => ({ f: 'elements', elements });
  const claim = (atMs: number, element: string, answer: Step[3] = found([])): Step => [
    atMs,
    atMs + 5,
    { f: 'claim', ...range, key: `k${element}`, element },
    answer,
  ];
  const view = (atMs: number, f: 'release' | 'inspect', ...elements: string[]): Step => [
    atMs,
    atMs + 5,
    { f, ...range },
    found(elements),
  ];

  test.each<[string, Step[], RegExp]>([
    ['two keys in a range', [claim(0, '1'), claim(1, '2'), view(10, 'inspect', '1', '2')], /found both 1 and 2/],
    ['a claim that misses an earlier one', [claim(0, '1'), claim(10, '2')], /did not find 1/],
    ['a failed claim that shows', [claim(0, '1', 'fail'), view(10, 'inspect', '1')], /did not write/],
    ['a double release', [claim(0, '1'), view(10, 'release', '1'), view(11, 'release', '1')], /both .* released 1/],
    ['a lost release', [claim(0, '1'), view(10, 'release', '1'), view(20, 'inspect', '1')], /had released it/],
  ])('%s is found', (_, steps, text) => {
    expect(textsOf(steps)).toEqual([expect.stringMatching(text)]);
  });

  test('claims that take turns are accepted', () => {
    const clear: Step = [40, 41, { f: 'clear', ...range }, 'info'];
    const turns = [claim(0, '1'), claim(1, '2', found(['1'])), view(10, 'release', '1'), claim(12, '3')];
    expect(
      textsOf([...turns, view(30, 'inspect', '3'), clear, claim(50, '4', 'info'), view(60, 'inspect', '4')]),
    ).toEqual([]);
  });
});

test.each([
  [['token:9:a', 'token:10:b'], []],
  [['token:10:a', 'token:9:b'], ['token:9:b was written after token:10:a']],
  [['token:9:a', 'token:9:b'], ['token:9:b was written after token:9:a']],
])('the fencing tokens of %j are judged by their order', (elements, expected) => {
  const appends = elements.map((element): Step => [0, 1, { f: 'append', key: 'x', element }, { f: 'done' }]);
  expect(textsOf([...appends, [2, 3, { f: 'read-list', key: 'x' }, { f: 'elements', elements }]])).toEqual(expected);
});
