/** Reads a finished backup, and checks each file against the manifest. Restores, verification and `offline load` all use it. */
import { rangesEqual } from '../base/key-range.ts';
import { kindOfPath, readPath, temporaryDirectory } from '../objectstore/directory.ts';
import { listAll, ObjectNotFoundError, type ObjectStore, ObjectWriteError } from '../objectstore/index.ts';
import { isUrl, openLocation } from '../objectstore/location.ts';
import { BackupError, CorruptBackupError } from './errors.ts';
import type { BackupEntry } from './format/entry-block.ts';
import { type BackedUpGroup, parseGroups } from './format/groups-file.ts';
import {
  type DocumentsFile,
  type GroupsFile,
  type Manifest,
  parseManifest,
  type RangeFile,
} from './format/manifest.ts';
import { ARCHIVE_MANIFESTS, MANIFEST_FILE, ORIGIN_FILE } from './format/names.ts';
import { RangeReader } from './format/range-reader.ts';
import { checkedText, readText, readTextBytes } from './format/text-file.ts';
import { missingManifest, readTar, type TarSource, tarName } from './tar/read-tar.ts';

/** The path of a directory or of a tar file, an `s3://` URL, an object store, or the bytes of a tar archive. */
export type BackupSource = string | ObjectStore | TarSource;

/** Decides whether a path names a directory or a tar file. */
export async function resolveSource(source: BackupSource): Promise<ObjectStore | TarSource> {
  if (typeof source !== 'string') {
    return source;
  }
  if (isUrl(source)) {
    return openLocation(source);
  }
  const kind = await kindOfPath(source);
  if (kind === 'absent') {
    throw new BackupError('not-a-backup', `${source} cannot be read: there is no such directory or file`);
  }
  return kind === 'directory' ? openLocation(source) : { tar: readPath(source), name: source };
}

export class BackupReader implements AsyncDisposable {
  readonly manifest: Manifest;
  readonly #store: ObjectStore;
  readonly #temporary: AsyncDisposable | undefined;

  private constructor(manifest: Manifest, store: ObjectStore, temporary?: AsyncDisposable) {
    this.manifest = manifest;
    this.#store = store;
    this.#temporary = temporary;
  }

  /** A tar archive is first unpacked into a temporary directory, because its manifest comes last. Disposing the reader removes that. */
  static async open(source: BackupSource): Promise<BackupReader> {
    const resolved = await resolveSource(source);
    return 'tar' in resolved
      ? BackupReader.#unpack(resolved)
      : new BackupReader(await readManifest(resolved), resolved);
  }

  static async #unpack(source: TarSource): Promise<BackupReader> {
    let directory: (ObjectStore & AsyncDisposable) | undefined;
    try {
      directory = await temporaryDirectory('braid-restore-');
      for await (const { name, content } of readTar(source)) {
        // As with tar itself, the last file of a name counts.
        await directory.remove(name);
        await directory.create(name, content);
      }
      const name = `${MANIFEST_FILE} in ${tarName(source)}`;
      return new BackupReader(
        parseManifest(await readText(directory.read(MANIFEST_FILE), name), name),
        directory,
        directory,
      );
    } catch (error) {
      await directory?.[Symbol.asyncDispose]();
      if (error instanceof ObjectWriteError) {
        throw new BackupError(
          'no-temporary-space',
          `${tarName(source)} cannot be unpacked, because ${error.message}`,
          error,
        );
      }
      throw error instanceof ObjectNotFoundError ? missingManifest(source) : error;
    }
  }

  blocks(file: RangeFile): AsyncGenerator<readonly BackupEntry[], void, undefined> {
    return readRangeFile(this.#store, file);
  }

  /**
   * Returns a message for each range file that is absent, by its name. One listing is much faster than a failed read of each of a
   * hundred thousand files. The result is empty if the store cannot be listed.
   */
  async missingFiles(): Promise<ReadonlyMap<string, string>> {
    const present = await listAll(this.#store, '').then(
      (objects) => new Set(objects.map(({ name }) => name)),
      () => undefined,
    );
    const missing = this.manifest.files.filter(({ file }) => present?.has(file) === false);
    return new Map(
      missing.map(({ file }) => [file, `${this.#store.describe(file)} cannot be read: there is no such file`]),
    );
  }

  /** Returns the documents as YAML, or undefined if the backup was created without them. */
  async documents(): Promise<string | undefined> {
    const { documents } = this.manifest;
    return documents && this.#text(documents);
  }

  async groups(): Promise<readonly BackedUpGroup[]> {
    const { groups } = this.manifest;
    return groups === undefined ? [] : parseGroups(await this.#text(groups), this.#store.describe(groups.file));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#temporary?.[Symbol.asyncDispose]();
  }

  async #text({ file, sha256 }: DocumentsFile | GroupsFile): Promise<string> {
    const name = this.#store.describe(file);
    return checkedText(await readTextBytes(this.#store.read(file), name), sha256, name);
  }
}

/** Yields the entries of a file in key order. Whether it is the file that the manifest lists is known only after the last block. */
export async function* readRangeFile(
  store: ObjectStore,
  file: RangeFile,
): AsyncGenerator<readonly BackupEntry[], void, undefined> {
  await using reader = await RangeReader.open(store.read(file.file), store.describe(file.file));
  yield* reader.blocks();
  requireListedRange(reader, file);
}

/** Checks that a file that was read to its end is the one that the manifest lists. */
export function requireListedRange({ head, end }: Pick<RangeReader, 'head' | 'end'>, file: RangeFile): void {
  if (
    end === undefined ||
    end.sha256 !== file.sha256 ||
    end.entries !== file.entries ||
    !rangesEqual({ start: head.start, end: end.end }, file.range)
  ) {
    throw new CorruptBackupError(file.file, 'it is intact, but it is not the file that the manifest lists');
  }
}

async function readManifest(store: ObjectStore): Promise<Manifest> {
  const name = store.describe(MANIFEST_FILE);
  try {
    return parseManifest(await readText(store.read(MANIFEST_FILE), name), name);
  } catch (error) {
    if (!(error instanceof ObjectNotFoundError)) {
      throw error;
    }
  }
  if ((await listAll(store, ARCHIVE_MANIFESTS)).length > 0) {
    throw new BackupError('archive', `${store.describe()} holds an archive, not a backup`);
  }
  throw (await listAll(store, ORIGIN_FILE)).length > 0
    ? new BackupError('unfinished', `${store.describe()} holds a backup that is not finished`)
    : new BackupError('not-a-backup', `${store.describe()} holds no backup: there is no ${MANIFEST_FILE}`);
}
