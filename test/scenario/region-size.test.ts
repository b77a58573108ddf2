/** What a store says of a region's size follows what is deleted from it: the placement service merges by it. */
import { describe, expect } from 'vitest';
import { EMPTY_BYTES, utf8 } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import type { WriteOp } from '../../src/codec/command.ts';
import type { Replica } from '../../src/region/replica.ts';
import { onSizeReport } from '../../src/region/split/known-size.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { readExpiries } from '../../src/store/jobs/ttl-sweep.ts';
import type { StoreCluster } from '../sim/store-cluster.ts';
import { scenario, type Scenario, type ScenarioOptions } from './support/scenario.ts';

const KEYS = 200;
const OPTIONS: ScenarioOptions = { isEmpty: true, seedsMax: 2, config: { splitCheckMs: 500 } };
const ALONE: ScenarioOptions = { ...OPTIONS, stores: 1, firstPeers: [[1, 'voter']] };

async function fill({ cluster }: Scenario): Promise<void> {
  for (let i = 0; i < KEYS; i++) {
    await cluster.mustPut(`k${i}`, 'x'.repeat(100));
  }
  // The first look was at the empty region; a new process takes another one.
  cluster.crash(1);
  await cluster.restart(1);
  await cluster.until('the full region is measured', () => reported(cluster)?.approximateKeys === KEYS);
}

const reported = (cluster: StoreCluster) => cluster.heartbeats.get(regionId(1));

describe('the size of an emptied region', () => {
  const wipe: WriteOp = { type: 'delete-range', range: { start: utf8('k'), end: EMPTY_BYTES } };

  for (const [how, op] of [
    ['one by one', undefined],
    ['as a range', wipe],
  ] as const) {
    scenario(`is measured after its keys were deleted ${how}`, ALONE, async (s) => {
      const { cluster } = s;
      await fill(s);
      if (op === undefined) {
        for (let i = 0; i < KEYS; i++) {
          await cluster.mustDelete(`k${i}`);
        }
      } else {
        await cluster.mustWrite(op, 'k');
      }
      await cluster.advance(15_000);
      expect(reported(cluster)).toMatchObject({ approximateSizeBytes: 1, approximateKeys: 0 });
    });
  }

  scenario('is not measured for a few deletes', ALONE, async (s) => {
    const { cluster } = s;
    await fill(s);
    for (let i = 0; i < KEYS / 10; i++) {
      await cluster.mustDelete(`k${i}`);
    }
    await cluster.advance(15_000);
    expect(reported(cluster)?.approximateKeys).toBe(KEYS);
  });

  scenario('is measured by followers, too: they have the same space to give back', OPTIONS, async ({ cluster }) => {
    for (let i = 0; i < KEYS; i++) {
      await cluster.mustPut(`k${i}`, 'x'.repeat(100));
    }
    for (let i = 0; i < KEYS / 2; i++) {
      await cluster.mustDelete(`k${i}`);
    }
    await cluster.advance(15_000);
    for (const store of [1, 2, 3]) {
      const keys = cluster.store(store).status()[0]?.approximateKeys;
      expect(keys).toBeGreaterThanOrEqual(KEYS / 2);
      // Less than an eighth of what was measured may have gone since.
      expect(keys).toBeLessThan((KEYS / 2) * (8 / 7));
    }
  });
});

scenario('a region that was empty is measured soon after it has received data', ALONE, async ({ cluster }) => {
  await cluster.until('the empty region is measured', () => reported(cluster)?.approximateSizeBytes === 1);
  for (let i = 0; i < 10; i++) {
    await cluster.mustPut(`k${i}`, 'x'.repeat(10_000));
  }
  await cluster.advance(2_000);
  expect(reported(cluster)?.approximateSizeBytes).toBeGreaterThan(60_000);
});

describe('the size of a region after a restart or a change of its leader', () => {
  const SMALL = { splitCheckMs: 500, regionSplitSizeBytes: 640_000, regionMaxSizeBytes: 960_000 };
  const SAVING: ScenarioOptions = { ...ALONE, config: SMALL };
  const SHARING: ScenarioOptions = { ...OPTIONS, isExact: true, levelAtMs: 0, config: SMALL };

  /** Returns the keys that the store knows of before it has measured anything. */
  async function keysAfterRestart(cluster: StoreCluster, how: 'stop' | 'crash'): Promise<number | undefined> {
    if (how === 'stop') {
      await cluster.run(cluster.store(1).stop());
      await cluster.advance(1_000);
    }
    cluster.crash(1);
    await cluster.restart(1);
    return cluster.store(1).status()[0]?.approximateKeys;
  }

  async function deleteKeys(cluster: StoreCluster, from: number, to: number): Promise<void> {
    for (let i = from; i < to; i++) {
      await cluster.mustDelete(`k${i}`);
    }
  }

  scenario('is known after an orderly stop, and is not measured again', SAVING, async (s) => {
    const { cluster } = s;
    await fill(s);
    await cluster.mustPut('another', 'x');
    expect(await keysAfterRestart(cluster, 'stop')).toBe(KEYS);
    await cluster.advance(15_000);
    expect(reported(cluster)?.approximateKeys).toBe(KEYS);
    // Nothing was written since the stop, so the saved size also survives a crash.
    expect(await keysAfterRestart(cluster, 'crash')).toBe(KEYS);
  });

  scenario('is saved together with the ranges that have no TTL', { ...SAVING, levelAtMs: 0 }, async (s) => {
    const { cluster } = s;
    const keysRead = async (): Promise<number> => {
      const { engine } = (cluster.store(1).mailboxes.replicaOf(regionId(1)) as Replica).ctx;
      return (await cluster.run(readExpiries(engine, FULL_RANGE, 2 * KEYS))).keys;
    };
    await fill(s);
    expect(await keysRead()).toBe(KEYS);
    await keysAfterRestart(cluster, 'stop');
    expect(await keysRead()).toBe(0);
    await keysAfterRestart(cluster, 'crash');
    expect(await keysRead()).toBe(KEYS);
  });

  scenario('is known during the scan that finds the garbage of a large region again', SAVING, async (s) => {
    const { cluster } = s;
    await fill(s);
    const replica = cluster.store(1).mailboxes.replicaOf(regionId(1)) as Replica;
    replica.size.setMeasured(2 * SMALL.regionMaxSizeBytes, 5 * KEYS);
    Object.assign(replica.ctx.engine, { garbage: { isPending: () => true, measured() {}, logTruncated() {} } });
    expect(await keysAfterRestart(cluster, 'stop')).toBe(5 * KEYS);
    await cluster.until('the region is measured', () => reported(cluster)?.approximateKeys === KEYS);
  });

  scenario('is measured again if a crash follows later writes', SAVING, async (s) => {
    const { cluster } = s;
    await fill(s);
    await keysAfterRestart(cluster, 'stop');
    await cluster.mustPut('another', 'x');
    await cluster.advance(1_000);
    expect(await keysAfterRestart(cluster, 'crash')).toBe(0);
    await cluster.until('the region is measured', () => reported(cluster)?.approximateKeys === KEYS + 1);
  });

  scenario('is not used for a region that has taken in another since', { ...OPTIONS, config: SMALL }, async (s) => {
    const { cluster } = s;
    const keysOn = (id: number) => s.status(1, id)?.approximateKeys;
    const [left, right] = await cluster.mustSplit('m');
    for (let i = 0; i < KEYS; i++) {
      await cluster.mustPut(`k${i}`, 'x'.repeat(100));
      await cluster.mustPut(`n${i}`, 'x'.repeat(100));
    }
    const replica = cluster.store(1).mailboxes.replicaOf(right.id);
    replica?.size.setMeasured(KEYS * 100, KEYS);
    await keysAfterRestart(cluster, 'stop');
    expect(keysOn(right.id)).toBe(KEYS);
    await cluster.advance(3_000);
    await cluster.mustMerge(left.id, right.id);
    await cluster.advance(1_000);
    await keysAfterRestart(cluster, 'crash');
    expect(keysOn(right.id)).toBe(0);
    await cluster.until('the merged size', () => cluster.heartbeats.get(right.id)?.approximateKeys === 2 * KEYS);
  });

  scenario('reaches another store that becomes the leader', SHARING, async (s) => {
    const sizeOn = (store: number) => s.cluster.store(store).mailboxes.replicaOf(regionId(1))?.size;
    await s.cluster.advance(2_000);
    // The region is empty, so no scan would find this size.
    sizeOn(1)?.setMeasured(KEYS * 100, KEYS);
    sizeOn(2)?.set(0, 0);
    await s.cluster.mustTransferLeader(1, 2);
    await s.cluster.advance(15_000);
    expect(s.status(2, 1)?.approximateKeys).toBe(KEYS);
    expect(reported(s.cluster)?.approximateKeys).toBe(KEYS);
  });

  scenario('is not taken from a replica that lags', SHARING, async (s) => {
    await s.fill('k', 300);
    await s.cluster.mustTransferLeader(1, 2);
    const leader = s.cluster.store(2).mailboxes.replicaOf(regionId(1)) as Replica;
    const offer = (appliedIndex: number, version: number) => {
      leader.size.set(0, 0);
      const body = { type: 'size-report', appliedIndex, ...leader.size.known, bytes: 1, keys: 7 } as const;
      onSizeReport(leader, { ...leader.envelope(leader.peer, body, false), epoch: { confVer: 1, version } }, body);
      return leader.size.keys;
    };
    await s.cluster.until('no measurement', () => !leader.splits.isMeasuring);
    const { version } = leader.region.epoch;
    expect(offer(leader.appliedIndex - 257, version)).toBe(0);
    expect(offer(leader.appliedIndex, version + 1)).toBe(0);
    expect(offer(leader.appliedIndex - 1, version)).toBe(7);
  });

  scenario('counts the deletes from before the stop', SAVING, async (s) => {
    const { cluster } = s;
    await fill(s);
    await deleteKeys(cluster, 0, 20);
    expect(await keysAfterRestart(cluster, 'stop')).toBe(KEYS);
    // Neither half alone is an eighth of the keys.
    await deleteKeys(cluster, 20, 40);
    await cluster.until('the region is measured', () => (reported(cluster)?.approximateKeys ?? KEYS) < KEYS);
  });
});
