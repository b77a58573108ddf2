/** An upper bound of the timestamps that were noted for each key, in fixed memory. Keys share slots, so a collision only raises a bound. */

export class HighestByKey {
  readonly #size: number;
  /** A store without transactions never needs them. */
  #slots: BigUint64Array | undefined;

  constructor(slots: number) {
    this.#size = slots;
  }

  raise(key: string, ts: bigint): void {
    const slots = (this.#slots ??= new BigUint64Array(this.#size));
    const slot = this.#slotOf(key);
    if (ts > (slots[slot] as bigint)) {
      slots[slot] = ts;
    }
  }

  boundOf(key: string): bigint {
    return this.#slots?.[this.#slotOf(key)] ?? 0n;
  }

  /** FNV-1a. */
  #slotOf(key: string): number {
    let hash = 0x81_1c_9d_c5;
    for (let i = 0; i < key.length; i++) {
      hash = Math.imul(hash ^ key.charCodeAt(i), 0x01_00_01_93);
    }
    return ((hash ^ (hash >>> 16)) >>> 0) % this.#size;
  }
}
