/** An iterator of abstract-level over a scan. A seek starts a new scan of the same source. */
import { AbstractIterator } from 'abstract-level';
import type { KeyRange } from '../../base/key-range.ts';
import type { KeyValue } from '../../client/kv/kv-types.ts';
import type { ScanAtOptions } from '../../client/txn/reader.ts';
import type { KeyReader } from '../reads.ts';
import { type RangeOptions, rangeFrom, rangeOf, scanOptionsOf } from './range.ts';

type Entry = KeyValue<Uint8Array, Uint8Array | undefined>;

/** The reads that a view and a snapshot have in common. */
export interface Source extends KeyReader {
  scan(range: KeyRange, options: ScanAtOptions): AsyncIterable<Entry>;
}

export interface IteratorOptions extends RangeOptions {
  readonly keys: boolean;
  readonly values: boolean;
  readonly signal?: AbortSignal;
}

export class LevelIterator extends AbstractIterator<object, Uint8Array, Uint8Array> {
  readonly #options: IteratorOptions;
  readonly #source: Promise<Source>;
  readonly #range: KeyRange | undefined;
  readonly #onClose: (() => void) | undefined;
  #entries: AsyncGenerator<Entry, void>;
  #failure: { readonly error: unknown } | undefined;

  constructor(db: object, options: IteratorOptions, source: Promise<Source>, onClose?: () => void) {
    super(db, options);
    this.#options = options;
    this.#source = source;
    // The first read reports a failure, and there may be no read.
    source.catch(() => {});
    this.#onClose = onClose;
    this.#range = rangeOf(options);
    this.#entries = this.#scan(this.#range);
  }

  async _next(): Promise<[Uint8Array | undefined, Uint8Array | undefined] | undefined> {
    const next = await this.#entries.next();
    if (this.#failure !== undefined) {
      throw this.#failure.error;
    }
    const { keys, signal } = this.#options;
    if (signal?.aborted === true) {
      throw Object.assign(new Error('the iterator was aborted'), { name: 'AbortError', code: 'LEVEL_ABORTED' });
    }
    return next.done === true ? undefined : [keys ? next.value.key : undefined, next.value.value];
  }

  _seek(target: Uint8Array): void {
    void this.#entries.return();
    this.#failure = undefined;
    this.#entries = this.#scan(rangeFrom(this.#range, target, this.#options.reverse));
  }

  async _close(): Promise<void> {
    await this.#entries.return();
    this.#onClose?.();
  }

  async *#scan(range: KeyRange | undefined): AsyncGenerator<Entry, void> {
    try {
      if (range !== undefined) {
        yield* (await this.#source).scan(range, { ...scanOptionsOf(this.#options), keysOnly: !this.#options.values });
      }
    } catch (error) {
      // The error is kept for all further reads, to which a failed generator would look like the end of the range.
      this.#failure = { error };
    }
  }
}
