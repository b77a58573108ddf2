/**
 * What the writes of a deputy do to the timers of its replica. It has none itself: a timer that runs out calls the replica, which
 * then hears of the ticks since the last write.
 *
 * Awake, an entry stands for a heartbeat, as long as all have answered the one that did so before. Asleep, it begins the sleep anew,
 * as in `../hibernation/doze.ts`.
 */
import { noteAllAnswered, noteFollowerAppend, noteLeaderAppend } from '../hibernation/deputized.ts';
import { hasErrand } from '../hibernation/sleep.ts';
import { areReportsSparse, isNotable } from '../report/heartbeat.ts';
import type { Deputy } from './deputy.ts';

function matchedByAll({ stored, others }: Deputy): number {
  let index = stored;
  for (const { match } of others) {
    index = Math.min(index, match);
  }
  return index;
}

/**
 * Behind an append.
 * @param ticks that the replica has not heard of
 * @returns whether the timers begin anew, so that it never has to
 */
export function restartTimers(deputy: Deputy, ticks: number, nowMs: number): boolean {
  const { ctx, hibernation, leads } = deputy;
  const isAnswered = !leads || matchedByAll(deputy) >= deputy.awaited;
  if (!hibernation.isAsleep && !isAnswered) {
    return false;
  }
  if (!leads) {
    noteFollowerAppend(deputy, ticks, deputy.leader.storeId);
    return true;
  }
  if (isAnswered) {
    deputy.awaited = deputy.last;
    deputy.awaitedFromMs = Math.floor(nowMs);
  }
  if (hibernation.isAsleep) {
    for (const { peer } of deputy.others) {
      ctx.pulses.need(peer.storeId);
    }
  }
  noteLeaderAppend(deputy, ticks, deputy.last, isAnswered);
  return true;
}

/** Behind news from a disk or a follower. */
export function noteAnswers(deputy: Deputy): void {
  if (deputy.hibernation.ackTicks > 0 && matchedByAll(deputy) === deputy.last) {
    noteAllAnswered(deputy);
  }
}

/** Of a sleeper: whether its replica is wanted when it is time for reports. */
export const hasErrandFor = (deputy: Deputy): boolean =>
  deputy.leads && (!areReportsSparse(deputy.ctx) || isNotable(deputy.ctx, deputy) || hasErrand(deputy.replica));

/** Of a replica that is awake: ticks from the beginning of its timers until it has to look. */
export const ticksAwake = ({ leads, ctx: { config } }: Deputy): number =>
  leads ? config.heartbeatTicks : config.electionTicks;
