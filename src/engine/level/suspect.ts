/**
 * What happens once a database turns out to have lost acknowledged writes: it is refused, now and at every later start.
 * Its store gave promises (votes, acknowledgements) that it no longer remembers, so it may only come back under a new
 * id. LevelDB drops the damaged part at the first successful open and looks sound afterwards, hence the mark.
 */
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { EngineOpenError } from '../../env/engine.ts';
import { syncDirectory } from '../../env/real/directories.ts';

const MARK_FILE = 'SUSPECT';

/** The database lost writes that it had acknowledged. */
export class SuspectDatabaseError extends EngineOpenError {
  /** What was found, without the path. */
  readonly finding: string;

  constructor(path: string, finding: string) {
    super(
      `the database at ${path} lost writes that it had acknowledged: ${finding}`,
      `this store lost Raft state that other stores rely on and must not rejoin: move ${path} aside for analysis, start a new store with an empty directory, and let the regions be replicated again`,
    );
    this.finding = finding;
  }
}

/** The finding of an earlier start; undefined if there is no mark. */
export async function readSuspectMark(path: string, names: readonly string[]): Promise<string | undefined> {
  return names.includes(MARK_FILE) ? (await readFile(join(path, MARK_FILE), 'utf8')).trim() : undefined;
}

/** Leaves the mark, durably. The caller must be the only user of the directory. */
export async function writeSuspectMark(path: string, finding: string): Promise<void> {
  await writeFile(join(path, MARK_FILE), `${finding}\n`, { flush: true });
  await syncDirectory(path);
}

/**
 * Whether a mark was left because LMDB's file was shorter than it claimed. Earlier releases also marked sound files for
 * that, so such a mark is checked again. Nothing is written to a marked file, so a real loss is found again.
 */
export const isLengthFinding = (finding: string): boolean =>
  /the last \d+ of \d+ bytes of data\.mdb are lost$/.test(finding);

/** If a crash undoes this, the next start checks the mark again. */
export const removeSuspectMark = (path: string): Promise<void> => rm(join(path, MARK_FILE), { force: true });

/** Leaves the mark and refuses the database. The caller must be the only user of the directory. @throws SuspectDatabaseError */
export async function refuseForGood(path: string, finding: string): Promise<never> {
  await writeSuspectMark(path, finding);
  throw new SuspectDatabaseError(path, finding);
}
