/** The rule by which callers share a limited resource without quotas. */

/**
 * Returns whether a caller may take more: it may while it holds less than is still free. A lone caller can therefore take half of the
 * capacity, two busy callers tend towards a third each, and something is left for the next one.
 * @param used what all callers hold together, including `own`
 */
export const hasShare = (own: number, used: number, capacity: number): boolean => own < capacity - used;
