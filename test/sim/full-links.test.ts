/** A leader whose writes fill its links is not a slow store, but one with a slow line is. */
import { expect, test } from 'vitest';
import { KIB, MIB } from '../../src/base/units.ts';
import { bySoak, longTest } from '../support/depth.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { Machine } from './full-cluster.ts';

/** Links carry 4 MB/s in the soak suite. Elsewhere, links and values are a sixteenth as large. */
const SCALE = bySoak(1 / 16, 1);
const LINK_BYTES_PER_SECOND = 4e6 * SCALE;
const BOUNDARIES = 'bcdefghijkl'.split('');

const CONFIG = {
  stores: 3,
  probesStores: true,
  splitKeys: 0,
  maxSizePerMsgBytes: MIB,
  maxInflightMsgs: 256,
  maxCommittedPerReadyBytes: 16 * MIB,
  proposalBatchOpsMax: 1024,
  raftstore: { storeHeartbeatMs: 5_000, loadSplitFlowBytes: 0 },
  placement: { storeDisconnectedMs: 20_000, stepStoreSilentMs: 60_000 },
};

/** Shapes the links between stores that have this machine at one end, or all of them. */
function shape({ cluster }: CalmCluster, only: Machine | undefined, delayMs: number, bytesPerSecond: number) {
  for (const from of cluster.machines.values()) {
    for (const to of cluster.machines.values()) {
      if (only === undefined || only === from || only === to) {
        cluster.network.line(`store-${from.id}`, `store-${to.id}`).shape = { delayMs, bytesPerSecond };
      }
    }
  }
}

/** Writes into the last region as fast as the callers can. Returns the stores that PD has called slow, and the region's leaders. */
async function flood(calm: CalmCluster, forMs: number, callerCount = 16, isOver = (_slow: Set<number>) => false) {
  const untilMs = calm.cluster.scheduler.nowMs + forMs;
  const [slow, leaders] = [new Set<number>(), new Set<number>()];
  const isRunning = () => calm.cluster.scheduler.nowMs < untilMs && !isOver(slow);
  const callers = Array.from({ length: callerCount }, async (_, caller) => {
    while (isRunning()) {
      await calm.db.put(`z${caller}`, new Uint8Array(128 * KIB * SCALE), { timeoutMs: 30_000 });
    }
  });
  while (isRunning()) {
    const { problems } = await calm.admin.status();
    problems.filter(({ code }) => code === 'StoreSlow').forEach(({ storeId }) => slow.add(storeId!));
    leaders.add((await calm.region('z')).leader!.storeId);
    await calm.sleep(1_000);
  }
  await Promise.all(callers);
  return { slow: [...slow], leaders: [...leaders] };
}

function onTwelveRegions(script: (calm: CalmCluster, leader: Machine) => Promise<void>) {
  const setUp = async (calm: CalmCluster) => {
    shape(calm, undefined, 1, LINK_BYTES_PER_SECOND);
    await calm.sleep(20_000);
    await script(calm, calm.machineOf((await calm.region('z')).leader));
  };
  return CalmCluster.run(BOUNDARIES, setUp, CONFIG, { limitMs: 400_000 });
}

test('no store is blamed for the queues of the busiest leader', () =>
  onTwelveRegions(async (calm, leader) => {
    expect(await flood(calm, bySoak(40_000, 95_000))).toEqual({ slow: [], leaders: [leader.storeId] });
  }));

longTest('the busiest leader is still blamed for a line with a delay, and its successor is not', () =>
  onTwelveRegions(async (calm, leader) => {
    shape(calm, leader, 150, LINK_BYTES_PER_SECOND);
    const { slow, leaders } = await flood(calm, 60_000);
    expect([slow, leaders.length]).toEqual([[leader.storeId], 2]);
  }),
);

longTest('the busiest leader is blamed for a narrow line if another store has sent faster', () =>
  onTwelveRegions(async (calm, first) => {
    await flood(calm, 12_000);
    const { id, peers } = await calm.region('z');
    const narrow = calm.machineOf(peers.find(({ storeId }) => storeId !== first.storeId));
    await calm.carryOut(calm.admin.transferLeader(id, narrow.storeId));
    shape(calm, narrow, 1, LINK_BYTES_PER_SECOND / 4);
    // A longer queue would delay the heartbeats so much that the followers elect another leader.
    const { slow, leaders } = await flood(calm, 60_000, 4, ({ size }) => size > 0);
    expect([slow, leaders[0]]).toEqual([[narrow.storeId], narrow.storeId]);
  }),
);
