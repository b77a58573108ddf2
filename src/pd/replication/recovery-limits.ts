/** Limits on how far ids and timestamps jump when PD is recovered from a single member. */
/** The default jump of ids, which is far more than the lost members can have allocated in the meantime. */
export const RECOVERY_IDS_AHEAD_DEFAULT = 1_000_000_000;
/** The minimum jump of ids. An id window holds a thousand ids by default, and a jump of less than several windows is unsafe. */
export const RECOVERY_IDS_AHEAD_MIN = 10_000;
export const RECOVERY_IDS_AHEAD_MAX: number = 2 ** 48;
/** The default jump of timestamps. It covers reservations and clocks that differ by minutes. */
export const RECOVERY_TIME_AHEAD_MS_DEFAULT: number = 10 * 60_000;
export const RECOVERY_TIME_AHEAD_MS_MIN = 10_000;
export const RECOVERY_TIME_AHEAD_MS_MAX: number = 30 * 24 * 3_600_000;
