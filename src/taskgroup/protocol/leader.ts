/** What the leader does beside the work of a regular task: it makes the epoch, evicts, and keeps the sync topic short. */
import { MIB } from '../../base/units.ts';
import type { Member } from '../membership.ts';
import { allStates, announce } from './announce.ts';
import { planEpoch, takeCensus } from './epoch-plan.ts';
import { openOffers } from './merge-state.ts';
import { isFull, type LoggedMessage } from './message.ts';
import type { Leadership, Task, TaskInput, Turn } from './task-state.ts';

/** An epoch that was not read back for so long is sent again. */
const READ_BACK_MS = 5_000;
/** Any of these since the last full message makes the next one due. */
const REFRESH_MS = 300_000;
const REFRESH_MESSAGES = 500;
const REFRESH_BYTES: number = 4 * MIB;

export const newLeadership = (members: readonly Member[], nowMs: number): Leadership => ({
  members,
  stage: 'collecting',
  sinceMs: nowMs,
  syncEpoch: '',
  messages: 0,
  bytes: 0,
  offersSeenMs: new Map(),
});

const idsOf = ({ members }: Leadership): string[] => members.map(({ taskID }) => taskID);

const silentMembers = (task: Task, { members }: Leadership): Member[] =>
  members.filter(({ taskID }) => taskID !== task.taskID && task.cim.states.get(taskID)?.generation !== task.generation);

/** A member makes no offer between its answer and the epoch, so with all answers every offer is known. */
export function collectAnswers({ task, effects }: Turn): void {
  const { leadership } = task;
  if (leadership?.stage === 'collecting' && silentMembers(task, leadership).length === 0) {
    leadership.stage = 'surveying';
    effects.push({ type: 'survey', census: takeCensus(task.generation, idsOf(leadership), allStates(task)) });
  }
}

export function onSurveyed(turn: Turn, survey: Extract<TaskInput, { readonly type: 'surveyed' }>): void {
  const { task } = turn;
  const { leadership } = task;
  if (
    leadership === undefined ||
    survey.generation !== task.generation ||
    task.cim.answeredGeneration > task.generation
  ) {
    return;
  }
  for (const [token, offer] of planEpoch(idsOf(leadership), allStates(task), survey.records)) {
    task.share.set(token, offer);
  }
  leadership.stage = 'published';
  leadership.syncEpoch = survey.syncEpoch;
  publish(turn, leadership, 'NEW_EPOCH');
}

function publish(turn: Turn, leadership: Leadership, type: 'NEW_EPOCH' | 'EPOCH_REFRESH'): void {
  const { epochOffset } = turn.task.cim;
  leadership.sinceMs = turn.nowMs;
  leadership.messages = 0;
  leadership.bytes = 0;
  announce(turn, type, { syncEpoch: leadership.syncEpoch, members: idsOf(leadership) });
  if (epochOffset > 0) {
    turn.effects.push({ type: 'truncate', before: epochOffset });
  }
}

export function countMessage({ leadership }: Task, { message, bytes }: LoggedMessage): void {
  if (leadership !== undefined && !isFull(message)) {
    leadership.messages++;
    leadership.bytes += bytes;
  }
}

export function tickLeader(turn: Turn, leadership: Leadership): void {
  const { task, nowMs } = turn;
  const waitedMs = nowMs - leadership.sinceMs;
  if (task.phase === 'ACTIVE') {
    evict(turn, idleTargets(turn, leadership), 'it did not pick the partitions that it was offered');
    if (waitedMs >= REFRESH_MS || leadership.messages >= REFRESH_MESSAGES || leadership.bytes >= REFRESH_BYTES) {
      publish(turn, leadership, 'EPOCH_REFRESH');
    }
  } else if (leadership.stage === 'collecting' && waitedMs >= task.settings.answerTimeoutMs) {
    evict(turn, silentMembers(task, leadership), 'it did not answer the rebalance');
  } else if (leadership.stage === 'published' && waitedMs >= READ_BACK_MS) {
    publish(turn, leadership, 'NEW_EPOCH');
  }
}

function idleTargets({ task, nowMs }: Turn, leadership: Leadership): Member[] {
  const seenMs = new Map<string, number>();
  const idle = new Set<string>();
  for (const { token, offer } of openOffers(allStates(task))) {
    const name = `${token} ${offer.claimSeq}`;
    const sinceMs = leadership.offersSeenMs.get(name) ?? nowMs;
    seenMs.set(name, sinceMs);
    if (nowMs - sinceMs >= task.settings.shareStuckMs) {
      idle.add(offer.to);
    }
  }
  leadership.offersSeenMs = seenMs;
  return leadership.members.filter(({ taskID }) => idle.has(taskID));
}

function evict({ task, effects }: Turn, members: readonly Member[], reason: string): void {
  for (const member of members) {
    effects.push({ type: 'evict', member, generation: task.generation, reason });
  }
}
