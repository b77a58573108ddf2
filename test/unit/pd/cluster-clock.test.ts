import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { ClusterClock, medianOffset } from '../../../src/pd/time/cluster-clock.ts';

const HOUR = 3_600_000;

describe('the median of the clocks', () => {
  test('is the lower one', () => {
    expect(medianOffset([7], 1)).toBe(7);
    expect(medianOffset([0, 4 * HOUR], 2)).toBe(0);
    expect(medianOffset([5, 4 * HOUR, -4 * HOUR], 3)).toBe(5);
    expect(medianOffset([1, 2, 4 * HOUR, 4 * HOUR], 4)).toBe(2);
    expect(medianOffset([4 * HOUR, 0, 0, 0, 0], 5)).toBe(0);
  });

  test('needs most of all processes', () => {
    expect(medianOffset([], 1)).toBeUndefined();
    expect(medianOffset([3], 2)).toBeUndefined();
    expect(medianOffset([3, 4], 4)).toBeUndefined();
    expect(medianOffset([0, -4 * HOUR, 0], 4)).toBe(0);
  });

  test('lies between the clocks of those that are right, whatever fewer than half of them show', async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.integer({ min: -100, max: 100 }), { minLength: 1, maxLength: 9 }),
        fc.array(fc.integer({ min: -1e12, max: 1e12 }), { maxLength: 8 }),
        (right, wrong) => {
          const clocks = [...right, ...wrong.slice(0, right.length - 1)];
          const offset = medianOffset(clocks, clocks.length);
          expect(offset).toBeGreaterThanOrEqual(Math.min(...right));
          expect(offset).toBeLessThanOrEqual(Math.max(...right));
        },
      ),
    );
  });
});

describe('cluster time', () => {
  test('is unknown before the first look at the clocks, then goes on with the monotonic clock', () => {
    const time = new ClusterClock(0);
    expect(time.nowMs(10)).toBeUndefined();
    time.follow(10, 1_000_000);
    expect(time.nowMs(10)).toBe(1_000_010);
    expect(time.nowMs(10 + HOUR)).toBe(1_000_010 + HOUR);
  });

  test('follows a majority that is far ahead at once, and small differences unnoticeably', () => {
    const time = new ClusterClock(0);
    time.follow(0, 1_000_000);
    time.follow(10_000, 1_000_000 + 500);
    expect(time.nowMs(10_000)).toBe(1_010_010);
    time.follow(20_000, 1_000_000 + HOUR);
    expect(time.nowMs(20_000)).toBe(1_020_000 + HOUR);
  });

  test('runs at half its speed until a majority that was set back has caught up', () => {
    const time = new ClusterClock(0);
    time.follow(0, HOUR);
    for (let ms = 0; ms <= 20_000; ms += 500) {
      time.follow(ms, HOUR - 10_000);
    }
    expect(time.nowMs(20_000)).toBeGreaterThanOrEqual(HOUR + 10_000);
    expect(time.nowMs(20_000)).toBeLessThan(HOUR + 20_000 - 8_000);
  });

  test('a new leader goes on behind what earlier ones told', () => {
    const soon = new ClusterClock(5_000);
    soon.follow(0, 4_800);
    expect(soon.nowMs(0)).toBeUndefined();
    soon.follow(200, 4_800);
    expect(soon.nowMs(200)).toBe(5_000);
    // Clocks that were set back by hours are not waited for.
    const set = new ClusterClock(HOUR);
    set.follow(0, 10);
    expect(set.nowMs(0)).toBe(HOUR);
  });

  test('never goes back, whatever the clocks do', async () => {
    await fc.assert(
      fc.property(
        fc.nat(1e9),
        fc.array(fc.tuple(fc.nat(30_000), fc.integer({ min: 0, max: 1e9 })), { maxLength: 50 }),
        (toldBefore, steps) => {
          const time = new ClusterClock(toldBefore);
          let monoMs = 0;
          let last = toldBefore;
          for (const [passedMs, offsetMs] of steps) {
            monoMs += passedMs;
            time.follow(monoMs, offsetMs);
            const nowMs = time.nowMs(monoMs);
            if (nowMs !== undefined) {
              expect(nowMs).toBeGreaterThanOrEqual(last);
              last = nowMs;
            }
          }
        },
      ),
    );
  });
});
