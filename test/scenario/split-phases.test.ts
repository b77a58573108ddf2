/** With `regionInitialSizeBytes`, a little data splits early and much data ends in few regions. */
import { expect } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { scenario, type ScenarioOptions } from './support/scenario.ts';

const ALONE: ScenarioOptions = {
  stores: 1,
  firstPeers: [[1, 'voter']],
  isEmpty: true,
  seedsMax: 1,
  config: { splitCheckMs: 500, regionInitialSizeBytes: 2_000 },
};

scenario('the split size grows with the number of regions', ALONE, async ({ cluster }) => {
  const regionsAfter = async (from: number, to: number): Promise<number> => {
    for (let i = from; i < to; i++) {
      // The multiplier spreads the keys over all regions.
      await cluster.mustPut(`k${String((i * 7_919) % 10_000).padStart(4, '0')}`, 'x'.repeat(i < 60 ? 90 : 4_000));
    }
    await cluster.advance(5_000);
    return cluster.store(1).regionCount();
  };
  expect(await regionsAfter(0, 10)).toBe(1);
  const early = await regionsAfter(10, 60);
  expect(early).toBeGreaterThan(2);
  expect(early).toBeLessThanOrEqual(8);
  // A fixed size would create about a thousand regions from this much data.
  const late = await regionsAfter(60, 300);
  expect(late).toBeGreaterThanOrEqual(16);
  expect(late).toBeLessThan(24);
});

scenario('an early split creates no part that is small enough to be merged again', ALONE, async ({ cluster }) => {
  const put = (key: string, bytes: number) =>
    ({ type: 'put', key: utf8(key), value: new Uint8Array(bytes), expireAtMs: 0 }) as const;
  await cluster.run(cluster.writeOnce([put('a', 10), put('b', 5_000)], 'a'));
  await cluster.advance(5_000);
  expect(cluster.store(1).regionCount()).toBe(1);
  await cluster.mustPut('c', 'x'.repeat(3_000));
  await cluster.until('a split', () => cluster.store(1).regionCount() === 2);
});

const HIBERNATING = { ...ALONE, config: { ...ALONE.config, hibernateFromRegions: 1 } };

scenario('an idle region gets its early split when PD no longer refuses it', HIBERNATING, async ({ cluster }) => {
  cluster.splitIds.refuses = true;
  for (let i = 0; i < 10; i++) {
    await cluster.mustPut(`k${i}`, 'x'.repeat(1_000));
  }
  await cluster.advance(60_000);
  expect(cluster.store(1).regionCount()).toBe(1);
  cluster.splitIds.refuses = false;
  await cluster.until('a split', () => cluster.store(1).regionCount() > 1, 20_000);
});

const PHASES = {
  'an early split': { regionInitialSizeBytes: 30_000 },
  'a split at the full size': { regionSplitSizeBytes: 15_000, regionMaxSizeBytes: 25_000 },
};

for (const [name, sizes] of Object.entries(PHASES)) {
  const options = { ...ALONE, config: { splitCheckMs: 500, ...sizes } };
  scenario(`${name} keeps the keys of each tenant together`, options, async ({ cluster }) => {
    const puts = Array.from({ length: 1_000 }, (_, i) => {
      const key = utf8(`t${100 + Math.floor(i / 17)}/order/${i}`);
      return { type: 'put', key, value: new Uint8Array(30), expireAtMs: 0 } as const;
    });
    await cluster.run(cluster.writeOnce(puts, 't'));
    await cluster.until('a split', () => cluster.store(1).regionCount() > 2);
    const starts = cluster
      .store(1)
      .status()
      .map(({ region }) => fromUtf8(region.range.start));
    expect(starts.filter((start) => start.includes('/'))).toEqual([]);
  });
}
