/** What the core gets when it asks for a snapshot: one that is ready, or nothing yet. */
import type { Fence } from '../../codec/store-record.ts';
import type { Region } from '../../meta/region.ts';
import type { Snapshot } from '../../raft/types.ts';
import type { StoreContext } from '../context.ts';
import type { ReplicaStorage } from '../log/storage.ts';
import type { MergeView } from '../merge/state.ts';
import { isTakenAway } from '../maintenance/gate.ts';
import type { UpkeepView } from '../maintenance/state.ts';
import { snapshotsOf, type SnapshotsView } from './state.ts';

interface Offering {
  readonly snapshots: SnapshotsView;
  readonly fence: Fence | undefined;
  readonly storage: Pick<ReplicaStorage, 'applyState'>;
  readonly region: Region;
  readonly isActive: boolean;
  readonly merge: Pick<MergeView, 'pending'>;
  readonly node: { readonly committed: number; readonly firstIndex: number };
  readonly upkeep: UpkeepView;
  readonly ctx: Pick<StoreContext, 'snapshots' | 'clock'>;
}

/**
 * The data of a region that was taken away are left alone, unless the log stands still without one more replica: nobody could
 * give the region back then. A copy of data that were edited would be a second vote for them in a reload.
 */
const mayCopy = ({ region, node, upkeep }: Offering): boolean =>
  !isTakenAway(region) || upkeep.stalledAt === node.committed;

/** The core asks for a snapshot for a follower; null means later. */
export function snapshotFor(replica: Offering, to: number): Snapshot | null {
  const state = snapshotsOf(replica);
  const copy = state.copies?.get(replica.region.peers.find(({ id }) => id === to)?.storeId ?? 0);
  if (copy?.rulesOutSnapshot(replica.ctx.clock.monoMs(), replica.node.firstIndex) === true) {
    return null;
  }
  if (state.generating.type === 'ready') {
    // Made for one follower, good for any that it lists. The one it was made for may never ask again (it caught up
    // through the log), and must not keep the others waiting.
    const { snapshot } = state.generating;
    const { voters, votersOutgoing, learners, learnersNext } = snapshot.metadata.confState;
    const stillUseful =
      // The fence may have been raised after the data were frozen.
      replica.fence === undefined &&
      snapshot.metadata.index >= replica.storage.applyState.truncatedIndex &&
      replica.region.peers.some((p) => p.id === to) &&
      [voters, votersOutgoing, learners, learnersNext].some((ids) => ids.includes(to));
    state.generating = { type: 'none' };
    if (stillUseful) {
      return snapshot;
    }
    replica.ctx.snapshots.dropOf(snapshot);
  }
  if (
    state.generating.type === 'none' &&
    replica.isActive &&
    replica.merge.pending === undefined &&
    replica.fence === undefined &&
    mayCopy(replica)
  ) {
    state.generating = { type: 'wanted', toPeer: to };
  }
  return null;
}
