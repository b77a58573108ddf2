/** Settings of the Raft group that the PD members form, with their defaults and their validation. */
import { assert } from '../../base/assert.ts';
import { MIB } from '../../base/units.ts';

export interface GroupConfig {
  /** Length of one Raft tick. */
  readonly tickMs: number;
  /** Ticks between a leader's heartbeats. */
  readonly heartbeatTicks: number;
  /** The number of ticks without a leader before an election. The actual timeout is random, between one and two times this. */
  readonly electionTicks: number;
  /**
   * How long a leader serves without hearing from a majority, counted from when it sent the request. It is shorter than the shortest
   * election timeout, so that no other leader can exist in the meantime.
   */
  readonly leaderLeaseMs: number;
  /** The number of applied log entries kept for lagging members. Members that lag further receive a snapshot. */
  readonly logKeepEntries: number;
  /** The maximum payload bytes of the applied entries that are kept. */
  readonly logKeepBytes: number;
}

export const DEFAULT_GROUP_CONFIG: GroupConfig = Object.freeze({
  tickMs: 100,
  heartbeatTicks: 2,
  electionTicks: 10,
  leaderLeaseMs: 800,
  logKeepEntries: 2_048,
  logKeepBytes: 8 * MIB,
});

/** Returns the first violated constraint as a sentence that starts with the name of a setting; undefined if there is none. */
export function checkGroupConfig(config: GroupConfig): string | undefined {
  const { tickMs, heartbeatTicks, electionTicks, leaderLeaseMs, logKeepEntries, logKeepBytes } = config;
  if (!(tickMs >= 1)) {
    return 'tickMs must be at least 1';
  }
  if (!Number.isSafeInteger(heartbeatTicks) || heartbeatTicks < 1) {
    return 'heartbeatTicks must be a positive integer';
  }
  if (!Number.isSafeInteger(electionTicks) || electionTicks <= heartbeatTicks) {
    return 'electionTicks must be an integer larger than heartbeatTicks';
  }
  if (!(leaderLeaseMs > 0) || leaderLeaseMs >= (electionTicks - 1) * tickMs) {
    return 'leaderLeaseMs must be shorter than electionTicks minus one tick';
  }
  if (leaderLeaseMs <= heartbeatTicks * tickMs) {
    return 'leaderLeaseMs must be longer than heartbeatTicks';
  }
  if (!Number.isSafeInteger(logKeepEntries) || logKeepEntries < 1 || !(logKeepBytes > 0)) {
    return 'logKeepEntries and logKeepBytes must be positive';
  }
  return undefined;
}

const problem = checkGroupConfig(DEFAULT_GROUP_CONFIG);
assert(problem === undefined, `default configuration is inconsistent: ${problem ?? ''}`);
