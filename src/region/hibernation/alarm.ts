/** When a sleep ends by itself. */
import type { StoreContext } from '../context.ts';
import type { Hibernation } from './state.ts';

/** In election timeouts. So long followers may lack the data of the last write, unless somebody asks them. */
const NAP_TIMEOUTS = 5;
/** With more regions each is written more seldom, and naps are longer: most are to end by a write, which costs no heartbeat. */
const REGIONS_PER_NAP_TIMEOUT = 250;

/** A leader wakes before its followers, and not together with the other regions. */
export function setAlarm(state: Hibernation, { rng }: StoreContext, lastIndex: number, longestTicks: number): void {
  state.ticksLeft = Math.ceil(longestTicks * (0.5 + 0.4 * rng.float()));
  state.sleptAtIndex = lastIndex;
  state.graceTicks = 0;
}

export function setNapAlarm(state: Hibernation, ctx: StoreContext, lastIndex: number): void {
  const { config, meta, pulses } = ctx;
  const timeouts = Math.max(NAP_TIMEOUTS, meta.regions.size / REGIONS_PER_NAP_TIMEOUT);
  setAlarm(state, ctx, lastIndex, Math.min(pulses.sleepTicksMax, timeouts * config.electionTicks));
  state.graceTicks = config.heartbeatTicks;
}

/**
 * What a write of a sleeping leader has to reach all replicas. Among many regions that is more than a heartbeat: a hitch of one
 * store would else wake hundreds at once, and their heartbeats would cause the next.
 */
export function ticksToAcknowledge({ config, meta }: StoreContext): number {
  const heartbeats = Math.ceil(meta.regions.size / REGIONS_PER_NAP_TIMEOUT);
  return Math.min(config.electionTicks, heartbeats * config.heartbeatTicks);
}

/** Whether the sleep is over after so many more ticks. */
export const ringsWithin = ({ ticksLeft, ackTicks }: Hibernation, ticks: number): boolean =>
  ticksLeft <= ticks || (ackTicks > 0 && ackTicks <= ticks);

export function countTicks(state: Hibernation, ticks: number): void {
  state.idleTicks += ticks;
  state.unchangedTicks += ticks;
  state.everydayTicks += ticks;
  if (state.isAsleep) {
    state.sleptTicks += ticks;
    state.ticksLeft -= ticks;
    state.ackTicks = Math.max(0, state.ackTicks - ticks);
  }
}
