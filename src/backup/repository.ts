/**
 * Writes a backup into an object store, and resumes an interrupted one.
 *
 * ```text
 * range-000001.braid …        the entries
 * documents.yaml              the documents, as `braid ctl apply -f` takes them
 * groups.json                 the task groups, if there are any
 * manifest.json               lists the files above, and is written last
 *
 * unfinished.jsonl            until then: the origin of the backup
 * unfinished-000001.jsonl …   until then: checkpoints, with a line for each complete range file
 * ```
 *
 * A store without a lock may have two writers. Each continues the numbering of the files and never overwrites one, so the writer
 * that finds its next name taken stops. If both stop, the backup can still be resumed.
 */
import { utf8 } from '../base/bytes.ts';
import { rangesEqual, rangesOverlap } from '../base/key-range.ts';
import type { Clock } from '../env/clock.ts';
import { listAll, mayHaveSize, type ObjectContent, type ObjectInfo, type ObjectStore } from '../objectstore/index.ts';
import { BackupError } from './errors.ts';
import {
  type BackupOrigin,
  FILES_MAX,
  fileFromJson,
  fileToJson,
  inKeyOrder,
  type Manifest,
  manifestText,
  originFrom,
  originToJson,
  type RangeFile,
} from './format/manifest.ts';
import {
  checkpointName,
  isCheckpointName,
  isContentName,
  MANIFEST_FILE,
  numberOf,
  ORIGIN_FILE,
  rangeFileName,
} from './format/names.ts';
import { parseFields } from './format/range-text.ts';
import { readText } from './format/text-file.ts';
import type { BackupOutput } from './output.ts';

const isOwnName = (name: string): boolean => isContentName(name) || isCheckpointName(name) || name === ORIGIN_FILE;
const jsonLines = (values: readonly object[]): Uint8Array =>
  utf8(values.map((value) => `${JSON.stringify(value)}\n`).join(''));

export class Repository implements BackupOutput {
  readonly name: string;
  readonly fileBytesTarget: number;
  origin: BackupOrigin;
  earlierFiles: readonly RangeFile[] = [];
  readonly #store: ObjectStore;
  readonly #lock: AsyncDisposable | undefined;
  #lastRangeNumber = 0;
  #lastCheckpointNumber = 0;
  /** The files that wait for the next checkpoint. */
  #unrecorded: RangeFile[] = [];
  /** Settles when all checkpoints so far are written. It never rejects. */
  #checkpoints: Promise<void> = Promise.resolve();
  #hasCheckpoint = false;
  #checkpointFailure: { readonly error: unknown } | undefined;

  private constructor(store: ObjectStore, lock: AsyncDisposable | undefined, origin: BackupOrigin) {
    this.name = store.describe();
    this.fileBytesTarget = store.objectBytesTarget;
    this.origin = origin;
    this.#store = store;
    this.#lock = lock;
  }

  /** Adopts an unfinished backup of the same cluster and keys, and refuses a store that holds anything else. `restart` begins a new one. */
  static async open(store: ObjectStore, origin: BackupOrigin, clock: Clock): Promise<Repository> {
    // Taking the lock changes the directory, which must not happen to one that holds other things.
    await requireUsable(store);
    const lock = await store.lock?.(clock);
    if (store.lock !== undefined && lock === undefined) {
      throw otherWriter(store);
    }
    const repository = new Repository(store, lock, origin);
    try {
      await repository.#resume();
      return repository;
    } catch (error) {
      await repository[Symbol.asyncDispose]();
      throw error;
    }
  }

  async restart(origin: BackupOrigin): Promise<void> {
    await this.#flushCheckpoints();
    const names = (await listAll(this.#store, '')).map(({ name }) => name);
    if (names.includes(MANIFEST_FILE)) {
      throw alreadyFinished(this.#store);
    }
    // The old origin goes last, so that no crash leaves its checkpoints beside the new one.
    const others = names.filter((name) => isOwnName(name) && name !== ORIGIN_FILE);
    await this.#remove(names.includes(ORIGIN_FILE) ? [...others, ORIGIN_FILE] : others);
    await this.#create(ORIGIN_FILE, jsonLines([originToJson(origin)]));
    this.origin = origin;
    this.earlierFiles = [];
    this.#hasCheckpoint = false;
  }

  async writeRange(content: AsyncIterable<Uint8Array>): Promise<string> {
    this.#throwCheckpointFailure();
    const name = rangeFileName(++this.#lastRangeNumber);
    await this.#create(name, content);
    return name;
  }

  /** Checkpoints are written in the background, one at a time. Each takes all files that were completed meanwhile. */
  async checkpoint(files: readonly RangeFile[]): Promise<boolean> {
    const isScheduled = this.#unrecorded.length > 0;
    this.#unrecorded.push(...files);
    if (!isScheduled) {
      this.#checkpoints = this.#checkpoints
        .then(async () => {
          const lines = jsonLines(this.#unrecorded.splice(0).map(fileToJson));
          await this.#create(checkpointName(++this.#lastCheckpointNumber), lines);
          this.#hasCheckpoint = true;
        })
        .catch((error: unknown) => {
          this.#checkpointFailure ??= { error };
        });
    }
    await this.#checkpoints;
    return this.#checkpointFailure === undefined;
  }

  async hasRecordedFiles(): Promise<boolean> {
    await this.#checkpoints;
    return this.#hasCheckpoint || this.earlierFiles.length > 0;
  }

  async writeText(name: string, text: string): Promise<void> {
    if (!(await this.#store.create(name, utf8(text)))) {
      // The file is that of an earlier run, unless another writer has finished the backup.
      await requireUsable(this.#store);
      await this.#store.remove(name);
      await this.#create(name, utf8(text));
    }
  }

  async finish(manifest: Manifest): Promise<void> {
    await this.#flushCheckpoints();
    const present = new Set((await listAll(this.#store, '')).map(({ name }) => name));
    const listed = new Set([...manifest.files, manifest.documents, manifest.groups].flatMap((one) => one?.file ?? []));
    if ([...listed].some((name) => !present.has(name))) {
      // A writer that started the backup again has removed them.
      throw otherWriter(this.#store);
    }
    await this.#create(MANIFEST_FILE, utf8(manifestText(manifest)));
    // The backup is complete. Files that cannot be removed only waste space.
    await this.#remove([...present].filter((name) => isOwnName(name) && !listed.has(name))).catch(() => {});
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#checkpoints;
    await this.#lock?.[Symbol.asyncDispose]();
  }

  /** Adopts the origin and the complete files of an earlier run, if there was one. */
  async #resume(): Promise<void> {
    const store = this.#store;
    const objects = await listAll(store, '');
    const names = objects.map(({ name }) => name);
    const linesOf = async (name: string): Promise<string[]> =>
      (await readText(store.read(name), store.describe(name))).split('\n', FILES_MAX + 1);
    const [originLine = ''] = names.includes(ORIGIN_FILE) ? await linesOf(ORIGIN_FILE) : [];
    if (originLine === '') {
      return;
    }
    const origin = originFrom(parseFields(originLine), store.describe(ORIGIN_FILE));
    requireSameOrigin(store, origin, this.origin);
    const lines: string[][] = [];
    for (const name of names.filter(isCheckpointName)) {
      lines.push(await linesOf(name));
    }
    const recorded = lines.flat().flatMap((line) => fileFromJson(parseFields(line)) ?? []);
    this.origin = origin;
    this.earlierFiles = usableFiles(recorded, objects);
    // A name that is recorded is never used again, even if its file is gone.
    this.#lastRangeNumber = highestNumber([...names.filter(isContentName), ...recorded.map(({ file }) => file)]);
    this.#lastCheckpointNumber = highestNumber(names.filter(isCheckpointName));
  }

  async #create(name: string, content: ObjectContent): Promise<void> {
    if (!(await this.#store.create(name, content))) {
      throw otherWriter(this.#store);
    }
  }

  async #remove(names: readonly string[]): Promise<void> {
    for (const name of names) {
      await this.#store.remove(name);
    }
  }

  async #flushCheckpoints(): Promise<void> {
    await this.#checkpoints;
    this.#throwCheckpointFailure();
  }

  #throwCheckpointFailure(): void {
    if (this.#checkpointFailure !== undefined) {
      throw this.#checkpointFailure.error;
    }
  }
}

const highestNumber = (names: readonly string[]): number =>
  names.reduce((last, name) => Math.max(last, numberOf(name)), 0);

/** Returns the recorded files that still exist with their size. Of files that overlap, as those of two writers may, the first counts. */
function usableFiles(recorded: readonly RangeFile[], objects: readonly ObjectInfo[]): RangeFile[] {
  const listed = new Map(objects.map((object) => [object.name, object]));
  const usable: RangeFile[] = [];
  for (const file of inKeyOrder(recorded)) {
    const previous = usable.at(-1);
    const object = listed.get(file.file);
    const exists = object !== undefined && mayHaveSize(object, file.fileBytes);
    if (exists && (previous === undefined || !rangesOverlap(previous.range, file.range))) {
      usable.push(file);
    }
  }
  return usable;
}

/** Other files are tolerated beside an unfinished backup, but a new backup needs a place of its own. */
async function requireUsable(store: ObjectStore): Promise<void> {
  const has = async (wanted: string): Promise<boolean> =>
    (await listAll(store, wanted)).some(({ name }) => name === wanted);
  if (await has(MANIFEST_FILE)) {
    throw alreadyFinished(store);
  }
  if (!(await has(ORIGIN_FILE))) {
    for await (const { name } of store.list('')) {
      if (!isOwnName(name)) {
        throw new BackupError('not-empty', `${store.describe()} is not empty: it contains ${name}`);
      }
    }
  }
}

function requireSameOrigin(store: ObjectStore, found: BackupOrigin, wanted: BackupOrigin): void {
  const isSameCluster = found.clusterId === wanted.clusterId;
  const hasSameKeys =
    found.ranges.length === wanted.ranges.length &&
    found.ranges.every((range, i) => rangesEqual(range, wanted.ranges[i] ?? range));
  if (!isSameCluster || !hasSameKeys) {
    const what = isSameCluster ? 'other keys' : `another cluster (${found.clusterId})`;
    throw new BackupError('other-backup', `${store.describe()} holds an unfinished backup of ${what}`);
  }
}

const alreadyFinished = (store: ObjectStore): BackupError =>
  new BackupError('finished', `${store.describe()} holds a finished backup`);

const otherWriter = (store: ObjectStore): BackupError =>
  new BackupError('other-writer', `another backup is being written into ${store.describe()}`);
