import { expect, test } from 'vitest';
import type { Clock } from '../../../src/env/clock.ts';
import { Readers } from '../../../src/pd/gc/readers.ts';

const CLAIM = { client: 1, sequence: 2, ageMs: 1_000, leftMs: 20_000, needsOldValues: true };
const NOTHING = [false, 5_000, 0];

function start() {
  let nowMs = 0;
  const readers = new Readers({ monoMs: () => nowMs } as Clock, 60_000);
  const at = (ms: number) => {
    nowMs = ms;
    return [readers.needOldValues, readers.reachMs(), readers.leftMs()];
  };
  return { readers, at };
}

test('a claim lasts until its margin has passed', () => {
  const { readers, at } = start();
  readers.note(CLAIM);
  expect([at(0), at(24_999), at(25_000)]).toEqual([[true, 6_000, 20_000], [true, 30_999, 0], NOTHING]);
});

test('only a newer request of the same client withdraws a claim', () => {
  const { readers, at } = start();
  const withdraw = (client: number, sequence: number) => {
    readers.note({ client, sequence, ageMs: 0, leftMs: 0, needsOldValues: false });
    return at(0)[0];
  };
  readers.note(CLAIM);
  expect([withdraw(1, 1), withdraw(2, 3), withdraw(1, 3), at(0)]).toEqual([true, true, false, NOTHING]);
});

test('a client without claims gets the whole history after its last timestamp, and nobody gets more', () => {
  const { readers, at } = start();
  readers.note(undefined);
  at(10_000);
  readers.note(undefined);
  readers.note({ ...CLAIM, leftMs: 1e9 });
  expect([at(10_000), at(70_000), at(75_000)]).toEqual([[true, 15_000, 60_000], [true, 60_000, 0], NOTHING]);
});

test.each([
  [undefined, 60_000],
  [30_000, 30_000],
  [0, 10_000],
])('a new leader that finds %s ms keeps everything for %i ms', (stored, leftMs) => {
  const { readers, at } = start();
  readers.takeOver(stored);
  expect(at(0)).toEqual([true, 60_000, leftMs]);
});

test('clients beyond the limit share a claim', () => {
  const { readers, at } = start();
  for (let client = 1; client <= 10_000; client++) {
    readers.note({ ...CLAIM, client, needsOldValues: false });
  }
  expect(at(0)[0]).toBe(false);
  readers.note({ ...CLAIM, client: 10_001, leftMs: 30_000 });
  expect(at(0)).toEqual([true, 6_000, 30_000]);
});
