import { expect, test } from 'vitest';
import type { Directory } from '../../../src/engine/level/directory.ts';
import { ValueReaders } from '../../../src/engine/level/values/readers.ts';

test.each([
  [5, 5],
  [100, 8],
  [512, 32],
  [5_000, 64],
])('%i scattered values that are not cached are read %i at a time', async (count, expected) => {
  let inFlight = 0;
  let most = 0;
  const read = async (offset: number) => {
    most = Math.max(most, ++inFlight);
    await Promise.resolve();
    inFlight--;
    return Uint8Array.of((offset / 100_000) % 256);
  };
  const readers = new ValueReaders({ openForReading: () => ({ read }) } as unknown as Directory, 1, 1);
  const values = await readers.readMany(
    Array.from({ length: count }, (_, i) => ({ file: 1, offset: i * 100_000, length: 1 })),
  );
  expect(most).toBe(expected);
  expect(values.map((value) => value[0])).toEqual(Array.from({ length: count }, (_, i) => i % 256));
});
