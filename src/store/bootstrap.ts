/**
 * First start of a store: its identity record, and the first region of a cluster, written before the placement
 * service is told about it. A crash in between leaves a prepared region that a retry either confirms
 * or clears.
 */
import { AppError } from '../base/app-error.ts';
import { FULL_RANGE } from '../base/key-range.ts';
import type { PeerId, RegionId, StoreId } from '../base/ids.ts';
import type { StoreIdent } from '../codec/store-record.ts';
import type { Engine } from '../env/engine.ts';
import { INITIAL_EPOCH, type Region } from '../meta/region.ts';
import { initialApplyState, initialRaftState } from '../region/log/storage.ts';
import { raftStates } from '../storage/raft-log.ts';
import { applyStates, putNormal, regionStates, storeIdent, storeStarts } from '../storage/region-records.ts';

/** Writes the identity of a new store. */
export async function bootstrapStore(engine: Engine, ident: StoreIdent): Promise<void> {
  const batch = engine.createBatch();
  storeIdent.put(batch, undefined, ident);
  await engine.write(batch);
}

/** Undefined for a directory in which no store was set up yet. */
export const readStoreIdent = (engine: Engine): Promise<StoreIdent | undefined> => storeIdent.load(engine);

export const readStarts = async (engine: Engine): Promise<number> => (await storeStarts.load(engine)) ?? 0;

/**
 * Counts a start, durably and before any replica moves. The placement service remembers the largest count of each
 * store: a disk that comes back as it was before an earlier start is told by its smaller count. Call it right before
 * the announcement: starts that fail for other reasons must not let such a disk catch up.
 * @returns how often the store has started, this time included
 */
export async function countStart(engine: Engine): Promise<number> {
  const starts = (await readStarts(engine)) + 1;
  const batch = engine.createBatch();
  storeStarts.put(batch, undefined, starts);
  await engine.write(batch);
  return starts;
}

/** The disk of the store shows an older state than one it has been running with. */
export class StoreRolledBackError extends AppError {
  constructor(storeId: number, reason: string) {
    super('StoreRolledBack', `store ${storeId} must not start: ${reason}`, {
      hint: 'an old copy of its disk was restored, so it has lost votes and acknowledged writes: move the directory aside, remove the store from the cluster and start an empty one',
      details: { storeId },
    });
  }
}

/** The region of a new cluster: the whole key space, one voter. */
export const firstRegion = (region: RegionId, peer: PeerId, store: StoreId): Region => ({
  id: region,
  range: FULL_RANGE,
  epoch: INITIAL_EPOCH,
  peers: [{ id: peer, storeId: store, role: 'voter' }],
});

/** Writes the first region durably; it serves nothing before the placement service accepted it. */
export async function prepareFirstRegion(engine: Engine, region: Region): Promise<void> {
  const [peer] = region.peers;
  const batch = engine.createBatch();
  putNormal(batch, region);
  applyStates.put(batch, region.id, initialApplyState());
  raftStates.put(batch, region.id, initialRaftState(peer?.id ?? 0, undefined));
  await engine.write(batch);
}

/** Drops a prepared first region because another store bootstrapped the cluster. */
export async function clearFirstRegion(engine: Engine, region: RegionId): Promise<void> {
  const batch = engine.createBatch();
  regionStates.delete(batch, region);
  applyStates.delete(batch, region);
  raftStates.delete(batch, region);
  await engine.write(batch);
}
