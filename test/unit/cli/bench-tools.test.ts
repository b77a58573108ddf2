import { describe, expect, test } from 'vitest';
import { encodePuts, forEachPut, type Put } from '../../../bench/bare/frames.ts';
import { STAGES, stagesOf } from '../../../bench/budget/trace.ts';
import { sweepChart } from '../../../bench/sweep/chart.ts';
import { keyOrder } from '../../../bench/table/fill.ts';
import { type Row, formatRow, isMet, withRow } from '../../../bench/table/rows.ts';
import { callsOf } from '../../../bench/table/ycsb.ts';

test('a frame of the bare pipeline gives its puts back', () => {
  const puts: Put[] = [
    [Uint8Array.of(1), new Uint8Array(0)],
    [Uint8Array.of(2, 3), new Uint8Array(300).fill(7)],
  ];
  const found: Put[] = [];
  forEachPut(encodePuts(puts), (...put) => found.push(put));
  expect(found).toEqual(puts);
});

test('a budget adds up to the put, and passes over a follower that came too late', () => {
  const marks = (fromUs: number, points: string) =>
    points.split(' ').map((point, i) => ({ point, atUs: fromUs + 10 * i }));
  const leader = [
    ...marks(100, 'client-in client-in-done deputy::before-mail round::after-peers'),
    ...marks(500, 'peer-in apply::before-write deputy::after-execute client-out'),
  ];
  const following = 'peer-in round::before-log-write round::after-log-write';
  const spans = stagesOf(0, 600, { leader, follower: marks(200, following) });
  expect(spans).toEqual([100, 10, 10, 10, 70, 10, 10, 280, 10, 10, 10, 70]);
  expect(spans).toHaveLength(STAGES.length);
  expect(stagesOf(0, 600, { leader, follower: marks(490, following) })).toBeUndefined();
});

test('bars of a sweep are in proportion, and name failed operations', () => {
  const bar = { dimension: 'clients', value: '1', errors: 0 };
  const chart = sweepChart('a < b', [
    { ...bar, target: 'braid', perSecond: 500 },
    { ...bar, target: 'etcd', perSecond: 1000, errors: 3 },
  ]);
  expect([...chart.matchAll(/<rect x.*? width="(\d+)"/g)].map(([, width]) => width)).toEqual(['110', '220']);
  expect(chart).toContain('etcd 1,000, 3 failed');
  expect(chart).toContain('a &lt; b');
});

describe('the table of goals', () => {
  const row: Row = { text: 'gets', values: [5, 4], unit: 'x', goal: { atLeast: 4 }, detail: 'first' };

  test('a goal is met only in every round and without failures', () => {
    expect([row, { ...row, values: [5, 5, 3.9] }, { ...row, errors: 1 }].map(isMet)).toEqual([true, false, false]);
  });

  test('repetitions of a part become one row with their spread', () => {
    const rows = withRow([row], { ...row, values: [3], detail: 'second' });
    expect(rows.map(formatRow)).toEqual(['gets: 4.00 x (3.00 to 5.00), goal at least 4: MISSED\n    first | second\n']);
  });

  test('the random order has every key once', () => {
    const [random, sorted] = [keyOrder(1000, false), keyOrder(1000, true)];
    expect(random).not.toEqual(sorted);
    expect(random.toSorted()).toEqual(sorted);
  });

  test("counts the calls in go-ycsb's last summary once, and errors beyond the canceled calls", () => {
    const line = (name: string, count: number): string =>
      `${name.padEnd(6)} - Takes(s): 2.0, Count: ${count}, OPS: 1\n`;
    const lines = Object.entries({ READ: 100, UPDATE: 50, READ_MODIFY_WRITE: 50, TOTAL: 150, SCAN_ERROR: 70 });
    const output = `${line('READ', 9)}Run finished, takes 3s\n${lines.map(([name, count]) => line(name, count)).join('')}`;
    expect(callsOf(output, 2)).toEqual({ perSecond: 75, errors: 6 });
    expect(callsOf(output, 2, 'SCAN')).toEqual({ perSecond: 110, errors: 0 });
  });
});
