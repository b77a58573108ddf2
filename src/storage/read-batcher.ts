/**
 * Combines the point reads that are permitted in the same synchronous turn into one engine call. The call is made in a microtask of
 * that turn, before any other input is handled. Therefore nothing that the permission depends on (the lease, the region's range) can have
 * changed, and every previously acknowledged write is visible.
 */
import { assert } from '../base/assert.ts';
import { KIB, MIB } from '../base/units.ts';
import { type ReadEngine, ReadRefusedError } from '../env/engine.ts';

/** Called exactly once, with the stored bytes, with undefined for a missing key, or with the reason of a failure. */
export type ReadDone = (stored: Uint8Array | undefined, failure: Error | undefined) => void;

/** A batch is read as soon as it has this many keys, so that one call does not occupy a thread for long. */
export const READ_BATCH_KEYS_MAX = 256;

/** No caller has been charged for a batch in flight. Beyond this size, all but small ones fail with {@link ReadRefusedError}. */
const IN_FLIGHT_BYTES_MAX: number = 16 * MIB;
const SMALL_BATCH_BYTES: number = 64 * KIB;

export class ReadBatcher {
  readonly engine: ReadEngine;
  #keys: Uint8Array[] = [];
  #done: ReadDone[] = [];
  #scheduled = false;
  #inFlightBytes = 0;

  constructor(engine: ReadEngine) {
    this.engine = engine;
  }

  /** Reads a stored key as of the current turn. */
  get(key: Uint8Array, done: ReadDone): void {
    this.#keys.push(key);
    this.#done.push(done);
    this.#flushSoon();
  }

  /** Reads several stored keys in the same engine call, and therefore as of one moment. */
  getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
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
    if (this.#keys.length >= READ_BATCH_KEYS_MAX) {
      this.flush();
    } else if (!this.#scheduled) {
      this.#scheduled = true;
      void Promise.resolve().then(() => {
        this.#scheduled = false;
        this.flush();
      });
    }
  }

  /** Starts the waiting reads now, for a caller that combines them with what it has read in this very moment. */
  flush(): void {
    if (this.#keys.length === 0) {
      return;
    }
    const keys = this.#keys;
    const done = this.#done;
    this.#keys = [];
    this.#done = [];
    let admittedBytes = 0;
    const admit = (bytes: number): void => {
      if (bytes > SMALL_BATCH_BYTES && this.#inFlightBytes - admittedBytes + bytes > IN_FLIGHT_BYTES_MAX) {
        throw new ReadRefusedError();
      }
      this.#inFlightBytes += bytes - admittedBytes;
      admittedBytes = bytes;
    };
    this.engine.getMany(keys, undefined, admit).then(
      (values) => {
        this.#inFlightBytes -= admittedBytes;
        assert(values.length === done.length, 'the engine answers every key', {
          keys: done.length,
          values: values.length,
        });
        for (let i = 0; i < done.length; i++) {
          (done[i] as ReadDone)(values[i], undefined);
        }
      },
      (cause: unknown) => {
        this.#inFlightBytes -= admittedBytes;
        const failure = cause instanceof Error ? cause : new Error(String(cause));
        for (const each of done) {
          each(undefined, failure);
        }
      },
    );
  }
}
