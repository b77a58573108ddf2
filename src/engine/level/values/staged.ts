/**
 * Stages the records of an incoming snapshot in the value files, so that a large value is written only once. A block is one write
 * to a file, with one list:
 *
 * ```text
 * database   staging key             key          key          these pointers are written by the installation
 *             ▼                       ▼            ▼
 * file       [ all small records    ][ value     ][ value     ] …
 * ```
 *
 * Until the installation, only the staging key points into the block. While it exists, garbage collection leaves the file alone.
 */
import { decodePairFrame, encodePairFrame, type StoredPair } from '../../../codec/pair-frame.ts';
import { type CopyingBatch, corruption, unseal } from '../../checksum.ts';
import { isStagingKey } from '../../keyspace.ts';
import { EngineWriteBatch } from '../../write-batch.ts';
import type { NativeDatabase } from '../native.ts';
import { ownKey, type OwnRecord } from '../own-records.ts';
import { firstValueOf, type Listed, valuesOf } from './lists.ts';
import { decodePointer, type Pointer } from './pointer.ts';
import type { ValueFiles } from './value-files.ts';

/** Other writes wait for one batch of an installation. */
const BATCH_RECORDS_MAX = 2048;

/** A batch whose values may already be in a value file. Observers see the values, and the database gets the pointers. */
export class InstallBatch extends EngineWriteBatch {
  /** By position. */
  readonly pointers: (Pointer | undefined)[] = [];
}

/** A batch that stages one block. To its readers, it only puts the frame of small records under the staging key. */
export class BlockBatch extends EngineWriteBatch {
  readonly #large: readonly StoredPair[];
  readonly #largeBytes: number;

  constructor(
    stagingKey: Uint8Array,
    pairs: readonly StoredPair[],
    isLarge: (key: Uint8Array, value: Uint8Array) => boolean,
  ) {
    super();
    this.put(stagingKey, encodePairFrame(pairs.filter((pair) => !isLarge(pair[0], pair[1]))));
    this.#large = pairs.filter((pair) => isLarge(pair[0], pair[1]));
    this.#largeBytes = this.#large.reduce((sum, pair) => sum + pair[0].length + pair[1].length, 0);
  }

  override get bytes(): number {
    return super.bytes + this.#largeBytes;
  }

  /** Values of other batches in the same commit are synced separately, so that the block has a list of its own. */
  async writeTo(files: ValueFiles, batch: CopyingBatch): Promise<void> {
    await files.sync(batch);
    files.add(batch, this.keys[0] as Uint8Array, this.values[0] as Uint8Array);
    this.#large.forEach((pair) => files.append(pair[0], pair[1]));
    await files.sync(batch);
  }
}

/** Reads and verifies a whole block, and returns the batches that install it. @throws CorruptionError */
export async function loadBlock(
  database: NativeDatabase,
  files: ValueFiles,
  stagingKey: Uint8Array,
): Promise<InstallBatch[] | undefined> {
  const [stored] = await database.getMany([stagingKey]);
  if (stored === undefined) {
    return undefined;
  }
  const start = decodePointer(stagingKey, stored);
  if (start === undefined) {
    // This throws for a corrupt pointer, and passes for an ordinary record.
    unseal(stagingKey, stored);
    return undefined;
  }
  const listKey = ownKey('value-list', start.file, start.offset);
  const [list] = await database.getMany([listKey]);
  if (list === undefined) {
    throw corruption(stagingKey, 'a staged block has no list');
  }
  const listed = valuesOf({ key: listKey, value: unseal(listKey, list) });
  const sealed = await files.readers.readMany(listed);
  const batches: InstallBatch[] = [];
  const put = (key: Uint8Array, value: Uint8Array, pointer?: Pointer): void => {
    if ((batches.at(-1)?.count ?? Infinity) >= BATCH_RECORDS_MAX) {
      batches.push(new InstallBatch());
    }
    const batch = batches.at(-1) as InstallBatch;
    batch.put(key, value);
    batch.pointers.push(pointer);
  };
  listed.forEach((each, i) => {
    const value = unseal(each.key, sealed[i] as Uint8Array);
    if (i === 0) {
      decodePairFrame(value).forEach((pair) => put(pair[0], pair[1]));
    } else {
      put(each.key, value, each);
    }
  });
  return batches;
}

/** Returns the starts of the blocks that were staged in a file. */
export const stagedBlocksOf = (lists: readonly OwnRecord[]): Listed[] =>
  lists.map(firstValueOf).filter(({ key }) => isStagingKey(key));
