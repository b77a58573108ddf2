/** How many calls may be under way to a store that answers slowly. */
import { expect, test } from 'vitest';
import type { Call } from '../../../src/client/core/call.ts';
import { SendWindow } from '../../../src/client/core/send-window.ts';

const sentAt = (sentMs: number) => ({ sentMs, timeoutMs: 2000 }) as Call;
const roomOf = (window: SendWindow) => Array.from({ length: 5000 }).findIndex((_, calls) => !window.hasRoom(calls));

test('slow answers halve the window once a round trip, down to a floor; it grows back with time', () => {
  const window = new SendWindow(4096);
  window.noteAnsweredInCrowd(sentAt(0), 500);
  expect(roomOf(window)).toBe(4096);
  window.noteAnsweredInCrowd(sentAt(0), 600);
  window.noteAnsweredInCrowd(sentAt(50), 650);
  expect(roomOf(window)).toBe(2048);
  for (let nowMs = 1200; nowMs < 10_000; nowMs += 600) {
    window.noteAnsweredInCrowd(sentAt(nowMs - 600), nowMs);
  }
  expect(roomOf(window)).toBe(256);
  // Also calls that were given up count as time that has passed.
  for (let nowMs = 10_000; nowMs < 40_000; nowMs += 2000) {
    window.noteEnded(sentAt(nowMs - 2000), nowMs);
  }
  expect(roomOf(window)).toBe(4096);
});

test('a limit below the floor stays as it was set', () => {
  const window = new SendWindow(4);
  window.noteAnsweredInCrowd(sentAt(0), 1900);
  expect(roomOf(window)).toBe(4);
});

test('answers that come after their deadlines halve the window, but a burst of them only once', () => {
  const window = new SendWindow(4096);
  [1000, 1001, 1099, 1100].forEach((nowMs) => window.noteWastedInCrowd(nowMs));
  expect(roomOf(window)).toBe(1024);
});
