/**
 * A streaming 64-bit hash for detecting accidental differences between replicas and damaged transfers. It is two
 * MurmurHash3 x86_32 lanes (Austin Appleby, public domain) with different seeds and constants over the same bytes.
 * Not for hostile input and not a substitute for the engine's per-record checksums.
 */

const BLOCK_BYTES = 16_384;
/** Input is copied here, because a view reads words much faster than single bytes, and a view of each short input would cost more than the copy. */
const block: Uint8Array = new Uint8Array(BLOCK_BYTES + 4);
const blockView: DataView = new DataView(block.buffer);

function finish(h: number): number {
  h ^= h >>> 16;
  h = Math.imul(h, 0x85ebca6b);
  h ^= h >>> 13;
  h = Math.imul(h, 0xc2b2ae35);
  return h ^ (h >>> 16);
}

export class Hash64 {
  #a = 0x9747b28c | 0;
  #b = 0x2f0b4c47;
  #bytes = 0;

  /** Adds one byte string; its length is part of the hash, so that neighbouring strings cannot trade bytes. */
  update(bytes: Uint8Array): this {
    const { length } = bytes;
    blockView.setInt32(0, length, true);
    this.#mixBlock(4);
    for (let at = 0; at < length; at += BLOCK_BYTES) {
      const part = length <= BLOCK_BYTES ? bytes : bytes.subarray(at, at + BLOCK_BYTES);
      block.set(part);
      // The last word is padded with zeros.
      blockView.setInt32(part.length, 0);
      this.#mixBlock(part.length);
    }
    this.#bytes += length;
    return this;
  }

  /** Every byte of a snapshot passes through this loop. Fields, helpers or named constants would halve its speed. */
  #mixBlock(length: number): void {
    const view = blockView;
    let a = this.#a;
    let b = this.#b;
    for (let i = 0; i < length; i += 4) {
      const word = view.getInt32(i, true);
      const forA = Math.imul(word, 0xcc9e2d51);
      a ^= Math.imul((forA << 15) | (forA >>> 17), 0x1b873593);
      a = (Math.imul((a << 13) | (a >>> 19), 5) + 0xe6546b64) | 0;
      const forB = Math.imul(word, 0x239b961b);
      b ^= Math.imul((forB << 16) | (forB >>> 16), 0xab0e9789);
      b = (Math.imul((b << 17) | (b >>> 15), 5) + 0x561ccd1b) | 0;
    }
    this.#a = a;
    this.#b = b;
  }

  /** The hash of everything added so far, big-endian; the object may be updated further. */
  digest(): Uint8Array {
    let a = finish(this.#a ^ this.#bytes);
    let b = finish(this.#b ^ this.#bytes);
    a = (a + b) | 0;
    b = (b + a) | 0;
    return Uint8Array.of(a >>> 24, a >>> 16, a >>> 8, a, b >>> 24, b >>> 16, b >>> 8, b);
  }
}

/** The hash of one byte string. */
export const hash64 = (bytes: Uint8Array): Uint8Array => new Hash64().update(bytes).digest();
