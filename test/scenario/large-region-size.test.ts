/** A region of fifty times the split size, which PD refuses to split: its size stays known, at a cost that follows the writes. */
import { expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import { dataKey } from '../../src/engine/keyspace.ts';
import type { StoreCluster } from '../sim/store-cluster.ts';
import { scenario, type Scenario, type ScenarioOptions } from './support/scenario.ts';

const ROWS = 5_000;
const BATCH_ROWS = 100;
const ROW_BYTES = 220;
const SPLIT_BYTES = (ROWS * ROW_BYTES) / 50;
const OPTIONS: ScenarioOptions = {
  isEmpty: true,
  levelAtMs: 0,
  seedsMax: 3,
  config: { splitCheckMs: 200, regionSplitSizeBytes: SPLIT_BYTES, regionMaxSizeBytes: 1.5 * SPLIT_BYTES },
};

/** Consecutive numbers give keys in no order. */
const keyOf = (i: number): Uint8Array => utf8(`k${String((i * 7_919) % 100_003).padStart(6, '0')}`);

async function write(cluster: StoreCluster, from: number, to: number, valueBytes = 200): Promise<void> {
  const value = new Uint8Array(valueBytes);
  for (let at = from; at < to; at += BATCH_ROWS) {
    const ops = Array.from({ length: BATCH_ROWS }, (_, i) => ({
      type: 'put' as const,
      key: keyOf(at + i),
      value,
      expireAtMs: 0,
    }));
    for (let tries = 0; (await cluster.run(cluster.writeOnce(ops, 'k'))).type !== 'ok'; tries++) {
      expect(tries).toBeLessThan(100);
      await cluster.advance(100);
    }
    await cluster.advance(100);
  }
}

/** Counts the rows that the store reads to measure regions. */
function countScans(cluster: StoreCluster, store: number): { rows: number } {
  const counted = { rows: 0 };
  const engine = cluster.machine(store).engine!;
  const scan = engine.scan.bind(engine);
  engine.scan = async (options) => {
    const page = await scan(options);
    counted.rows += options.lengthsOnly === true ? page.entries.length : 0;
    return page;
  };
  return counted;
}

async function load({ cluster }: Scenario, rows: number = ROWS): Promise<void> {
  cluster.splitIds.refuses = true;
  await write(cluster, 0, rows);
}

async function expectReported(cluster: StoreCluster, rows: number): Promise<void> {
  await cluster.advance(3_000);
  const key = dataKey(keyOf(0));
  const rowBytes = key.length + cluster.machine(await cluster.mustLeader(1)).engine!.lengthSync(key);
  const { approximateSizeBytes, approximateKeys } = cluster.heartbeats.get(regionId(1))!;
  expect(Math.abs(approximateSizeBytes / (rows * rowBytes) - 1)).toBeLessThan(0.1);
  expect(Math.abs(approximateKeys / rows - 1)).toBeLessThan(0.1);
}

scenario('the size of a large region follows its writes, and few rows are read for that', OPTIONS, async (s) => {
  const { cluster } = s;
  const scans = s.stores().map((store) => countScans(cluster, store));
  await load(s);
  await expectReported(cluster, ROWS);
  await write(cluster, 0, ROWS);
  await expectReported(cluster, ROWS);
  await write(cluster, ROWS, 1.3 * ROWS);
  await expectReported(cluster, 1.3 * ROWS);
  for (const { rows } of scans) {
    expect(rows).toBeLessThan(2 * 2.3 * ROWS);
  }
  const before = cluster.splitRequests;
  await cluster.advance(60 * cluster.config.splitCheckMs);
  expect(cluster.splitRequests - before).toBeLessThanOrEqual(4);
});

scenario(
  'few rows are read to measure a region if only the maximum size was raised',
  { ...OPTIONS, config: { ...OPTIONS.config, regionMaxSizeBytes: 100 * SPLIT_BYTES } },
  async (s) => {
    const scans = s.stores().map((store) => countScans(s.cluster, store));
    await write(s.cluster, 0, ROWS);
    await write(s.cluster, 0, ROWS);
    for (const { rows } of scans) {
      expect(rows).toBeLessThan(6 * ROWS);
    }
  },
);

scenario('a large region is not read again after a leader change, a move or a restart', OPTIONS, async (s) => {
  const { cluster } = s;
  await load(s);
  const added = cluster.addStore();
  await cluster.until('the new store runs', () => cluster.isUp(added));
  await s.addVoter(1, added);
  await cluster.advance(3_000);
  const scans = s.stores().map((store) => countScans(cluster, store));
  await s.lead(1, added);
  await write(cluster, ROWS, 1.2 * ROWS);
  await expectReported(cluster, 1.2 * ROWS);
  expect(scans.at(-1)?.rows).toBe(0);

  await cluster.run(cluster.store(added).stop());
  await cluster.advance(1_000);
  cluster.crash(added);
  await cluster.restart(added);
  const afterRestart = countScans(cluster, added);
  await s.lead(1, added);
  await expectReported(cluster, 1.2 * ROWS);
  expect(afterRestart.rows).toBe(0);

  s.stores().forEach((store) => cluster.crash(store));
  await s.restart(...s.stores());
  await write(cluster, 1.2 * ROWS, 1.5 * ROWS);
  await expectReported(cluster, 1.5 * ROWS);
});

scenario(
  'after a start, a follower reads a region only as far as the deletions justify',
  { ...OPTIONS, seedsMax: 1, config: { splitCheckMs: 200 } },
  async (s) => {
    const { cluster } = s;
    const rows = 30_000;
    const change = async (type: 'put' | 'delete', from: number, count: number): Promise<void> => {
      const ops = Array.from({ length: count }, (_, i) => ({
        type,
        key: keyOf(from + i),
        value: utf8('v'),
        expireAtMs: 0,
      }));
      expect((await cluster.run(cluster.writeOnce(ops, 'k'))).type).toBe('ok');
    };
    await s.lead(1, 1);
    for (let at = 0; at < rows; at += 1_000) {
      await change('put', at, 1_000);
    }
    cluster.crash(2);
    await cluster.restart(2);
    const scans = countScans(cluster, 2);
    for (let i = 0; i < 3; i++) {
      await change('delete', i, 1);
      await cluster.advance(2_000);
    }
    expect(scans.rows).toBeGreaterThan(0);
    expect(scans.rows).toBeLessThan(20_000);
    expect(cluster.store(2).status()[0]?.approximateKeys).toBe(0);

    for (let at = 0; at < 3_000; at += 1_000) {
      await change('delete', at, 1_000);
    }
    await cluster.until(
      'the follower has measured',
      () => cluster.store(2).status()[0]?.approximateKeys === rows - 3_000,
    );
  },
);

for (const state of ['idle', 'busy', 'led by a store that has not measured it'] as const) {
  const config = { ...OPTIONS.config, hibernateFromRegions: 1 };
  scenario(`a large region that is ${state} is split when PD allows it`, { ...OPTIONS, config }, async (s) => {
    const { cluster } = s;
    // The parts do not fit into one command.
    const rows = 2 * ROWS;
    await load(s, rows);
    if (state.startsWith('led')) {
      await s.lead(1, ((await cluster.mustLeader(1)) % 3) + 1);
    }
    await cluster.advance(30_000);
    const scans = s.stores().map((store) => countScans(cluster, store));
    const traffic = state === 'busy' ? s.traffic(['a', 'z'], 2) : undefined;
    cluster.splitIds.refuses = false;
    const isOrdinary = (store: number): boolean => {
      const sizes = cluster
        .store(store)
        .status()
        .map(({ approximateSizeBytes }) => approximateSizeBytes);
      return sizes.length > 64 && sizes.every((bytes) => bytes <= cluster.config.regionMaxSizeBytes);
    };
    await cluster.until('all regions are ordinary', () => s.stores().every(isOrdinary), 20_000);
    await traffic?.stop();
    await cluster.advance(2_000);
    for (const scanned of scans) {
      expect(scanned.rows).toBeLessThan(3 * rows);
    }
  });
}
