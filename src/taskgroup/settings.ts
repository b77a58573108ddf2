/** What can be set for the tasks of a group. */
import { AppError } from '../base/app-error.ts';
import type { Optional } from '../base/optional.ts';
import { KIB } from '../base/units.ts';
import { SESSION_TIMEOUT_MAX_MS, SESSION_TIMEOUT_MIN_MS } from '../meta/task-group.ts';

export interface GroupSettings {
  /** A task that is silent for so long is replaced. */
  readonly sessionTimeoutMs: number;
  readonly heartbeatMs: number;
  /** The leader evicts members that do not answer a rebalance for so long. */
  readonly answerTimeoutMs: number;
  /** The leader evicts a member that leaves an offer lying for so long. */
  readonly shareStuckMs: number;
  /** How often positions are stored. What was delivered since comes again after a crash. */
  readonly checkpointMs: number;
  /** A partition waits for its checkpoint when so many changes were delivered since the last. */
  readonly maxUncommitted: number;
  /** A message passes on the states of the other tasks while it stays within this size. */
  readonly syncFullStateMaxBytes: number;
  /** A finished partition is kept at least so long. */
  readonly finishedRetentionMs: number;
  /** `onChild` shares new partitions only; `active` also hands over running ones. */
  readonly balance: 'active' | 'onChild';
  /** What tasks make even: how many partitions each has, or also how many `bytes` a second those bring. */
  readonly load: 'partitions' | 'bytes';
  /** What a task does while it cannot tell whether it is still a member. */
  readonly onMembershipLoss: 'stop' | 'continue';
  /** What becomes of a partition whose history is gone. */
  readonly onExpired: 'fail' | 'backfill' | 'skip';
}

export const DEFAULT_GROUP_SETTINGS: GroupSettings = {
  sessionTimeoutMs: 10_000,
  heartbeatMs: 1_000,
  answerTimeoutMs: 30_000,
  shareStuckMs: 60_000,
  checkpointMs: 1_000,
  maxUncommitted: 10_000,
  syncFullStateMaxBytes: 64 * KIB,
  finishedRetentionMs: 600_000,
  balance: 'active',
  load: 'partitions',
  onMembershipLoss: 'stop',
  onExpired: 'fail',
};

/** The words that a setting takes, or its least and largest number. */
export type Allowed = readonly string[] | { readonly least: number; readonly most: number };

/** Up to the longest that a timer takes. */
export const POSITIVE: { readonly least: number; readonly most: number } = { least: 1, most: 2 ** 31 - 1 };

export const ALLOWED_SETTINGS: Readonly<Record<keyof GroupSettings, Allowed>> = {
  sessionTimeoutMs: { least: SESSION_TIMEOUT_MIN_MS, most: SESSION_TIMEOUT_MAX_MS },
  heartbeatMs: POSITIVE,
  answerTimeoutMs: POSITIVE,
  shareStuckMs: POSITIVE,
  checkpointMs: POSITIVE,
  maxUncommitted: POSITIVE,
  syncFullStateMaxBytes: { least: 0, most: 512 * KIB },
  finishedRetentionMs: { ...POSITIVE, least: 0 },
  balance: ['active', 'onChild'],
  load: ['partitions', 'bytes'],
  onMembershipLoss: ['stop', 'continue'],
  onExpired: ['fail', 'backfill', 'skip'],
};

export function demand(isMet: boolean, rule: string): void {
  if (!isMet) {
    throw new AppError('InvalidArgument', rule);
  }
}

/** Those of `given` that the table knows and that have a value. @throws AppError `InvalidArgument` */
export function allowedOf(table: Readonly<Record<string, Allowed>>, given: object): object {
  const chosen = Object.entries(given).filter(([name, value]) => Object.hasOwn(table, name) && value !== undefined);
  for (const [name, value] of chosen) {
    const allowed = table[name] as Allowed;
    if ('least' in allowed) {
      const { least, most } = allowed;
      const isNumber = name.endsWith('Ms') ? Number.isFinite : Number.isInteger;
      demand(
        isNumber(value) && value >= least && value <= most,
        `${name} must be from ${least} to ${most}, not ${value}`,
      );
    } else {
      demand(allowed.includes(value as string), `${name} must be one of ${allowed.join(', ')}, not ${value}`);
    }
  }
  return Object.fromEntries(chosen);
}

/** The task's own wishes, then those of its group, then the defaults. @throws AppError `InvalidArgument` */
export function groupSettings(own: Optional<GroupSettings> = {}, ofGroup: Partial<GroupSettings> = {}): GroupSettings {
  const given: Partial<GroupSettings> = {
    ...allowedOf(ALLOWED_SETTINGS, ofGroup),
    ...allowedOf(ALLOWED_SETTINGS, own),
  };
  const settings: GroupSettings = { ...DEFAULT_GROUP_SETTINGS, ...given };
  const heartbeatMs = given.heartbeatMs ?? Math.min(settings.heartbeatMs, Math.ceil(settings.sessionTimeoutMs / 4));
  demand(2 * heartbeatMs <= settings.sessionTimeoutMs, 'the session timeout must be at least two heartbeat intervals');
  return { ...settings, heartbeatMs };
}
