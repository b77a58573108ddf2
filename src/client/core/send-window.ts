/**
 * What is sent to a store that gets more than it can take. In a plain queue every call would leave just before its
 * deadline: the store would work for callers who have given up, and their writes would end with an open outcome.
 */
import { MIB } from '../../base/units.ts';
import type { Call } from './call.ts';

/** More than this only waits in the store, where it cannot be taken back. */
const IN_FLIGHT_BYTES: number = 4 * MIB;
/** So many may always be under way, or a few for a region without a majority would hold up all others. */
const IN_FLIGHT_MIN = 256;
/** Calls over which the mean size is taken. */
const SIZE_SAMPLES = 64;
/** A slow answer counts for one to two such spans. */
const MEMORY_MS = 2_000;
/** Of its deadline: an answer that takes longer shows that too much waits in the store. */
const SLOW_SHARE = 1 / 4;
const OPENING_MIN = 1 / 16;
const OPENING_GROWTH = 1.25;

export class SendWindow {
  readonly #callsMax: number;
  #meanBytes = 0;
  #spanEndMs = 0;
  #slowestMs = 0;
  #slowestBeforeMs = 0;
  /** Until then the store counts as overloaded, because a call was left unsent. */
  #shedsUntilMs = 0;
  /** The share of the limits that is used, and when it was last halved. */
  #opening = 1;
  #narrowedMs = 0;

  constructor(callsMax: number) {
    this.#callsMax = callsMax;
  }

  hasRoom(inFlight: number): boolean {
    const weight = inFlight / this.#opening;
    return inFlight < IN_FLIGHT_MIN
      ? inFlight < this.#callsMax
      : weight < this.#callsMax && weight * this.#meanBytes < IN_FLIGHT_BYTES;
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
      this.#opening = Math.min(1, this.#opening * OPENING_GROWTH);
    }
    this.#slowestMs = Math.max(this.#slowestMs, nowMs - sentMs);
  }

  /**
   * An answer has come while others wait for room; the window is halved at most once in a round trip. Calls that got no answer
   * say nothing about load: their region may have no majority.
   */
  noteAnsweredInCrowd({ sentMs, timeoutMs }: Call, nowMs: number): void {
    if (nowMs - sentMs > SLOW_SHARE * timeoutMs && sentMs >= this.#narrowedMs) {
      this.#opening = Math.max(OPENING_MIN, this.#opening / 2);
      this.#narrowedMs = nowMs;
    }
  }

  /**
   * Whether a call is better given up, unsent, because its answer might come too late.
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
