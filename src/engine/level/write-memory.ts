/** Memory for one write after the other: fresh pages cost more than the copy into them. */
import { MIB } from '../../base/units.ts';

const KEPT_BYTES: number = 6 * MIB;

export class WriteMemory {
  #kept: Buffer | undefined;

  /** Holds anything, and is valid until the next call. */
  take(bytes: number): Buffer {
    if (bytes > KEPT_BYTES) {
      return Buffer.allocUnsafeSlow(bytes);
    }
    this.#kept ??= Buffer.allocUnsafeSlow(KEPT_BYTES);
    return this.#kept.subarray(0, bytes);
  }
}
