import { expect, test } from 'vitest';
import { encodePuts, forEachPut, type Put } from '../../../bench/bare/frames.ts';
import { STAGES, stagesOf } from '../../../bench/budget/trace.ts';
import { sweepChart } from '../../../bench/sweep/chart.ts';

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
