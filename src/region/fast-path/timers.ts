/**
 * How the writes of the fast path affect the timers of its replica. The fast path has no timers of its own. A timer that expires
 * causes a hand-over, and the peer FSM then receives the ticks since the last write.
 *
 * While the region is awake, an entry replaces a heartbeat if all followers have acknowledged the entry that replaced the previous
 * one. While it hibernates, an entry restarts the hibernation, as in `../hibernation/doze.ts`.
 */
import { noteAllAnswered, noteFollowerAppend, noteLeaderAppend } from '../hibernation/fast-path.ts';
import { hasErrand } from '../hibernation/sleep.ts';
import { areReportsSparse, isNotable } from '../report/heartbeat.ts';
import type { FastPath } from './fast-path.ts';

/**
 * Call this after an append.
 * @param ticks the ticks that the replica has not received yet
 * @returns whether the timers were restarted, so that the replica never needs those ticks
 */
export function restartTimers(path: FastPath, ticks: number, nowMs: number): boolean {
  const { ctx, hibernation, raft } = path;
  const isAnswered = !raft.isLeader || raft.matchedByAll >= path.awaited;
  if (!hibernation.isAsleep && !isAnswered) {
    return false;
  }
  if (!raft.isLeader) {
    noteFollowerAppend(path, ticks, path.leader.storeId);
    return true;
  }
  if (isAnswered) {
    path.awaited = raft.last;
    path.awaitedFromMs = Math.floor(nowMs);
  }
  if (hibernation.isAsleep) {
    for (const { storeId } of path.followers) {
      ctx.pulses.need(storeId);
    }
  }
  noteLeaderAppend(path, ticks, raft.last, isAnswered);
  return true;
}

/** Call this after a local sync or an AppResp. It cancels the wake-up timer once every replica has the last entry. */
export function noteAnswers(path: FastPath): void {
  if (path.hibernation.ackTicks > 0 && path.raft.matchedByAll === path.raft.last) {
    noteAllAnswered(path);
  }
}

/** Returns whether a hibernating region needs its peer FSM when reports are due. */
export const hasErrandFor = (path: FastPath): boolean =>
  path.raft.isLeader && (!areReportsSparse(path.ctx) || isNotable(path.ctx, path) || hasErrand(path.replica));

/** Returns after how many ticks the timers of a region that is awake expire. */
export const ticksAwake = ({ raft, ctx: { config } }: FastPath): number =>
  raft.isLeader ? config.heartbeatTicks : config.electionTicks;
