/**
 * Partitions whose pod is on its way out are moved to another one, by an Assignment as a user could have written it: a
 * pod that still answers hands over in the phases of every move, one that is gone is replaced.
 */
import type { StoreId } from '../../base/ids.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { type RegionInfo, isPending, peerOn } from '../cluster/region-info.ts';
import { checkLeaderTarget } from '../schedule/filter/store-filter.ts';
import type { ClusterFacts } from './facts.ts';
import { type Partition, primaryOf } from './resource.ts';
import { type ResourceStore, servingPartitions } from './resource-store.ts';

/** Names of its Assignments start with this. */
export const EVACUATION_PREFIX = 'auto-move-';
/** Moves under way at a time. */
const MOVES_MAX = 4;

/** What evacuation looks at. */
export interface EvacuationView {
  readonly store: ResourceStore;
  readonly cluster: Cluster;
  readonly facts: ClusterFacts;
  readonly nowMs: number;
}

/** The next Assignment to apply; undefined if no pod is leaving, or none could take over. */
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

/** Most of the time there are none, and no Partition has to be looked at. */
const hasLeavingPods = ({ cluster }: EvacuationView): boolean =>
  cluster.stores().some(({ record }) => record.store.state !== 'up');

/** The pod that is to serve a Partition whose own one is leaving; undefined if it is not, or nobody could. */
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
  const rank = (pod: string): readonly [number, number] => [
    holdsData(region, facts.storeOfPod(pod)) ? 0 : 1,
    served.get(pod) ?? 0,
  ];
  return facts.pods
    .filter((pod) => {
      const other = facts.storeOfPod(pod);
      return (
        pod !== from &&
        other !== undefined &&
        checkLeaderTarget(cluster, other, view.nowMs) === undefined &&
        cluster.rulesLetLead(region, other)
      );
    })
    .sort((a, b) => rank(a)[0] - rank(b)[0] || rank(a)[1] - rank(b)[1])[0];
}

function holdsData(region: RegionInfo, store: StoreId | undefined): boolean {
  const peer = store === undefined ? undefined : peerOn(region, store);
  return peer !== undefined && !isPending(region, peer);
}
