/** The length of a lease, to the millisecond and to the tick. */
import { expect, test } from 'vitest';
import type { Support } from '../../../src/codec/peer-message.ts';
import { LeaseLength, type Timing } from '../../../src/raft/lease-length.ts';
import { Lease, LeaseClock } from '../../../src/raft/lease.ts';
import { newMessage } from '../../../src/raft/message.ts';
import { MsgType } from '../../../src/raft/types.ts';
import { GivenPromises, ReceivedPromises } from '../../../src/region/hibernation/promises.ts';
import { numbered, stub } from '../../support/stubs.ts';

const lengthOf = (timing: Partial<Timing> = {}): LeaseLength =>
  new LeaseLength({ tickMs: 100, heartbeatTicks: 2, electionTicks: 10, leaderLeaseMs: 250, ...timing });

test.each<[Partial<Timing>, number, number]>([
  [{}, 800, 250],
  [{ electionTicks: 3 }, 177, 177],
  [{ electionTicks: 1 }, 1, 1],
])('with %j, answers promise %i ms and requests ask for %i ms', (timing, promised, asked) => {
  const messages = [MsgType.App, MsgType.Heartbeat, MsgType.AppResp].map((type) => newMessage(type, 1, 2, 3));
  messages.forEach((message) => lengthOf(timing).stamp(message));
  expect(messages.map(({ promiseMs }) => promiseMs)).toEqual([asked, asked, promised]);
});

test.each([
  [250, 0, false, 250],
  [250, 50.1, false, 351],
  [250, 500, false, 800],
  [250, 0, true, 450],
  [250, 50, true, 550],
  [300, 500, true, 300],
  [900, 0, false, 800],
])('a setting of %i ms with a delay of %d ms (periodic: %s) gives %i ms', (leaderLeaseMs, delayMs, isPeriodic, ms) => {
  const length = lengthOf({ leaderLeaseMs });
  length.noteDelay(delayMs);
  length.tick(0, isPeriodic);
  expect(length.ms).toBe(ms);
});

test('only two slow round trips in a row from one source count', () => {
  const length = lengthOf();
  for (const [source, tripMs, ms] of [
    [1, 100, 250],
    [2, 100, 250],
    [1, 1, 250],
    [1, 100, 250],
    [2, 150, 550],
  ] as const) {
    length.noteRoundTrip(source, tripMs);
    length.tick(0, false);
    expect(length.ms).toBe(ms);
  }
});

test.each([
  [29, 550, 600],
  [30, 250, 800],
])('%i ticks after a delay and a promise were last seen, the lease has %i ms of at most %i', (ticks, ms, longestMs) => {
  const length = lengthOf();
  for (const count of [10, ticks]) {
    length.noteDelay(100);
    length.notePromise(600);
    length.notePromise(700);
    numbered(count, () => length.tick(0, false));
  }
  expect(length.longestMs).toBe(longestMs);
  length.noteDelay(0);
  length.tick(0, false);
  expect(length.ms).toBe(ms);
});

test('a stated promise shortens the lease immediately', () => {
  const length = lengthOf({ electionTicks: 50, leaderLeaseMs: 2_000 });
  length.notePromise(100);
  expect(length.endOf(0)).toBe(100);
});

test('a lease that grows several times does not extend earlier messages', () => {
  const length = lengthOf();
  for (const [nowMs, delayMs] of [
    [1_000, 50],
    [1_100, 100],
  ] as const) {
    length.noteDelay(delayMs);
    length.tick(nowMs, false);
  }
  expect([1_000, 1_001, 1_100, 1_101].map((sentMs) => length.endOf(sentMs) - sentMs)).toEqual([250, 350, 350, 550]);
});

test('a renewal would cover only its own length, and nothing under suspicion or in a forbidden term', () => {
  const length = lengthOf();
  const lease = new Lease(length);
  expect([249, 250].map((nowMs) => lease.wouldCover(0, 1, nowMs, length))).toEqual([true, false]);
  lease.suspect(10);
  lease.forbid(1);
  expect([9, 10].map((sentMs) => lease.wouldCover(sentMs, 2, 20, length))).toEqual([false, true]);
  expect(lease.wouldCover(10, 1, 20, length)).toBe(false);
});

test('the lease clock adds up the gains of the wall clock from 2 ms on', () => {
  let wallMs = 1_000;
  const clock = new LeaseClock({ monoMs: () => 100, wallMs: () => wallMs });
  for (const nowMs of [100, 102, 102, 104]) {
    wallMs++;
    expect([clock.nowMs(), clock.sinceMs(30)]).toEqual([nowMs, nowMs - 30]);
  }
});

test('promises between stores survive late and repeated heartbeats, but not a missed change', () => {
  const [given, received] = [new GivenPromises(), new ReceivedPromises()];
  const heartbeat = (heardSentAtMs: number): Support => stub({ ...given.unacknowledged(), heardSentAtMs });
  const after = (support: Support): unknown[] => {
    received.apply(support);
    return [1, 2, 3].map((region) => received.confirmedAtMs(region, 1));
  };
  expect([given.unacknowledged(), received.version]).toEqual([{ fromVersion: 0, toVersion: 0, changes: [] }, 0]);
  [1, 2].forEach((region) => given.set(region, 1));
  const late = heartbeat(10);
  expect(after(late)).toEqual([10, 10, undefined]);
  given.set(2, 0);
  [2, 1].forEach((version) => given.acknowledge(version));
  expect(given.unacknowledged()).toMatchObject({ fromVersion: 2, changes: [{ regionId: 2 }] });
  expect([heartbeat(20), heartbeat(30), late].map(after)).toEqual([20, 30, 30].map((ms) => [ms, undefined, undefined]));
  given.set(1, 0);
  given.acknowledge(4);
  given.set(3, 1);
  expect(after(heartbeat(40))).toEqual([undefined, undefined, 40]);
});
