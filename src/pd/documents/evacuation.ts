/**
 * Moves Partitions off a pod that is being removed, with an Assignment like one that a user could write. A pod that still exists
 * hands over through the usual phases of a move; a pod that is gone is replaced.
 */
import type { StoreId } from '../../base/ids.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { type RegionInfo, isPending, peerOn } from '../cluster/region-info.ts';
import { type Cost, accepts, movedRoles, relocationCosts } from '../schedule/filter/relocation.ts';
import { checkLeaderTarget } from '../schedule/filter/store-filter.ts';
import type { Facts } from './facts.ts';
import { type Partition, primaryOf } from './resource.ts';
import { type ResourceStore, servingPartitions } from './resource-store.ts';

/** The name prefix of the Assignments that evacuation creates. */
export const EVACUATION_PREFIX = 'auto-move-';
/** The maximum number of concurrent moves. */
const MOVES_MAX = 4;

/** The state that evacuation reads. */
export interface EvacuationView {
  readonly store: ResourceStore;
  readonly cluster: Cluster;
  readonly facts: Facts;
  readonly nowMs: number;
}

/** Returns the next Assignment to apply; undefined if no pod is leaving, or no other pod can take over. */
export function proposeEvacuation(view: EvacuationView): unknown {
  const { store, facts } = view;
  const running = store.activeAssignments().filter(({ meta }) => meta.name.startsWith(EVACUATION_PREFIX));
  if (running.length >= MOVES_MAX || !hasLeavingPods(view)) {
    return undefined;
  }
  for (const partition of servingPartitions(store)) {
    const to = store.lockOf(partition.meta.name) === undefined ? successorOf(view, partition) : undefined;
    const from = primaryOf(partition.spec);
    if (to !== undefined && from !== undefined) {
      const name = partition.meta.name;
      const spec =
        facts.storeOfPod(from) === undefined
          ? { type: 'New', newParams: { partition: name, primary: to } }
          : { type: 'InterWorkerMove', moveParams: { partition: name, from, to } };
      return { kind: 'Assignment', metadata: { name: `${EVACUATION_PREFIX}${store.version + 1}` }, spec };
    }
  }
  return undefined;
}

/** Whether any store is leaving. Usually none is, and then no Partition has to be checked. */
const hasLeavingPods = ({ cluster }: EvacuationView): boolean =>
  cluster.stores().some(({ record }) => record.store.state !== 'up');

/** Returns the pod that should take over a Partition; undefined if its primary is not leaving, or no pod can take over. */
export function successorOf(view: EvacuationView, partition: Partition): string | undefined {
  const { cluster, facts } = view;
  const from = primaryOf(partition.spec);
  const store = from === undefined ? undefined : facts.storeOfPod(from);
  const isLeaving = store === undefined || cluster.store(store)?.record.store.state === 'offline';
  const region = cluster.tree.find(partition.spec.range.start);
  if (from === undefined || !isLeaving || region === undefined) {
    return undefined;
  }
  const served = new Map<string, number>();
  for (const { spec } of view.store.partitions()) {
    const primary = primaryOf(spec) ?? '';
    served.set(primary, (served.get(primary) ?? 0) + 1);
  }
  const costsOf = (pod: string): Cost[] =>
    relocationCosts(cluster, region, movedRoles(region, store, facts.storeOfPod(pod)), view.nowMs).filter(
      ({ kind }) => kind !== 'busy',
    );
  const rank = (pod: string): readonly [number, number] => [
    holdsData(region, facts.storeOfPod(pod)) ? 0 : 1 + costsOf(pod).length,
    served.get(pod) ?? 0,
  ];
  return facts.pods
    .filter((pod) => {
      const other = facts.storeOfPod(pod);
      return (
        pod !== from &&
        other !== undefined &&
        checkLeaderTarget(cluster, other, view.nowMs) === undefined &&
        cluster.rulesLetLead(region, other) &&
        costsOf(pod).every(({ kind }) => accepts('repair', kind))
      );
    })
    .sort((a, b) => rank(a)[0] - rank(b)[0] || rank(a)[1] - rank(b)[1])[0];
}

function holdsData(region: RegionInfo, store: StoreId | undefined): boolean {
  const peer = store === undefined ? undefined : peerOn(region, store);
  return peer !== undefined && !isPending(region, peer);
}
