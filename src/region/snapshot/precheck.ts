/** Finds out before a transfer that its snapshot would be dropped. `accept.ts` makes the final decision when the data has arrived. */
import type { Region } from '../../meta/region.ts';
import type { StoreContext } from '../context.ts';
import { maybeDestroySource } from './accept.ts';

/** Returns why the range of a snapshot is not free on this store. */
export function rangeObstacle(ctx: StoreContext, region: Region, peerId: number): string | undefined {
  const occupant = ctx.meta.arrivals.occupant(region.range, region.id);
  let obstacle = occupant === undefined ? undefined : `a snapshot of region ${occupant} occupies the range`;
  for (const other of ctx.meta.overlapping(region.range)) {
    if (other.id !== region.id && !maybeDestroySource(ctx, region.id, peerId, other.id, region.epoch).canDestroy) {
      obstacle = `region ${other.id} occupies the range`;
      if (region.epoch.version > other.epoch.version) {
        ctx.router.toReplica(other.id, { type: 'region-overlapped' });
      }
    }
  }
  return (
    obstacle ??
    (ctx.workers.isCleaning(region.range) ? 'it is still deleting the data of an earlier replica' : undefined)
  );
}
