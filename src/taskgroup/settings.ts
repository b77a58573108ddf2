/** What can be set for the tasks of a group. */
import { AppError } from '../base/app-error.ts';
import type { Optional } from '../base/optional.ts';
import { KIB } from '../base/units.ts';
import { SESSION_TIMEOUT_MAX_MS, SESSION_TIMEOUT_MIN_MS } from '../meta/task-group.ts';

export interface GroupSettings {
  /** A task that sends no heartbeat for this long is replaced. */
  readonly sessionTimeoutMs: number;
  readonly heartbeatMs: number;
  /** The leader evicts a task that does not answer a rebalance within this time. */
  readonly answerTimeoutMs: number;
  /** The leader evicts a task that does not accept an offered partition within this time. */
  readonly shareStuckMs: number;
  /** How often positions are stored. After a crash, the changes since then are delivered again. */
  readonly checkpointMs: number;
  /** A partition pauses when this many changes were delivered since its position was last stored. */
  readonly maxUncommitted: number;
  /** The size up to which a coordination message also carries the states of the other tasks. */
  readonly syncFullStateMaxBytes: number;
  /** The minimum time for which the position of a finished partition is kept. */
  readonly finishedRetentionMs: number;
  /** `onChild` balances only new partitions, and `active` also moves running ones. */
  readonly balance: 'active' | 'onChild';
  /** What is balanced: the number of `partitions` of each task, or also their `bytes` per second. */
  readonly load: 'partitions' | 'bytes';
  /** What a task does while it cannot tell whether it is still a member. */
  readonly onMembershipLoss: 'stop' | 'continue';
  /** What happens after changes were discarded unread: the partition fails, delivers its current entries again, or skips the gap. */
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
