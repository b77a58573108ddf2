/** Memory for many byte strings that die young and together. Each keeps its whole block alive. */
import { KIB } from './units.ts';

const BLOCK_BYTES: number = 120 * KIB;

export class Slab {
  #block: ArrayBufferLike = new ArrayBuffer(0);
  #left = 0;

  /** Holds anything. */
  take(length: number): Uint8Array {
    if (length > BLOCK_BYTES / 3) {
      return Buffer.allocUnsafeSlow(length);
    }
    if (length > this.#left) {
      this.#block = Buffer.allocUnsafeSlow(BLOCK_BYTES).buffer;
      this.#left = BLOCK_BYTES;
    }
    this.#left -= length;
    return new Uint8Array(this.#block, this.#left, length);
  }
}
