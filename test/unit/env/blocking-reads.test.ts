import { expect, test } from 'vitest';
import { BlockingReads } from '../../../src/env/real/blocking-reads.ts';

/** Returns how many of 10,000 reads block, if every `slowEvery`th one takes a millisecond. */
function blockedOf(reads: BlockingReads, slowEvery: number): number {
  let blocked = 0;
  for (let i = 1; i <= 10_000; i++) {
    if (reads.mayBlock()) {
      blocked++;
      reads.noteBlocked(i % slowEvery === 0 ? 1 : 0.003);
    }
  }
  return blocked;
}

test('reads from the page cache stay on the event loop, although the process is descheduled now and then', () => {
  expect(blockedOf(new BlockingReads(), 100)).toBe(10_000);
});

test('reads from the disk move to the thread pool, and come back when the data is cached', () => {
  const reads = new BlockingReads();
  expect(blockedOf(reads, 1)).toBeLessThan(100);
  expect(blockedOf(reads, 5)).toBeLessThan(500);
  expect(blockedOf(reads, Infinity)).toBeGreaterThan(8_900);
});
