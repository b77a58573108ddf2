/** Which reads the budget refuses. Each value has as many MiB as the last byte of its key says. */
import { expect, test } from 'vitest';
import { MIB } from '../../../src/base/units.ts';
import type { Engine, ReadRefusedError } from '../../../src/env/engine.ts';
import { ReadBatcher } from '../../../src/storage/read-batcher.ts';
import { ReadBudget } from '../../../src/storage/read-budget.ts';
import { stub } from '../../support/stubs.ts';

const getMany: Engine['getMany'] = async (keys, _, admit) => {
  admit?.(keys.reduce((sum, key) => sum + key.at(-1)! * MIB, 0));
  return [...keys];
};

test('large reads are refused while others use the budget, and a refused batch is taken apart', async () => {
  const budget = new ReadBudget(4 * MIB);
  const batcher = new ReadBatcher(stub<Engine>({ getMany }), budget);
  const read = (...sizes: number[]) =>
    Promise.all(
      sizes.map((size) =>
        batcher.getMany([Uint8Array.of(size)]).then(
          () => 'ok',
          (error: ReadRefusedError) => error.excessiveBytes ?? 'busy',
        ),
      ),
    );
  expect(await read(2, 2)).toEqual(['ok', 'ok']);
  expect(await read(3, 16, 1, 0)).toEqual(['busy', 'busy', 'busy', 'busy']);
  expect(await read(3, 16, 1, 0, 33)).toEqual(['ok', 'ok', 'busy', 'ok', 33 * MIB]);
  const unsent = { bytes: 0 };
  budget.resize(unsent, 4 * MIB);
  expect(await read(1)).toEqual(['busy']);
  budget.resize(unsent, 0);
  expect(await read(1)).toEqual(['ok']);
});
