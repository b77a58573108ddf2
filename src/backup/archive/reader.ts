/** Reads an archive as of its newest manifest. Every object is checked against the hash in the object that names it. */
import { fromUtf8 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { WrongKeyError } from '../../objectstore/encrypted.ts';
import {
  CorruptObjectError,
  listAll,
  ObjectNotFoundError,
  type ObjectStore,
  readWhole,
} from '../../objectstore/object-store.ts';
import {
  CorruptArchiveError,
  decodeManifest,
  type LogPart,
  type Manifest,
  type ObjectRef,
  type RestorePoint,
} from './manifest.ts';
import { BackupError } from '../errors.ts';
import { MANIFEST_FILE } from '../format/names.ts';
import { sha256Of } from '../format/sha256.ts';
import { listManifests, manifestName } from './manifest-names.ts';
import { type Batch, batchesIn } from './segment.ts';

const MANIFEST_BYTES_MAX: number = 96 * MIB;
/** A corrupt header looks like a wrong key. If no key fits more manifests than this, the key is wrong. */
const WRONG_KEYS_MAX = 2;
/** A running writer removes old manifests, so a listing can be out of date. */
const LISTINGS_MAX = 3;
const SEGMENTS_AHEAD = 4;

/** Whether an object is missing, corrupt or encrypted with an unknown key, so that reading it again does not help. */
export const isDamage = (error: unknown): error is Error =>
  [CorruptArchiveError, ObjectNotFoundError, WrongKeyError].some((kind) => error instanceof kind);

export const ignoringDamage = (error: unknown): Promise<undefined> =>
  isDamage(error) ? Promise.resolve(undefined) : Promise.reject(error);

/** Returns undefined if the object is too large or cannot be decrypted. */
const readBytes = (store: ObjectStore, name: string, bytesMax: number): Promise<Uint8Array | undefined> =>
  readWhole(store.read(name), bytesMax).catch((error: unknown) =>
    error instanceof CorruptObjectError ? undefined : Promise.reject(error as Error),
  );

interface StoredManifest {
  readonly manifest: Manifest;
  readonly sha256: string;
}

export interface NewestManifest extends StoredManifest {
  /** The manifests after it, which are corrupt. */
  readonly corruptNumbers: readonly number[];
  readonly listedNumbers: readonly number[];
}

export async function readManifest(store: ObjectStore, number: number): Promise<StoredManifest> {
  const name = manifestName(number);
  const bytes = await readBytes(store, name, MANIFEST_BYTES_MAX);
  const manifest = bytes && decodeManifest(bytes, store.describe(name));
  if (bytes === undefined || manifest?.number !== number) {
    throw new CorruptArchiveError(store.describe(name), 'corrupt');
  }
  return { manifest, sha256: sha256Of(bytes) };
}

/** Returns undefined if the store holds no archive. */
export async function readNewestManifest(
  store: ObjectStore,
  listings: number = LISTINGS_MAX,
): Promise<NewestManifest | undefined> {
  const corruptNumbers: number[] = [];
  const wrongKeys: WrongKeyError[] = [];
  const listedNumbers = await listManifests(store);
  for (const number of listedNumbers.toReversed()) {
    try {
      return { ...(await readManifest(store, number)), corruptNumbers, listedNumbers };
    } catch (error) {
      if (error instanceof ObjectNotFoundError && listings > 1) {
        return readNewestManifest(store, listings - 1);
      }
      if (!(error instanceof CorruptArchiveError || error instanceof WrongKeyError)) {
        throw error;
      }
      if (error instanceof WrongKeyError && wrongKeys.push(error) > WRONG_KEYS_MAX) {
        break;
      }
      corruptNumbers.push(number);
    }
  }
  if (wrongKeys[0] !== undefined) {
    throw wrongKeys[0];
  }
  if (corruptNumbers[0] !== undefined) {
    throw new CorruptArchiveError(
      store.describe(manifestName(corruptNumbers[0])),
      'corrupt, and so are all older manifests',
    );
  }
  return undefined;
}

export async function readObject(store: ObjectStore, { name, bytes, sha256 }: ObjectRef): Promise<Uint8Array> {
  const content = await readBytes(store, name, bytes).catch((error: unknown) => {
    throw error instanceof ObjectNotFoundError ? new CorruptArchiveError(store.describe(name), 'missing') : error;
  });
  if (content === undefined || sha256Of(content) !== sha256) {
    throw new CorruptArchiveError(store.describe(name), 'corrupt');
  }
  return content;
}

export const readJson = async <T>(store: ObjectStore, ref: ObjectRef): Promise<T> =>
  JSON.parse(fromUtf8(await readObject(store, ref))) as T;

export class ArchiveReader {
  readonly store: ObjectStore;
  readonly manifest: Manifest;
  readonly corruptManifests: readonly string[];

  constructor(store: ObjectStore, manifest: Manifest, corruptManifests: readonly string[] = []) {
    this.store = store;
    this.manifest = manifest;
    this.corruptManifests = corruptManifests;
  }

  static async open(store: ObjectStore): Promise<ArchiveReader> {
    const newest = await readNewestManifest(store);
    if (newest === undefined) {
      const isBackup = (await listAll(store, MANIFEST_FILE)).length > 0;
      throw new BackupError(
        'not-an-archive',
        `${store.describe()} holds ${isBackup ? 'a backup, which has only one point in time, and ' : ''}no archive`,
      );
    }
    return new ArchiveReader(store, newest.manifest, newest.corruptNumbers.map(manifestName));
  }

  /** Yields the selected segments in the order of the log. The selection is applied to indexes too. */
  async *segments(isSelected: (part: LogPart) => boolean = () => true): AsyncGenerator<LogPart, void, undefined> {
    for (const index of this.manifest.indexes.filter(isSelected)) {
      yield* (await readJson<LogPart[]>(this.store, index)).filter(isSelected);
    }
    yield* this.manifest.segments.filter(isSelected);
  }

  /** Yields the batches from one sequence number through another. */
  async *batches(first: number, last: number): AsyncGenerator<Batch, void, undefined> {
    const reads: Promise<Uint8Array>[] = [];
    const next = async (): Promise<Iterable<Batch>> => within(batchesIn(await (reads.shift() as Promise<Uint8Array>)));
    function* within(batches: Iterable<Batch>): Generator<Batch, void, undefined> {
      for (const batch of batches) {
        if (batch.sequence >= first && batch.sequence <= last) {
          yield batch;
        }
      }
    }
    for await (const segment of this.segments((part) => part.lastSequence >= first && part.firstSequence <= last)) {
      const read = readObject(this.store, segment);
      // A failure is thrown when its turn comes.
      read.catch(() => {});
      if (reads.push(read) >= SEGMENTS_AHEAD) {
        yield* await next();
      }
    }
    while (reads.length > 0) {
      yield* await next();
    }
  }

  /** Returns the last segment that has a restore point at or before a time. */
  async segmentAt(timeMs: number): Promise<LogPart | undefined> {
    const isEarly = ({ firstPointMs }: LogPart): boolean => firstPointMs !== null && firstPointMs <= timeMs;
    const index = this.manifest.indexes.findLast(isEarly);
    return (
      this.manifest.segments.findLast(isEarly) ??
      (index && (await readJson<LogPart[]>(this.store, index)).findLast(isEarly))
    );
  }

  async pointsIn(segment: LogPart): Promise<RestorePoint[]> {
    const points: RestorePoint[] = [];
    for (const batch of batchesIn(await readObject(this.store, segment))) {
      points.push(...batch.points);
    }
    return points;
  }
}
