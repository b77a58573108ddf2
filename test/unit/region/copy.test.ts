/** The rates of a follower that is catching up, and the pause after a copy that was abandoned. */
import { expect, test } from 'vitest';
import { describeCopy } from '../../../src/meta/replica-copy.ts';
import { Copy } from '../../../src/region/snapshot/copy.ts';

const TO = { id: 12, storeId: 2 };

/** Samples a replay once a second, from `fromSeconds` on, and returns the time at its end. */
function replay(copy: Copy, fromSeconds: number, seconds: number, logRate: number, replayRate: number): number {
  for (let second = 0; second <= seconds; second++) {
    copy.sample((fromSeconds + second) * 1000, 1e6 + second * logRate, 1e5 + second * (logRate - replayRate));
  }
  return (fromSeconds + seconds) * 1000;
}

const started = (seconds: number, earlier?: Copy): Copy =>
  new Copy(TO, { index: 0, sizeBytes: 0 }, { nowMs: seconds * 1000, timeoutMs: 1000 }, earlier);

test.each([
  [29, 100, 50, false],
  [30, 100, 50, true],
  [30, 100, 100, false],
  [90, 100, 150, false],
])('after %i s with a log rate of %i and a replay rate of %i, it falls behind: %s', (seconds, log, own, expected) => {
  const copy = started(0);
  replay(copy, 0, seconds, log, own);
  expect(copy.report()).toEqual({
    storeId: 2,
    phase: 'replaying',
    doneBytes: seconds * own,
    totalBytes: 1e5 + seconds * log,
    bytesPerSecond: own,
    logBytesPerSecond: log,
    isFallingBehind: expected,
  });
});

test('only the report of its own replica and snapshot, or a later entry, shows that a copy is installed', () => {
  const copy = new Copy(TO, { index: 8, sizeBytes: 0 }, { nowMs: 0, timeoutMs: 1000 }, undefined);
  const afterReport = (peerId: number, index: number): boolean[] => {
    copy.noteInstalled(peerId, index);
    return [7, 8, 9].map((match) => copy.isInstalledAt(match));
  };
  expect(afterReport(TO.id - 1, 8)).toEqual([false, false, true]);
  expect(afterReport(TO.id, 7)).toEqual([false, false, true]);
  expect(afterReport(TO.id, 8)).toEqual([false, true, true]);
});

test('each pause is twice as long as the one before, and at least as long as its copy', () => {
  let copy: Copy | undefined;
  for (const [seconds, pauseSeconds] of [
    [40, 60],
    [40, 120],
    [500, 500],
  ] as const) {
    copy = started(0, copy);
    const endMs = replay(copy, 0, seconds, 100, 50);
    copy.abandon(endMs);
    const untilMs = endMs + pauseSeconds * 1000;
    expect([copy.isPaused(untilMs - 1), copy.isPaused(untilMs), copy.isRemembered(untilMs)]).toEqual([
      true,
      false,
      true,
    ]);
    expect(copy.isRemembered(untilMs + pauseSeconds * 1000)).toBe(false);
  }
});

test.each([
  [26, true],
  [25, false],
])('if the log then grows by %i, the pause continues: %s', (logRate, expected) => {
  const copy = started(0);
  copy.abandon(replay(copy, 0, 40, 100, 50));
  expect(copy.isPaused(replay(copy, 41, 35, logRate, 0))).toBe(expected);
});

test('the snapshot of a region that has not been measured has no total', () => {
  const copy = new Copy(TO, { index: 9, sizeBytes: 0 }, { nowMs: 0, timeoutMs: 1000 }, undefined);
  const report = (second: number, sizeBytes: number): void =>
    copy.noteReport('receiving', { atMs: second * 1000, untilMs: Infinity, index: 9, bytes: second * 100 }, sizeBytes);
  for (const second of [0, 1, 2]) {
    report(second, 0);
    copy.sample(second * 1000, 0, 0);
  }
  expect(describeCopy(copy.report())).toBe('copied 200 B at 100 B/s to store 2; the region is still being measured');
  report(2, 900);
  copy.sample(2000, 0, 0);
  expect(describeCopy(copy.report())).toBe('copied 200 B of 900 B at 100 B/s, now to store 2; about 7.0s left');
  report(2, 150);
  copy.sample(2000, 0, 0);
  expect(describeCopy(copy.report())).toMatch(/^copied 200 B at 100 B\/s to store 2; .* the rest is unknown$/);
});

test('a follower makes progress only while it comes further', () => {
  const copy = started(0);
  replay(copy, 0, 10, 100, 0);
  expect(copy.progressedMs).toBe(0);
  replay(copy, 11, 10, 100, 1);
  expect(copy.progressedMs).toBe(21_000);
});

test('a copy replays only after its installation, and an abandoned one is final', () => {
  const copy = new Copy(TO, { index: 8, sizeBytes: 0 }, { nowMs: 0, timeoutMs: 1000 }, undefined);
  expect(() => copy.becomeReplaying(8)).toThrow('before its snapshot is installed');
  copy.becomeReplaying(9);
  copy.abandon(0);
  expect(() => copy.abandon(0)).toThrow('abandoned twice');
  expect(() => copy.becomeReplaying(9)).toThrow('an abandoned copy continues');
});
