/** When a store asks PD for the timeline, and what it concludes from the answer. */
import { expect, test, vi } from 'vitest';
import type { Timeline } from '../../../src/meta/timeline.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';
import { TimelineCache } from '../../../src/server/txn/timeline-cache.ts';
import { drainMicrotasks } from '../../support/manual-clock.ts';

const jumps = [{ sinceMs: 5_000, fromMs: 5_000, timeMs: 2_000, untilMs: 8_000 }];
const upTo = (knownBeforeMs: number, isComplete = true): Timeline => ({ jumps, knownBeforeMs, isComplete });

function open(timeline: Timeline) {
  const fetch = vi.fn<() => Promise<Timeline>>().mockResolvedValue(timeline);
  return { fetch, cache: new TimelineCache(fetch) };
}

test('one fetch serves simultaneous callers, up to the end of what is final', async () => {
  const { cache, fetch } = open(upTo(9_000));
  expect(cache.isFetched).toBe(false);
  expect(await Promise.all([cache.learn(tsAt(5_100)), cache.learn(tsAt(6_000))])).toEqual([2_200, 4_000]);
  expect([cache.isFetched, fetch.mock.calls.length]).toEqual([true, 1]);
  expect([cache.known(tsAt(8_999)), cache.known(tsAt(9_000))]).toEqual([8_999, undefined]);
});

test('the next copy is fetched a second early, at most four times a second', async () => {
  const { cache, fetch } = open(upTo(9_000));
  const counts = [];
  for (const ms of [5_000, 7_999, 8_000, 8_249, 8_250, 1e9, 8_251]) {
    cache.known(tsAt(ms));
    await drainMicrotasks();
    counts.push(fetch.mock.calls.length);
  }
  expect(counts).toEqual([1, 1, 2, 2, 3, 4, 5]);
});

test.each([
  [true, Infinity],
  [false, undefined],
])('beyond a timeline whose completeness is %s, the time is %s', async (isComplete, timeMs) => {
  const { cache, fetch } = open(upTo(9_000, isComplete));
  expect([await cache.learn(tsAt(9_000)), fetch.mock.calls.length]).toEqual([timeMs, 1]);
});

test('a fetch that began earlier does not prove that a timestamp is in the future', async () => {
  const { cache, fetch } = open(upTo(20_000));
  fetch.mockResolvedValueOnce(upTo(9_000));
  cache.known(tsAt(5_000));
  expect(await cache.learn(tsAt(10_000))).toBe(10_000);
});

test('a failed fetch proves nothing, and keeps the copy', async () => {
  const { cache, fetch } = open(upTo(9_000));
  await cache.learn(tsAt(5_000));
  fetch.mockRejectedValue(new Error('PD is down'));
  expect([await cache.learn(tsAt(10_000)), await cache.learn(tsAt(5_000))]).toEqual([undefined, 2_000]);
});
