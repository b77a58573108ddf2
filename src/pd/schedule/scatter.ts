/** Chooses the stores and the leader of a region that is scattered. Running operators count, so that concurrent requests choose different stores. */
import type { StoreId } from '../../base/ids.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { sumOf } from '../../base/sum.ts';
import { MIB } from '../../base/units.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { type RegionInfo, isDown, peerOn } from '../cluster/region-info.ts';
import { absentMs, scatterSilentMs, type StoreInfo } from '../cluster/store-info.ts';
import { type Purpose, type Roles, checkRelocation, rolesOf } from './filter/relocation.ts';
import { checkOptionalLeaderTarget } from './filter/store-filter.ts';
import type { OperatorController } from './operator/controller.ts';
import { type StoreLoad, projectedLoads } from './scheduler/load.ts';

export interface Scattering {
  readonly roles: Roles;
  /** Undefined if the leader stays where it can. */
  readonly leader: StoreId | undefined;
  readonly purpose: Purpose;
}

export function planScatter(
  cluster: Cluster,
  controller: OperatorController,
  info: RegionInfo,
  nowMs: number,
  within?: KeyRange,
): Scattering {
  const hasReplica = (id: StoreId): boolean => peerOn(info, id) !== undefined;
  const isHeard = (id: StoreId): boolean =>
    absentMs(cluster.store(id) as StoreInfo, nowMs) <= scatterSilentMs(cluster.config);
  const loads = projectedLoads(cluster, controller, within).filter(
    ({ storeId }) => hasReplica(storeId) || isHeard(storeId),
  );
  // The caller of a range limits its own copies, and a store that is busy with them must not lose its share.
  const purpose = info.sizeBytes <= MIB || within !== undefined ? 'small-scatter' : 'optional';
  const byReplicas = ranked(loads, hasReplica, (load, added) => (load.regions + added) / load.regionWeight);
  let roles = rolesOf(info);
  // The replica on the fullest store gets the first choice.
  for (const from of byReplicas.filter(hasReplica).reverse()) {
    const movedTo = (to: StoreId): typeof roles =>
      new Map([...roles].map(([id, role]) => [id === from ? to : id, role]));
    const to = byReplicas
      .slice(0, byReplicas.indexOf(from))
      .filter((id) => !roles.has(id) && !hasReplica(id))
      .find((id) => checkRelocation(cluster, info, movedTo(id), purpose, nowMs) === undefined);
    roles = movedTo(to ?? from);
  }
  const leads = (id: StoreId): boolean => id === info.leader?.storeId;
  const meanScore = sumOf(loads, (load) => load.leaders) / sumOf(loads, (load) => load.leaderWeight);
  // Once the replicas are even, the remaining regions stay where they are. Stores that receive replicas must have their leaders by then.
  const leaderScore = ({ storeId, leaders, leaderWeight }: StoreLoad, added: number): number => {
    const score = (leaders + added) / leaderWeight;
    return !hasReplica(storeId) && score <= meanScore ? score - meanScore : score;
  };
  // The old leader still counts the regions that wait for their turn, so it would push a store beyond its share for good.
  const hasShare = ({ storeId, leaders, leaderWeight }: StoreLoad): boolean =>
    !hasReplica(storeId) && leaders / leaderWeight >= meanScore;
  const { open = [], full = [] } = Object.groupBy(loads, (load) => (hasShare(load) ? 'full' : 'open'));
  const leader = [open, full]
    .flatMap((some) => ranked(some, leads, leaderScore))
    .find(
      (id) =>
        roles.get(id) === 'voter' &&
        isHeard(id) &&
        !info.region.peers.some((peer) => peer.storeId === id && isDown(info, peer)) &&
        checkOptionalLeaderTarget(cluster, id, nowMs) === undefined &&
        cluster.rulesWantLeadOn(info, id),
    );
  return { roles, leader: cluster.claims.pinnedReason(info) === undefined ? leader : undefined, purpose };
}

/** Orders the stores by the score that they would have with the replica or the leader. A store that has it already wins a tie. */
function ranked(
  loads: readonly StoreLoad[],
  has: (id: StoreId) => boolean,
  scoreOf: (load: StoreLoad, added: number) => number,
): StoreId[] {
  return loads
    .map((load) => ({ load, added: Number(!has(load.storeId)) }))
    .sort((a, b) => scoreOf(a.load, a.added) - scoreOf(b.load, b.added) || a.added - b.added)
    .map(({ load }) => load.storeId);
}
