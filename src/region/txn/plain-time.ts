/**
 * A plain region judges expiry by the time of its leader, and a versioned one by the time of timestamps, which may be behind it.
 * Keys that were plain therefore accept only timestamps that have reached the time at which the log last found a value expired.
 * An earlier timestamp could find another value live that has expired together with that one.
 */
import type { Replica } from '../replica.ts';
import { dependsOnTime } from './write-time.ts';

/** A store gets this far ahead only if it misses heartbeats while PD's time runs at half speed. */
const AHEAD_MS_MAX = 10_000;

/** Returns by how many milliseconds a time is too early for the region. */
export function behindPlainByMs({ ctx, regionId }: Replica, timeMs: number): number {
  const lastMs = ctx.meta.plainExpiries.lastMs(regionId);
  // A time far in the future comes from a wrong clock, and the wait for it could take hours.
  return lastMs <= timeMs || lastMs > (ctx.cluster.passedMs() ?? Infinity) + AHEAD_MS_MAX ? 0 : lastMs - timeMs;
}

/** Returns by how many milliseconds a timestamp that has just been fetched is too early to start versioning. */
export function startEarlyByMs(replica: Replica, ts: bigint): number {
  const { ctx, region, writes } = replica;
  const timeMs = ctx.txn.times.known(ts) ?? (ctx.cluster.passedMs() ?? 0) - AHEAD_MS_MAX;
  // An entry that is not applied yet may find a value expired, which is known after a short pause.
  const isOpen =
    region.versioning === undefined &&
    writes.proposed.some(({ nowMs, requests }) => nowMs > timeMs && requests.some(dependsOnTime));
  return Math.max(behindPlainByMs(replica, timeMs), Number(isOpen));
}
