/** Settings of the Raft group that the PD members form, with their defaults and their validation. */
import { assert } from '../../base/assert.ts';
import { MIB } from '../../base/units.ts';
import { DEFAULT_LEASE_MS } from '../../raft/lease-length.ts';
import { defaultsOf, type SettingRows } from '../setting-row.ts';

export interface GroupConfig {
  readonly tickMs: number;
  readonly heartbeatTicks: number;
  readonly electionTicks: number;
  readonly leaderLeaseMs: number;
  readonly logKeepEntries: number;
  readonly logKeepBytes: number;
}

export const GROUP_SETTINGS: SettingRows<GroupConfig> = {
  tickMs: {
    initial: 100,
    description: 'Length of one Raft tick of the members. Keep this section equal on all members.',
  },
  heartbeatTicks: { initial: 2, description: "Ticks between the leader's heartbeats." },
  electionTicks: {
    initial: 10,
    description: 'Election timeout in ticks. The actual timeout is random, between one and two times this value.',
  },
  // The lease counts from when the leader sent its request, and ends before any election can, so no other leader exists meanwhile.
  leaderLeaseMs: {
    initial: DEFAULT_LEASE_MS,
    description:
      'How long the leader serves without hearing from a majority. The default grows with the heartbeat interval and the round trip. Any other value is fixed, and must be below the election timeout minus one tick.',
  },
  logKeepEntries: {
    initial: 2_048,
    description: 'Number of log entries retained for lagging members. A member that lags further receives a snapshot.',
  },
  logKeepBytes: { initial: 8 * MIB, description: 'Maximum size of the log entries retained for lagging members.' },
};

export const DEFAULT_GROUP_CONFIG: GroupConfig = defaultsOf(GROUP_SETTINGS);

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
  const isFixed = leaderLeaseMs !== DEFAULT_LEASE_MS;
  if (!(leaderLeaseMs > 0) || (isFixed && leaderLeaseMs >= (electionTicks - 1) * tickMs)) {
    return 'leaderLeaseMs must be shorter than electionTicks minus one tick';
  }
  if (isFixed && leaderLeaseMs <= heartbeatTicks * tickMs) {
    return 'leaderLeaseMs must be longer than heartbeatTicks';
  }
  if (!Number.isSafeInteger(logKeepEntries) || logKeepEntries < 1 || !(logKeepBytes > 0)) {
    return 'logKeepEntries and logKeepBytes must be positive';
  }
  return undefined;
}

const problem = checkGroupConfig(DEFAULT_GROUP_CONFIG);
assert(problem === undefined, `default configuration is inconsistent: ${problem ?? ''}`);
