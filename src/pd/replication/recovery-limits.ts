/** How far ids and timestamps may jump when a member goes on alone. */
/** How far ids jump unless told otherwise: far more than the lost members can have given out meanwhile. */
export const RECOVERY_IDS_AHEAD_DEFAULT = 1_000_000_000;
/** A window of ids is a thousand by default; fewer than some windows would be no safety. */
export const RECOVERY_IDS_AHEAD_MIN = 10_000;
export const RECOVERY_IDS_AHEAD_MAX: number = 2 ** 48;
/** How far timestamps jump unless told otherwise; covers reservations and clocks that differ by minutes. */
export const RECOVERY_TIME_AHEAD_MS_DEFAULT: number = 10 * 60_000;
export const RECOVERY_TIME_AHEAD_MS_MIN = 10_000;
export const RECOVERY_TIME_AHEAD_MS_MAX: number = 30 * 24 * 3_600_000;
