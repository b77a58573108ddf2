/**
 * The sizes of large values that were charged and that the engine may not show yet. Any number of small requests can write such a value
 * again, for example with a new TTL, so each of them must be charged for it.
 */
import { toLatin1 } from '../../base/bytes.ts';
import { KIB } from '../../base/units.ts';
import type { WriteOp } from '../../codec/command.ts';

const LARGE_VALUE_BYTES: number = KIB;

export class UnwrittenSizes {
  readonly #byKey = new Map<string, { bytes: number; writes: number }>();

  /** Returns the function to call when the engine has the write, or undefined if it has no large value. */
  add(ops: readonly WriteOp[]): (() => void) | undefined {
    const added = ops.flatMap((op) => {
      if (!('value' in op) || op.value.length < LARGE_VALUE_BYTES) {
        return [];
      }
      const name = toLatin1(op.key);
      const entry = this.#byKey.get(name) ?? { bytes: 0, writes: 0 };
      entry.bytes = Math.max(entry.bytes, op.value.length);
      entry.writes++;
      this.#byKey.set(name, entry);
      return [{ name, entry }];
    });
    return added.length === 0
      ? undefined
      : () => added.forEach(({ name, entry }) => --entry.writes === 0 && this.#byKey.delete(name));
  }

  largestOf(key: Uint8Array, storedBytes: number): number {
    return this.#byKey.size === 0 ? storedBytes : Math.max(storedBytes, this.#byKey.get(toLatin1(key))?.bytes ?? 0);
  }
}
