/**
 * At the start, whatever counts in the journal moves to the database, and its files go. Nothing is ever written behind a torn
 * record or a failed sync then. A crash in between repeats it: the head moves last.
 */
import { toHex } from '../../../base/bytes.ts';
import { MIB } from '../../../base/units.ts';
import type { Directory } from '../directory.ts';
import type { NativeDatabase } from '../native.ts';
import { bufferOf, numberInKey, ownKey, readOwnRecords, unpackList } from '../own-records.ts';
import { SuspectDatabaseError } from '../suspect.ts';
import { type Head, putHead, readHead } from './head.ts';
import { readHeader, readRecord, SECTOR_BYTES } from './record.ts';
import { SEGMENT_NAME } from './segments.ts';

const BATCH_BYTES: number = 4 * MIB;

interface Replay {
  /** The newest value of each key, by the key in hex, with the number of its record. */
  readonly found: Map<string, { readonly key: Uint8Array; readonly sealed: Uint8Array; readonly number: number }>;
  last: number;
  databaseBatch: number;
}

/** @returns false if a later record follows the last sound one: only one is in flight at a time, so that was acknowledged */
function replaySegment(segment: Buffer, salt: number, replay: Replay): boolean {
  let at = 0;
  for (let one = readRecord(segment, at, salt); one?.number === replay.last + 1; one = readRecord(segment, at, salt)) {
    for (const { key, offset, length } of one.items) {
      replay.found.set(toHex(key), { key, sealed: segment.subarray(offset, offset + length), number: one.number });
    }
    replay.last = one.number;
    replay.databaseBatch = one.databaseBatch;
    at = one.end;
  }
  for (; at < segment.length; at += SECTOR_BYTES) {
    if ((readHeader(segment, at, salt)?.number ?? 0) > replay.last + 1) {
      return false;
    }
  }
  return true;
}

async function replaySegments(directory: Directory, names: readonly string[], head: Head): Promise<Replay> {
  const replay: Replay = { found: new Map(), last: head.first - 1, databaseBatch: 0 };
  const lost = (): Error =>
    new SuspectDatabaseError(directory.path, `record ${replay.last + 1} of the journal is corrupt or missing`);
  for (const name of names) {
    const first = Number.parseInt(name, 10);
    if (first < head.first) {
      continue;
    }
    if (first !== replay.last + 1 || !replaySegment(bufferOf(await directory.readFile(name)), head.salt, replay)) {
      throw lost();
    }
  }
  if (replay.last < head.last) {
    throw lost();
  }
  return replay;
}

async function moveToDatabase(database: NativeDatabase, { found }: Replay, head: Head): Promise<void> {
  const notes = await readOwnRecords(database, ownKey('superseded'));
  for (const note of notes) {
    const upTo = numberInKey(note.key, 0);
    for (const name of unpackList(note.value).map(toHex)) {
      if ((found.get(name)?.number ?? 0) <= upTo) {
        found.delete(name);
      }
    }
  }
  let batch = database.batch();
  let bytes = 0;
  for (const { key, sealed } of found.values()) {
    batch.put(key, sealed);
    bytes += sealed.length;
    if (bytes >= BATCH_BYTES) {
      await batch.write({ sync: true });
      batch = database.batch();
      bytes = 0;
    }
  }
  for (const { key } of notes) {
    batch.del(key);
  }
  putHead(batch, head);
  await batch.write({ sync: true });
}

/**
 * @param lastBatch number of the last batch that the database has
 * @returns undefined if the database has no journal yet
 * @throws SuspectDatabaseError if one of the two knows of a write that the other lacks
 */
export async function recoverJournal(
  database: NativeDatabase,
  directory: Directory,
  lastBatch: number,
): Promise<Head | undefined> {
  const { path } = directory;
  const names = await directory.list(SEGMENT_NAME);
  const found = await readHead(database);
  if (found === undefined) {
    if (names.length > 0) {
      throw new SuspectDatabaseError(path, 'it has no record of the journal in its directory');
    }
    return undefined;
  }
  const replay = await replaySegments(directory, names, found);
  if (replay.databaseBatch > lastBatch) {
    throw new SuspectDatabaseError(path, `the last ${replay.databaseBatch - lastBatch} write batches are missing`);
  }
  const head = { salt: found.salt, first: replay.last + 1, last: replay.last };
  // Also if nothing was found: what the database shows may have been written and never synced.
  await moveToDatabase(database, replay, head);
  for (const name of names) {
    await directory.remove(name);
  }
  return head;
}
