/** The highest leader priority of a PD member. The lowest is 0, which is the default. */
export const LEADER_PRIORITY_MAX = 100;
