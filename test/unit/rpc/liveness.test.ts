import { describe, expect, test } from 'vitest';
import { Liveness, TICK_MS } from '../../../src/rpc/grpc/liveness.ts';
import { type Cancelable, ResetBudget } from '../../../src/rpc/grpc/reset-budget.ts';

describe('the judge of a connection', () => {
  function judge() {
    const seen = { asked: 0, dead: [] as number[] };
    let nowMs = 0;
    const liveness = new Liveness({
      quietMs: 10_000,
      patienceMs: 5_000,
      ask: () => seen.asked++,
      onDead: (silentMs) => seen.dead.push(silentMs),
      nowMs: () => nowMs,
    });
    const pass = (ms: number): void => {
      for (const end = nowMs + ms; nowMs < end;) {
        nowMs += TICK_MS;
        liveness.tick();
      }
    };
    /** The event loop stands still; then its timers come first. */
    const sleep = (ms: number): void => {
      nowMs += ms;
      liveness.tick();
    };
    return { seen, liveness, pass, sleep };
  }

  test('asks after a silence, and gives up when nobody answers', () => {
    const { seen, pass } = judge();
    pass(9_500);
    expect(seen.asked).toBe(0);
    pass(500);
    expect(seen.asked).toBe(1);
    pass(4_500);
    expect(seen.dead).toEqual([]);
    pass(500);
    expect(seen.dead).toEqual([15_000]);
  });

  test('does not hold its own sleep against the other end', () => {
    const { seen, liveness, pass, sleep } = judge();
    pass(10_000);
    expect(seen.asked).toBe(1);
    sleep(60_000);
    expect(seen.dead).toEqual([]);
    liveness.heard();
    pass(9_500);
    expect(seen).toEqual({ asked: 1, dead: [] });
  });
});

describe('the rate of resets', () => {
  test('calls that end by themselves are never reset, the others at a rate that servers bear', () => {
    let nowMs = 0;
    const budget = new ResetBudget(() => nowMs);
    let canceled = 0;
    const calls: Cancelable[] = Array.from({ length: 3_000 }, () => ({ cancel: () => canceled++ }));
    for (const call of calls) {
      budget.expire(call);
    }
    for (const call of calls.slice(0, 1_000)) {
      budget.ended(call);
    }
    budget.tick();
    expect(canceled).toBe(0);
    nowMs += 1_000;
    budget.tick();
    expect(canceled).toBeLessThanOrEqual(420);
    for (let second = 0; second < 60; second++) {
      nowMs += 1_000;
      const before = canceled;
      budget.tick();
      expect(canceled - before).toBeLessThanOrEqual(17);
    }
    for (const call of calls) {
      budget.ended(call);
    }
    expect(canceled).toBeGreaterThan(400);
  });
});
