/**
 * The ids of the transactions that have committed without timestamps, for a client that has lost the answer. One record lists those
 * of one log entry. It belongs to the start key that the region had, so it survives restarts, and follows splits, merges and moves.
 */
import { equalBytes, keyAfter, toLatin1 } from '../base/bytes.ts';
import { FULL_RANGE, type KeyRange } from '../base/key-range.ts';
import type { StoredPair } from '../codec/snapshot-record.ts';
import { commitIdsKey, commitIdsRange, keyOfTimedKey, tsOfTimedKey } from '../engine/keyspace.ts';
import type { Engine, WriteBatch } from '../env/engine.ts';
import { asRevision, type Revision, revisionBits, revisionMs } from '../meta/revision.ts';
import { Cursor, type View } from './pages.ts';

/** Every replica keeps a record for at least this long, by its own monotonic clock. */
export const COMMIT_IDS_KEPT_MS = 600_000;
/** The last record of a start key stays this long, because it tells a backup whether transactions have run since it began. */
const LAST_KEPT_MS: number = 30 * 86_400_000;
const ID_BYTES = 8;
const PAGE_RECORDS = 1024;

export function commitIdsRecord(regionStart: Uint8Array, revision: Revision, ids: readonly number[]): StoredPair {
  const value = Buffer.allocUnsafe(ids.length * ID_BYTES);
  ids.forEach((id, i) => value.writeDoubleBE(id, i * ID_BYTES));
  return [commitIdsKey(regionStart, revisionBits(revision)), value];
}

/** Returns the first revision of the entry that has committed the id. */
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

/** Returns whether a region that began in the range has committed such a transaction at or after a cluster time. */
export async function hasCommitSince(
  { engine, snapshot }: Required<View>,
  keys: KeyRange,
  sinceMs: number,
): Promise<boolean> {
  for (let range = commitIdsRange(keys); ; ) {
    const [last] = (await engine.scan({ range, limit: 1, reverse: true, keysOnly: true, snapshot })).entries[0] ?? [];
    if (last === undefined || revisionMs(asRevision(tsOfTimedKey(last))) >= sinceMs) {
      return last !== undefined;
    }
    range = { start: range.start, end: commitIdsKey(keyOfTimedKey(last), 0n) };
  }
}

/**
 * Deletes the records that the previous sweep has seen, so their age depends on no clock that can jump. Sweeps must be at least
 * {@link COMMIT_IDS_KEPT_MS} apart.
 */
export class CommitIdSweeper {
  /** The newest revision that the previous sweep has seen for each start key in Latin-1. The revisions of a key only grow. */
  #seen = new Map<string, bigint>();

  /** @param write stores a batch, and is called for every page */
  async sweep(engine: Engine, nowMs: number, write: (batch: WriteBatch) => Promise<void>): Promise<void> {
    const [before, seen] = [this.#seen, new Map<string, bigint>()];
    let previous: { readonly key: Uint8Array; readonly start: Uint8Array; readonly isDue: boolean } | undefined;
    for (const cursor = new Cursor(engine, [commitIdsRange(FULL_RANGE)]); !cursor.isDone; ) {
      const batch = engine.createBatch();
      for (const [key] of (await cursor.next({ limit: PAGE_RECORDS, keysOnly: true })).entries) {
        const [start, revision] = [keyOfTimedKey(key), tsOfTimedKey(key)];
        const name = toLatin1(start);
        const isDue = revision <= (before.get(name) ?? 0n);
        if (previous?.isDue === true && equalBytes(previous.start, start)) {
          batch.del(previous.key);
        }
        if (isDue && revisionMs(asRevision(revision)) < nowMs - LAST_KEPT_MS) {
          batch.del(key);
        }
        previous = { key, start, isDue };
        seen.set(name, revision);
      }
      await write(batch);
    }
    this.#seen = seen;
  }
}
