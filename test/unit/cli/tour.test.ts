/** The layout of the tour in a narrow terminal, and what its client reports. */
import { expect, test } from 'vitest';
import { section } from '../../../src/cli/output/printer.ts';
import type { Clock } from '../../../src/env/clock.ts';
import type { TestCluster } from '../../../src/testing/index.ts';
import { fitted, wrapped } from '../../../src/tour/fit.ts';
import { Writer } from '../../../src/tour/writer.ts';

test('text and tables fit a narrow terminal', () => {
  expect(wrapped('one two three', 8)).toBe('one two\nthree\n');
  const table = section(
    'Stores',
    [
      { head: 'store', cell: () => 1 },
      { head: 'detail', cell: () => 'the source is frozen' },
    ],
    [0],
  );
  expect(fitted(table, 80)).toBe(table.text(true));
  expect(fitted(table, 20)).toBe('STORE\n1\n      the source is\n      frozen\n');
});

test('a write that has waited since an earlier step gets the time to retry', async () => {
  let nowMs = 0;
  const writer = new Writer({ monoMs: () => nowMs } as Clock, 'a/');
  const db = { put: () => new Promise(() => undefined) };
  await writer.start({ connect: () => Promise.resolve(db) } as unknown as TestCluster);
  nowMs = 30_000;
  expect(writer.hasTriedSince(30_000)).toBe(false);
  nowMs = 31_000;
  expect(writer.hasTriedSince(30_000)).toBe(true);
});
