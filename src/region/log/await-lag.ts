/**
 * Under a steady load, a distant replica always lacks the entries of the last round trip. The number of missing entries therefore
 * does not tell it from a stuck replica. A request that depends on the replica waits a little, and watches whether it advances.
 */
import { minProgress } from '../merge/min-progress.ts';
import type { AdminRequest } from '../messages.ts';
import type { Replica } from '../replica.ts';

/** Hands the request to the leader again after a tick. Returns false instead if it has waited for `waitMs`. */
export function awaitLag(replica: Replica, request: AdminRequest, waitMs: number): boolean {
  const { ctx, node, regionId } = replica;
  const { matched, committed } = minProgress(replica);
  const nowMs = ctx.clock.monoMs();
  const lag = request.lag ?? { atMs: nowMs, lastIndex: node.lastIndex, matched, committed };
  if (nowMs - lag.atMs >= waitMs) {
    return false;
  }
  const again = (): void => void ctx.router.toReplica(regionId, { type: 'admin', request: { ...request, lag } });
  ctx.clock.setTimer(ctx.config.tickMs, again, 'await-lag');
  return true;
}
