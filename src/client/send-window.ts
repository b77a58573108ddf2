/**
 * What is sent to a store that gets more than it can take. In a plain queue every call would leave just before its
 * deadline: the store would work for callers who have given up, and their writes would end with an open outcome.
 */
import { MIB } from '../base/units.ts';
import type { Call } from './call.ts';

/** More than this only waits in the store, where it cannot be taken back. */
const IN_FLIGHT_BYTES: number = 4 * MIB;
/** So many may always be under way, or a few for a region without a majority would hold up all others. */
const IN_FLIGHT_MIN = 256;
/** Calls over which the mean size is taken. */
const SIZE_SAMPLES = 64;
/** A slow answer counts for one to two such spans. */
const MEMORY_MS = 2_000;

export class SendWindow {
  readonly #callsMax: number;
  #meanBytes = 0;
  #spanEndMs = 0;
  #slowestMs = 0;
  #slowestBeforeMs = 0;
  /** Until then the store counts as overloaded, because a call was left unsent. */
  #shedsUntilMs = 0;

  constructor(callsMax: number) {
    this.#callsMax = callsMax;
  }

  hasRoom(inFlight: number): boolean {
    return inFlight < this.#callsMax && (inFlight < IN_FLIGHT_MIN || inFlight * this.#meanBytes < IN_FLIGHT_BYTES);
  }

  noteSent(bytes: number): void {
    this.#meanBytes += (bytes - this.#meanBytes) / SIZE_SAMPLES;
  }

  /** The call was answered, or given up. */
  noteEnded({ sentMs }: Call, nowMs: number): void {
    if (nowMs >= this.#spanEndMs) {
      this.#slowestBeforeMs = nowMs < this.#spanEndMs + MEMORY_MS ? this.#slowestMs : 0;
      this.#slowestMs = 0;
      this.#spanEndMs = nowMs + MEMORY_MS;
    }
    this.#slowestMs = Math.max(this.#slowestMs, nowMs - sentMs);
  }

  /**
   * Whether a call is better left to its deadline, unsent, because its answer might come too late.
   * @param waiting calls behind it: as long as they all have room, nobody gains by that
   */
  isTooLate({ dueMs, timeoutMs }: Call, nowMs: number, inFlight: number, waiting: number): boolean {
    // While calls are lost anyway it is better those that have waited: the others keep time for a stall of the store.
    const neededMs = nowMs < this.#shedsUntilMs ? Infinity : 2 * Math.max(this.#slowestMs, this.#slowestBeforeMs);
    // Fresh calls always leave, however slow the store was.
    const isLate = dueMs - nowMs < Math.min(neededMs, 0.75 * timeoutMs) && !this.hasRoom(inFlight + waiting);
    if (isLate) {
      this.#shedsUntilMs = nowMs + MEMORY_MS;
    }
    return isLate;
  }
}
