/** The drill must notice what it is there for: wrong tables of the shop, and failed requests. */
import { describe, expect, test } from 'vitest';
import { awaitingBills, problemsOf, type Tables } from '../../../jepsen-lite/drill/audit.ts';
import { Journal } from '../../../jepsen-lite/drill/journal.ts';
import { forMachine } from '../../../jepsen-lite/drill/page.ts';
import { reportOf, verdictOf } from '../../../jepsen-lite/drill/report.ts';
import { stepsOf } from '../../support/manual-page.ts';
import { readText } from '../../tidy/source-tree.ts';

describe('the audit', () => {
  const sent = new Map([
    ['o1', { customer: 'a', cents: 5 }],
    ['o2', { customer: 'a', cents: 7 }],
  ]);
  const order = (date: number, cents = 5, id = 'o1') => ({ key: ['a', date, id], value: { cents } });
  const sound: Tables = {
    orders: [order(10)],
    dates: [{ key: ['a', 'o1'], value: 10 }],
    invoices: [{ key: ['a', 'o1'], value: 5 }],
    balances: [{ key: ['a'], value: 5 }],
    unbilled: [],
  };

  test('accepts that an order without an acknowledgment is missing', () => {
    expect(problemsOf(sent, ['o1'], sound)).toEqual([]);
  });

  test.each<[string, Partial<Tables>]>([
    ['the acknowledged order o1 is missing', { orders: [], dates: [], invoices: [], balances: [] }],
    ['order o1 exists more than once', { orders: [order(9), order(10)] }],
    ['order o1 was not sent like this', { orders: [order(10, 6)] }],
    ['order o3 was not sent like this', { orders: [order(10), order(11, 5, 'o3')] }],
    ['order o1 is not indexed', { dates: [] }],
    ['the index lists the missing order o2', { dates: [...sound.dates, { key: ['a', 'o2'], value: 11 }] }],
    ['order o1 is not billed', { invoices: [], balances: [] }],
    ['the invoice of o2 matches no order', { invoices: [...sound.invoices, { key: ['a', 'o2'], value: 7 }] }],
    ['the balance of a is 10, but the invoices add up to 5', { balances: [{ key: ['a'], value: 10 }] }],
    ['the balance of a is undefined, but the invoices add up to 5', { balances: [] }],
    ['billing gave up on o1: Error', { unbilled: [{ key: ['a', 10, 'o1'], value: 'Error' }] }],
  ])('finds that %s', (problem, change) => {
    expect(problemsOf(sent, ['o1'], { ...sound, ...change })).toContain(problem);
  });

  test('waits only for the bills of orders that exist', () => {
    expect(awaitingBills(['o1', 'o2'], { ...sound, invoices: [] })).toEqual(['o1']);
    expect(awaitingBills(['o1', 'o2'], sound)).toEqual([]);
  });
});

test('a failed request decides the verdict only outside an accident, and is reported with its step', () => {
  const journal = new Journal(() => undefined);
  journal.isInAccident = true;
  journal.noteFailure('order o1', new Error('refused'));
  expect(verdictOf(journal)).toBe('pass');
  journal.isInAccident = false;
  journal.begin('lost zone');
  journal.noteFailure('order o2', new Error('503 too late'));
  expect(verdictOf(journal)).toBe('no-progress');
  expect(reportOf(journal)).toMatch(/^\d{4}-\S+Z +lost zone +[\d.]+ +order o2 +503 too late$/m);
});

test('a file for another machine keeps its lists of members', () => {
  const members = 'pd = ["10.0.0.1:2379", "10.0.0.2:2379"]';
  expect(forMachine(`pd1 10.0.0.1:20160 node1-key.pem zone=a\n${members}`, 5)).toBe(
    `pd5 10.0.0.5:20160 node5-key.pem zone=b\n${members}`,
  );
});

test('the commands of the page that the drill leaves out are among those that the test of the README runs', () => {
  const linesOf = (path: string, isLong: boolean): string[] =>
    stepsOf(readText(path), isLong).flatMap((step) =>
      step.type === 'commands' ? step.commands.map(({ line }) => line) : [],
    );
  const page = 'docs/operating/production.md';
  const leftOut = linesOf(page, true).filter((line) => !linesOf(page, false).includes(line));
  expect(leftOut).toHaveLength(2);
  expect(linesOf('README.md', true)).toEqual(expect.arrayContaining(leftOut));
});
