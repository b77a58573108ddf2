/** The rule by which callers share a limited resource without quotas. */

/**
 * Returns whether a caller may take more: it may while it holds less than is still free. A lone caller can therefore take half of the
 * capacity, two busy callers tend towards a third each, and something is left for the next one.
 * @param used what all callers hold together, including `own`
 */
export const hasShare = (own: number, used: number, capacity: number): boolean => own < capacity - used;

/** All clients of a caller together hold at most this many shares, because a client chooses its own name. */
const SHARES_PER_CALLER = 3;

/**
 * Applies {@link hasShare} to one client of a caller, so that it also leaves something for the caller's other clients.
 * @param ofCaller what all clients of the caller hold together, including `own`
 */
export const hasClientShare = (own: number, ofCaller: number, used: number, capacity: number): boolean =>
  hasShare(Math.max(own, ofCaller / SHARES_PER_CALLER), used, capacity);
