/**
 * How many bytes of a snapshot may be in flight. A fixed window is too small for a distant link, and on a slow link it builds a queue
 * in which Raft's messages wait too. So the window is a multiple of what the receiver has staged during the last round trip.
 */
import { MIB } from '../../base/units.ts';

/** So many chunks may always be in flight. */
export const CHUNKS_MIN = 4;
/** All transfers of a sender share this window, and so do those of a receiver. */
export const STORE_WINDOW_BYTES: number = 32 * MIB;
const GAIN = 2;
/** The window before the first chunk is staged, as a part of the granted one. */
const FIRST_SHARE = 1 / 8;

interface Chunk {
  readonly bytes: number;
  readonly atMs: number;
}

export class TransferWindow {
  readonly #inFlight: Chunk[] = [];
  readonly #recent: Chunk[] = [];
  #inFlightBytes = 0;
  #recentBytes = 0;
  #staged = 0;
  #roundTripMs = Infinity;

  hasRoom(grantedBytes: number): boolean {
    const wantedBytes = this.#staged === 0 ? grantedBytes * FIRST_SHARE : this.#recentBytes * GAIN;
    return this.#inFlight.length < CHUNKS_MIN || this.#inFlightBytes < Math.min(wantedBytes, grantedBytes);
  }

  noteSent(bytes: number, nowMs: number): void {
    this.#inFlight.push({ bytes, atMs: nowMs });
    this.#inFlightBytes += bytes;
  }

  /** @param staged how many chunks the receiver has staged in all */
  noteStaged(staged: number, nowMs: number): void {
    for (const { bytes, atMs } of this.#inFlight.splice(0, staged - this.#staged)) {
      this.#roundTripMs = Math.min(this.#roundTripMs, nowMs - atMs);
      this.#inFlightBytes -= bytes;
      this.#recentBytes += bytes;
      this.#recent.push({ bytes, atMs: nowMs });
    }
    this.#staged = staged;
    while (nowMs - (this.#recent[0]?.atMs ?? nowMs) > this.#roundTripMs) {
      this.#recentBytes -= (this.#recent.shift() as Chunk).bytes;
    }
  }
}
