/** A finished backup that is read: a directory, or a stream that is put into one first. */
import { createReadStream } from 'node:fs';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createHash } from 'node:crypto';
import { AppError } from '../../base/app-error.ts';
import { equalBytes, fromUtf8 } from '../../base/bytes.ts';
import { rangesEqual } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import { InputFileError } from '../failure.ts';
import { readArchive } from './archive.ts';
import { JOURNAL_FILE } from './directory-output.ts';
import { FileWriteError, NewFile } from './file-writing.ts';
import { type BackedUpGroup, parseGroups } from './format/groups-file.ts';
import { readListing } from './listing.ts';
import {
  type DocumentsFile,
  type GroupsFile,
  type Manifest,
  MANIFEST_FILE,
  parseManifest,
  type RangeFile,
} from './format/manifest.ts';
import { DamagedBackupError, RangeReader } from './format/range-reader.ts';

export class BackupInput implements AsyncDisposable {
  readonly #path: string;
  readonly #isScratch: boolean;
  readonly manifest: Manifest;

  private constructor(path: string, manifest: Manifest, isScratch: boolean) {
    this.#path = path;
    this.manifest = manifest;
    this.#isScratch = isScratch;
  }

  /** @throws InputFileError for what is no backup, is not finished, or has a damaged manifest */
  static async open(path: string): Promise<BackupInput> {
    return new BackupInput(path, await readManifest(path), false);
  }

  /** Takes the whole stream in first, into a temporary directory. @throws InputFileError, FileWriteError */
  static async spool(source: AsyncIterable<Uint8Array>): Promise<BackupInput> {
    const path = await mkdtemp(join(tmpdir(), 'braid-restore-')).catch((cause: unknown) => {
      throw noRoom(cause);
    });
    try {
      for await (const { name, content } of readArchive(source)) {
        const file = await NewFile.create(join(path, name));
        try {
          for await (const part of content) {
            await file.write(part);
          }
          await file.keep();
        } catch (error) {
          await file.discard();
          throw error;
        }
      }
      return new BackupInput(path, await readManifest(path, 'the stream'), true);
    } catch (error) {
      await rm(path, { recursive: true, force: true });
      throw error instanceof FileWriteError ? noRoom(error) : error;
    }
  }

  /**
   * What is wrong with each range file that is not there, by its name. One listing is much faster than a failed open for
   * each of a hundred thousand files. Empty if the directory cannot be listed.
   */
  async missingFiles(): Promise<ReadonlyMap<string, string>> {
    const present = await readdir(this.#path).then(
      (names) => new Set(names),
      () => undefined,
    );
    const missing = this.manifest.files.filter(({ file }) => present?.has(file) === false);
    return new Map(missing.map(({ file }) => [file, cannotRead(join(this.#path, file), 'ENOENT')]));
  }

  /** @throws InputFileError */
  async openRange({ file }: RangeFile): Promise<RangeReader> {
    const path = join(this.#path, file);
    const source = createReadStream(path, { highWaterMark: 256 * KIB });
    return RangeReader.open(readingOf(path, source as AsyncIterable<Uint8Array>), path);
  }

  /** The text of the documents; undefined if the backup has none. @throws InputFileError */
  async documents(): Promise<string | undefined> {
    const { documents } = this.manifest;
    return documents && this.#text(documents);
  }

  /** @throws InputFileError */
  async groups(): Promise<readonly BackedUpGroup[]> {
    const { groups } = this.manifest;
    return groups === undefined ? [] : parseGroups(await this.#text(groups), join(this.#path, groups.file));
  }

  async #text(listed: DocumentsFile | GroupsFile): Promise<string> {
    const path = join(this.#path, listed.file);
    const bytes = await readListing(path).catch((cause: unknown) => {
      throw cause instanceof InputFileError ? cause : unreadable(path, cause);
    });
    requireSameText(path, listed, bytes);
    return fromUtf8(bytes);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#isScratch) {
      await rm(this.#path, { recursive: true, force: true });
    }
  }
}

export function requireSameText(name: string, listed: DocumentsFile | GroupsFile, bytes: Uint8Array): void {
  if (createHash('sha256').update(bytes).digest('hex') !== listed.sha256) {
    throw new DamagedBackupError(name, 'its checksum is wrong');
  }
}

/** Reads a range file to its end. @throws DamagedBackupError for one that is sound but not the one of the manifest */
export async function checkRange(
  reader: RangeReader,
  file: RangeFile,
  onBlock: (entries: number) => Promise<void>,
): Promise<void> {
  for await (const block of reader.blocks()) {
    await onBlock(block.length);
  }
  requireSameRange(reader, file);
}

/** The file that was read to its end is the one that the manifest means. @throws DamagedBackupError */
export function requireSameRange({ head, end }: RangeReader, file: RangeFile): void {
  if (
    end === undefined ||
    end.sha256 !== file.sha256 ||
    end.entries !== file.entries ||
    !equalBytes(head.start, file.range.start) ||
    !rangesEqual({ start: head.start, end: end.end }, file.range)
  ) {
    throw new DamagedBackupError(file.file, 'it is intact, but it is not the file that the manifest lists');
  }
}

const noRoom = (cause: unknown): AppError =>
  new AppError('Output', `the stream cannot be copied to ${tmpdir()}: ${codeOf(cause)}`, {
    hint: 'set TMPDIR to a directory with enough space for the whole backup; nothing was restored',
    cause,
  });

/** What the system says; an error of ours carries it as its cause. */
const codeOf = (cause: unknown): string =>
  (cause instanceof FileWriteError ? codeOf(cause.cause) : (cause as { readonly code?: string }).code) ??
  (cause instanceof Error ? cause.message : String(cause));

const cannotRead = (path: string, code: string): string =>
  `${path} cannot be read: ${code === 'ENOENT' ? 'there is no such file' : code}`;

const unreadable = (path: string, cause: unknown): InputFileError =>
  new InputFileError(cannotRead(path, codeOf(cause)), 'check the path, and that the backup was copied completely', {
    cause,
  });

async function* readingOf(
  path: string,
  source: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void, undefined> {
  try {
    yield* source;
  } catch (cause) {
    throw unreadable(path, cause);
  }
}

async function readManifest(path: string, called?: string): Promise<Manifest> {
  const name = join(path, MANIFEST_FILE);
  let text: string;
  try {
    text = (await readListing(name)).toString('utf8');
  } catch (cause) {
    if (cause instanceof InputFileError) {
      throw cause;
    }
    throw ['ENOENT', 'ENOTDIR'].includes(codeOf(cause)) ? await withoutManifest(path, called) : unreadable(name, cause);
  }
  return parseManifest(text, called === undefined ? name : `${MANIFEST_FILE} in ${called}`);
}

async function withoutManifest(path: string, called: string | undefined): Promise<InputFileError> {
  if (called !== undefined) {
    return new InputFileError(
      `${called} ends without a manifest: the backup is not finished`,
      'create the backup again',
    );
  }
  const names = await readdir(path).catch((cause: unknown) => codeOf(cause));
  if (typeof names === 'string') {
    const what = { ENOENT: 'there is no such directory', ENOTDIR: 'it is a file' }[names] ?? names;
    return new InputFileError(
      `${path} cannot be read: ${what}`,
      'give the directory of a backup; to read a single-file backup, use stdin: braid restore - < FILE',
    );
  }
  return names.includes(JOURNAL_FILE)
    ? new InputFileError(
        `${path} holds a backup that is not finished`,
        `resume it by running the same "braid backup ${path}" command again`,
      )
    : new InputFileError(`${path} holds no backup: there is no ${MANIFEST_FILE}`, 'name the directory of a backup');
}
