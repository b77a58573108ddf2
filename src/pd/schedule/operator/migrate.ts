/**
 * Plans the migration of a region to a store, or to stores with another engine. Replicas move one at a time, but all moves are planned
 * before each one starts, so that a migration that cannot finish is refused before it changes anything.
 */
import type { StoreId } from '../../../base/ids.ts';
import type { Peer } from '../../../meta/region.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { type RegionInfo, peerOn } from '../../cluster/region-info.ts';
import { isolationScore } from '../../cluster/store-info.ts';
import { chooseTarget, stayingStores } from '../checker/placement-choice.ts';
import { keepsRules, movedRoles } from '../filter/relocation.ts';
import { checkPeerTarget } from '../filter/store-filter.ts';
import { type Refusal, type Result, ok, refuse, refused } from '../verdict.ts';
import { compareRanks } from './builder.ts';

export type MigrationGoal =
  /** One replica is to be there; `from` names the one that goes, if that matters. */
  | { readonly toStore: StoreId; readonly from?: StoreId }
  /** All replicas are to be on stores with this engine. */
  | { readonly toEngine: string };

export interface ReplicaMove {
  readonly from: StoreId;
  readonly to: StoreId;
}

/** What a store said of itself; undefined until it has reported, and from older programs. */
const engineOf = (cluster: Cluster, id: StoreId): string | undefined => cluster.store(id)?.stats?.engine;

/** Returns the remaining moves in order, or none if the region has reached the goal. */
export function planMigration(
  cluster: Cluster,
  info: RegionInfo,
  goal: MigrationGoal,
  nowMs: number,
): Result<readonly ReplicaMove[]> {
  if ('toStore' in goal) {
    const move = toStore(cluster, info, goal);
    return ok(move === undefined ? [] : [move]);
  }
  const next = toEngine(cluster, info, goal.toEngine, nowMs);
  if (next.type === 'refused') {
    return next;
  }
  if (next.value === undefined) {
    return ok([]);
  }
  const rest = planMigration(cluster, afterMove(info, next.value), goal, nowMs);
  return rest.type === 'refused' ? rest : ok([next.value, ...rest.value]);
}

function afterMove(info: RegionInfo, { from, to }: ReplicaMove): RegionInfo {
  const moved = (peer: Peer): Peer => (peer.storeId === from ? { ...peer, storeId: to } : peer);
  return { ...info, region: { ...info.region, peers: info.region.peers.map(moved) } };
}

function toStore(
  cluster: Cluster,
  info: RegionInfo,
  { toStore: to, from }: Extract<MigrationGoal, { toStore: StoreId }>,
): ReplicaMove | undefined {
  const target = cluster.store(to)?.record.store;
  if (peerOn(info, to) !== undefined && (from === undefined || from === to || peerOn(info, from) === undefined)) {
    return undefined;
  }
  if (from !== undefined || target === undefined) {
    return { from: from ?? (info.region.peers[0] as Peer).storeId, to };
  }
  const engine = engineOf(cluster, to);
  /** Smaller goes first: whom the rules let go, who has another engine, whose place is worse, and the leader last. */
  const rank = (peer: Peer): readonly number[] => [
    keepsRules(cluster, info, movedRoles(info, peer.storeId, to)) ? 0 : 1,
    engineOf(cluster, peer.storeId) === engine ? 1 : 0,
    -isolationScore(target, stayingStores(cluster, info, peer), cluster.config.locationLabels),
    peer.id === info.leader?.id ? 1 : 0,
    -cluster.tree.sizeOfStoreBytes(peer.storeId),
  ];
  const [leaving] = info.region.peers.toSorted((a, b) => compareRanks(rank(a), rank(b)));
  return { from: (leaving as Peer).storeId, to };
}

function toEngine(cluster: Cluster, info: RegionInfo, engine: string, nowMs: number): Result<ReplicaMove | undefined> {
  const isThere = (id: StoreId): boolean => engineOf(cluster, id) === engine;
  // The leader moves last, so that leadership is transferred only once.
  const leaving = info.region.peers
    .filter(({ storeId }) => !isThere(storeId))
    .sort((a, b) => Number(a.id === info.leader?.id) - Number(b.id === info.leader?.id));
  if (leaving.length === 0) {
    return ok(undefined);
  }
  const free = cluster
    .stores()
    .map(({ record }) => record.store.id)
    .filter((id) => isThere(id) && peerOn(info, id) === undefined && checkPeerTarget(cluster, id, nowMs) === undefined);
  if (free.length < leaving.length) {
    return refused(tooFew(cluster, info, engine, leaving.length, free.length));
  }
  let refusal: Refusal | undefined;
  for (const peer of leaving) {
    const target = chooseTarget(cluster, info, peer, nowMs, () => true, {
      accepts: ({ id }) => isThere(id) && keepsRules(cluster, info, movedRoles(info, peer.storeId, id)),
      locationLabels: cluster.config.locationLabels,
    });
    if (target.type === 'ok') {
      return ok({ from: peer.storeId, to: target.value });
    }
    refusal ??= target.refusal;
  }
  return refused(refusal as Refusal);
}

function tooFew(cluster: Cluster, info: RegionInfo, engine: string, wanted: number, free: number): Refusal {
  const known = [...new Set(cluster.stores().flatMap(({ stats }) => stats?.engine ?? []))].sort();
  const { id } = info.region;
  return refuse(
    'NoTargetStore',
    `${wanted} replicas of region ${id} would move to stores with the engine ${engine}, and ${free} such stores can take one`,
    `start more stores with storage.engine = "${engine}"; engines of this cluster: ${known.join(', ') || 'not known yet'}`,
    { region_id: id, engine },
  );
}
