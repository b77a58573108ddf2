/** An upper bound of the timestamps that were noted for each key, in fixed memory. Keys share slots, so a collision only raises a bound. */

export class HighestByKey {
  readonly #suffixBytes: number;
  readonly #size: number;
  /** A store without transactions never needs them. */
  #slots: BigUint64Array | undefined;

  /** @param suffixBytes keys that differ only in so many last bytes count as the same key */
  constructor(suffixBytes: number, slots: number) {
    this.#suffixBytes = suffixBytes;
    this.#size = slots;
  }

  raise(key: Uint8Array, ts: bigint): void {
    const slots = (this.#slots ??= new BigUint64Array(this.#size));
    const slot = this.#slotOf(key);
    if (ts > (slots[slot] as bigint)) {
      slots[slot] = ts;
    }
  }

  boundOf(key: Uint8Array): bigint {
    return this.#slots?.[this.#slotOf(key)] ?? 0n;
  }

  /** FNV-1a. */
  #slotOf(key: Uint8Array): number {
    let hash = 0x81_1c_9d_c5;
    for (let i = 0; i < key.length - this.#suffixBytes; i++) {
      hash = Math.imul(hash ^ (key[i] as number), 0x01_00_01_93);
    }
    return ((hash ^ (hash >>> 16)) >>> 0) % this.#size;
  }
}
