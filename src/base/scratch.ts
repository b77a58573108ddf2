/** Memory for one byte string at a time, such as the argument of a native call that copies it. */

/** The view of each length up to this one is made only once, because that costs more than filling it. */
const KEPT_VIEW_BYTES_MAX = 1024;

export class Scratch {
  readonly #memory: ArrayBuffer;
  readonly #views = Array.from<Uint8Array | undefined>({ length: KEPT_VIEW_BYTES_MAX + 1 });

  constructor(bytes: number) {
    this.#memory = new ArrayBuffer(bytes);
  }

  /** The result holds anything, and is valid until the next call. */
  take(length: number): Uint8Array {
    if (length <= KEPT_VIEW_BYTES_MAX) {
      return (this.#views[length] ??= new Uint8Array(this.#memory, 0, length));
    }
    return length > this.#memory.byteLength ? new Uint8Array(length) : new Uint8Array(this.#memory, 0, length);
  }
}
