/** The write batch of every engine: operations in order, collected as plain references until the queue takes them. */
import { assert, InvariantError } from '../base/assert.ts';
import type { KeyRange } from '../base/key-range.ts';
import { NO_ITEMS, withItem } from '../base/short-list.ts';
import type { Emptied, WriteBatch, WriteObserver } from '../env/engine.ts';
import { ENGINE_PREFIX, isRaftKey } from './keyspace.ts';

export class EngineWriteBatch implements WriteBatch {
  /** Keys in order; {@link values} has the same length. */
  readonly keys: Uint8Array[] = [];
  /** Values by position; undefined deletes the key. */
  readonly values: (Uint8Array | undefined)[] = [];
  /** One bit for each first byte among the keys, as `level/unused-families.ts` reads it. */
  firstBytes = 0;
  #emptied: readonly Emptied[] = NO_ITEMS;
  #bytes = 0;
  #raftKeys = 0;
  #deletes = false;
  #taken = false;

  put(key: Uint8Array, value: Uint8Array): void {
    this.#add(key, value);
  }

  del(key: Uint8Array): void {
    this.#add(key, undefined);
    this.#deletes = true;
  }

  noteEmptied({ start, end }: KeyRange, keys: number): void {
    this.#emptied = withItem(this.#emptied, { start, end, keys });
  }

  get emptied(): readonly Emptied[] {
    return this.#emptied;
  }

  get count(): number {
    return this.keys.length;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Operations on log entries and raft states. */
  get raftKeys(): number {
    return this.#raftKeys;
  }

  get isAppend(): boolean {
    return this.#raftKeys > 0 && this.#raftKeys === this.keys.length && !this.#deletes;
  }

  /** Call this in the turn in which the engine accepts the batch. Returns `written`. */
  announce(observers: readonly WriteObserver[], written: Promise<void>): Promise<void> {
    if (!this.isAppend) {
      observers.forEach((observer) => observer.onWrite(this.keys, this.values, written));
    }
    return written;
  }

  assertUnwritten(): void {
    assert(!this.#taken, 'a batch is written twice');
  }

  /** Called by the write queue: from now on the batch must not change, and it cannot be written again. */
  take(): void {
    this.assertUnwritten();
    this.#taken = true;
  }

  #add(key: Uint8Array, value: Uint8Array | undefined): void {
    assert(!this.#taken, 'a batch changes after it was given to the engine');
    if (key.length === 0 || key[0] === ENGINE_PREFIX) {
      throw new InvariantError('a key is empty or lies in the room of the engine', {
        first: key[0],
      });
    }
    this.#raftKeys += isRaftKey(key) ? 1 : 0;
    this.firstBytes |= 1 << ((key[0] as number) & 31);
    this.keys.push(key);
    this.values.push(value);
    this.#bytes += key.length + (value === undefined ? 0 : value.length);
  }
}
