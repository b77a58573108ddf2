/**
 * Combines the single-key reads that are permitted in the same synchronous turn into one engine call. The call is made in a microtask of
 * that turn, before any other input is handled. Therefore nothing that the permission depends on (the lease, the region's range) can have
 * changed, and every previously acknowledged write is visible.
 */
import { assert } from '../base/assert.ts';
import { dataKey } from '../engine/keyspace.ts';
import { type Engine, ReadRefusedError } from '../env/engine.ts';
import { ReadBudget } from './read-budget.ts';
import { WriteBuffer } from './values.ts';

/** Called exactly once, with the stored bytes, with undefined for a missing key, or with the reason of a failure. */
export type ReadDone = (stored: Uint8Array | undefined, failure: Error | undefined) => void;

/** The maximum number of keys per engine call. Larger batches are split so that one call does not occupy a thread for long. */
export const READ_BATCH_KEYS_MAX = 256;

/** After the budget has refused a batch, this many requests are read one by one, so that each is judged by its own size. */
const SEPARATE_REQUESTS = 4096;

export class ReadBatcher {
  readonly #engine: Engine;
  readonly #budget: ReadBudget;
  #keys: Uint8Array[] = [];
  #done: ReadDone[] = [];
  #scheduled = false;
  #requests = 0;
  #separateLeft = 0;

  constructor(engine: Engine, budget: ReadBudget = new ReadBudget()) {
    this.#budget = budget;
    this.#engine = engine;
  }

  /** Reads the value of a user key as of the current turn. */
  readValue(key: Uint8Array, done: ReadDone): void {
    this.#keys.push(dataKey(key));
    this.#done.push(done);
    this.#flushSoon();
  }

  /** Reads the values of user keys as of the current turn, in an engine call of their own. */
  readValues(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    return this.#budget.getMany(this.#engine, keys.map(dataKey), false);
  }

  /** Like {@link readValues}, but the writes in the buffers take precedence over the engine. */
  readThrough(buffers: readonly WriteBuffer[], keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    const fresh = keys.map((key) => WriteBuffer.newestIn(buffers, key));
    const getMany: Engine['getMany'] = async (others, snapshot, admit) => {
      const freshBytes = fresh.reduce((sum, write) => sum + (write?.value?.length ?? 0), 0);
      admit?.(freshBytes);
      const stored = await this.#engine.getMany(others, snapshot, (bytes) => admit?.(freshBytes + bytes));
      let next = 0;
      return fresh.map((write) => (write === undefined ? stored[next++] : write.value));
    };
    return this.#budget.getMany({ getMany }, keys.filter((_, i) => fresh[i] === undefined).map(dataKey), false);
  }

  /** Reads several stored keys in the same engine call, and therefore as of one moment. */
  getMany(keys: readonly Uint8Array[]): Promise<readonly (Uint8Array | undefined)[]> {
    return new Promise((resolve, reject) => {
      const values: (Uint8Array | undefined)[] = [];
      const done: ReadDone = (stored, failure) => {
        if (failure !== undefined) {
          reject(failure);
        } else if (values.push(stored) === keys.length) {
          resolve(values);
        }
      };
      for (const key of keys) {
        this.#keys.push(key);
        this.#done.push(done);
      }
      if (keys.length === 0) {
        resolve(values);
      }
      this.#flushSoon();
    });
  }

  #flushSoon(): void {
    this.#requests++;
    this.#separateLeft = Math.max(0, this.#separateLeft - 1);
    if (this.#keys.length >= READ_BATCH_KEYS_MAX || this.#separateLeft > 0) {
      this.#flush();
    } else if (!this.#scheduled) {
      this.#scheduled = true;
      void Promise.resolve().then(() => {
        this.#scheduled = false;
        this.#flush();
      });
    }
  }

  #flush(): void {
    const isCombined = this.#requests > 1;
    this.#requests = 0;
    if (this.#keys.length === 0) {
      return;
    }
    const keys = this.#keys;
    const done = this.#done;
    this.#keys = [];
    this.#done = [];
    this.#budget.getMany(this.#engine, keys, isCombined).then(
      (values) => {
        assert(values.length === done.length, 'the engine answers every key', {
          keys: done.length,
          values: values.length,
        });
        for (let i = 0; i < done.length; i++) {
          (done[i] as ReadDone)(values[i], undefined);
        }
      },
      (cause: unknown) => {
        const failure = cause instanceof Error ? cause : new Error(String(cause));
        if (failure instanceof ReadRefusedError) {
          this.#separateLeft = SEPARATE_REQUESTS;
        }
        for (const each of done) {
          each(undefined, failure);
        }
      },
    );
  }
}
