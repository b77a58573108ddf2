/** Figures and problems of the cluster as a whole, computed from the map when asked. */
import { formatRange } from '../../base/key-range.ts';
import { isPlain, maintenanceOf } from '../../meta/maintenance.ts';
import { isInJointState } from '../../meta/region.ts';
import { CANNOT_CATCH_UP_HINT, cannotCatchUp, describeCopy } from '../../meta/replica-copy.ts';
import type { GroupProblem } from '../../meta/task-group.ts';
import type { Cluster } from './cluster.ts';
import { type RegionInfo, learnersOf, votersOf } from './region-info.ts';
import { judgeStores, type StoreHealth } from './store-health.ts';
import { isLowOnSpace } from './store-info.ts';

export interface Problem {
  readonly code:
    | 'NotBootstrapped'
    | `${'Partition' | 'Assignment'}${'Unhealthy' | 'Blocked' | 'Stalled'}`
    | 'OldLock'
    | 'SafePointStuck'
    | 'StoreLowOnSpace'
    | 'RegionWithoutLeader'
    | 'RegionDownPeer'
    | 'CannotCatchUp'
    | 'ReplicaDamaged'
    | 'RegionDamaged'
    | 'RegionUnderReplicated'
    | 'RegionKeepsReturning'
    | 'AffinityNearLimit'
    | 'StoreOverloaded'
    | 'AffinityLost'
    | 'KeySpaceHole'
    | 'TooFewStores'
    | 'MemberSilent'
    | 'PdLeaderFar'
    | 'ClockDiffers'
    | 'ClusterTimeUnknown'
    | 'UpgradeUnfinished'
    | 'ProgramTooOld'
    | 'ArchiveStale'
    | 'ArchiveHole'
    | 'ArchiveCorrupt'
    | NonNullable<StoreHealth['code']>
    | GroupProblem['code'];
  readonly message: string;
  readonly hint: string;
  readonly storeId?: number;
  readonly regionId?: number;
}

export type RegionFilter =
  | 'all'
  | 'without-leader'
  | 'down-peer'
  | 'pending-peer'
  | 'under-replicated'
  | 'over-replicated'
  | 'joint-state'
  | 'learner'
  | 'with-operator'
  | 'paused'
  | 'maintenance';

/** Whether a region belongs into a filtered list; `with-operator` and `paused` are answered by the caller. */
export function matchesFilter(
  info: RegionInfo,
  filter: Exclude<RegionFilter, 'with-operator' | 'paused'>,
  cluster: Cluster,
): boolean {
  switch (filter) {
    case 'all':
      return true;
    case 'without-leader':
      return info.leader === undefined;
    case 'down-peer':
      return info.downPeers.length > 0;
    case 'pending-peer':
      return info.pendingPeers.length > 0;
    case 'maintenance':
      return !isPlain(maintenanceOf(info.region)) || regionFault(info, cluster) !== undefined;
    case 'under-replicated':
      return votersOf(info.region).length < cluster.wantedVotersOf(info);
    case 'over-replicated':
      return votersOf(info.region).length > cluster.wantedVotersOf(info);
    case 'joint-state':
      return isInJointState(info.region);
    case 'learner':
      return learnersOf(info.region).length > 0;
  }
}

/**
 * Why a region is in error: its storage leaves no majority, or nobody whose data are right. Derived from the reports of
 * stores, since such a region cannot commit that it is.
 */
export function regionFault(info: RegionInfo, cluster: Cluster): string | undefined {
  const { region } = info;
  const isUnclear = votersOf(region).every((peer) => cluster.damageOf(region.id, peer) !== undefined);
  return storageFault(info, cluster) ?? (isUnclear ? 'its replicas differ, and no majority agrees' : undefined);
}

/** The failures of disks that leave the region no majority. */
export function storageFault({ region }: RegionInfo, cluster: Cluster): string | undefined {
  const voters = votersOf(region);
  const failed = voters.flatMap(({ storeId }) => {
    const error = cluster.store(storeId)?.stats?.storageError;
    return error === undefined ? [] : [`store ${storeId}: ${error.reason}`];
  });
  return failed.length > 0 && failed.length * 2 >= voters.length ? failed.join('; ') : undefined;
}

export interface RegionTotals {
  total: number;
  withoutLeader: number;
  withDownPeers: number;
  withPendingPeers: number;
  underReplicated: number;
  overReplicated: number;
  inJointState: number;
  withLearners: number;
  unmeasured: number;
  sizeBytes: number;
  keys: number;
}

export function regionTotals(cluster: Cluster): RegionTotals {
  const totals: RegionTotals = {
    total: 0,
    withoutLeader: 0,
    withDownPeers: 0,
    withPendingPeers: 0,
    underReplicated: 0,
    overReplicated: 0,
    inJointState: 0,
    withLearners: 0,
    unmeasured: 0,
    sizeBytes: 0,
    keys: 0,
  };
  for (const info of cluster.tree.values()) {
    totals.total++;
    totals.withoutLeader += Number(matchesFilter(info, 'without-leader', cluster));
    totals.withDownPeers += Number(matchesFilter(info, 'down-peer', cluster));
    totals.withPendingPeers += Number(matchesFilter(info, 'pending-peer', cluster));
    totals.underReplicated += Number(matchesFilter(info, 'under-replicated', cluster));
    totals.overReplicated += Number(matchesFilter(info, 'over-replicated', cluster));
    totals.inJointState += Number(matchesFilter(info, 'joint-state', cluster));
    totals.withLearners += Number(matchesFilter(info, 'learner', cluster));
    totals.unmeasured += Number(info.sizeBytes === 0);
    totals.sizeBytes += info.sizeBytes;
    totals.keys += info.keys;
  }
  return totals;
}

/** Problems listed per kind at most; the rest is one more line. */
const PROBLEMS_PER_KIND_MAX = 8;

/** What keeps the cluster from being healthy, worst first. */
export function findProblems(cluster: Cluster, nowMs: number): Problem[] {
  if (!cluster.bootstrapped) {
    return [{ code: 'NotBootstrapped', message: 'the cluster has no store yet', hint: 'start a store' }];
  }
  const problems: Problem[] = [];
  for (const hole of cluster.tree.holes(PROBLEMS_PER_KIND_MAX)) {
    problems.push({
      code: 'KeySpaceHole',
      message: `no known region covers ${formatRange(hole)}`,
      hint: 'wait for the next reports; if this persists, a region has lost its quorum',
    });
  }
  problems.push(...regionProblems(cluster), ...storeProblems(cluster, nowMs));
  return problems;
}

function regionProblems(cluster: Cluster): Problem[] {
  const found: Problem[] = [];
  const count = { leader: 0, down: 0, under: 0, damaged: 0, slow: 0 };
  for (const info of cluster.tree.values()) {
    const wanted = cluster.wantedVotersOf(info);
    const regionId = info.region.id;
    if (info.leader === undefined) {
      count.leader++;
      if (count.leader <= PROBLEMS_PER_KIND_MAX) {
        found.push({
          code: 'RegionWithoutLeader',
          message: `region ${regionId} has no known leader`,
          hint: 'check that most of its stores are up',
          regionId,
        });
      }
    }
    const [down] = info.downPeers;
    if (down !== undefined && ++count.down <= PROBLEMS_PER_KIND_MAX) {
      found.push({
        code: 'RegionDownPeer',
        message: `region ${regionId} lost contact with its peer on store ${down.peer.storeId}`,
        hint: `check store ${down.peer.storeId}`,
        regionId,
        storeId: down.peer.storeId,
      });
    }
    const slow = info.copies?.find(cannotCatchUp);
    if (slow !== undefined && ++count.slow <= PROBLEMS_PER_KIND_MAX) {
      const message = `region ${regionId}: ${describeCopy(slow)}`;
      found.push({ code: 'CannotCatchUp', message, hint: CANNOT_CATCH_UP_HINT, regionId, storeId: slow.storeId });
    }
    for (const peer of info.region.peers) {
      const damage = cluster.damageOf(regionId, peer);
      if (damage !== undefined && ++count.damaged <= PROBLEMS_PER_KIND_MAX) {
        found.push({
          code: damage.reason === 'unclear' ? 'RegionDamaged' : 'ReplicaDamaged',
          message:
            damage.reason === 'unclear'
              ? `the replicas of region ${regionId} hold different data at log index ${damage.index} and no majority agrees; store ${peer.storeId} does not serve the region`
              : `the replica of region ${regionId} on store ${peer.storeId} differs from the others at log index ${damage.index} and does not serve requests`,
          hint:
            damage.reason === 'unclear'
              ? 'compare the stores with a backup, keep the correct replica and remove the others'
              : `it is replaced automatically; check store ${peer.storeId} for a failing disk`,
          regionId,
          storeId: peer.storeId,
        });
      }
    }
    if (votersOf(info.region).length < wanted && ++count.under <= PROBLEMS_PER_KIND_MAX) {
      found.push({
        code: 'RegionUnderReplicated',
        message: `region ${regionId} has ${votersOf(info.region).length} of ${wanted} voters`,
        hint: `braid ctl explain region ${regionId}`,
        regionId,
      });
    }
  }
  return found;
}

function storeProblems(cluster: Cluster, nowMs: number): Problem[] {
  const found: Problem[] = [];
  const usable = cluster.stores().filter((store) => cluster.isUsable(store.record.store.id, nowMs)).length;
  const members = cluster.stores().filter(({ record }) => record.store.state === 'up');
  if (usable < cluster.config.maxReplicas) {
    found.push({
      code: 'TooFewStores',
      message: `${usable} usable stores cannot hold ${cluster.config.maxReplicas} replicas`,
      hint: members.length < cluster.config.maxReplicas ? 'add stores' : 'bring the other stores back, or add stores',
    });
  }
  // The stores are judged again, because all heartbeats may have stopped.
  const states = judgeStores(cluster.stores(), cluster.health, cluster.config, nowMs);
  for (const store of cluster.stores()) {
    const { id: storeId, address } = store.record.store;
    const health = states.get(storeId);
    if (health?.code !== undefined) {
      const message = `store ${storeId} at ${address} ${health.evidence}`;
      found.push({ code: health.code, message, hint: health.hint, storeId });
    }
    if (health !== undefined && cluster.liveness(storeId, nowMs) === 'up' && isLowOnSpace(store, cluster.config)) {
      const full = store.stats?.isFull === true ? ': its disk is full, with less than storage.reserve free' : '';
      const message = `store ${storeId} is low on space${full}`;
      found.push({ code: 'StoreLowOnSpace', message, hint: 'add a store or free space', storeId });
    }
  }
  return found;
}
