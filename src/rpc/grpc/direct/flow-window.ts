/**
 * Limits the bytes that a stream has in the network. TCP fills every buffer on the way, and on a slow link the keep-alives of other
 * connections then wait for seconds. The window is what the receiver has acknowledged in a little more than a round trip, so it
 * grows until the link is busy, and then keeps the link's queue short.
 */
import { KIB, MIB } from '../../../base/units.ts';

/** The receiver sends one ACK frame for each so many bytes of the connection. */
export const ACK_BYTES: number = 128 * KIB;
const BYTES_MIN: number = 2 * ACK_BYTES;
/** A distant stream starts with more, because each step of growth costs it a round trip. */
const START_BYTES_PER_MS: number = 4 * KIB;
const QUEUED_MS = 50;

export class FlowWindow {
  readonly #nowMs: () => number;
  /** When each unacknowledged block of `ACK_BYTES` was completed. */
  readonly #sentMs: number[] = [];
  readonly #acknowledgedMs: number[] = [];
  #partialBytes = 0;
  #roundTripMs: number | undefined;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** How many of `bytes` may be sent now. */
  allowed(bytes: number): number {
    const free = BYTES_MIN - this.#sentMs.length * ACK_BYTES - this.#partialBytes;
    if (bytes <= free) {
      return bytes;
    }
    this.#forgetOld();
    const startBytes = Math.min(MIB, Math.floor(this.#roundTripMs ?? 0) * START_BYTES_PER_MS);
    return Math.max(0, Math.min(bytes, free + Math.max(startBytes, this.#acknowledgedMs.length * ACK_BYTES)));
  }

  noteSent(bytes: number): void {
    for (this.#partialBytes += bytes; this.#partialBytes >= ACK_BYTES; this.#partialBytes -= ACK_BYTES) {
      this.#sentMs.push(this.#nowMs());
    }
  }

  noteRoundTrip(tookMs: number): void {
    this.#roundTripMs = Math.min(this.#roundTripMs ?? Infinity, tookMs);
  }

  noteAcknowledged(): void {
    const sentMs = this.#sentMs.shift();
    if (sentMs !== undefined) {
      const nowMs = this.#nowMs();
      this.noteRoundTrip(nowMs - sentMs);
      this.#acknowledgedMs.push(nowMs);
      this.#forgetOld();
    }
  }

  #forgetOld(): void {
    const sinceMs = this.#nowMs() - 1.5 * (this.#roundTripMs ?? 0) - QUEUED_MS;
    while ((this.#acknowledgedMs[0] ?? Infinity) < sinceMs) {
      this.#acknowledgedMs.shift();
    }
  }
}
