/** Memory for many byte strings that die young and together. Each keeps its whole block alive. */
import { KIB } from './units.ts';

export class Slab {
  #block: ArrayBufferLike = new ArrayBuffer(0);
  #left = 0;
  readonly #blockBytes: number;

  constructor(blockBytes: number = 120 * KIB) {
    this.#blockBytes = blockBytes;
  }

  /** Holds anything. */
  take(length: number): Uint8Array {
    if (length > this.#blockBytes / 3) {
      return Buffer.allocUnsafeSlow(length);
    }
    if (length > this.#left) {
      this.#block = Buffer.allocUnsafeSlow(this.#blockBytes).buffer;
      this.#left = this.#blockBytes;
    }
    this.#left -= length;
    return new Uint8Array(this.#block, this.#left, length);
  }
}
