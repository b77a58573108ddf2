import { expect, test } from 'vitest';
import { MIB } from '../../../src/base/units.ts';
import { ColdReads } from '../../../src/engine/level/cold-reads.ts';

test.each([
  ['reads from memory', 10_000, 0.02, 100, false],
  ['one pause of the process', 1, 500, 100, false],
  ['large values from memory', 100, 2, MIB, false],
  ['a fast disk', 60, 0.3, 100, true],
  ['a slow disk', 6, 8, 100, true],
])('the engine judges %s, for a second', (_, count, ms, bytes, isCold) => {
  const reads = new ColdReads();
  for (let i = 0; i < count; i++) {
    reads.note(i * ms, (i + 1) * ms, bytes);
  }
  expect([reads.isCold(count * ms), reads.isCold(count * ms + 1000)]).toEqual([isCold, false]);
});

test.each([
  ['between other work', 0.2, false],
  ['one after the other', 0.01, true],
])('reads from a very fast disk are judged %s', (_, gapMs, isCold) => {
  const reads = new ColdReads();
  let nowMs = 0;
  for (let i = 0; i < 300; i++) {
    reads.note(nowMs, nowMs + 0.08, 100);
    nowMs += 0.08 + gapMs;
  }
  expect(reads.isCold(nowMs)).toBe(isCold);
});

test.each([
  [0, false],
  [8, true],
])('slow reads that each take %i blocks from the disk are cold: %s', (blocksPerRead, isCold) => {
  let blocks = 100;
  const reads = new ColdReads(() => blocks);
  for (let ms = 0; ms < 2_000; ms++) {
    blocks += blocksPerRead;
    reads.note(ms, ms + 1, 100);
  }
  expect(reads.isCold(2_000)).toBe(isCold);
});

test('a disk that stays slow blocks one read a second, and a disk that has recovered starts again from zero', () => {
  const reads = new ColdReads();
  let nowMs = 0;
  const read = (ms: number): void => reads.note(nowMs, (nowMs += ms), 100);
  const blockedReads = (): number => {
    let count = 0;
    for (; !reads.isCold(nowMs) && count < 100; count++) {
      read(50);
    }
    nowMs += 1_000;
    return count;
  };
  expect([blockedReads(), blockedReads(), blockedReads()]).toEqual([6, 1, 1]);
  for (let i = 0; i < 1_000; i++) {
    read(0.01);
  }
  expect(blockedReads()).toBe(6);
});
