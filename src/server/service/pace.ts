/** Keeps bulk readers of a store, all together, below a rate, so that the disk has time for requests. */
import { MIB } from '../../base/units.ts';

export const BULK_BYTES_PER_SECOND: number = 128 * MIB;
/** So much of a rest may be made up for. */
const BURST_MS = 1000;

export class Pace {
  #paidUntilMs: number = -Infinity;

  /** @returns how long whoever has just read so much is to wait */
  delayMs(bytes: number, nowMs: number): number {
    this.#paidUntilMs = Math.max(this.#paidUntilMs, nowMs - BURST_MS) + (1000 * bytes) / BULK_BYTES_PER_SECOND;
    return Math.max(0, this.#paidUntilMs - nowMs);
  }
}
