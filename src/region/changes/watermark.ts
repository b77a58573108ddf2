/**
 * How a quiet region tells that time passes without an entry in its log: a leader that holds its lease and has nothing under
 * way knows that every later entry is stamped later. That rests on the stores agreeing about the time, so readers never go on
 * from a watermark: a wrong clock must not make them pass over a change.
 */
import { tsAt } from '../../meta/timestamp.ts';
import { mayUseLease } from '../read/read.ts';
import type { Replica } from '../replica.ts';

/** By so much the next leader's idea of cluster time may be behind. */
const TIMES_DIFFER_MS = 1_000;

/** No commit up to this timestamp will follow; 0 if this replica cannot say more than its log does. */
export function quietThroughTs(replica: Replica): bigint {
  const { ctx, node } = replica;
  const nowMs = ctx.cluster.nowMs();
  const isQuiet = node.lastIndex === replica.appliedIndex && !replica.isMerging;
  return nowMs !== undefined && isQuiet && mayUseLease(replica, ctx.leaseClock.nowMs())
    ? tsAt(nowMs - TIMES_DIFFER_MS)
    : 0n;
}
