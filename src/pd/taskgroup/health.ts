/**
 * The one place that decides whether a task group is in trouble, and why. `ctl check`, `ctl status`, `group list`,
 * `group describe`, the dashboard and the alerts all show what {@link groupProblems} returns.
 */
import { EMPTY_BYTES, fromHex } from '../../base/bytes.ts';
import { isoTime } from '../../base/iso-time.ts';
import { rangesOverlap } from '../../base/key-range.ts';
import { formatBytes, formatDurationMs, formatNumberOf } from '../../base/units.ts';
import { asFailure, type DeliveryFailure } from '../../meta/delivery-failure.ts';
import { lowReachedMs, type PartitionRecord, reachedMs } from '../../meta/partition-record.ts';
import { type GroupProblem, type GroupSummary, MAX_LAG_MS } from '../../meta/task-group.ts';
import { retainedUntilMs, type Stream } from '../stream/stream.ts';

/** A group is warned once its oldest undelivered change has used this share of the time for which it is retained. */
const EXPIRING_SHARE = 0.8;

export interface GroupFacts {
  readonly group: Omit<GroupSummary, 'problems'>;
  /** Its unfinished partitions. */
  readonly open: readonly PartitionRecord[];
  /** Why a task last exited or failed to start, unless the group has worked since. */
  readonly taskFailure: DeliveryFailure | undefined;
  /** Undefined if the stream was dropped. */
  readonly stream: Stream | undefined;
  /** All streams of the cluster. A region retains its changes for as long as any stream in its range needs them. */
  readonly streams: readonly Stream[];
  /** The latest cluster time before which a store has had changes of the stream deleted for lack of space. */
  readonly spaceCut: { readonly storeId: number; readonly beforeMs: number } | undefined;
  readonly nowMs: number;
}

/** The most serious problem comes first. Lag is reported only where no stall or lost history explains it. */
export function groupProblems(facts: GroupFacts): GroupProblem[] {
  const [lost, stall] = [degraded(facts), stalled(facts)];
  const found = [lost, history(facts), stall, (lost ?? stall) === undefined ? lagging(facts) : undefined];
  return found.filter((problem) => problem !== undefined);
}

const timeText = (ms: number): string => isoTime(ms).replace(/\.\d+Z$/, 'Z');
const shareText = (count: number, { open }: GroupFacts): string =>
  `${count} of ${formatNumberOf(open.length, 'partition')}`;

function degraded(facts: GroupFacts): GroupProblem | undefined {
  const { name } = facts.group;
  const failed = facts.open.filter(({ state }) => state === 'FAILED');
  const positionMs = lowReachedMs(failed);
  if (positionMs === undefined) {
    return undefined;
  }
  return {
    code: 'GroupDegraded',
    cause: 'history-gone',
    message: `group ${name} has stopped in ${shareText(failed.length, facts)}: changes after ${timeText(positionMs)} were deleted before it read them`,
    hint: `stop its tasks and run "braid group reset ${name} --to initial", or restart them with --on-expired backfill or skip`,
  };
}

function stalled(facts: GroupFacts): GroupProblem | undefined {
  const { group, open, taskFailure, nowMs } = facts;
  const failures = open.flatMap(({ state, progress }) => (state === 'OPEN' && asFailure(progress.failure)) || []);
  const [oldest] = failures.toSorted((a, b) => a.sinceMs - b.sinceMs);
  const isEmpty = group.members.length === 0;
  const exit = isEmpty ? taskFailure : undefined;
  // A task that exits because of a partition stores the same message twice, and only the partition names the source.
  const failure = exit === undefined ? oldest : (failures.find(({ message }) => message === exit.message) ?? exit);
  if (failure === undefined) {
    return undefined;
  }
  const { source, message, hint, sinceMs, record } = failure;
  const duration = formatDurationMs(Math.max(0, nowMs - Math.min(sinceMs, oldest?.sinceMs ?? sinceMs)));
  const where = isEmpty ? 'and has no running task' : `in ${shareText(failures.length, facts)}`;
  const what = { sink: 'its sink failed', stream: 'reading the stream failed', task: 'a task exited or cannot start' }[
    source
  ];
  const refused =
    record === undefined || message.includes(record.revision)
      ? ''
      : ` (key ${record.key}, revision ${record.revision}, ${formatBytes(record.sizeBytes)})`;
  return {
    code: 'GroupStalled',
    cause: source,
    message: `group ${group.name} has been stalled for ${duration} ${where}; ${what}: ${message}${refused}`,
    hint: hint ?? `fix the cause; "braid group describe ${group.name}" shows the task and its partitions`,
  };
}

function lagging(facts: GroupFacts): GroupProblem | undefined {
  const { name, lagMs, config } = facts.group;
  const { maxLagMs = MAX_LAG_MS } = JSON.parse(config) as { readonly maxLagMs?: number };
  if (lagMs <= maxLagMs) {
    return undefined;
  }
  const [cause, text, step] = lagCause(facts);
  return {
    code: 'GroupLagging',
    cause,
    message: `group ${name} is ${formatDurationMs(lagMs)} behind: ${text}`,
    hint: `${step}; if this lag is expected, run "braid group set ${name} --max-lag DURATION"`,
  };
}

function lagCause(facts: GroupFacts): readonly [cause: string, text: string, step: string] {
  const { name, members, brokers, unowned } = facts.group;
  if (members.length === 0) {
    const start = `start a task with "braid group run ${name}", or drop the group`;
    return brokers === ''
      ? ['no-task', 'no task is running', start]
      : ['no-task', `no task is running, or its tasks cannot reach ${brokers}`, `check the brokers, ${start}`];
  }
  if (unowned > 0) {
    return [
      'unowned',
      `no task has claimed ${shareText(unowned, facts)}`,
      `see "braid group log ${name}" and the logs of its tasks`,
    ];
  }
  if (facts.open.some(({ progress }) => progress.scanFrom !== undefined)) {
    return ['initial-scan', 'it is still delivering the initial entries', 'wait, or add tasks'];
  }
  return ['slow', 'its sink or its tasks have not caught up with the writes', 'speed up the sink, or add tasks'];
}

/** PD knows how far stores may delete, but not whether any change was written in that time. */
function history(facts: GroupFacts): GroupProblem | undefined {
  const { group, open, stream, spaceCut, nowMs } = facts;
  const { name } = group;
  if (stream === undefined) {
    return {
      code: 'GroupHistoryCut',
      cause: 'stream-dropped',
      message: `group ${name} reads stream ${group.stream}, which was dropped, so no changes are retained for it`,
      hint: `run "braid group drop ${name}", or create the stream again and reset the group`,
    };
  }
  const positionMs = lowReachedMs(open.filter(({ state }) => state === 'OPEN'));
  if (positionMs === undefined) {
    return undefined;
  }
  const isRead = group.members.length > 0;
  const position = `group ${name} has delivered up to ${timeText(positionMs)}${isRead ? '' : ' and has no running task'}`;
  const catchUp = isRead ? 'let the group catch up' : `start a task with "braid group run ${name}"`;
  const recover = `if it has missed changes, run "braid group reset ${name} --to initial"`;
  if (!isRead && stream.createdWallMs > Math.max(group.createdMs, positionMs)) {
    return {
      code: 'GroupHistoryCut',
      cause: 'stream-dropped',
      message: `${position}, and stream ${stream.name} was dropped and created again after that`,
      hint: `${catchUp}; ${recover}`,
    };
  }
  if (spaceCut !== undefined && spaceCut.beforeMs > positionMs) {
    return {
      code: 'GroupHistoryCut',
      cause: 'disk-space',
      message: `${position}, but changes before ${timeText(spaceCut.beforeMs)} are deleted because store ${spaceCut.storeId} lacks space for them`,
      hint: `add disk space and ${catchUp}; ${recover}`,
    };
  }
  const endangered = firstToExpire(facts, stream);
  if (endangered === undefined) {
    return undefined;
  }
  const leftMs = endangered.untilMs - nowMs;
  const limit = `they are retained for ${formatDurationMs(endangered.untilMs - endangered.changeMs)}`;
  const hint = `${catchUp}, or raise retention and maxRetention of stream ${stream.name}`;
  if (leftMs <= 0) {
    return {
      code: 'GroupHistoryCut',
      cause: 'retention',
      message: `${position}, and any later changes may already be deleted: ${limit}`,
      hint: `${hint}; ${recover}`,
    };
  }
  return {
    code: 'GroupHistoryExpiring',
    cause: 'retention',
    message: `${position}, and any later changes may be deleted in ${formatDurationMs(leftMs)}: ${limit}`,
    hint,
  };
}

interface Retained {
  readonly changeMs: number;
  readonly untilMs: number;
}

/** Of the partitions that have used most of their retention, the position that loses its history first. */
function firstToExpire({ group, open, streams, nowMs }: GroupFacts, own: Stream): Retained | undefined {
  const isExpiring = ({ changeMs, untilMs }: Retained): boolean =>
    nowMs - changeMs >= EXPIRING_SHARE * (untilMs - changeMs);
  const expiring = open.flatMap((record): readonly Retained[] => {
    const { state, start, end } = record;
    const changeMs = reachedMs(record);
    const ownMs = retainedUntilMs(own, changeMs, group.members.length > 0);
    if (state !== 'OPEN' || !isExpiring({ changeMs, untilMs: ownMs })) {
      return [];
    }
    const range = { start: fromHex(start) ?? EMPTY_BYTES, end: fromHex(end) ?? EMPTY_BYTES };
    const sharing = streams.filter((stream) => rangesOverlap(stream.range, range));
    const untilMs = Math.max(ownMs, ...sharing.map((stream) => retainedUntilMs(stream, changeMs, false)));
    return [{ changeMs, untilMs }].filter(isExpiring);
  });
  return expiring.toSorted((a, b) => a.untilMs - b.untilMs)[0];
}
