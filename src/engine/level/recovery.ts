/** The part of a start that follows LevelDB's own recovery: the database, the Raft log and the value files are made to agree. */
import { Directory } from './directory.ts';
import type { Head } from './journal/head.ts';
import { recoverJournal } from './journal/recover.ts';
import type { NativeDatabase } from './native.ts';
import type { Platform } from './platform.ts';
import { checkRing } from './ring.ts';
import { findValueFiles } from './values/value-files.ts';

export interface OpenedDatabase {
  readonly platform: Platform;
  readonly directory: Directory;
  readonly database: NativeDatabase;
  /** Number of the last physical batch; 0 in a new database. */
  readonly lastNumber: number;
  /** Undefined without a journal. */
  readonly head: Head | undefined;
  readonly valueFiles: Map<number, number>;
}

/** @throws SuspectDatabaseError if acknowledged writes are missing, CorruptionError if a record of the engine is corrupt */
export async function recover(platform: Platform, database: NativeDatabase, path: string): Promise<OpenedDatabase> {
  const directory = new Directory(platform.files, path);
  const lastNumber = await checkRing(database, path);
  const head = await recoverJournal(database, directory, lastNumber);
  return { platform, directory, database, lastNumber, head, valueFiles: await findValueFiles(database, directory) };
}
