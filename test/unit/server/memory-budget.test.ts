/** One budget sets the memory limits of a store. */
import { expect, test } from 'vitest';
import { GIB, MIB } from '../../../src/base/units.ts';
import { checkRaftstoreConfig } from '../../../src/region/config.ts';
import { loadStoreConfig } from '../../../src/server/config.ts';
import { memoryShares, withMemoryBudget } from '../../../src/server/memory-budget.ts';

const configOf = (flags: Record<string, string>, totalBytes: number = 16 * GIB, limitBytes?: number) =>
  withMemoryBudget(loadStoreConfig({ flags }), { totalBytes, limitBytes });

test.each([
  [16 * GIB, 4 * GIB, 4 * GIB],
  [16 * GIB, 100 * MIB, 256 * MIB],
  [16 * GIB, undefined, 512 * MIB],
  [16 * GIB, 0, 512 * MIB],
  [16 * GIB, 2 ** 64, 512 * MIB],
  [768 * MIB, undefined, 384 * MIB],
])('a machine of %d bytes with the limit %s has a budget of %d', (totalBytes, limitBytes, budgetBytes) => {
  expect(configOf({}, totalBytes, limitBytes).server.memoryBudgetBytes).toBe(budgetBytes);
});

test('a setting overrides its share, even with the value of its default, and leaves the others', () => {
  const { storage, raftstore } = configOf({ 'server.memory-budget': '256MiB', 'storage.block-cache': '64MiB' });
  expect([storage.blockCacheBytes, raftstore.entryCacheMaxBytes]).toEqual([64 * MIB, 16 * MIB]);
});

test('a derived limit fits the settings that it is compared with', () => {
  const { raftstore } = configOf({ 'server.memory-budget': '256MiB', 'raftstore.max-size-per-msg': '20MiB' });
  expect(checkRaftstoreConfig(raftstore)).toBeUndefined();
});

test.each([256 * MIB, 512 * MIB, 64 * GIB])(
  'the shares of %d bytes leave room for the engine and Node.js',
  (budget) => {
    const { memtableBytes, ...shares } = memoryShares(budget);
    // Two memtables take at most half of the engine's quarter.
    expect(2 * memtableBytes).toBeLessThanOrEqual(budget / 8);
    const total = Object.values<number>({ ...shares }).reduce(
      (sum, bytes) => sum + bytes,
      (3 / 8) * shares.blockCacheBytes,
    );
    expect(total).toBeLessThan(0.55 * budget);
  },
);

test('a budget that is too small is refused', () => {
  expect(() => configOf({ 'server.memory-budget': '100MiB' })).toThrow('server.memory-budget is too small');
});
