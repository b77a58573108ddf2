/**
 * How the writes of the fast path affect the timers of its replica. The fast path has no timers of its own. A timer that expires
 * causes a hand-over, and the peer FSM then receives the ticks since the last write.
 *
 * While the region is awake, an entry replaces a heartbeat if all followers have acknowledged the entry that replaced the previous
 * one. While it hibernates, an entry causes the same transitions as in the peer FSM (`../hibernation/hibernation.ts`).
 */
import { extendHibernation, finishReplicating, noteLogWritten, startReplicating } from '../hibernation/hibernation.ts';
import { hasPendingWork } from '../hibernation/periodic-work.ts';
import { areReportsSparse, isNotable } from '../report/heartbeat.ts';
import type { FastPath } from './fast-path.ts';

/**
 * Call this after an append.
 * @returns whether the timers were restarted, so that the replica never needs the ticks that it has not received yet
 */
export function restartTimers(path: FastPath, nowMs: number): boolean {
  const { hibernation, raft } = path;
  const isAnswered = !raft.isLeader || raft.matchedByAll >= path.awaited;
  noteLogWritten(path);
  if (raft.isLeader && isAnswered) {
    path.awaited = raft.last;
    path.awaitedFromMs = Math.floor(nowMs);
  }
  if (!hibernation.isHibernating) {
    return isAnswered;
  }
  if (!raft.isLeader) {
    extendHibernation(path);
  } else if (isAnswered || hibernation.phase === 'hibernating') {
    startReplicating(path);
  }
  return true;
}

/** Call this after a local sync or an AppResp. */
export function noteAnswers(path: FastPath): void {
  if (path.hibernation.phase === 'replicating' && path.raft.matchedByAll === path.raft.last) {
    finishReplicating(path);
  }
}

/** Returns whether a hibernating region needs its peer FSM when reports are due. */
export const needsPeerFsm = (path: FastPath): boolean =>
  path.raft.isLeader && (!areReportsSparse(path.ctx) || isNotable(path.ctx, path) || hasPendingWork(path.replica));

/** Returns after how many ticks the timers of a region that is awake expire. */
export const ticksAwake = ({ raft, ctx: { config } }: FastPath): number =>
  raft.isLeader ? config.heartbeatTicks : config.electionTicks;
