/**
 * What must hold for every mix of PD's checkers and schedulers. These checks share no code with the product's own rule.
 *
 * - PL1: No operator that PD starts by itself lowers the isolation of any key, unless it replaces a lost replica or obeys a rule.
 * - PL2: After the last disturbance, replicas and leaders come to rest, and neither comes to the same store more than twice.
 * - PL3: Only a repair copies data to a flapping store, and no such operator copies data to a store that is low on space.
 */
import { compareBytes, escapeKey } from '../../../src/base/bytes.ts';
import type { StoreId } from '../../../src/base/ids.ts';
import type { Region } from '../../../src/meta/region.ts';
import type { Cluster } from '../../../src/pd/cluster/cluster.ts';
import type { RegionInfo } from '../../../src/pd/cluster/region-info.ts';
import { isLowOnSpace } from '../../../src/pd/cluster/store-info.ts';
import type { Operator } from '../../../src/pd/schedule/operator/operator.ts';
import { InvariantError } from '../invariants.ts';

function votersAfter(before: readonly StoreId[], { steps }: Operator): StoreId[] {
  const voters = new Set(before);
  for (const step of steps) {
    if (step.type === 'promote-learner') {
      voters.add(step.storeId);
    } else if (step.type === 'remove-peer') {
      voters.delete(step.storeId);
    } else if (step.type === 'enter-joint') {
      step.promotes.forEach(({ storeId }) => voters.add(storeId));
      step.demotes.forEach(({ storeId }) => voters.delete(storeId));
    }
  }
  return [...voters];
}

/** Counts the failure domains of the stores for each location label, from the widest to the narrowest. */
function domainsOf(cluster: Cluster, stores: readonly StoreId[]): number[] {
  const { locationLabels } = cluster.config;
  const valueOf = (id: StoreId, name: string): string | undefined =>
    cluster.store(id)?.record.store.labels.find(({ key }) => key === name)?.value;
  return locationLabels.map((_, level) => {
    const names = locationLabels.slice(0, level + 1);
    return new Set(stores.map((id) => names.map((name) => valueOf(id, name)).join('/'))).size;
  });
}

/** Checks PL1 and PL3 for an operator that has just been planned. Returns whether they apply to it. */
export function checkAutomaticOperator(cluster: Cluster, info: RegionInfo, operator: Operator, nowMs: number): boolean {
  const isRequested = operator.kinds.includes('admin') && !operator.maker.startsWith('assignment/auto-merge-');
  if (isRequested || !operator.kinds.includes('region') || operator.maker === 'joint-state-checker') {
    return false;
  }
  const before = info.region.peers.filter(({ role }) => role === 'voter');
  const stores = before.map(({ storeId }) => storeId);
  const after = votersAfter(stores, operator);
  const isChecker = operator.kinds.includes('replica');
  const replacesLost = before.some(
    (peer) =>
      !after.includes(peer.storeId) &&
      (!cluster.isUsable(peer.storeId, nowMs) ||
        info.downPeers.some((down) => down.peer.id === peer.id) ||
        cluster.damageOf(info.region.id, peer) !== undefined),
  );
  const isConstrained = cluster.rulesOf(info).rules.some(({ constraints }) => constraints.length > 0);
  const isExcused = isChecker && (replacesLost || (isConstrained && !cluster.isFullyReplicated(info)));
  const [had, has] = [domainsOf(cluster, stores), domainsOf(cluster, after)];
  const gain = has.map((count, level) => count - Math.min(had[level] ?? 0, after.length)).find((n) => n !== 0) ?? 0;
  const name = `${operator.maker} (${operator.brief})`;
  if (gain < 0 && !isExcused) {
    const text = `from stores ${stores.join()} in ${had.join('/')} domains to stores ${after.join()} in ${has.join('/')}`;
    throw new InvariantError('PL1', `${name} takes region ${info.region.id} ${text}`);
  }
  const isRepair = isChecker && (replacesLost || !cluster.isFullyReplicated(info));
  for (const step of operator.steps) {
    const store = step.type === 'add-learner' ? cluster.store(step.storeId) : undefined;
    const id = store?.record.store.id;
    if (id !== undefined && !isRepair && cluster.health.get(id)?.state === 'flapping') {
      throw new InvariantError('PL3', `${name} copies to store ${id}, which is flapping`);
    }
    if (store !== undefined && info.sizeBytes > 1 && isLowOnSpace(store, cluster.config)) {
      throw new InvariantError('PL3', `${name} copies to store ${id}, which is low on space`);
    }
  }
  return true;
}

export interface LedRegion {
  readonly region: Region;
  readonly leader: number | undefined;
}

export interface RestOptions {
  /** Returns the regions as the stores know them. A region may be missing during an election. */
  readonly regions: () => readonly LedRegion[];
  readonly sleep: (ms: number) => Promise<unknown>;
  /** Nothing may change any more after this time. */
  readonly settleMs: number;
  /** A time without changes of this length counts as rest. It must exceed the period of any circle that is to be found. */
  readonly restMs: number;
}

const LOOK_MS = 100;
const ARRIVALS_MAX = 2;

/** Checks PL2. Call it right after the last disturbance; a fault that stays the same is none. Returns the number of copies. */
export async function checkComesToRest({ regions, sleep, settleMs, restMs }: RestOptions): Promise<number> {
  // Keys are followed instead of regions, because a merge ends a region and its keys may still travel.
  const keys = regions()
    .map(({ region }) => region.range.start)
    .sort(compareBytes);
  const places = new Map<Uint8Array, { readonly id: number; readonly holds: readonly string[] }>();
  const arrivals = new Map<string, number>();
  let [copies, changedAtMs] = [0, 0];
  for (let nowMs = 0; nowMs - changedAtMs < restMs; nowMs += LOOK_MS) {
    const sorted = regions().toSorted((a, b) => compareBytes(b.region.range.start, a.region.range.start));
    const copied = new Set<string>();
    for (const key of keys) {
      while (sorted.length > 1 && compareBytes((sorted.at(-2) as LedRegion).region.range.start, key) <= 0) {
        sorted.pop();
      }
      const { region, leader } = sorted.at(-1) ?? {};
      const isElsewhere =
        region === undefined || (region.range.end.length > 0 && compareBytes(region.range.end, key) <= 0);
      if (isElsewhere || leader === undefined || compareBytes(region.range.start, key) > 0) {
        continue;
      }
      const old = places.get(key);
      const holds = [`leader on store ${leader}`, ...region.peers.map(({ storeId }) => `replica on store ${storeId}`)];
      places.set(key, { id: region.id, holds });
      const arrived = holds.filter((one) => old?.holds.includes(one) === false);
      if (old === undefined || (arrived.length === 0 && old.id === region.id && old.holds.length === holds.length)) {
        continue;
      }
      changedAtMs = nowMs;
      if (nowMs > settleMs) {
        throw new InvariantError('PL2', `region ${region.id} still changes after ${nowMs} ms: ${holds.join(', ')}`);
      }
      for (const one of arrived) {
        const isLeader = one === holds[0];
        // Each merge may give a key another leader, so leaders are counted for each region.
        const name = isLeader ? `region ${region.id} has got its ${one}` : `key "${escapeKey(key)}" has got a ${one}`;
        if (isLeader && (old.id !== region.id || compareBytes(region.range.start, key) !== 0)) {
          continue;
        }
        arrivals.set(name, (arrivals.get(name) ?? 0) + 1);
        if ((arrivals.get(name) ?? 0) > ARRIVALS_MAX) {
          throw new InvariantError('PL2', `${name} ${ARRIVALS_MAX + 1} times within ${nowMs} ms`);
        }
        if (!isLeader) {
          copied.add(`${region.id} ${one}`);
        }
      }
    }
    copies += copied.size;
    await sleep(LOOK_MS);
  }
  return copies;
}
