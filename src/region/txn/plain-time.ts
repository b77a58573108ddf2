/**
 * A plain region judges expiry by the time of its leader, and a versioned one by the time of timestamps, which may be behind it.
 * Keys that were plain therefore accept only timestamps that have reached the time of their last plain entry. An earlier timestamp
 * could find a value live that the log has already treated as expired.
 */
import { isFullyVersioned } from '../../meta/versioning.ts';
import { TtlFreeRanges } from '../../storage/ttl-free-ranges.ts';
import type { Replica } from '../replica.ts';
import { CLOCK_MARGIN_MS } from './services.ts';
import { txnOf } from './state.ts';
import { leastTimeOf } from './write-time.ts';

function mayHaveTtls({ ctx, region }: Replica): boolean {
  const free = TtlFreeRanges.of(ctx.engine);
  return free === undefined || free.restOf(region.range) !== undefined;
}

/**
 * Returns by how many milliseconds a timestamp is too early to start versioning. While PD's time is unknown or far behind, the
 * wait would be long, so it is limited to regions in which something can expire.
 */
export function startEarlyByMs(replica: Replica, plainUntilMs: number, ts: bigint): number {
  const earlyMs = plainUntilMs - leastTimeOf(replica.ctx, ts);
  const isShort = earlyMs <= CLOCK_MARGIN_MS && replica.ctx.txn.times.known(ts) !== undefined;
  return isShort || mayHaveTtls(replica) ? earlyMs : 0;
}

/** Returns the same for a write that is judged at `timeMs`. A merge can bring plain keys into a versioned region. */
export function mergedEarlyByMs(replica: Replica, timeMs: number | undefined): number {
  const { ctx, region } = replica;
  if (timeMs === undefined || isFullyVersioned(region.versioning)) {
    return 0;
  }
  const txn = txnOf(replica);
  if (txn.merged?.version !== region.epoch.version) {
    txn.merged = { version: region.epoch.version, plainUntilMs: ctx.cluster.passedMs() ?? 0 };
  }
  return txn.merged.plainUntilMs - timeMs;
}
