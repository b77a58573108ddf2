/** Reads content in pieces of a chosen size, whatever the sizes of its parts. */
import { type ObjectContent, partsOf } from './object-store.ts';

export class ByteReader implements AsyncDisposable {
  readonly #parts: AsyncGenerator<Uint8Array, void, undefined>;
  #buffered: Uint8Array = new Uint8Array(0);

  constructor(content: ObjectContent) {
    this.#parts = (async function* (): AsyncGenerator<Uint8Array, void, undefined> {
      yield* partsOf(content);
    })();
  }

  /** Returns the next bytes without consuming them. They are fewer than `length` only at the end. */
  async peek(length: number): Promise<Uint8Array> {
    const parts = this.#buffered.length === 0 ? [] : [this.#buffered];
    for (let total = this.#buffered.length; total < length;) {
      const next = await this.#parts.next();
      if (next.done === true) {
        break;
      }
      parts.push(next.value);
      total += next.value.length;
    }
    this.#buffered = parts.length === 1 ? (parts[0] as Uint8Array) : Buffer.concat(parts);
    return this.#buffered.subarray(0, length);
  }

  /** Consumes the next bytes. Only the last piece can be shorter than `length`, and it is empty only if nothing was left. */
  async take(length: number): Promise<{ readonly bytes: Uint8Array; readonly isLast: boolean }> {
    const next = await this.peek(length + 1);
    this.#buffered = this.#buffered.subarray(length);
    return { bytes: next.subarray(0, length), isLast: next.length <= length };
  }

  /** Yields everything that has not been consumed. */
  async *rest(): AsyncGenerator<Uint8Array, void, undefined> {
    if (this.#buffered.length > 0) {
      yield this.#buffered;
    }
    yield* this.#parts;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#parts.return();
  }
}
