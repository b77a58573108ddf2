/** Recognizes a store that replaces a lost one, as a pod does that restarts with an empty volume. */
import type { StoreId } from '../../base/ids.ts';
import type { Cluster } from '../cluster/cluster.ts';

/** Counts the replicas of earlier stores at the same address. Until they are rebuilt, no further store may be stopped. */
export function awaitedReplicas(cluster: Cluster, id: StoreId): number {
  const address = cluster.store(id)?.record.store.address;
  return cluster
    .stores()
    .filter(({ record: { store } }) => store.id < id && store.address === address)
    .reduce((sum, { record }) => sum + cluster.tree.ofStore(record.store.id).peers.size, 0);
}
