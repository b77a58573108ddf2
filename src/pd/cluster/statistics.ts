/** Figures and problems of the cluster as a whole, computed from the map when asked. */
import type { RegionId } from '../../base/ids.ts';
import { formatRange, type KeyRange } from '../../base/key-range.ts';
import { formatAge, formatBytes, formatNumberOf } from '../../base/units.ts';
import { isPlain, maintenanceOf } from '../../meta/maintenance.ts';
import { isInJointState, lacksQuorum } from '../../meta/region.ts';
import { CANNOT_CATCH_UP_HINT, cannotCatchUp, describeCopy } from '../../meta/replica-copy.ts';
import type { GroupProblem } from '../../meta/task-group.ts';
import type { Cluster } from './cluster.ts';
import { type DownPeer, isDown, type RegionInfo, learnersOf, votersOf } from './region-info.ts';
import { isLostToAll, judgeStores, type StoreHealth } from './store-health.ts';
import { absentMs, isLowOnSpace, type StoreInfo } from './store-info.ts';

export interface Problem {
  readonly code:
    | 'NotBootstrapped'
    | `${'Partition' | 'Assignment'}${'Unhealthy' | 'Blocked' | 'Stalled'}`
    | 'OldLock'
    | 'SafePointStuck'
    | 'StoreLowOnSpace'
    | 'RegionWithoutLeader'
    | 'RegionWithoutQuorum'
    | 'RegionDownPeer'
    | 'RegionFrozen'
    | 'CannotCatchUp'
    | 'ReplicaDamaged'
    | 'RegionDamaged'
    | 'RegionUnderReplicated'
    | 'NotReported'
    | 'StaleReport'
    | 'PendingReplica'
    | 'ExtraReplica'
    | 'Oversized'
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
  /** The keys of a hole. */
  readonly range?: KeyRange;
}

/** Asks also for the findings about regions that leave the cluster healthy, such as a replica that is catching up. */
export interface RegionCheck {
  readonly staleAfterMs: number;
  /** Whether the region may have any size. */
  readonly staysWhole: (info: RegionInfo) => boolean;
}

type RegionCondition = 'no quorum' | 'replica down' | 'under-replicated';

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

/**
 * Adds the replicas on absent stores to those that the leader reports. A region without a majority has no leader to report them.
 * A store that has only just been lost counts if that stops the region, so a short restart of one store is no finding.
 */
export function downPeersOf(info: RegionInfo, cluster: Cluster, nowMs: number): DownPeer[] {
  const { peers } = info.region;
  const downWith = (isAbsent: (store: StoreInfo) => boolean): DownPeer[] => [
    ...info.downPeers,
    ...peers.flatMap((peer) => {
      const store = cluster.store(peer.storeId);
      const isAdded = store !== undefined && isAbsent(store) && !isDown(info, peer);
      return isAdded ? { peer, downSeconds: Math.floor(absentMs(store, nowMs) / 1000) } : [];
    }),
  ];
  const isJudgedAbsent = ({ record }: StoreInfo): boolean => cluster.liveness(record.store.id, nowMs) !== 'up';
  const downPeers = downWith((store) => isJudgedAbsent(store) || isLostToAll(store, () => cluster.stores(), nowMs));
  return downPeers.length === 0 || lacksQuorum({ peers, downPeers }) ? downPeers : downWith(isJudgedAbsent);
}

/** What is wrong with the replicas of a region. Lists of regions print these words, and the findings follow from them. */
export function conditionsOf(info: RegionInfo, cluster: Cluster, downPeers: readonly DownPeer[]): RegionCondition[] {
  const conditions: RegionCondition[] = [];
  if (downPeers.length > 0) {
    conditions.push(lacksQuorum({ peers: info.region.peers, downPeers }) ? 'no quorum' : 'replica down');
  }
  return votersOf(info.region).length < cluster.wantedVotersOf(info) ? [...conditions, 'under-replicated'] : conditions;
}

/** Whether a region belongs into a filtered list; `with-operator` and `paused` are answered by the caller. */
export function matchesFilter(
  info: RegionInfo,
  filter: Exclude<RegionFilter, 'with-operator' | 'paused'>,
  cluster: Cluster,
  nowMs: number,
): boolean {
  switch (filter) {
    case 'all':
      return true;
    case 'without-leader':
      return info.leader === undefined;
    case 'down-peer':
      return downPeersOf(info, cluster, nowMs).length > 0;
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

export interface RegionTotals extends Record<keyof typeof COUNTED, number> {
  total: number;
  unmeasured: number;
  sizeBytes: number;
  keys: number;
}

const COUNTED = {
  withoutLeader: 'without-leader',
  withDownPeers: 'down-peer',
  withPendingPeers: 'pending-peer',
  underReplicated: 'under-replicated',
  overReplicated: 'over-replicated',
  inJointState: 'joint-state',
  withLearners: 'learner',
} as const;

export function regionTotals(cluster: Cluster, nowMs: number): RegionTotals {
  const infos = [...cluster.tree.values()];
  const sum = (of: (info: RegionInfo) => number | boolean): number =>
    infos.reduce((n, info) => n + Number(of(info)), 0);
  const counts = Object.entries(COUNTED).map(([name, filter]) => [
    name,
    sum((info) => matchesFilter(info, filter, cluster, nowMs)),
  ]);
  return {
    total: infos.length,
    ...(Object.fromEntries(counts) as Record<keyof typeof COUNTED, number>),
    unmeasured: sum(({ sizeBytes }) => sizeBytes === 0),
    sizeBytes: sum(({ sizeBytes }) => sizeBytes),
    keys: sum(({ keys }) => keys),
  };
}

/** A summary lists this many problems of each kind. */
const PROBLEMS_PER_KIND_MAX = 8;
/** A check of the regions lists as many as safely fit into one reply. */
const FINDINGS_PER_KIND_MAX = 1_000;
/** A region is split a moment after it has grown too large, so only one that is well above the limit is reported. */
const OVERSIZED_FACTOR = 1.5;

/** For this long after a split, its parts may not have reported yet. */
const SPLIT_GRACE_MS = 5_000;
/** A merge usually freezes its source for milliseconds. */
const FROZEN_MS_MAX = 10_000;

/** What keeps the cluster from being healthy, worst first. */
export function findProblems(
  cluster: Cluster,
  nowMs: number,
  splitAtMs: (id: RegionId) => number | undefined = () => undefined,
  check?: RegionCheck,
): Problem[] {
  const isSplitting = (info: RegionInfo | undefined): boolean =>
    nowMs - ((info && splitAtMs(info.region.id)) ?? -Infinity) < SPLIT_GRACE_MS;
  if (!cluster.bootstrapped) {
    return [{ code: 'NotBootstrapped', message: 'the cluster has no store yet', hint: 'start a store' }];
  }
  const hint = 'wait for the next reports; if this persists, a region has lost its quorum';
  const holes = cluster.tree
    .holes(limitOf(check))
    .filter(({ start }) => !isSplitting(cluster.routeTo(start)))
    .map(
      (range): Problem => ({
        code: 'KeySpaceHole',
        message: `no known region covers ${formatRange(range)}`,
        hint,
        range,
      }),
    );
  return [...holes, ...regionProblems(cluster, nowMs, isSplitting, check), ...storeProblems(cluster, nowMs)];
}

const limitOf = (check: RegionCheck | undefined): number => (check ? FINDINGS_PER_KIND_MAX : PROBLEMS_PER_KIND_MAX);

function regionProblems(
  cluster: Cluster,
  nowMs: number,
  isSplitting: (info: RegionInfo) => boolean,
  check: RegionCheck | undefined,
): Problem[] {
  const found: Problem[] = [];
  const counts = new Map<string, number>();
  for (const info of cluster.tree.values()) {
    const regionId = info.region.id;
    const add = (code: Problem['code'], message: string, hint: string, storeId?: number): void => {
      const count = (counts.get(code) ?? 0) + 1;
      counts.set(code, count);
      if (count <= limitOf(check)) {
        found.push({ code, message, hint, regionId, ...(storeId !== undefined && { storeId }) });
      }
    };
    if (info.leader === undefined && !isSplitting(info)) {
      add('RegionWithoutLeader', `region ${regionId} has no known leader`, 'check that most of its stores are up');
    }
    // PD keeps the last leader of a region, because no replica is left that could report another.
    const downPeers = downPeersOf(info, cluster, nowMs);
    const conditions = conditionsOf(info, cluster, downPeers);
    if (info.leader !== undefined && conditions.includes('no quorum')) {
      const stores = downPeers.map(({ peer }) => peer.storeId).join(', ');
      add('RegionWithoutQuorum', `region ${regionId} has no quorum`, `bring back its stores that are down: ${stores}`);
    }
    const frozenMs = nowMs - (info.mergingSinceMs ?? nowMs);
    if (frozenMs >= FROZEN_MS_MAX) {
      const message = `region ${regionId} has been frozen by a merge for ${formatAge(frozenMs)}, and serves nothing`;
      add('RegionFrozen', message, `find its merge: braid ctl operator list --region ${regionId}`);
    }
    // A summary names an absent store once, and not again for each of its replicas.
    for (const { peer, downSeconds } of check ? downPeers : info.downPeers) {
      const message = `region ${regionId} lost contact with its peer on store ${peer.storeId} ${formatAge(downSeconds * 1000)} ago`;
      add('RegionDownPeer', message, `check store ${peer.storeId}`, peer.storeId);
    }
    for (const slow of info.copies?.filter(cannotCatchUp) ?? []) {
      add('CannotCatchUp', `region ${regionId}: ${describeCopy(slow)}`, CANNOT_CATCH_UP_HINT, slow.storeId);
    }
    for (const peer of info.region.peers) {
      const { storeId } = peer;
      const damage = cluster.damageOf(regionId, peer);
      if (damage?.reason === 'unclear') {
        const message = `the replicas of region ${regionId} hold different data at log index ${damage.index} and no majority agrees; store ${storeId} does not serve the region`;
        const hint = 'compare the stores with a backup, keep the correct replica and remove the others';
        add('RegionDamaged', message, hint, storeId);
      } else if (damage !== undefined) {
        const message = `the replica of region ${regionId} on store ${storeId} differs from the others at log index ${damage.index} and does not serve requests`;
        const hint = `it is replaced automatically; check store ${storeId} for a failing disk`;
        add('ReplicaDamaged', message, hint, storeId);
      }
    }
    const [voters, wanted] = [votersOf(info.region).length, cluster.wantedVotersOf(info)];
    const explain = `braid ctl explain region ${regionId}`;
    if (conditions.includes('under-replicated')) {
      add('RegionUnderReplicated', `region ${regionId} has ${voters} of ${wanted} voters`, explain);
    }
    if (check === undefined) {
      continue;
    }
    if (voters > wanted) {
      add('ExtraReplica', `region ${regionId} has ${voters} voters, but needs only ${wanted}`, explain);
    }
    for (const { id, storeId } of info.pendingPeers) {
      const copy = info.copies?.find((one) => one.storeId === storeId);
      if (!downPeers.some(({ peer }) => peer.id === id) && !(copy && cannotCatchUp(copy))) {
        const message = `the replica of region ${regionId} on store ${storeId} is catching up${copy ? `: ${describeCopy(copy)}` : ''}`;
        add('PendingReplica', message, `wait; if this persists, check the log of store ${storeId}`, storeId);
      }
    }
    if (info.reportedAtMs === undefined) {
      const message = `region ${regionId} has not reported since the PD leader started`;
      add('NotReported', message, 'wait a moment, then check the store that held its leader');
    } else if (nowMs - info.reportedAtMs > check.staleAfterMs) {
      const message = `region ${regionId} last reported ${formatAge(nowMs - info.reportedAtMs)} ago`;
      add('StaleReport', message, "check the log of its leader's store", info.leader?.storeId);
    }
    const maxBytes = cluster.config.regionMaxSizeBytes;
    if (info.sizeBytes > maxBytes * OVERSIZED_FACTOR && !check.staysWhole(info)) {
      const message = `region ${regionId} holds ${formatBytes(info.sizeBytes)}, and the split threshold is ${formatBytes(maxBytes)}`;
      add('Oversized', message, `${explain}; or split it: braid ctl region split ${regionId}`);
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
      message: `${formatNumberOf(usable, 'usable store')} cannot hold ${cluster.config.maxReplicas} replicas`,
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
