/**
 * Writes and reads the staging area of one snapshot. An engine with value files gets blocks of several chunks. Any other engine
 * keeps each chunk as a record of the database.
 */
import { MIB } from '../../base/units.ts';
import { decodePairs, type StagingRecord, type StoredPair } from '../../codec/snapshot-record.ts';
import type { BlockStaging, Engine, WriteBatch } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import {
  loadStagedBlock,
  stagedBlock,
  stagedChunks,
  type StagedId,
  stagingRecords,
} from '../../storage/region-records.ts';
import type { StoreContext } from '../context.ts';
import { writeBatch } from '../jobs/engine-steps.ts';

/** Each block costs two syncs, and stays in memory until then. */
const CHUNKS_PER_BLOCK = 8;
const BLOCK_BYTES: number = 2 * MIB;
const BLOCK_RECORDS_MAX = 8_192;

type Context = Pick<StoreContext, 'engine' | 'write'>;

export class StagingArea {
  /** How much the installation of the added pairs will write. */
  installBytes = 0;
  readonly #ctx: Context;
  readonly #id: number;
  readonly #region: Region;
  readonly #blocks: BlockStaging | undefined;
  #waiting: (readonly StoredPair[])[] = [];
  #waitingBytes = 0;
  #written = 0;

  constructor(ctx: Context, id: number, region: Region) {
    this.#ctx = ctx;
    this.#id = id;
    this.#region = region;
    this.#blocks = ctx.engine.staging;
  }

  /** @param pairs the content of `payload` */
  async add(payload: Uint8Array, pairs: readonly StoredPair[]): Promise<void> {
    for (const { 0: key, 1: value } of pairs) {
      this.installBytes += this.#blocks?.installBytesOf(key, value) ?? key.length + value.length;
    }
    if (this.#blocks === undefined) {
      const batch = this.#ctx.engine.createBatch();
      stagedChunks.put(batch, [this.#id, this.#written++], payload);
      return writeBatch(this.#ctx, batch);
    }
    this.#waiting.push(pairs);
    this.#waitingBytes += payload.length;
    const records = this.#waiting.reduce((sum, { length }) => sum + length, 0);
    if (this.#waiting.length >= CHUNKS_PER_BLOCK || this.#waitingBytes >= BLOCK_BYTES || records >= BLOCK_RECORDS_MAX) {
      await this.#writeBlock(this.#blocks);
    }
  }

  async complete(keys: number, sizeBytes: number): Promise<void> {
    if (this.#blocks !== undefined && this.#waiting.length > 0) {
      await this.#writeBlock(this.#blocks);
    }
    const batch = this.#ctx.engine.createBatch();
    const record = {
      region: this.#region,
      chunks: this.#written,
      hasBlocks: this.#blocks !== undefined,
      keys,
      sizeBytes,
    };
    stagingRecords.put(batch, this.#id, record);
    await writeBatch(this.#ctx, batch);
  }

  async #writeBlock(blocks: BlockStaging): Promise<void> {
    const pairs = ([] as StoredPair[]).concat(...this.#waiting);
    this.#waiting = [];
    this.#waitingBytes = 0;
    await writeBatch(this.#ctx, stagedBlock(blocks, [this.#id, this.#written++], pairs));
  }
}

/** Returns the batches that install one chunk or block, or undefined if it is missing. @throws CorruptionError */
export async function loadStaged(
  engine: Engine,
  id: StagedId,
  { hasBlocks }: StagingRecord,
): Promise<readonly WriteBatch[] | undefined> {
  if (hasBlocks === true) {
    return loadStagedBlock(engine, id);
  }
  const payload = await stagedChunks.load(engine, id);
  if (payload === undefined) {
    return undefined;
  }
  const batch = engine.createBatch();
  decodePairs(payload).forEach(([key, value]) => batch.put(key, value));
  return [batch];
}
