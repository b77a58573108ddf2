/**
 * M1, I8, I28: at rest nothing waits anywhere. Every queue, promise to a client, note about a transition, snapshot,
 * staged chunk and view of the engine has found its end.
 */
import { compareBytes } from '../../../src/base/bytes.ts';
import { pendingCleanRange, stagingRangeFrom } from '../../../src/engine/index.ts';
import type { Replica } from '../../../src/region/replica.ts';
import type { RaftStore } from '../../../src/store/raft-store.ts';
import type { DiskView } from './durable.ts';
import type { ObservedMachine } from './observed.ts';

export const listsOf = (replica: Replica): Readonly<Record<string, number>> => ({
  'ready in flight': Number(!replica.driver.isIdle),
  'unacknowledged application': replica.progress.unacknowledged,
  'write to propose': replica.writes.collected.length,
  'waiting proposal': replica.proposals.count,
  'held request': replica.held.count,
  'new read': replica.reads.fresh.length,
  'waiting read': replica.reads.pending.filter((read) => read.requests.length > 0).length,
  'waiting split': (replica.splits.pending === undefined ? 0 : 1) + replica.splits.halfSplits.length,
  'catch-up request': replica.merge.catchUp === undefined ? 0 : 1,
  'merge under way': replica.merge.pending === undefined ? 0 : 1,
  'vote for a rollback': replica.merge.rollbackVotes.length,
  'timer of a merge': replica.merge.checkTimer === undefined ? 0 : 1,
});

function leftoversOf(store: RaftStore): string[] {
  const out: string[] = [];
  const inside = store.inspect();
  for (const { fsm } of inside.replicas.values()) {
    const { replica: peer } = fsm;
    for (const [what, count] of Object.entries(listsOf(peer))) {
      if (count > 0) {
        out.push(`${count} ${what} of region ${peer.regionId}`);
      }
    }
  }
  const { meta } = inside;
  const maps = {
    'snapshot on its way': meta.arrivals.sizes().snapshots,
    'snapshot that waits for sources': meta.arrivals.sizes().awaited,
    'region that dies with a snapshot': meta.arrivals.sizes().dying,
    'creation under way': inside.claims.size,
    'snapshot nobody fetched': inside.waitingSnapshots.size,
  };
  for (const [what, count] of Object.entries(maps)) {
    if (count > 0) {
      out.push(`${count} ${what}`);
    }
  }
  return out;
}

function countIn(view: DiskView, range: { readonly start: Uint8Array; readonly end: Uint8Array }): number {
  let count = 0;
  for (const [key] of view.entriesFrom(range.start)) {
    if (compareBytes(key, range.end) >= 0) {
      break;
    }
    count++;
  }
  return count;
}

/** What still waits although the cluster is at rest; empty if nothing does. */
export function unrest(machines: readonly ObservedMachine[]): string[] {
  return machines.flatMap(({ id, store, database }) => {
    const found = store === undefined ? [] : leftoversOf(store);
    const staged = database === undefined ? 0 : countIn(database.view, stagingRangeFrom(0));
    const tasks = database === undefined ? 0 : countIn(database.view, pendingCleanRange());
    const views = store === undefined ? 0 : (database?.openViews.size ?? 0);
    return [
      ...found,
      ...(staged > 0 ? [`${staged} staged rows of snapshots`] : []),
      ...(tasks > 0 ? [`${tasks} ranges to clean`] : []),
      ...(views > 0 ? [`${views} open views of the engine`] : []),
    ].map((text) => `store ${id}: ${text}`);
  });
}
