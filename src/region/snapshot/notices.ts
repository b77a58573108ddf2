/** What other subjects tell the snapshots of a replica: its leadership, its members and its end go on without them. */
import type { Replica } from '../replica.ts';
import { snapshotsOf } from './state.ts';

/** Nobody will ask for the snapshot that is ready. */
export function dropGenerated(replica: Replica): void {
  const { generating } = replica.snapshots;
  if (generating.type === 'ready') {
    replica.ctx.snapshots.dropOf(generating.snapshot);
    snapshotsOf(replica).generating = { type: 'none' };
  }
}

/** The follower for which a snapshot is ready may be a member no more. */
export function onMembersChanged(replica: Replica): void {
  const { generating } = replica.snapshots;
  if (generating.type === 'ready' && !replica.region.peers.some(({ id }) => id === generating.toPeer)) {
    dropGenerated(replica);
  }
}

/** A replica that ends does not take the snapshot that it has accepted. */
export function dropAccepted(replica: Replica): void {
  const state = snapshotsOf(replica);
  if (state.installing.type === 'accepted') {
    replica.ctx.workers.discardStaged(state.installing.staged.stagingId);
    replica.ctx.meta.arrivals.forget(replica.regionId);
    state.installing = { type: 'none' };
  }
}
