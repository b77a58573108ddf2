/** The relation between timestamps and cluster time, and how a leader of PD extends it. */
import { describe, expect, test, vi } from 'vitest';
import { caughtUpMs, elapsedMs, type Jump, physicalAt, timeOfTs, tsOfTime } from '../../../src/meta/timeline.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';
import type { LeaderContext } from '../../../src/pd/leader-context.ts';
import { decodeJumps, encodeJumps } from '../../../src/pd/state/timeline-record.ts';
import type { ProcessManager } from '../../../src/pd/time/process-manager.ts';
import { TimelineManager } from '../../../src/pd/tso/timeline-manager.ts';
import { numbered, stub } from '../../support/stubs.ts';

const FIRST: Jump = { sinceMs: 4_000, fromMs: 5_000, timeMs: 2_000, untilMs: 8_000 };
/** This leader begins before the first one has caught up. */
const SECOND: Jump = { sinceMs: 7_000, fromMs: 7_000, timeMs: 4_000, untilMs: 10_000 };

describe('the timeline', () => {
  test('advances at half speed until the time has caught up', () => {
    expect(caughtUpMs(5_000, 2_000)).toBe(8_000);
    expect([2_000, 2_001, 2_002, 7_999, 8_000, 9_000].map((ms) => physicalAt(FIRST, ms))).toEqual([
      5_000, 5_000, 5_001, 7_999, 8_000, 9_000,
    ]);
  });

  test.each([
    [1_999, 1_999],
    [5_000, 2_000],
    [5_999, 3_998],
    [7_000, 4_000],
    [9_999, 9_998],
    [10_000, 10_000],
    [11_000, 11_000],
  ])('converts between the physical part %i and the time %i', (physicalMs, timeMs) => {
    expect(timeOfTs([FIRST, SECOND], tsAt(physicalMs) + 7n)).toBe(timeMs);
    expect(tsOfTime([FIRST, SECOND], timeMs)).toBe(tsAt(physicalMs));
  });

  test('gives the timestamps of leaders that never knew the time that of their successor', () => {
    expect([4_000, 4_999].map((ms) => timeOfTs([FIRST], tsAt(ms)))).toEqual([2_000, 2_000]);
  });

  test('stays in order when a leader begins behind the time', () => {
    const late = { sinceMs: 1_000, fromMs: 1_000, timeMs: 5_000, untilMs: 5_100 };
    expect([physicalAt(late, 5_099), physicalAt(late, 5_100)]).toEqual([1_049, 5_100]);
    expect([timeOfTs([late], tsAt(3_000)), tsOfTime([late], 4_000)]).toEqual([5_100, tsAt(1_000)]);
  });

  test('does not count a jump as elapsed time', () => {
    const [before, after] = [tsAt(1_900), tsAt(5_050)];
    expect([elapsedMs([FIRST], before, after), elapsedMs([FIRST], after, before)]).toEqual([200, 0]);
  });

  test('keeps every field when it is stored', () => {
    expect(decodeJumps(encodeJumps([FIRST, SECOND]))).toEqual([FIRST, SECOND]);
  });
});

describe('a new leader', () => {
  function lead(more: object = {}) {
    const state = { jumps: [FIRST], timeReservedMs: 3_000, tsoSavedMs: 12_000, ...more };
    const time = { monoMs: 50, clusterMs: undefined as number | undefined };
    const propose = vi.fn<(command: { jumps: Jump[] }) => Promise<void>>().mockResolvedValue();
    const inBackground = (work: Promise<unknown>) => work.catch(() => {});
    const ctx = stub<LeaderContext>({
      log: { state, propose },
      env: { clock: { monoMs: () => time.monoMs } },
      inBackground,
    });
    const manager = new TimelineManager(ctx, stub<ProcessManager>({ nowMs: () => time.clusterMs }), 7_000);
    time.monoMs += 100.5;
    return { manager, state, time, propose };
  }

  test('stores its jump without a time, and tells stores nothing of its estimate', async () => {
    const { manager, propose } = lead();
    await manager.start();
    expect([manager.nowMs(), manager.physicalMs()]).toEqual([3_100, 7_050]);
    expect(await manager.report()).toEqual({ jumps: [FIRST], knownBeforeMs: 7_000, isComplete: false });
    expect(propose.mock.calls).toMatchObject([[{ jumps: [FIRST, { fromMs: 7_000, timeMs: 0 }] }]]);
    expect(lead({ timeReservedMs: 0 }).manager.nowMs()).toBe(7_100);
  });

  test('completes its jump once, from the time at which it began', async () => {
    const { manager, time, propose } = lead();
    time.clusterMs = 4_100;
    expect(manager.physicalMs()).toBe(7_050);
    time.clusterMs = 6_000;
    expect(await manager.report()).toEqual({ jumps: [FIRST, SECOND], knownBeforeMs: 12_000, isComplete: true });
    expect([manager.physicalMs(), propose.mock.calls.length]).toEqual([8_000, 1]);
  });

  test('follows the time immediately after a long outage', () => {
    const { manager, time } = lead();
    time.clusterMs = 90_000;
    expect([manager.physicalMs(), manager.jumps[1]?.untilMs]).toEqual([90_000, 90_000]);
  });

  test('relies on nothing that is not durable, and tries again', async () => {
    const { manager, time, propose } = lead();
    time.clusterMs = 4_100;
    propose.mockRejectedValueOnce(new Error('no quorum')).mockRejectedValueOnce(new Error('no quorum'));
    await expect(manager.start()).rejects.toThrow('no quorum');
    await expect(manager.report()).rejects.toThrow('no quorum');
    expect(await manager.report()).toMatchObject({ isComplete: true });
  });

  test('takes over the jump of a leader that never knew the time, and keeps the newest 100', () => {
    const { jumps } = lead({
      jumps: [...numbered(150, (i) => ({ ...FIRST, timeMs: i + 1 })), { ...SECOND, sinceMs: 6_500, timeMs: 0 }],
    }).manager;
    expect([jumps.length, jumps[0]?.timeMs, jumps.at(-1)?.sinceMs]).toEqual([100, 52, 6_500]);
  });
});
