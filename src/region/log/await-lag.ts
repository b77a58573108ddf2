/**
 * Under a steady load, a distant replica always lacks the entries of the last round trip. The number of missing entries therefore
 * does not tell it from a stuck replica. A request that depends on the replica waits a little, and watches whether it advances.
 */
import { minProgress } from '../merge/min-progress.ts';
import type { AdminRequest } from '../messages.ts';
import type { Replica } from '../replica.ts';

const FIRST_RETRY_MS = 2;

/** Returns the delay before a waiting request is checked again. A healthy replica answers within milliseconds. */
export const retryDelayMs = ({ ctx }: Replica, waitedMs: number): number =>
  Math.min(ctx.config.tickMs, Math.max(FIRST_RETRY_MS, waitedMs));

/** Asks the replicas for their positions, and hands the request to the leader again. Returns false instead if it has waited for `waitMs`. */
export function awaitLag(replica: Replica, request: AdminRequest, waitMs: number): boolean {
  const { ctx, node, regionId } = replica;
  const { matched, committed } = minProgress(replica);
  const nowMs = ctx.clock.monoMs();
  const lag = request.lag ?? { atMs: nowMs, lastIndex: node.lastIndex, matched, committed };
  if (nowMs - lag.atMs >= waitMs) {
    return false;
  }
  const again = (): void => void ctx.router.toReplica(regionId, { type: 'admin', request: { ...request, lag } });
  node.ping();
  ctx.clock.setTimer(retryDelayMs(replica, nowMs - lag.atMs), again, 'await-lag');
  return true;
}
