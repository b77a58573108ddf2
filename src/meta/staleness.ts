/** The two values of `max_stale_ms` that accept data of any age, even if the replica does not know that age. */

/** A replica that has a leader refuses a read that meets an expired value, because only the leader can remove it. */
export const ANY_AGE_WITH_LEADER: number = Number.MAX_SAFE_INTEGER - 1;
/** The replica hides such a value, so the read depends on no other process. */
export const ANY_AGE: number = Number.MAX_SAFE_INTEGER;
