/**
 * The timeline says at which cluster time PD gave out each timestamp. Use it wherever a timestamp is compared with a time.
 *
 * The physical part of a timestamp is usually the cluster time. A new leader of PD, however, must start above everything that its
 * predecessor may have given out: seconds ahead after a failover, and minutes after a recovery. Its timestamps then advance at half
 * speed until the cluster time has caught up. They never stand still, so each of them still stands for one moment.
 */
import { tsAt, tsMs } from './timestamp.ts';

const SLOWDOWN = 2;
/** A timestamp that is older than this many leaderships counts as the time of its physical part. */
export const JUMPS_MAX = 100;

/** How the timestamps of one leadership relate to the cluster time. */
export interface Jump {
  /** The first physical part that this jump covers. It is below `fromMs` if earlier leaders never learned the cluster time. */
  readonly sinceMs: number;
  /** The physical part of the leader's first timestamp. */
  readonly fromMs: number;
  /** The cluster time of that timestamp, or 0 while it is not known. */
  readonly timeMs: number;
  /** From this cluster time on, the physical part is the cluster time again. */
  readonly untilMs: number;
}

export interface Timeline {
  /** Oldest first. */
  readonly jumps: readonly Jump[];
  /** The time of every timestamp with a lower physical part is final. */
  readonly knownBeforeMs: number;
  /** Whether that includes all timestamps that PD has given out. */
  readonly isComplete: boolean;
}

/** The `untilMs` of a jump whose time is only an estimate, because its leader does not know the cluster time yet. */
export const ESTIMATE_UNTIL_MS: number = Number.MAX_SAFE_INTEGER;

/** Returns the cluster time at which timestamps that began at `fromMs` at the time `timeMs` are no longer ahead. */
export const caughtUpMs = (fromMs: number, timeMs: number): number =>
  timeMs + ((fromMs - timeMs) * SLOWDOWN) / (SLOWDOWN - 1);

export const physicalAt = ({ fromMs, timeMs, untilMs }: Jump, nowMs: number): number =>
  nowMs >= untilMs ? nowMs : fromMs + Math.floor((nowMs - timeMs) / SLOWDOWN);

/** Returns the cluster time at which a timestamp was given out. */
export function timeOfTs(jumps: readonly Jump[], ts: bigint): number {
  const physicalMs = tsMs(ts);
  const jump = jumps.findLast(({ sinceMs }) => sinceMs <= physicalMs);
  return jump === undefined || physicalMs >= jump.untilMs
    ? physicalMs
    : Math.min(jump.untilMs, jump.timeMs + Math.max(0, physicalMs - jump.fromMs) * SLOWDOWN);
}

/** Returns whether {@link timeOfTs} is only an upper bound, because the timestamp's leader never learned the time or is forgotten. */
export function isTimeLost(jumps: readonly Jump[], ts: bigint): boolean {
  const physicalMs = tsMs(ts);
  const jump = jumps.findLast(({ sinceMs }) => sinceMs <= physicalMs);
  return jump === undefined ? jumps.length >= JUMPS_MAX - 1 : physicalMs < jump.fromMs;
}

/** Returns a timestamp that divides those that were given out before a cluster time from the later ones. */
export function tsOfTime(jumps: readonly Jump[], timeMs: number): bigint {
  const at = jumps.findLastIndex((jump) => jump.timeMs <= timeMs);
  const jump = jumps[at];
  return tsAt(Math.min(jump === undefined ? timeMs : physicalAt(jump, timeMs), jumps[at + 1]?.sinceMs ?? Infinity));
}

/** Returns how much cluster time has passed between two timestamps. */
export const elapsedMs = (jumps: readonly Jump[], fromTs: bigint, toTs: bigint): number =>
  Math.max(0, timeOfTs(jumps, toTs) - timeOfTs(jumps, fromTs));
