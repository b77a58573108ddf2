/**
 * The data directory of a store and its first start: whose it is, and what must be durable before anybody is told.
 *
 * ```text
 * <data-dir>/IDENT   cluster id and store id as JSON; written last, so it proves that the database below is complete
 * <data-dir>/STORES  the other stores of the cluster; see `known-stores.ts`
 * <data-dir>/BALLAST space for a start on a full disk; see `ballast.ts`
 * <data-dir>/db/     the database; locked by the process that uses it
 * ```
 */
import { readFile, statfs } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { AppError, type RetryKind } from '../base/app-error.ts';
import { isSafeId, peerId, regionId, type StoreId } from '../base/ids.ts';
import { rangesEqual, FULL_RANGE } from '../base/key-range.ts';
import { REBUILD_PD_HINT } from '../client/core/errors.ts';
import { INIT_LOG_INDEX, type StoreIdent } from '../codec/store-record.ts';
import { refuseForGood } from '../engine/level/suspect.ts';
import type { Engine, EngineFactory } from '../env/engine.ts';
import type { Logger } from '../env/log.ts';
import { epochsEqual, INITIAL_EPOCH, type Region, type Store } from '../meta/region.ts';
import { applyStates, onlyRegionState } from '../storage/region-records.ts';
import {
  bootstrapStore,
  clearFirstRegion,
  firstRegion,
  prepareFirstRegion,
  readStoreIdent,
} from '../store/bootstrap.ts';
import type { StorePd } from './pd-client.ts';
import { makePrivateDirectory, replaceFile } from '../env/real/directories.ts';

export const IDENT_FILE = 'IDENT';
export const DATABASE = 'db';
export const IDENT_FORMAT = 1;

/** The directory belongs to another cluster than the placement service it was started with. */
export class DirectoryClusterMismatchError extends AppError {
  constructor(path: string, own: bigint, service: bigint) {
    super('ClusterMismatch', `${path} belongs to cluster ${own}, but PD belongs to cluster ${service}`, {
      hint: `start with the --pd of the directory's cluster, or choose another --data-dir for a new store of this cluster; ${REBUILD_PD_HINT}`,
      details: { path, directoryClusterId: String(own), serviceClusterId: String(service) },
    });
  }
}

/** The directory contradicts itself or cannot be used. */
export class DataDirError extends AppError {
  /** @param retry `backoff` if nothing in the directory is known to be wrong, so that it may be of use later */
  constructor(message: string, hint: string, cause?: unknown, retry: RetryKind = 'never') {
    super('DataDir', message, { hint, retry, ...(cause === undefined ? {} : { cause }) });
  }
}

/** The file that names the store is corrupt, or contradicts the database. The database may be intact, so the store is not fenced. */
export class CorruptIdentError extends DataDirError {}

const corruptIdent = (file: string, cause?: unknown): CorruptIdentError =>
  new CorruptIdentError(`${file} is corrupt`, 'move the directory aside and start an empty store', cause);

export interface OpenedDataDir {
  readonly engine: Engine;
  readonly ident: StoreIdent;
  /** Whether this is the first start. */
  readonly isNew: boolean;
}

export interface DataDirOptions {
  readonly path: string;
  readonly engines: EngineFactory;
  readonly pd: Pick<StorePd, 'clusterId' | 'allocIds'>;
  readonly log: Logger;
  /** The id of a new store, if the caller has already taken one from PD. */
  readonly reservedId?: number | undefined;
}

/**
 * Opens the directory of a store, creating it at the first start with a new store id.
 * @throws DirectoryClusterMismatchError, DataDirError, EngineOpenError (locked, damaged, of another program)
 */
export async function openDataDir(options: DataDirOptions): Promise<OpenedDataDir> {
  const { path } = options;
  try {
    makePrivateDirectory(path);
  } catch (cause) {
    throw new DataDirError(
      `the data directory ${path} cannot be created: ${cause instanceof Error ? cause.message : String(cause)}`,
      'pass a writable directory to --data-dir',
      cause,
    );
  }
  return openAs(await readIdentFile(path), options);
}

/**
 * Opens the directory that a store of this process was running with. Nothing is created: the directory of a disk that is not
 * mounted is empty.
 * @param lastWrite see `Engine.lastWrite`: a directory that lacks it is an older copy, or its disk has forgotten something
 * @throws as {@link openDataDir}
 */
export async function reopenDataDir(
  options: DataDirOptions,
  ident: StoreIdent,
  lastWrite: number = 0,
): Promise<OpenedDataDir> {
  const { path } = options;
  const recorded = await readIdentFile(path);
  if (recorded === undefined) {
    const hint = 'mount the disk again, or restore the directory';
    throw new DataDirError(`there is currently no store in ${path}`, hint, undefined, 'backoff');
  }
  if (recorded.storeId !== ident.storeId) {
    throw new DataDirError(
      `${path} now holds the data of store ${recorded.storeId}, but this is store ${ident.storeId}`,
      'restore the correct directory and restart the store',
    );
  }
  return openAs(recorded, options, lastWrite);
}

/** @param recorded whose directory it says it is */
async function openAs(
  recorded: StoreIdent | undefined,
  options: DataDirOptions,
  lastWrite: number = 0,
): Promise<OpenedDataDir> {
  const { path, engines, pd, log } = options;
  refuseOtherCluster(path, recorded, pd.clusterId);
  // Without IDENT the first start was not completed, and nothing was promised to anybody from this directory.
  const engine = await engines.open({ path: join(path, DATABASE), createIfMissing: recorded === undefined });
  const lost = lastWrite - (engine.lastWrite ?? lastWrite);
  if (lost > 0) {
    await engine.close();
    return refuseForGood(join(path, DATABASE), `the last ${lost} write batches are missing`);
  }
  try {
    const stored = await readStoreIdent(engine);
    refuseOtherCluster(path, stored, pd.clusterId);
    if (recorded !== undefined) {
      if (stored === undefined || stored.storeId !== recorded.storeId) {
        throw new CorruptIdentError(
          `${path} is the directory of store ${recorded.storeId}, but its database is ${stored === undefined ? 'empty' : `of store ${stored.storeId}`}`,
          'restore the directory as a whole, or start an empty store with another --data-dir',
        );
      }
      return { engine, ident: stored, isNew: false };
    }
    const ident = stored ?? (await createIdent(engine, options));
    await writeIdentFile(path, ident);
    log.info({ path, storeId: ident.storeId, clusterId: String(ident.clusterId) }, 'a new store was created');
    return { engine, ident, isNew: true };
  } catch (cause) {
    await engine.close();
    throw cause;
  }
}

async function createIdent(engine: Engine, { pd, reservedId }: DataDirOptions): Promise<StoreIdent> {
  const storeId = reservedId ?? (await pd.allocIds(1))[0];
  if (storeId === undefined) {
    throw new DataDirError('PD did not return a store id', 'start the store again');
  }
  const ident = { clusterId: pd.clusterId, storeId };
  await bootstrapStore(engine, ident);
  return ident;
}

function refuseOtherCluster(path: string, ident: StoreIdent | undefined, clusterId: bigint): void {
  if (ident !== undefined && ident.clusterId !== clusterId) {
    throw new DirectoryClusterMismatchError(path, ident.clusterId, clusterId);
  }
}

/** Undefined if there is none. @throws DataDirError */
export async function readIdentFile(path: string): Promise<StoreIdent | undefined> {
  const file = join(path, IDENT_FILE);
  let text: string;
  try {
    text = await readFile(file, 'utf8');
  } catch (cause) {
    if ((cause as { code?: unknown }).code === 'ENOENT') {
      return undefined;
    }
    throw new DataDirError(
      `${file} cannot be read: ${String(cause)}`,
      'check the permissions of the data directory',
      cause,
      'backoff',
    );
  }
  let record: { format?: unknown; clusterId?: unknown; storeId?: unknown } | null;
  try {
    record = JSON.parse(text) as typeof record;
  } catch (cause) {
    throw corruptIdent(file, cause);
  }
  if (typeof record?.format !== 'number') {
    throw corruptIdent(file);
  }
  if (record.format !== IDENT_FORMAT) {
    throw new DataDirError(
      `${file} has format ${String(record.format)}, but this version supports format ${IDENT_FORMAT}`,
      'start the version of braid that wrote this directory',
    );
  }
  const { clusterId, storeId } = record;
  if (typeof clusterId !== 'string' || !/^\d+$/.test(clusterId) || typeof storeId !== 'number' || !isSafeId(storeId)) {
    throw corruptIdent(file);
  }
  return { clusterId: BigInt(clusterId), storeId };
}

/** Atomic and durable: a crash leaves the file whole or absent. */
async function writeIdentFile(path: string, ident: StoreIdent): Promise<void> {
  const record = { format: IDENT_FORMAT, clusterId: String(ident.clusterId), storeId: ident.storeId };
  await replaceFile(path, IDENT_FILE, `${JSON.stringify(record)}\n`);
}

// ------------------------------------------------------------------------------------------------- first region

/**
 * Makes sure that the cluster has a first region. Of several stores that start together one wins; the others drop the
 * region they prepared. A crash in between leaves a prepared region that the next start confirms or drops.
 */
export async function joinCluster(options: {
  readonly engine: Engine;
  readonly pd: Pick<StorePd, 'isBootstrapped' | 'bootstrap' | 'allocIds' | 'getRegionById'>;
  readonly store: Store;
  readonly log: Logger;
}): Promise<void> {
  const { engine, pd, store, log } = options;
  const prepared = await preparedRegion(engine, store.id);
  if (await pd.isBootstrapped()) {
    if (prepared !== undefined) {
      await settlePrepared(options, prepared);
    }
    return;
  }
  const region = prepared ?? (await prepare(options));
  if (await pd.bootstrap(store, region)) {
    log.info({ region: region.id }, 'the cluster was created');
  } else {
    await settlePrepared(options, region);
  }
}

async function prepare(options: {
  readonly engine: Engine;
  readonly pd: Pick<StorePd, 'allocIds'>;
  readonly store: Store;
}): Promise<Region> {
  const [region, peer] = await options.pd.allocIds(2);
  if (region === undefined || peer === undefined) {
    throw new DataDirError('PD did not return ids for the first region', 'start the store again');
  }
  const first = firstRegion(regionId(region), peerId(peer), options.store.id);
  await prepareFirstRegion(options.engine, first);
  return first;
}

/** The answer to our own Bootstrap may have been lost, so the region's id decides whose it is. */
async function settlePrepared(
  options: { readonly engine: Engine; readonly pd: Pick<StorePd, 'getRegionById'>; readonly log: Logger },
  region: Region,
): Promise<void> {
  if ((await options.pd.getRegionById(region.id)) === undefined) {
    await clearFirstRegion(options.engine, region.id);
    options.log.info({ region: region.id }, 'another store created the cluster');
  }
}

/** A first region that was written here and has never served anything. */
async function preparedRegion(engine: Engine, storeId: StoreId): Promise<Region | undefined> {
  const only = await onlyRegionState(engine);
  if (only === undefined) {
    return undefined;
  }
  const { state, region } = only;
  const [peer] = region.peers;
  const isFirst =
    state === 'normal' &&
    rangesEqual(region.range, FULL_RANGE) &&
    epochsEqual(region.epoch, INITIAL_EPOCH) &&
    region.peers.length === 1 &&
    peer?.storeId === storeId;
  const applied = isFirst ? await applyStates.load(engine, region.id) : undefined;
  return applied?.appliedIndex === INIT_LOG_INDEX ? region : undefined;
}

// ------------------------------------------------------------------------------------------------- space

/** The size and the free space of the file system of a directory. Blocks that are reserved for others count as neither. */
export async function fileSystemSpace(
  path: string,
): Promise<{ readonly capacityBytes: number; readonly availableBytes: number }> {
  const { bsize, blocks, bfree, bavail } = await statfs(path);
  return { capacityBytes: bsize * (blocks - bfree + bavail), availableBytes: bsize * bavail };
}

/** Returns the capacity of the file system on which a directory is, or will be created. */
export const diskBytesAt = (path: string): Promise<number> =>
  fileSystemSpace(path).then(
    ({ capacityBytes }) => capacityBytes,
    () => (dirname(path) === path ? Infinity : diskBytesAt(dirname(path))),
  );
