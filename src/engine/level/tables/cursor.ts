/** Reads the numbers of LevelDB's files one after the other. Throws a RangeError behind the end. */

export class Cursor {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get hasMore(): boolean {
    return this.#at < this.#bytes.length;
  }

  fixed(length: number): number {
    this.#at += length;
    return this.#bytes.readUIntLE(this.#at - length, length);
  }

  varint(): number {
    const byte = this.fixed(1);
    return byte < 0x80 ? byte : (byte & 0x7f) + 0x80 * this.varint();
  }

  /** As many as there are, at most. */
  take(length: number): Buffer {
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }
}
