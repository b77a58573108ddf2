/** Both sides of a promise: how long a leader relies on it, and when a follower is free of it. */
import { describe, expect, test } from 'vitest';
import { LeaderWatch } from '../../../src/raft/leader-watch.ts';
import { DEFAULT_LEASE_MS, LeaseLength } from '../../../src/raft/lease-length.ts';
import { Lease } from '../../../src/raft/lease.ts';
import { newMessage } from '../../../src/raft/message.ts';
import { MsgType } from '../../../src/raft/types.ts';
import { Lab } from './lab.ts';

const TIMING = { tickMs: 100, heartbeatTicks: 2, electionTicks: 10, leaderLeaseMs: DEFAULT_LEASE_MS };

describe('the length of a lease', () => {
  test.each([
    [DEFAULT_LEASE_MS, [1, 1], false, 250],
    [DEFAULT_LEASE_MS, [1, 1], true, 452],
    [DEFAULT_LEASE_MS, [1, 300, 1], false, 250],
    [DEFAULT_LEASE_MS, [100, 120, 1], false, 550],
    [DEFAULT_LEASE_MS, [400, 400], false, 800],
    [90, [400, 400], true, 90],
    [800, [1, 1], false, 800],
    [0, [1, 1], true, 0],
  ])('set to %i, after round trips of %j (periodic: %s) is %i', (leaderLeaseMs, trips, isPeriodic, expected) => {
    const length = new LeaseLength({ ...TIMING, leaderLeaseMs });
    trips.forEach((ms) => length.noteRoundTrip(2, ms));
    length.tick(0, isPeriodic);
    expect([length.ms, length.endOf(1)]).toEqual([expected, 1 + expected]);
  });

  test('grows only for later messages, and shrinks again', () => {
    const length = new LeaseLength(TIMING);
    length.noteDelay(50);
    length.tick(1_000, false);
    length.noteDelay(100);
    length.tick(1_100, false);
    expect([1_000, 1_001, 1_100, 1_101].map((ms) => length.endOf(ms) - ms)).toEqual([250, 350, 350, 550]);
    for (let i = 0; i < 31; i++) {
      length.noteDelay(1);
      length.tick(1_200 + 100 * i, false);
    }
    expect(length.ms).toBe(250);
  });

  test('that is already running ends early when a new voter states a shorter promise', () => {
    const length = new LeaseLength({ ...TIMING, electionTicks: 50, leaderLeaseMs: 4_000 });
    const lease = new Lease(length);
    lease.renew(0, 1);
    expect(lease.remaining(0)).toBe(4_000);
    length.notePromise(500);
    expect([lease.isValid(499), lease.isValid(500)]).toEqual([true, false]);
  });

  test('is cut to the shortest promise for as long as that is stated', () => {
    const length = new LeaseLength({ ...TIMING, electionTicks: 50, leaderLeaseMs: 4_000 });
    [800, 2_000].forEach((ms) => length.notePromise(ms));
    expect(length.endOf(0)).toBe(800);
    const lengths = Array.from({ length: 400 }, (_, i) => {
      length.notePromise(i < 200 ? 800 : 4_410);
      length.tick(100 * i, false);
      return length.ms;
    });
    expect(lengths.indexOf(4_000)).toBe(348);
  });

  test.each([
    [MsgType.App, 250],
    [MsgType.Heartbeat, 250],
    [MsgType.AppResp, 800],
    [MsgType.HeartbeatResp, 800],
  ])('a message of type %i states %i', (type, expected) => {
    const message = newMessage(type, 2, 1, 1);
    new LeaseLength(TIMING).stamp(message);
    expect(message.promiseMs).toBe(expected);
  });
});

describe('a leader is lost', () => {
  /** An event is a close, or a message that asks for so many milliseconds. Returns the first and last moment of the loss. */
  function lostDuring(events: Record<number, number | 'closed'>, isTicking = false) {
    let nowMs = 0;
    const timers = new Map<number, () => void>();
    const clock = { monoMs: () => nowMs, setTimer: (ms: number, fn: () => void) => timers.set(nowMs + ms, fn) };
    const notices: number[] = [];
    const watch = new LeaderWatch(clock, TIMING, () => notices.push(nowMs));
    let lastMs: number | undefined;
    for (; nowMs <= 5_000; nowMs++) {
      const event = events[nowMs];
      if (event === 'closed') {
        watch.onClosed(1);
      } else if (event !== undefined) {
        watch.promise(1, event);
      }
      if (isTicking && nowMs % TIMING.tickMs === 0) {
        watch.tick();
      }
      timers.get(nowMs)?.();
      lastMs = watch.isLost(1) ? nowMs : lastMs;
    }
    return lastMs === undefined ? notices : [...notices, lastMs];
  }

  test.each([
    ['when the promise and its margin have passed', { 2000: 250, 2010: 'closed', 3000: 'closed' }, [2_282, 5_000]],
    ['never without a close', { 2000: 250 }, []],
    ['never if it is heard after a reset', { 2000: 250, 2010: 'closed', 2200: 250 }, []],
    ['after a last message that the close overtook', { 2000: 250, 2010: 'closed', 2020: 250 }, [2_302, 5_000]],
    ['only after an earlier, longer promise', { 1900: 800, 2000: 250, 2010: 'closed' }, [2_800, 5_000]],
    ['after a whole timeout if it states no length', { 2000: 0, 2010: 'closed' }, [3_000, 5_000]],
    ['only after the promises of the last run', { 100: 250, 110: 'closed' }, [1_000, 5_000]],
    ['not before its next heartbeat is overdue', { 2000: 20, 2010: 'closed' }, [2_250, 5_000]],
    ['only until its next message', { 2000: 250, 2010: 'closed', 2500: 250 }, [2_282, 2_499]],
  ] as const)('%s', (_, events, expected) => expect(lostDuring(events)).toEqual(expected));

  test.each([
    ['after an election timeout and a heartbeat interval of silence', { 2050: 250 }, [3_250, 5_000]],
    ['only after a promise that is longer than its own election timeout', { 2050: 1_600 }, [3_850, 5_000]],
    ['not if a message comes after the last tick', { 2050: 250, 3220: 250 }, [4_420, 5_000]],
  ] as const)('without a close, %s', (_, events, expected) => expect(lostDuring(events, true)).toEqual(expected));
});

test('a leader with a slow disk steps down only after more quorum checks in a row than it tolerates', () => {
  const lab = Lab.of(3, { checkQuorum: true, toleratedQuorumMisses: () => 2 });
  lab.campaign(1);
  const roles = [true, false, false, true, false, false, false].map((isHeard) => {
    lab.recover();
    lab.ticks(1, isHeard ? 1 : 0);
    lab.isolate(1);
    lab.ticks(1, isHeard ? 9 : 10);
    return lab.raw(1).role;
  });
  expect(roles.lastIndexOf('leader')).toBe(5);
});
