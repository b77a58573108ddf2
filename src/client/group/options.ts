/** What programs say when they join a task group, and its checks. */
import type { Optional } from '../../base/optional.ts';
import type { StreamInfo } from '../../changestream/index.ts';
import type { Clock } from '../../env/clock.ts';
import type { Logger } from '../../env/log.ts';
import { tsAt, tsMs } from '../../meta/timestamp.ts';
import type { GroupSummary as KeptSummary } from '../../meta/task-group.ts';
import type { GroupConfig } from '../../taskgroup/config.ts';
import { DEFAULT_GROUP_SETTINGS, type GroupSettings } from '../../taskgroup/settings.ts';
import type { Sink } from '../../taskgroup/sink.ts';
import type { GroupOrigin, TaskStatus } from '../../taskgroup/task-options.ts';
import { InvalidArgumentError } from '../core/errors.ts';

export type { GroupConfig, TaskStatus };

export interface GroupSummary extends Omit<KeptSummary, 'config'> {
  /** The settings that the group was given. */
  readonly config: Partial<GroupConfig>;
}

/** Where a group starts. `initial` delivers all existing entries and then the changes. A bigint is a revision. */
export type GroupStart = 'now' | 'earliest' | 'initial' | Date | bigint;

/** An omitted setting has the value that is stored with the group, or else its default. */
export interface JoinOptions extends Optional<GroupSettings> {
  /** Tasks with the same name share the partitions. The first one creates the group. */
  readonly group: string;
  /** The name of the stream. Default: the stream of the group. For a new group, it is the stream with the same name as the group. */
  readonly stream?: string | undefined;
  /** Where a new group starts. Default: `now`. An existing group resumes at its stored positions. */
  readonly from?: GroupStart | undefined;
  /** The Kafka brokers through which the tasks coordinate instead of PD, such as `kafka://host:9092`. Default: those of the group. */
  readonly kafka?: string | undefined;
  /** When it aborts, the task stores its positions and leaves the group. */
  readonly signal?: AbortSignal | undefined;
  readonly onStatus?: ((status: TaskStatus) => void) | undefined;
  /** The logger of the task. Default: that of the connection. */
  readonly log?: Logger | undefined;
}

export interface RunOptions extends JoinOptions {
  /** A number that becomes part of the task id, to distinguish several tasks in one process. */
  readonly ordinal?: number | undefined;
  /** @internal Identifies the changes that the sink takes, if it skips the others. */
  readonly filterId?: string | undefined;
  /** Called once, before the task joins. The task closes the sink. */
  readonly openSink: (opening: {
    readonly taskID: string;
    readonly stream: StreamInfo;
    readonly clock: Clock;
    readonly config: Partial<GroupConfig>;
    /** Reports a refused record that the sink continues without, for `describe`. */
    readonly onSkipped: (refusal: Error) => void;
  }) => Promise<Sink>;
}

export const JOIN_OPTIONS: readonly string[] = [
  'group',
  'stream',
  'from',
  'kafka',
  'signal',
  'onStatus',
  'log',
  ...Object.keys(DEFAULT_GROUP_SETTINGS),
];

/** By so much the clock of a caller who means the present may be ahead. */
const AHEAD_MAX_MS = 5_000;

/** @param nowMs cluster time @throws InvalidArgumentError */
export function startOf(start: GroupStart, nowMs: number): Pick<GroupOrigin, 'from' | 'initial' | 'startMs'> {
  if (start === 'initial') {
    return { from: { type: 'now' }, initial: true, startMs: nowMs };
  }
  if (start === 'now' || start === 'earliest') {
    return { from: { type: start }, ...(start === 'now' ? { startMs: nowMs } : {}) };
  }
  const isDate = typeof start === 'object' && start?.getTime?.() >= 0;
  const ts = typeof start === 'bigint' ? start : isDate ? tsAt(start.getTime()) : -1n;
  if (ts < 0n) {
    throw new InvalidArgumentError(
      `the start of a group must be 'now', 'earliest', 'initial', a Date or a revision, not ${String(start)}`,
    );
  }
  if (ts > tsAt(nowMs + AHEAD_MAX_MS)) {
    throw new InvalidArgumentError('the start time is in the future according to the cluster clock', {
      hint: 'check its time zone, or start from now',
    });
  }
  return { from: { type: 'time', ts }, startMs: tsMs(ts) };
}
