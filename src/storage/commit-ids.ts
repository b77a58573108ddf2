/**
 * The ids of the transactions that have committed without timestamps, for a client that has lost the answer. One record lists those
 * of one batch of applied entries. It belongs to the start key that the region had, so it survives restarts, and follows splits, merges and moves.
 */
import { keyAfter, toLatin1 } from '../base/bytes.ts';
import { FULL_RANGE } from '../base/key-range.ts';
import type { StoredPair } from '../codec/snapshot-record.ts';
import { commitIdsKey, commitIdsRange, keyOfTimedKey, tsOfTimedKey } from '../engine/keyspace.ts';
import type { Engine, WriteBatch } from '../env/engine.ts';
import { type Revision, revisionBits } from '../meta/revision.ts';
import { Cursor, type View } from './pages.ts';

/** Every replica keeps a record for at least this long, by its own monotonic clock. */
export const COMMIT_IDS_KEPT_MS = 600_000;
const ID_BYTES = 8;
const PAGE_RECORDS = 1024;

export interface CommitIds {
  /** The first revision of the last entry that has committed one of them. */
  readonly revision: Revision;
  readonly ids: readonly number[];
}

export function commitIdsRecord(regionStart: Uint8Array, { revision, ids }: CommitIds): StoredPair {
  const value = Buffer.allocUnsafe(ids.length * ID_BYTES);
  ids.forEach((id, i) => value.writeDoubleBE(id, i * ID_BYTES));
  return [commitIdsKey(regionStart, revisionBits(revision)), value];
}

/** Returns the revision of the record that lists the id. No entry that is proposed later has a lower one. */
export async function findCommitId(
  { engine, snapshot }: Required<View>,
  regionStart: Uint8Array,
  afterRevision: bigint,
  id: number,
): Promise<bigint | undefined> {
  const range = { start: commitIdsKey(regionStart, afterRevision), end: commitIdsKey(keyAfter(regionStart), 0n) };
  const revisionIfListed = ([key, value]: StoredPair): bigint | undefined => {
    const ids = new DataView(value.buffer, value.byteOffset, value.length);
    for (let at = 0; at + ID_BYTES <= value.length; at += ID_BYTES) {
      if (ids.getFloat64(at) === id) {
        return tsOfTimedKey(key);
      }
    }
    return undefined;
  };
  for await (const page of new Cursor(engine, [range]).pages({ limit: PAGE_RECORDS, snapshot }, revisionIfListed)) {
    const found = page.find((revision) => revision !== undefined);
    if (found !== undefined) {
      return found;
    }
  }
  return undefined;
}

/**
 * Deletes the records that the previous sweep has seen, so their age depends on no clock that can jump. Sweeps must be at least
 * {@link COMMIT_IDS_KEPT_MS} apart.
 */
export class CommitIdSweeper {
  /** The newest revision that the previous sweep has seen for each start key in Latin-1. The revisions of a key only grow. */
  #seen = new Map<string, bigint>();

  /** @param write stores a batch, and is called for every page */
  async sweep(engine: Engine, write: (batch: WriteBatch) => Promise<void>): Promise<void> {
    const [before, seen] = [this.#seen, new Map<string, bigint>()];
    for (const cursor = new Cursor(engine, [commitIdsRange(FULL_RANGE)]); !cursor.isDone;) {
      const batch = engine.createBatch();
      for (const [key] of (await cursor.next({ limit: PAGE_RECORDS, keysOnly: true })).entries) {
        const [name, revision] = [toLatin1(keyOfTimedKey(key)), tsOfTimedKey(key)];
        if (revision <= (before.get(name) ?? 0n)) {
          batch.del(key);
        }
        seen.set(name, revision);
      }
      await write(batch);
    }
    this.#seen = seen;
  }
}
