/**
 * Limits what is sent to an overloaded store. With a plain queue every call would be sent just before its deadline: the store would
 * work for callers that have given up, and their writes would end with an unknown outcome.
 */
import { MIB } from '../../base/units.ts';
import type { Call } from './call.ts';

/** The limit of bytes in flight. Anything more would only queue in the store, where it cannot be cancelled. */
const IN_FLIGHT_BYTES: number = 4 * MIB;
/** This many calls may always be in flight. Otherwise a few calls to a region without a majority would block all others. */
const IN_FLIGHT_MIN = 256;
/** The number of calls over which the mean size is computed. */
const SIZE_SAMPLES = 64;
/** A slow response is remembered for one to two periods of this length. */
const MEMORY_MS = 2_000;
/** A response that takes longer than this fraction of its timeout shows that too much is queued in the store. */
const SLOW_SHARE = 1 / 4;
const NARROWING_PAUSE_MS = 100;
const OPENING_MIN = 1 / 16;
const OPENING_GROWTH = 1.25;

export class SendWindow {
  readonly #callsMax: number;
  #meanBytes = 0;
  #spanEndMs = 0;
  #slowestMs = 0;
  #slowestBeforeMs = 0;
  /** The store counts as overloaded until this time, because a call was dropped without being sent. */
  #shedsUntilMs = 0;
  /** The fraction of the limits that may be used, and the time at which it was last halved. */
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

  /** Records that the call was answered or abandoned. */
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
   * Records a response that arrived while other calls were waiting for the window. A slow response halves the window, at most once
   * per round trip. Calls that got no response say nothing about load, because their region may have no majority.
   */
  noteAnsweredInCrowd({ sentMs, timeoutMs }: Call, nowMs: number): void {
    if (nowMs - sentMs > SLOW_SHARE * timeoutMs && sentMs >= this.#narrowedMs) {
      this.#narrow(nowMs);
    }
  }

  /**
   * Records a response that came after its call had ended, while other calls were waiting. Each call that expires makes room for
   * another, so a store that lags by more than the timeout would otherwise never catch up.
   */
  noteWastedInCrowd(nowMs: number): void {
    if (nowMs >= this.#narrowedMs + NARROWING_PAUSE_MS) {
      this.#narrow(nowMs);
    }
  }

  #narrow(nowMs: number): void {
    this.#opening = Math.max(OPENING_MIN, this.#opening / 2);
    this.#narrowedMs = nowMs;
  }

  /**
   * Whether a call should be dropped without being sent, because its response might arrive too late.
   * @param waiting the number of calls queued after it; as long as they all fit into the window, dropping it gains nothing
   */
  isTooLate({ dueMs, timeoutMs }: Call, nowMs: number, inFlight: number, waiting: number): boolean {
    // While calls are being shed anyway, drop those that have waited, so that the others have enough time left to survive a stall.
    const neededMs = nowMs < this.#shedsUntilMs ? Infinity : 2 * Math.max(this.#slowestMs, this.#slowestBeforeMs);
    // A call that has only just started is always sent, however slow the store has been.
    const isLate = dueMs - nowMs < Math.min(neededMs, 0.75 * timeoutMs) && !this.hasRoom(inFlight + waiting);
    if (isLate) {
      this.#shedsUntilMs = nowMs + MEMORY_MS;
    }
    return isLate;
  }
}
