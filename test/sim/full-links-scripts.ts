/** Twelve regions, of which one fills the links of its leader. A test can load this file with a planted defect. */
import { KIB, MIB } from '../../src/base/units.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { Machine } from './full-cluster.ts';
import { checkComesToRest, type LedRegion } from './invariants/placement.ts';

/** Links carry 4 MB/s in the soak suite. Elsewhere, links and values are a sixteenth as large. */
const SCALE = process.env['TEST_DEPTH'] === 'soak' ? 1 : 1 / 16;
export const LINK_BYTES_PER_SECOND: number = 4e6 * SCALE;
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

interface Seen {
  readonly slow: number[];
  readonly leaders: number[];
}

/** Shapes the links between stores that have this machine at one end, or all of them. */
export function shape(
  { cluster }: CalmCluster,
  only: Machine | undefined,
  delayMs: number,
  bytesPerSecond: number,
): void {
  for (const from of cluster.machines.values()) {
    for (const to of cluster.machines.values()) {
      if (only === undefined || only === from || only === to) {
        cluster.network.line(`store-${from.id}`, `store-${to.id}`).shape = { delayMs, bytesPerSecond };
      }
    }
  }
}

/** Writes into the last region as fast as the callers can. Returns the stores that PD has called slow, and the region's leaders. */
export async function flood(
  calm: CalmCluster,
  forMs: number,
  callerCount = 16,
  isOver: (slow: Set<number>) => boolean = () => false,
): Promise<Seen> {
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

export function onTwelveRegions(script: (calm: CalmCluster, leader: Machine) => Promise<void>): Promise<void> {
  const setUp = async (calm: CalmCluster) => {
    shape(calm, undefined, 1, LINK_BYTES_PER_SECOND);
    await calm.sleep(20_000);
    await script(calm, calm.machineOf((await calm.region('z')).leader));
  };
  return CalmCluster.run(BOUNDARIES, setUp, CONFIG, { limitMs: 400_000 });
}

/** Floods the last region until the leaders have stayed where they are for `restMs`. Rejects if they keep moving. */
export async function floodUntilRest(calm: CalmCluster, restMs: number): Promise<Seen> {
  const regions = (): LedRegion[] =>
    [...calm.cluster.machines.values()].flatMap(({ store, storeId }) =>
      (store?.status() ?? [])
        .filter(({ role }) => role === 'leader')
        .map(({ region }) => ({ region, leader: storeId })),
    );
  let isOver = false;
  const rest = checkComesToRest({ regions, sleep: (ms) => calm.sleep(ms), settleMs: 90_000, restMs }).finally(() => {
    isOver = true;
  });
  const [seen] = await Promise.all([flood(calm, Infinity, 16, () => isOver), rest]);
  return seen;
}
