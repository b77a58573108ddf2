/**
 * Decides whether a region may go from its stores to others. Repairs, balancing and merges all ask here, so that none of them
 * undoes the work of another. They differ only in the costs that they accept.
 */
import { type StoreId, peerId } from '../../../base/ids.ts';
import { formatBytes, formatNumberOf } from '../../../base/units.ts';
import type { Peer } from '../../../meta/region.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { type RegionInfo, peerOn } from '../../cluster/region-info.ts';
import { isLowOnSpace, isolationScore, spareBytes } from '../../cluster/store-info.ts';
import type { WantedRole } from '../operator/builder.ts';
import { checkCanCatchUp } from '../operator/copy-progress.ts';
import { hasRole, targetOf } from '../placement/fit.ts';
import { ruleName } from '../placement/rule.ts';
import { type Refusal, refuse } from '../verdict.ts';
import { checkRoom, checkStable, checkUsable } from './store-filter.ts';

/** The replicas of a region, store by store. */
export type Roles = ReadonlyMap<StoreId, WantedRole>;

/** A `full` store is low on space or cannot hold the region. A `tight` one would be low on space after the copy. */
type CostKind = 'unusable' | 'lagging' | 'full' | 'tight' | 'flapping' | 'rule' | 'isolation' | 'busy';

export interface Cost {
  readonly kind: CostKind;
  readonly refusal: Refusal;
}

export type Purpose = 'optional' | 'small-scatter' | 'merge' | 'repair' | 'request';

const ACCEPTED: Readonly<Record<Purpose, readonly CostKind[]>> = {
  optional: [],
  // A store reports itself busy while it receives the other parts of a split, and a nearly empty replica adds little to that.
  'small-scatter': ['busy'],
  // Merges have their own limit for each store.
  merge: ['busy'],
  // A missing replica is worse than any of these. The rule checker has already chosen the store for the rule that it repairs.
  repair: ['tight', 'flapping', 'rule', 'isolation'],
  // The administrator is warned instead. Each kind of request refuses unusable stores in its own words.
  request: ['unusable', 'full', 'tight', 'flapping', 'rule', 'isolation', 'busy'],
};

export const rolesOf = ({ region }: RegionInfo): Map<StoreId, WantedRole> =>
  new Map(region.peers.map(({ storeId, role }) => [storeId, role === 'learner' ? 'learner' : 'voter']));

/** Returns the roles after the replica on `from` has moved to `to`. Without `from` a voter is added, and without `to` the replica is removed. */
export function movedRoles(info: RegionInfo, from: StoreId | undefined, to: StoreId | undefined): Roles {
  const roles = rolesOf(info);
  const role = (from && roles.get(from)) || 'voter';
  if (from !== undefined) {
    roles.delete(from);
  }
  return to === undefined ? roles : roles.set(to, role);
}

/** Returns why the region may not get these replicas for this purpose. */
export function checkRelocation(
  cluster: Cluster,
  info: RegionInfo,
  wanted: Roles,
  purpose: Purpose,
  nowMs: number,
): Refusal | undefined {
  // An empty region disappears in its merge, so it needs no space.
  const isFree = purpose === 'merge' && info.sizeBytes === 1;
  return relocationCosts(cluster, info, wanted, nowMs).find(
    ({ kind }) => !accepts(purpose, kind) && !(isFree && (kind === 'full' || kind === 'tight')),
  )?.refusal;
}

export const accepts = (purpose: Purpose, kind: CostKind): boolean => ACCEPTED[purpose].includes(kind);

/** @param planned the bytes that the same request copies to each store before this region */
export function relocationCosts(
  cluster: Cluster,
  info: RegionInfo,
  wanted: Roles,
  nowMs: number,
  planned?: ReadonlyMap<StoreId, number>,
): Cost[] {
  const receivers = [...wanted.keys()].filter((id) => peerOn(info, id) === undefined);
  return [
    ...receivers.flatMap((id) => [
      costOf('unusable', checkUsable(cluster, id, nowMs)),
      costOf('lagging', checkCanCatchUp(info, id)),
      spaceCost(cluster, id, info.sizeBytes + (planned?.get(id) ?? 0)),
      costOf('flapping', checkStable(cluster, id)),
    ]),
    placementCost(cluster, info, wanted),
    ...receivers.map((id) => costOf('busy', checkRoom(cluster, id))),
  ].filter((cost) => cost !== undefined);
}

const costOf = (kind: CostKind, refusal: Refusal | undefined): Cost | undefined => refusal && { kind, refusal };

function spaceCost(cluster: Cluster, id: StoreId, bytes: number): Cost | undefined {
  const store = cluster.store(id);
  const incoming = cluster.incomingBytes.of(id);
  if (store?.stats === undefined || spareBytes(store, cluster.config) >= incoming + bytes) {
    return undefined;
  }
  const { availableBytes } = store.stats;
  const [kind, problem]: [CostKind, string] =
    availableBytes < bytes
      ? ['full', `lacks the space for ${formatBytes(bytes)}: it has ${formatBytes(availableBytes)} free`]
      : isLowOnSpace(store, cluster.config)
        ? ['full', 'is low on space']
        : ['tight', `would be low on space after it has received ${formatBytes(incoming + bytes)}`];
  return costOf(
    kind,
    refuse('StoreLowOnSpace', `store ${id} ${problem}`, 'add a store or free space', { store_id: id }),
  );
}

/**
 * Returns the name of a rule once for each pair of replicas that violates its isolation level. A replica that is missing or has the
 * wrong role counts more than all pairs that it could form, so that leaving the stores of a rule never looks like an improvement.
 */
export function brokenRules(cluster: Cluster, info: RegionInfo, roles: Roles): string[] {
  const { isDefault, rules } = cluster.rulesOf(info);
  if (isDefault) {
    const missing = Math.max(0, cluster.config.maxReplicas - votersIn(roles).length);
    return rules.flatMap((rule) => Array.from({ length: missing }, () => ruleName(rule)));
  }
  const peers = [...roles].map(([storeId, role]): Peer => ({ id: peerId(storeId), storeId, role }));
  const region = { ...info.region, peers };
  const fit = cluster.fit({ ...info, region, leader: undefined, downPeers: [], pendingPeers: [] });
  const view = cluster.fitView();
  return fit.slots.flatMap((slot, i) => {
    const store = slot.peer && hasRole(slot.peer, slot.rule) ? view.store(slot.peer.storeId) : undefined;
    const violations =
      store === undefined
        ? fit.slots
        : fit.slots.slice(0, i).filter((other) => !targetOf({ ...fit, slots: [other] }, slot, view).accepts(store));
    return violations.map(() => ruleName(slot.rule));
  });
}

export const keepsRules = (cluster: Cluster, info: RegionInfo, wanted: Roles): boolean =>
  brokenRules(cluster, info, wanted).length <= brokenRules(cluster, info, rolesOf(info)).length;

/** Rules go before isolation, and the isolation of the voters goes before that of all replicas. */
function placementCost(cluster: Cluster, info: RegionInfo, wanted: Roles): Cost | undefined {
  const now = rolesOf(info);
  const [before, after] = [brokenRules(cluster, info, now), brokenRules(cluster, info, wanted)];
  const details = { region_id: info.region.id };
  const subject = (): string => `on stores ${[...wanted.keys()].join(', ')}, the keys of region ${info.region.id}`;
  if (after.length > before.length) {
    const message = `${subject()} would violate the placement rule ${after.find((name) => !before.includes(name)) ?? after[0]}`;
    return costOf('rule', refuse('RuleBroken', message, 'check the rules: braid ctl rule list', details));
  }
  const isLower = (labels: readonly string[]): boolean => {
    // The scores of different numbers of replicas cannot be compared.
    const gain = (from: readonly StoreId[], to: readonly StoreId[]): number =>
      from.length === to.length ? separation(cluster, to, labels) - separation(cluster, from, labels) : 0;
    return (gain(votersIn(now), votersIn(wanted)) || gain([...now.keys()], [...wanted.keys()])) < 0;
  };
  if (after.length < before.length || !labelListsOf(cluster, info).some(isLower)) {
    return undefined;
  }
  const message = `${subject()} would have their replicas in fewer failure domains`;
  return costOf(
    'isolation',
    refuse('LessIsolated', message, 'add a store or free space in the other domains', details),
  );
}

const votersIn = (roles: Roles): StoreId[] => [...roles.keys()].filter((id) => roles.get(id) === 'voter');

const labelListsOf = (cluster: Cluster, info: RegionInfo): (readonly string[])[] =>
  cluster
    .rulesOf(info)
    .rules.map(({ locationLabels }) => (locationLabels.length > 0 ? locationLabels : cluster.config.locationLabels));

function separation(cluster: Cluster, ids: readonly StoreId[], labels: readonly string[]): number {
  const stores = ids.flatMap((id) => cluster.store(id)?.record.store ?? []);
  return stores.reduce((sum, store, i) => sum + isolationScore(store, stores.slice(i + 1), labels), 0);
}

/** How well the voters are separated. It compares only regions with the same rules and the same number of voters. */
export const isolationOf = (cluster: Cluster, info: RegionInfo, roles: Roles = rolesOf(info)): number =>
  labelListsOf(cluster, info).reduce((sum, labels) => sum + separation(cluster, votersIn(roles), labels), 0);

/** Ranks the stores of a region as the destination of a merge: first by isolation, and then by whether all of them accept copies. */
export function safetyOf(cluster: Cluster, info: RegionInfo): number {
  const isOpen = info.region.peers.every(
    ({ storeId }) => !(spaceCost(cluster, storeId, 0) ?? checkStable(cluster, storeId)),
  );
  return 2 * isolationOf(cluster, info) + Number(isOpen);
}

/** Describes the lasting costs of a request. A cost that several regions share is named once. */
export function relocationWarnings(
  cluster: Cluster,
  moves: readonly (readonly [info: RegionInfo, wanted: Roles])[],
  nowMs: number,
): string[] {
  const planned = new Map<StoreId, number>();
  const found = new Map<string, { readonly message: string; readonly regions: number }>();
  for (const [info, wanted] of moves) {
    for (const { kind, refusal } of relocationCosts(cluster, info, wanted, nowMs, planned)) {
      const key = `${refusal.code} ${refusal.details['store_id']}`;
      if (kind !== 'busy' && kind !== 'unusable') {
        found.set(key, { message: refusal.message, regions: (found.get(key)?.regions ?? 0) + 1 });
      }
    }
    for (const id of wanted.keys()) {
      planned.set(id, (planned.get(id) ?? 0) + (peerOn(info, id) === undefined ? info.sizeBytes : 0));
    }
  }
  return [...found.values()].map(({ message, regions }) =>
    regions === 1 ? message : `${message}; this affects ${formatNumberOf(regions, 'region')}`,
  );
}
