/** The layout of PD's timestamps, which revisions share: milliseconds, shifted left by 18 bits, plus a counter. */

/** TiKV calls the two parts physical and logical. */
export const LOGICAL_BITS = 18;
const COUNTER_BITS = BigInt(LOGICAL_BITS);
/** The latest time whose timestamp fits into 63 bits. It is in the year 3084. */
export const STAMP_MS_MAX: number = 2 ** 45 - 1;

/** Returns the physical part of a timestamp, in Unix milliseconds of cluster time. */
export const tsMs = (commitTs: bigint): number => Number(commitTs >> COUNTER_BITS);

/** Returns the first timestamp of the given millisecond. */
export const tsAt = (timeMs: number): bigint => BigInt(Math.max(0, Math.floor(timeMs))) << COUNTER_BITS;

export const earlierTs = (a: bigint, b: bigint): bigint => (a < b ? a : b);

export const laterTs = (a: bigint, b: bigint): bigint => (a > b ? a : b);
