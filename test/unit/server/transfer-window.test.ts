/** How many chunks of a snapshot are in flight. */
import { expect, test } from 'vitest';
import { CHUNKS_MIN, TransferWindow } from '../../../src/server/transport/transfer-window.ts';

/** Sends chunks of 100 bytes until the window is full, and returns their number. */
function fill(window: TransferWindow, grantedBytes: number, nowMs: number): number {
  let count = 0;
  for (; count < 1_000 && window.hasRoom(grantedBytes); count++) {
    window.noteSent(100, nowMs);
  }
  return count;
}

test.each([
  [0, CHUNKS_MIN],
  [8_000, 10],
  [8_001, 11],
])('a grant of %i bytes begins with %i chunks', (grantedBytes, chunks) => {
  expect(fill(new TransferWindow(), grantedBytes, 0)).toBe(chunks);
});

test('on a distant link, the window doubles with each round trip up to the grant', () => {
  const window = new TransferWindow();
  let sent = 0;
  const rounds = [1_000, 2_000, 3_000, 4_000, 5_000].map((nowMs) => {
    const count = fill(window, 8_000, nowMs);
    sent += count;
    window.noteStaged(sent, nowMs + 200);
    return count;
  });
  expect(rounds).toEqual([10, 20, 40, 80, 80]);
});

test.each([
  [1_100, 15],
  [1_101, 5],
])('only what was staged within the shortest round trip counts (at %i ms)', (nowMs, chunks) => {
  const window = new TransferWindow();
  fill(window, 12_000, 1_000);
  window.noteStaged(5, 1_050);
  window.noteStaged(10, nowMs);
  expect(fill(window, 12_000, nowMs)).toBe(chunks);
});

test('a receiver that stalls leaves the minimal window', () => {
  const window = new TransferWindow();
  fill(window, 8_000, 0);
  window.noteStaged(9, 10);
  window.noteStaged(9, 500);
  expect(fill(window, 8_000, 500)).toBe(CHUNKS_MIN - 1);
});
