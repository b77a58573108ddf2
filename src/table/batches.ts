/**
 * Divides work into transactions while the table is in use. Keys are listed outside a transaction and read again inside one, so that
 * only a write to one of those keys is a conflict.
 */
import { keyAfter } from '../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../base/key-range.ts';
import { MIB } from '../base/units.ts';
import { ConflictError } from '../client/core/errors.ts';
import { type CallOptions, requireCount, requireKnownOptions } from '../client/core/options.ts';
import type { Braid } from '../client/kv/kv.ts';
import type { Entries } from './fields.ts';
import type { AnyTransaction, Layout } from './layout.ts';

/** The timeout applies to each batch. */
export interface BatchOptions extends CallOptions {
  /** The most records in one transaction. Default: 200. Batches are smaller for large records, and after a conflict. */
  readonly batchSize?: number | undefined;
}

const BATCH_SIZE = 200;
const BATCH_SIZE_MAX = 10_000;
const BATCH_KEYS_MAX = 10_000;
const BATCH_BYTES_MAX = 2 * MIB;

/** Adds up the keys and bytes of records and their entries. */
export class Weight {
  keys = 0;
  bytes = 0;

  add(bytes: number, entries: readonly Entries[], idBytes: number): this {
    this.keys++;
    this.bytes += bytes + idBytes;
    for (const some of entries) {
      this.keys += some.size;
      some.forEach((key) => (this.bytes += key.length + idBytes));
    }
    return this;
  }

  get fillsBatch(): boolean {
    return this.keys >= BATCH_KEYS_MAX || this.bytes >= BATCH_BYTES_MAX;
  }
}

/** Returns the first items, up to the one that fills a batch. */
export function leading<T>(items: readonly T[], weigh: (weight: Weight, item: T) => Weight): readonly T[] {
  const weight = new Weight();
  const last = items.findIndex((item) => weigh(weight, item).fillsBatch);
  return last === -1 ? items : items.slice(0, last + 1);
}

/**
 * The work of one transaction. It may use only the first of its items, and says how many.
 * @param isInOrder whether all items before these are done
 */
type Step<T, R> = (
  tx: AnyTransaction,
  items: readonly T[],
  isInOrder: boolean,
) => Promise<R & { readonly used: number }>;

export class Batches {
  readonly call: CallOptions;
  readonly #root: Braid;
  readonly #sizeMax: number;
  #size: number;

  constructor(layout: Layout, name: string, options: BatchOptions, known: readonly string[]) {
    requireKnownOptions(name, options, ['timeoutMs', 'signal', 'batchSize', ...known]);
    this.call = { timeoutMs: options.timeoutMs, signal: options.signal };
    this.#root = layout.root;
    this.#sizeMax = requireCount(options.batchSize, 'batchSize', BATCH_SIZE_MAX) ?? BATCH_SIZE;
    this.#size = this.#sizeMax;
  }

  run<R>(body: (tx: AnyTransaction) => Promise<R>): Promise<R> {
    return this.#root.transaction(body, this.call);
  }

  /**
   * Yields the result of each transaction. After a conflict it tries a smaller one, because the same one would often lose again.
   * @param mayReorder also postpones the first half of that transaction. If records expire in key order, it would otherwise stay at their front.
   */
  async *over<T, R>(
    items: readonly T[],
    step: Step<T, R>,
    mayReorder: boolean = false,
  ): AsyncGenerator<R & { readonly used: number }> {
    const queue = [...items];
    for (let at = 0; at < queue.length;) {
      const part = queue.slice(at, at + this.#size);
      const isInOrder = queue.length === items.length;
      const options = { ...this.call, attemptsMax: part.length > 1 ? 1 : undefined };
      const result = await this.#root
        .transaction((tx) => step(tx, part, isInOrder), options)
        .catch((error: unknown) =>
          error instanceof ConflictError && part.length > 1 ? undefined : Promise.reject(error as Error),
        );
      if (result === undefined) {
        this.#size = Math.ceil(part.length / 2);
        const postponed = mayReorder ? part.slice(0, -this.#size) : [];
        queue.push(...postponed);
        at += postponed.length;
      } else {
        at += result.used;
        this.#size = Math.min(this.#sizeMax, 2 * (result.used < part.length ? result.used : this.#size));
        yield result;
      }
    }
  }

  /** Works through the keys of a range up to the one that is now the last, so that it ends even if writers append faster. */
  async *through<R>(
    view: Braid,
    range: KeyRange,
    step: Step<Uint8Array, R>,
  ): AsyncGenerator<R & { readonly used: number }> {
    const lastOnly = { ...this.call, limit: 1, reverse: true, keysOnly: true };
    const [last] = isEmptyRange(range) ? [] : await view.scan(range, lastOnly).toArray();
    for (let rest = last && { start: range.start, end: keyAfter(last.key) }; rest && !isEmptyRange(rest);) {
      const [keys, weight] = [[] as Uint8Array[], new Weight()];
      for await (const { key, value } of view.scan(rest, { ...this.call, limit: this.#sizeMax })) {
        keys.push(key);
        if (weight.add(value.length, [], key.length).fillsBatch) {
          break;
        }
      }
      yield* this.over(keys, step, true);
      rest = keys.length === 0 ? undefined : { start: keyAfter(keys.at(-1) as Uint8Array), end: rest.end };
    }
  }
}
