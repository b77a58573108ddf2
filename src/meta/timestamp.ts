/**
 * Commit timestamps. A timestamp is the cluster time in milliseconds, shifted left by 18 bits, plus a counter. The leader stamps each
 * entry with its time. Within a region, each timestamp is made larger than the previous one, so timestamps increase even if clocks jump.
 * The computation depends only on the entry and the region, so every replica gets the same result.
 */

/** PD's timestamps have the same layout. TiKV calls the two parts physical and logical. */
export const LOGICAL_BITS = 18;
const COUNTER_BITS = BigInt(LOGICAL_BITS);
/** The latest time whose timestamp fits into 63 bits. It is in the year 3084. */
export const STAMP_MS_MAX: number = 2 ** 45 - 1;

/**
 * Returns the timestamp of the next commit. Returns 0 if the region has no timestamp yet and the entry carries no time. Such an entry
 * comes from a process that does not support timestamps, and the next reader of the written data may not support them either.
 *
 * @param nowMs the time in the entry: 0 if its leader did not know the time, and undefined for an entry of format 1
 */
export function nextCommitTs(maxTs: bigint, nowMs: number | undefined): bigint {
  if (nowMs === undefined) {
    return maxTs === 0n ? 0n : maxTs + 1n;
  }
  const stamped = BigInt(nowMs) << COUNTER_BITS;
  return stamped > maxTs ? stamped : maxTs + 1n;
}

/** Returns the physical part of a timestamp, in Unix milliseconds of cluster time. */
export const tsMs = (commitTs: bigint): number => Number(commitTs >> COUNTER_BITS);

/** Returns the first timestamp of the given millisecond. */
export const tsAt = (timeMs: number): bigint => BigInt(Math.max(0, Math.floor(timeMs))) << COUNTER_BITS;

export const earlierTs = (a: bigint, b: bigint): bigint => (a < b ? a : b);

export const laterTs = (a: bigint, b: bigint): bigint => (a > b ? a : b);
