/** Samples the keys of a partition's recent changes. If its task falls behind, PD splits the region among them. */
import { compareBytes, copyBytes, toHex } from '../../base/bytes.ts';

const KEYS_MAX = 32;
const KEYS_PER_PAGE = 8;
const KEY_BYTES_MAX = 128;

export class KeySample {
  /** The oldest is first. */
  #keys: Uint8Array[] = [];

  note(changes: readonly { readonly key: Uint8Array }[]): void {
    const step = Math.ceil(changes.length / KEYS_PER_PAGE);
    const drawn = changes.filter((_, i) => i % step === 0).map(({ key }) => copyBytes(key.subarray(0, KEY_BYTES_MAX)));
    this.#keys = [...this.#keys, ...drawn].slice(-KEYS_MAX);
  }

  /** Returns no keys if each quarter of the sample follows the one before. With such appends, one part would get all changes. */
  toHex(): string[] {
    const keys = this.#keys;
    const isAppending = keys.slice(KEYS_MAX / 4).every((key, i) => compareBytes(keys[i] as Uint8Array, key) <= 0);
    return isAppending ? [] : keys.map(toHex);
  }
}
