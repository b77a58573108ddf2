/** The log batch with which a snapshot takes the place of what a replica was. */
import { assert } from '../../base/assert.ts';
import { equalBytes } from '../../base/bytes.ts';
import { regionId } from '../../base/ids.ts';
import { subtractRange } from '../../base/key-range.ts';
import { decodeSnapshotDescriptor } from '../../codec/snapshot-record.ts';
import type { MergeState } from '../../codec/store-record.ts';
import type { WriteBatch } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import { NO_REVISION } from '../../meta/revision.ts';
import type { Entry, HardState, Snapshot } from '../../raft/types.ts';
import { deleteEntries, raftStates } from '../../storage/raft-log.ts';
import { applyStates, putRegion, regionStates } from '../../storage/region-records.ts';
import { putRedirect } from '../redirect/records.ts';
import { beforePrepare } from '../merge/descriptors.ts';
import type { Replica } from '../replica.ts';
import { snapshotsOf } from './state.ts';
import { clearFreshness } from '../freshness/freshness.ts';

/** Whether the core's readies must wait until a snapshot has found its place. */
export function isSnapshotInTheWay(replica: Replica): boolean {
  const { installing, generating } = replica.snapshots;
  if (installing.type !== 'accepted') {
    return installing.type !== 'none';
  }
  // A snapshot replaces the state machine: everything handed to apply must be applied, everything written durable, and
  // the apply FSM of every source region that dies with it stopped.
  if (replica.progress.handedTo !== replica.appliedIndex || generating.type === 'waiting' || !replica.driver.isIdle) {
    return true;
  }
  return replica.ctx.meta.arrivals.isWaiting(replica.regionId);
}

/**
 * An accepted snapshot: everything the replica was is replaced, and the sources that die with it become tombstones in
 * the same batch. A crash before this batch leaves everything as it was; after it, the installation is resumed. `entries`
 * came behind the snapshot; their acknowledgement leaves with the same batch.
 */
export function replaceBySnapshot(
  replica: Replica,
  batch: WriteBatch,
  snapshot: Snapshot,
  hardState: HardState | null,
  entries: readonly Entry[],
): void {
  const { installing } = replica.snapshots;
  assert(installing.type === 'accepted', 'a snapshot that was not accepted reached persistence');
  const { region, staged } = installing;
  const { index, term } = snapshot.metadata;
  const { region: described, maxRevision } = decodeSnapshotDescriptor(snapshot.data);
  assert(
    described.id === region.id && equalBytes(described.range.start, region.range.start),
    'the accepted snapshot is not the one Raft took',
  );
  assert(
    replica.progress.handedTo === replica.appliedIndex && index >= replica.appliedIndex,
    'a snapshot replaces entries that are newer or still being applied',
    { region: region.id, index, applied: replica.appliedIndex, handedTo: replica.progress.handedTo },
  );
  assert(!replica.ctx.meta.arrivals.isWaiting(replica.regionId), 'a snapshot replaces a source that still applies', {
    region: region.id,
  });
  const oldRegion = replica.region;
  const old = replica.storage;
  deleteEntries(batch, replica.regionId, old.firstIndex(), old.lastIndex());
  const promises = hardState ?? { term: old.raftState.term, vote: old.raftState.vote, commit: index };
  replica.ctx.engine.garbage?.logTruncated(replica.regionId, old.firstIndex(), old.lastIndex(), old.logSize.bytes);
  old.resetTo(region, { index, term, maxRevision }, promises);
  replica.region = region;
  old.putRaftState(batch);
  applyStates.put(batch, replica.regionId, old.applyState);
  putRegion(batch, { state: 'applying', region, mergeState: undefined });
  replica.ctx.workers.recordInstall(batch, region, staged);
  const cleanTasks = giveUpOutside(replica, oldRegion, region, batch);
  const former = formerSelves(replica, oldRegion, region);
  for (const before of former) {
    putRedirect(batch, before, replica.regionId);
  }
  for (const source of replica.ctx.meta.arrivals.dyingWith(replica.regionId)) {
    const dead = replica.ctx.meta.regions.get(source);
    assert(dead !== undefined, 'a source of an atomic snapshot is gone', { source });
    const mergeState = mergeOf(replica, dead, region);
    putRegion(batch, { state: 'tombstone', region: dead, mergeState });
    raftStates.delete(batch, regionId(source));
    applyStates.delete(batch, regionId(source));
  }
  // What was proposed here in the range the snapshot covers may or may not be part of it.
  for (const proposal of replica.proposals.takeUpTo(index, 0)) {
    proposal.complete({ type: 'region-removed' });
  }
  replica.progress.restartBehind(index);
  clearFreshness(replica);
  snapshotsOf(replica).installing = { type: 'persisting', region, staged, oldRegion, former, cleanTasks };
  if (entries.length > 0) {
    replica.storage.append(batch, entries, null);
  }
}

/**
 * What the tombstone of a source says that goes with a snapshot of its target. Who asks it later learns of the merge. Without
 * the index of PrepareMerge, which this store may have missed, its members are those that this store knew.
 */
function mergeOf({ ctx: { engine, meta } }: Replica, source: Region, target: Region): MergeState | undefined {
  const told = meta.heardMerges.of(source.id, target.id);
  const own = regionStates.read(engine, source.id)?.mergeState;
  const attempt = own?.target.id === target.id ? own : { minIndex: 0, commit: 0, maxRevision: NO_REVISION };
  return told === undefined
    ? undefined
    : { ...attempt, target: { id: target.id, range: target.range, epoch: told.epoch, peers: told.peers } };
}

/**
 * What the old descriptor and the sources that go with the snapshot hold outside the new range belongs to nobody here
 * any more: the region was split behind what this store has seen. Noted in the batch that gives the ranges up, so that
 * no crash leaves the data behind; answers the tasks to start once it is durable.
 */
function giveUpOutside(replica: Replica, oldRegion: Region, region: Region, batch: WriteBatch): number[] {
  const { meta, workers } = replica.ctx;
  const left = oldRegion.peers.length === 0 ? [] : [oldRegion.range];
  for (const source of meta.arrivals.dyingWith(replica.regionId)) {
    const dead = meta.regions.get(source);
    assert(dead !== undefined, 'a source of an atomic snapshot is gone', { source });
    left.push(dead.range);
  }
  return left.flatMap((range) => subtractRange(range, region.range)).map((piece) => workers.addCleanTask(batch, piece));
}

/**
 * What clients may still believe of the keys that a snapshot brings: its region and the sources that go with it, as
 * this store knew them. Versions in between, which it missed, are unknown here; other stores have records of them.
 */
function formerSelves(replica: Replica, oldRegion: Region, region: Region): Region[] {
  const { engine, meta } = replica.ctx;
  const former: Region[] = [];
  if (oldRegion.peers.length > 0 && oldRegion.epoch.version !== region.epoch.version) {
    former.push(oldRegion, ...(replica.merge.pending === undefined ? [] : [beforePrepare(oldRegion)]));
  }
  for (const source of meta.arrivals.dyingWith(replica.regionId)) {
    const dead = meta.regions.get(source);
    assert(dead !== undefined, 'a source of an atomic snapshot is gone', { source });
    const isMerging = regionStates.read(engine, dead.id)?.state === 'merging';
    former.push(dead, ...(isMerging ? [beforePrepare(dead)] : []));
  }
  return former;
}
