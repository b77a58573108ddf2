/**
 * Commit timestamps: milliseconds of cluster time shifted left by 18 bits, and a counter. The leader stamps an entry with
 * its time; what makes them grow within a region, whatever clocks do, is that each is larger than the one before. All of
 * this depends on the entry and the region alone, so every replica comes to the same numbers.
 */

/** PD's timestamps have the same layout. TiKV calls the two parts physical and logical. */
export const LOGICAL_BITS = 18;
const COUNTER_BITS = BigInt(LOGICAL_BITS);
/** Later moments do not fit into 63 bits; the year 3084. */
export const STAMP_MS_MAX: number = 2 ** 45 - 1;

/**
 * The timestamp of the next commit. 0 if the region has none and the entry brings no time: it comes from a process that
 * does not know them, and so may the next reader of what it writes.
 *
 * @param nowMs the time that the entry brings, 0 if its leader did not know it; undefined for an entry of format 1
 */
export function nextCommitTs(maxTs: bigint, nowMs: number | undefined): bigint {
  if (nowMs === undefined) {
    return maxTs === 0n ? 0n : maxTs + 1n;
  }
  const stamped = BigInt(nowMs) << COUNTER_BITS;
  return stamped > maxTs ? stamped : maxTs + 1n;
}

/** The moment a timestamp was taken from, Unix milliseconds of cluster time. */
export const tsMs = (commitTs: bigint): number => Number(commitTs >> COUNTER_BITS);

/** The first timestamp of a moment. */
export const tsAt = (timeMs: number): bigint => BigInt(Math.max(0, Math.floor(timeMs))) << COUNTER_BITS;

export const earlierTs = (a: bigint, b: bigint): bigint => (a < b ? a : b);

export const laterTs = (a: bigint, b: bigint): bigint => (a > b ? a : b);
