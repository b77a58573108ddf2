/**
 * A plain range deletion in a versioned region. The applier first searches the range for a lock, and does nothing if it finds
 * one. Each page of the deletion then keeps its old values in the batch that deletes them, so a crash in between loses none.
 */
import { keyAfter } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import { decodeKeyState, encodeKeyState, encodeOldValue } from '../../codec/txn-records.ts';
import { keyOfKeyState, keyStateKey, keyStateRange, oldValueKey } from '../../engine/keyspace.ts';
import type { Engine, WriteBatch } from '../../env/engine.ts';
import { laterTs } from '../../meta/timestamp.ts';
import type { LockInfo } from '../../meta/txn.ts';
import { sinceTsAt, type Versioning } from '../../meta/versioning.ts';
import type { StoreContext } from '../context.ts';
import { stopOnReadFailure } from '../jobs/engine-failure.ts';
import type { ApplyTask } from '../messages.ts';
import type { WriteBuffer } from '../write/buffer.ts';
import { lockInfoOf } from './records.ts';

const PAGE_KEYS = 2048;
const PAGE_BYTES: number = 256 * KIB;

export class LockSearch {
  /** All locks of the first page that has any, so that they can be resolved together. */
  readonly found: LockInfo[] = [];
  /** The stored keys that have not been read yet. */
  #rest: KeyRange;

  constructor(range: KeyRange) {
    this.#rest = keyStateRange(range);
  }

  /** It is answered with `range-page`. */
  askForPage(ctx: StoreContext, region: RegionId): void {
    ctx.engine.scan({ range: this.#rest, limit: PAGE_KEYS, maxBytes: PAGE_BYTES }).then(
      ({ entries, more }) => ctx.router.toApply(region, { type: 'range-page', entries, more }),
      (cause: unknown) => stopOnReadFailure(ctx, `locks of region ${region}`, cause),
    );
  }

  /** Returns whether another page must be read. */
  takePage({ entries, more }: Extract<ApplyTask, { type: 'range-page' }>): boolean {
    for (const [stored, bytes] of entries) {
      const { lock } = decodeKeyState(bytes);
      if (lock !== undefined) {
        this.found.push(lockInfoOf(keyOfKeyState(stored), lock));
      }
    }
    const last = entries.at(-1);
    this.#rest = { start: last === undefined ? this.#rest.start : keyAfter(last[0]), end: this.#rest.end };
    return more && this.found.length === 0;
  }
}

/**
 * Adds to a batch what must be written with the deletion of a key.
 * @param shared is given if later entries may join the batch, and must then see the new key state
 */
export type KeepDeleted = (batch: WriteBatch, key: Uint8Array, stored: Uint8Array, shared?: WriteBuffer) => void;

/** All earlier entries must be durable, because the key states are read from the engine. */
export const keepDeletedAt =
  (engine: Engine, versioning: Versioning, fetchedTs: bigint): KeepDeleted =>
  (batch, key, stored, shared) => {
    if (sinceTsAt(versioning, key) !== 0n) {
      const { changedTs, touchedTs } = decodeKeyState(engine.getSync(keyStateKey(key)));
      const ts = laterTs(fetchedTs, touchedTs + 1n);
      batch.put(oldValueKey(key, ts), encodeOldValue({ changedTs, stored }));
      const state = encodeKeyState({ changedTs: ts, touchedTs: ts, touchedBy: 0n, lock: undefined });
      if (shared === undefined) {
        batch.put(keyStateKey(key), state);
      } else {
        shared.setRecord(keyStateKey(key), state);
      }
    }
  };
