/**
 * What the writes of a deputy do to the timers of its replica. It has none itself: a timer that runs out calls the replica, which
 * then hears of the ticks since the last write.
 *
 * Awake, an entry stands for a heartbeat, as long as all have answered the one that did so before. Asleep, it begins the sleep anew,
 * as in `../hibernation/doze.ts`.
 */
import { countTicks, setNapAlarm } from '../hibernation/alarm.ts';
import { sleepAnew } from '../hibernation/doze.ts';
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
  const { ctx, sleep, leads } = deputy;
  const isAnswered = !leads || matchedByAll(deputy) >= deputy.awaited;
  if (!sleep.isAsleep && !isAnswered) {
    return false;
  }
  countTicks(sleep, ticks);
  sleep.idleTicks = 0;
  if (!leads) {
    sleep.everydayTicks = 0;
    if (sleep.isAsleep) {
      sleepAnew(sleep, ctx, deputy.leader.storeId);
    }
    return true;
  }
  if (isAnswered) {
    deputy.awaited = deputy.last;
    deputy.awaitedFromMs = Math.floor(nowMs);
  }
  if (sleep.isAsleep) {
    for (const { peer } of deputy.others) {
      ctx.pulses.need(peer.storeId);
    }
    setNapAlarm(sleep, ctx, deputy.last);
    sleep.ackTicks = isAnswered ? ctx.config.heartbeatTicks : sleep.ackTicks;
  }
  return true;
}

/** Behind news from a disk or a follower. */
export function noteAnswers(deputy: Deputy): void {
  if (deputy.sleep.ackTicks > 0 && matchedByAll(deputy) === deputy.last) {
    deputy.sleep.ackTicks = 0;
  }
}

/** Of a replica that is awake: ticks from the beginning of its timers until it has to look. */
export const ticksAwake = ({ leads, ctx: { config } }: Deputy): number =>
  leads ? config.heartbeatTicks : config.electionTicks;
