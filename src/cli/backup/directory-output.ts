/**
 * A backup as a directory. While it is under way, a journal lists the range files that are whole, and a later run goes on
 * with them; the manifest takes its place at the end.
 *
 * ```text
 * manifest.json         what the backup holds; missing = not finished
 * documents.yaml        as `braid ctl apply -f` takes it
 * groups.json           task groups, if there are any
 * range-000001.braid …  entries
 * unfinished.jsonl      the journal: what the backup is of, then a line for every whole range file
 * ```
 */
import { type FileHandle, open, readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { AppError } from '../../base/app-error.ts';
import { utf8 } from '../../base/bytes.ts';
import { rangesEqual } from '../../base/key-range.ts';
import { InputFileError } from '../failure.ts';
import { DirectoryLock, LOCK_FILE } from './directory-lock.ts';
import { FileWriteError, NewFile, PART_ENDING, writeWhole } from './file-writing.ts';
import {
  type BackupOrigin,
  DOCUMENTS_FILE,
  GROUPS_FILE,
  FILES_MAX,
  MANIFEST_FILE,
  type Manifest,
  type RangeFile,
  fileFromJson,
  fileToJson,
  isRangeFileName,
  manifestText,
  numberOf,
  originFrom,
  originToJson,
  rangeFileName,
} from './format/manifest.ts';
import { parseFields } from './format/range-text.ts';
import { readListing } from './listing.ts';
import type { BackupOutput, RangeOutput } from './output.ts';
import { makeDirectories } from '../../env/real/directories.ts';

export const JOURNAL_FILE = 'unfinished.jsonl';

export class DirectoryOutput implements BackupOutput {
  readonly #path: string;
  readonly #lock: DirectoryLock;
  #journal: FileHandle;
  origin: BackupOrigin;
  files: readonly RangeFile[];
  readonly fileBytesMax: number = Number.POSITIVE_INFINITY;
  #lastNumber: number;

  private constructor(path: string, lock: DirectoryLock, journal: FileHandle, content: Journal) {
    this.#path = path;
    this.#lock = lock;
    this.#journal = journal;
    this.origin = content.origin;
    this.files = content.files;
    this.#lastNumber = content.files.reduce((last, { file }) => Math.max(last, numberOf(file)), 0);
  }

  /**
   * Begins a backup, or goes on with an unfinished one of the same keys and cluster.
   * @throws AppError `Refused` when something else is there, FileWriteError
   */
  static async open(path: string, origin: BackupOrigin): Promise<DirectoryOutput> {
    try {
      makeDirectories(path);
    } catch (cause) {
      throw new FileWriteError(path, cause);
    }
    await requireOurs(path);
    const lock = await DirectoryLock.take(path);
    try {
      const content = (await readJournal(path)) ?? { origin, files: [] };
      requireSameOrigin(path, content.origin, origin);
      const journal = await beginJournal(path, content);
      return new DirectoryOutput(path, lock, journal, content);
    } catch (error) {
      await lock.release();
      throw error;
    }
  }

  async restart(origin: BackupOrigin): Promise<boolean> {
    await this.#journal.close();
    this.#journal = await beginJournal(this.#path, { origin, files: [] });
    this.origin = origin;
    this.files = [];
    this.#lastNumber = 0;
    return true;
  }

  async openRange(): Promise<RangeOutput> {
    const name = rangeFileName(++this.#lastNumber);
    const file = await NewFile.create(join(this.#path, name));
    return {
      name,
      write: (bytes) => file.write(bytes),
      keep: async (sum) => {
        await file.keep();
        await this.#note(sum);
      },
      discard: () => file.discard(),
    };
  }

  writeDocuments(text: string): Promise<void> {
    return writeWhole(join(this.#path, DOCUMENTS_FILE), text);
  }

  writeGroups(text: string): Promise<void> {
    return writeWhole(join(this.#path, GROUPS_FILE), text);
  }

  async finish(manifest: Manifest): Promise<void> {
    await writeWhole(join(this.#path, MANIFEST_FILE), manifestText(manifest));
    await rm(join(this.#path, JOURNAL_FILE), { force: true });
  }

  async close(): Promise<void> {
    await this.#journal.close().catch(() => undefined);
    await this.#lock.release();
  }

  async #note(file: RangeFile): Promise<void> {
    try {
      await this.#journal.appendFile(utf8(`${JSON.stringify(fileToJson(file))}\n`));
      await this.#journal.datasync();
    } catch (cause) {
      throw new FileWriteError(join(this.#path, JOURNAL_FILE), cause);
    }
  }
}

/** Writes the journal again, because its last line may be cut off, and removes the files that it does not list. */
async function beginJournal(path: string, { origin, files }: Journal): Promise<FileHandle> {
  const whole = new Set(files.map(({ file }) => file));
  for (const name of await readdir(path)) {
    if (name.endsWith(PART_ENDING) || (isRangeFileName(name) && !whole.has(name))) {
      await rm(join(path, name), { force: true });
    }
  }
  const lines = [originToJson(origin), ...files.map(fileToJson)];
  await writeWhole(join(path, JOURNAL_FILE), lines.map((line) => `${JSON.stringify(line)}\n`).join(''));
  return open(join(path, JOURNAL_FILE), 'a');
}

async function requireOurs(path: string): Promise<void> {
  const names = await readdir(path).catch((cause: unknown) => {
    throw new FileWriteError(path, cause);
  });
  if (names.includes(MANIFEST_FILE)) {
    throw new AppError('Refused', `${path} holds a finished backup`, {
      hint: `use a new directory; "braid backup verify ${path}" shows the contents of this one`,
    });
  }
  const isLeftOver = (name: string): boolean =>
    [LOCK_FILE, DOCUMENTS_FILE, GROUPS_FILE].includes(name) || name.endsWith(PART_ENDING) || isRangeFileName(name);
  const foreign = names.includes(JOURNAL_FILE) ? undefined : names.find((name) => !isLeftOver(name));
  if (foreign !== undefined) {
    throw new AppError('Refused', `${path} is not empty: it contains ${foreign}`, {
      hint: 'use a new or an empty directory',
    });
  }
}

interface Journal {
  readonly origin: BackupOrigin;
  readonly files: readonly RangeFile[];
}

/** Undefined if nothing was begun. */
async function readJournal(path: string): Promise<Journal | undefined> {
  const name = join(path, JOURNAL_FILE);
  const text = await readListing(name).then(String, (error: unknown) =>
    error instanceof InputFileError ? Promise.reject(error) : '',
  );
  const [first, ...lines] = text.split('\n', FILES_MAX + 1);
  if (first === undefined || first === '') {
    return undefined;
  }
  const origin = originFrom(parseFields(first), name);
  const files: RangeFile[] = [];
  for (const line of lines) {
    const file = fileFromJson(parseFields(line));
    if (file !== undefined && (await sizeOf(join(path, file.file))) === file.fileBytes) {
      files.push(file);
    }
  }
  return { origin, files };
}

const sizeOf = (path: string): Promise<number | undefined> =>
  stat(path).then(
    ({ size }) => size,
    () => undefined,
  );

function requireSameOrigin(path: string, there: BackupOrigin, wanted: BackupOrigin): void {
  const isSameCluster = there.clusterId === wanted.clusterId;
  const isSameKeys =
    there.ranges.length === wanted.ranges.length &&
    there.ranges.every((range, i) => rangesEqual(range, wanted.ranges[i] ?? range));
  if (!isSameCluster || !isSameKeys) {
    throw new AppError(
      'Refused',
      `${path} holds an unfinished backup of ${isSameCluster ? 'other keys' : `another cluster (${there.clusterId})`}`,
      { hint: 'use a new directory, or repeat the exact command that started that backup' },
    );
  }
}
