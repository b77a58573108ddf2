/**
 * The records that describe a store and its replicas. Writes go into the caller's batch, so that a split, a merge or a snapshot
 * stays atomic.
 */
import type { RegionId } from '../base/ids.ts';
import type { KeyRange } from '../base/key-range.ts';
import {
  decodeRanges,
  decodeSavedSizes,
  encodeRanges,
  encodeSavedSizes,
  type SavedSize,
} from '../codec/size-record.ts';
import {
  decodeInstallRecord,
  decodeStagingRecord,
  encodeInstallRecord,
  encodeStagingRecord,
  type InstallRecord,
  type StagingRecord,
  type StoredPair,
} from '../codec/snapshot-record.ts';
import type { ApplyState, CleanTask, Fence, Redirect, RegionLocalState, StoreIdent } from '../codec/store-record.ts';
import type { BlockStaging, Engine, WriteBatch } from '../env/engine.ts';
import { awaitEarlierPromises, decodeElectionTimeout } from '../engine/promise-record.ts';
import type { Env } from '../env/env.ts';
import type { Region } from '../meta/region.ts';
import { Cursor, deleteRanges, type Discard, firstKeys } from './pages.ts';
import { recordKind, type RecordKind } from './record-kind.ts';
import * as codec from '../codec/raft-records.ts';
import * as keys from '../engine/keyspace.ts';

const PAGE_RECORDS = 512;

export const storeIdent: RecordKind<void, StoreIdent> = recordKind(
  keys.storeIdentKey,
  codec.encodeStoreIdent,
  codec.decodeStoreIdent,
);

export const storeStarts: RecordKind<void, number> = recordKind(
  keys.storeStartsKey,
  codec.encodeStarts,
  codec.decodeStarts,
);

/** See {@link awaitEarlierPromises}. */
export const awaitStorePromises = (env: Env, engine: Engine, electionTimeoutMs: number): Promise<void> =>
  awaitEarlierPromises(env, engine, keys.electionTimeoutKey(), electionTimeoutMs);

export const loadElectionTimeout = (engine: Engine): Promise<number | undefined> =>
  engine.get(keys.electionTimeoutKey()).then((bytes) => bytes && decodeElectionTimeout(bytes));

export const savedSizes: RecordKind<void, readonly SavedSize[]> = recordKind(
  keys.savedSizesKey,
  encodeSavedSizes,
  decodeSavedSizes,
);

export const savedTtlFreeRanges: RecordKind<void, readonly KeyRange[]> = recordKind(
  keys.savedTtlFreeRangesKey,
  encodeRanges,
  decodeRanges,
);

export const regionStates: RecordKind<RegionId, RegionLocalState> = recordKind(
  keys.regionStateKey,
  codec.encodeRegionLocalState,
  codec.decodeRegionLocalState,
);

export const putRegion = (batch: WriteBatch, state: RegionLocalState): void =>
  regionStates.put(batch, state.region.id, state);

export const putNormal = (batch: WriteBatch, region: Region): void =>
  putRegion(batch, { state: 'normal', region, mergeState: undefined });

/** Yields the states of all regions, including tombstones, in the order of their ids. */
export const listRegionStates = (engine: Engine): AsyncGenerator<RegionLocalState[]> =>
  new Cursor(engine, [keys.regionStateRange()]).pages({ limit: PAGE_RECORDS }, ([, value]) =>
    codec.decodeRegionLocalState(value),
  );

/** Returns the state of the store's region, if it has exactly one. */
export async function onlyRegionState(engine: Engine): Promise<RegionLocalState | undefined> {
  const [only, other] = (await engine.scan({ range: keys.regionStateRange(), limit: 2 })).entries;
  return only === undefined || other !== undefined ? undefined : codec.decodeRegionLocalState(only[1]);
}

export const applyStates: RecordKind<RegionId, ApplyState> = recordKind(
  keys.applyStateKey,
  codec.encodeApplyState,
  codec.decodeApplyState,
);

export const fences: RecordKind<RegionId, Fence> = recordKind(keys.fenceKey, codec.encodeFence, codec.decodeFence);

/** Deletes the log and all records of a replica, except for its region state and its redirects. */
export const wipeReplica = (engine: Engine, region: RegionId): Promise<unknown> =>
  deleteRanges(engine, [keys.regionLocalRange(region)]);

/** Names the staging area from which a region in state `applying` is being installed. */
export const installs: RecordKind<RegionId, InstallRecord> = recordKind(
  keys.snapshotInstallKey,
  encodeInstallRecord,
  decodeInstallRecord,
);

/** Describes a staging area once all of its chunks have arrived. */
export const stagingRecords: RecordKind<number, StagingRecord> = recordKind(
  keys.stagingRecordKey,
  encodeStagingRecord,
  decodeStagingRecord,
);

export type StagedId = readonly [stagingId: number, sequence: number];

export const stagedChunks: RecordKind<StagedId, Uint8Array> = recordKind(
  (id) => keys.stagedChunkKey(...id),
  (payload) => payload,
  (payload) => payload,
);

/** A block takes the place of a chunk, if the engine has `staging`. */
export const stagedBlock = (staging: BlockStaging, id: StagedId, pairs: readonly StoredPair[]): WriteBatch =>
  staging.blockOf(keys.stagedChunkKey(...id), pairs);

export const loadStagedBlock = async (engine: Engine, id: StagedId): Promise<readonly WriteBatch[] | undefined> =>
  engine.staging?.load(keys.stagedChunkKey(...id));

export const discardStagingArea = (stagingId: number, discard: Discard): void => discard(keys.stagingRange(stagingId));

/** Returns the ids of all staging areas in ascending order. */
export async function stagingAreas(engine: Engine): Promise<number[]> {
  const found: number[] = [];
  const endOfArea = (key: Uint8Array): Uint8Array => keys.stagingRange(keys.stagingIdOfKey(key)).end;
  for await (const key of firstKeys({ engine }, keys.stagingRangeFrom(0), endOfArea)) {
    found.push(keys.stagingIdOfKey(key));
  }
  return found;
}

export type RedirectId = readonly [region: RegionId, version: number];

export const redirects: RecordKind<RedirectId, Redirect> = recordKind(
  (id) => keys.redirectKey(...id),
  codec.encodeRedirect,
  codec.decodeRedirect,
);

export const listRedirects = (engine: Engine): AsyncGenerator<[RegionId, Redirect][]> =>
  new Cursor(engine, [keys.redirectRange()]).pages({ limit: PAGE_RECORDS }, ([key, value]) => [
    keys.regionIdOfRedirectKey(key),
    codec.decodeRedirect(value),
  ]);

export const cleanTasks: RecordKind<number, CleanTask> = recordKind(
  keys.pendingCleanKey,
  codec.encodeCleanTask,
  codec.decodeCleanTask,
);

export const listCleanTasks = (engine: Engine): AsyncGenerator<[number, CleanTask][]> =>
  new Cursor(engine, [keys.pendingCleanRange()]).pages({ limit: PAGE_RECORDS }, ([key, value]) => [
    keys.pendingCleanNumber(key),
    codec.decodeCleanTask(value),
  ]);
