import { expect, test } from 'vitest';
import { FEATURE_LEVEL, FLOOR_LEVEL } from '../../../src/meta/feature-level.ts';
import { ClusterView } from '../../../src/region/cluster-view.ts';

test('cluster time is unknown at first, goes on with the monotonic clock and never goes back', () => {
  let monoMs = 1000;
  const view = new ClusterView({ monoMs: () => monoMs });
  expect(view.nowMs()).toBeUndefined();
  view.observe({ timeMs: undefined, featureLevel: 1 });
  expect(view.nowMs()).toBeUndefined();
  view.observe({ timeMs: 5_000_000, featureLevel: 1 });
  monoMs += 250.5;
  expect(view.nowMs()).toBe(5_000_250);
  view.observe({ timeMs: 5_000_100, featureLevel: 1 });
  expect(view.nowMs()).toBe(5_000_250);
  monoMs += 200;
  expect(view.nowMs()).toBe(5_000_300);
});

test('the feature level starts at the floor, and never falls', () => {
  const view = new ClusterView({ monoMs: () => 0 }, 1);
  expect(view.featureLevel).toBe(FLOOR_LEVEL);
  view.observe({ timeMs: undefined, featureLevel: FEATURE_LEVEL });
  view.observe({ timeMs: undefined, featureLevel: FLOOR_LEVEL });
  expect(view.featureLevel).toBe(FEATURE_LEVEL);
});

test('the ways of messages do not make the time run ahead', () => {
  let monoMs = 0;
  const view = new ClusterView({ monoMs: () => monoMs });
  // The answer was given at some time within the last 80 ms: 1,000,000 to 1,000,080 are possible.
  view.observe({ timeMs: 1_000_000, featureLevel: 1 }, 80);
  const first = view.nowMs() as number;
  monoMs = 10_000;
  // A quicker answer that fits what is known changes nothing.
  view.observe({ timeMs: 1_010_070, featureLevel: 1 }, 20);
  expect(view.nowMs()).toBe(first + 10_000);
  // A clock that slept is certainly behind.
  view.observe({ timeMs: 1_100_000, featureLevel: 1 }, 20);
  expect(view.nowMs()).toBe(1_100_000);
});

test('a view that is far ahead of the cluster goes on at half its speed', () => {
  let monoMs = 0;
  const view = new ClusterView({ monoMs: () => monoMs });
  view.observe({ timeMs: 9_000_000, featureLevel: 1 });
  for (let i = 1; i <= 10; i++) {
    monoMs = i * 10_000;
    view.observe({ timeMs: 5_000_000 + monoMs, featureLevel: 1 });
  }
  expect(view.nowMs()).toBe(9_050_000);
});

test('a store that was not told the time yet knows one that has passed from its entries, and counts no time to live from it', () => {
  let monoMs = 0;
  const view = new ClusterView({ monoMs: () => monoMs });
  expect(view.passedMs()).toBeUndefined();
  // Its leader did not know the time either.
  view.notePassed(0);
  expect(view.passedMs()).toBeUndefined();
  view.notePassed(1_000_000);
  monoMs = 500;
  view.notePassed(1_000_100);
  expect(view.passedMs()).toBe(1_000_500);
  expect(view.nowMs()).toBeUndefined();
  view.observe({ timeMs: 1_007_000, featureLevel: 2 });
  expect(view.passedMs()).toBe(1_007_000);
});

test('the time follows an entry that is slightly ahead, but not one from a wrong clock', () => {
  const view = new ClusterView({ monoMs: () => 0 });
  view.observe({ timeMs: 5_000_000, featureLevel: 1 });
  view.notePassed(5_000_800);
  expect(view.nowMs()).toBe(5_000_800);
  view.notePassed(5_000_000 + 3_600_000);
  expect(view.nowMs()).toBe(5_000_800);
});
