/**
 * Accepting and finishing a snapshot from the leader, including the removal of regions that
 * were merged into this one while this store was away.
 */
import { revisionMs } from '../../meta/revision.ts';
import { assert } from '../../base/assert.ts';
import type { RegionId } from '../../base/ids.ts';
import type { PeerMessage } from '../../codec/peer-message.ts';
import { decodeSnapshotDescriptor } from '../../codec/snapshot-record.ts';
import { regionsEqual, type Region, type RegionEpoch } from '../../meta/region.ts';
import type { Message } from '../../raft/types.ts';
import type { StoreContext } from '../context.ts';
import type { StagedSnapshot } from '../messages.ts';
import { endAfterInstall } from '../ending/life-cycle.ts';
import { liftFence } from '../consistency/fence.ts';
import { onSnapshotReplacedSource } from '../merge/notices.ts';
import type { Replica } from '../replica.ts';
import { adoptSnapshotSize } from '../split/known-size.ts';
import { reportInstalled } from './catch-up.ts';
import { stagedFor } from './install.ts';
import { snapshotsOf } from './state.ts';

export interface SourceVerdict {
  readonly canDestroy: boolean;
  /** The source was merged into exactly the target incarnation in question. */
  readonly mergedIntoMe: boolean;
}

/** Whether a source may go because a snapshot (or creation) of `target` at `epoch` already contains it. */
export function maybeDestroySource(
  ctx: StoreContext,
  target: RegionId,
  targetPeerId: number,
  source: RegionId,
  epoch: RegionEpoch,
): SourceVerdict {
  const record = ctx.meta.heardMerges.of(source, target);
  if (record === undefined || epoch.version <= record.epoch.version) {
    return { canDestroy: false, mergedIntoMe: false };
  }
  const peer = record.peers.find((p) => p.storeId === ctx.storeId);
  return { canDestroy: true, mergedIntoMe: peer?.id === targetPeerId };
}

/**
 * A long transfer outlasts the leadership of its sender. A snapshot holds only committed entries, which every later leader has
 * too, so the present leader could have sent the same one.
 */
function asFromPresentLeader({ node, ctx }: Replica, message: Message, staged: StagedSnapshot): Message {
  const hasOtherLeader = message.term < node.term && node.lead !== 0 && node.lead !== message.to;
  return hasOtherLeader && staged.sizeBytes > ctx.config.regionMaxSizeBytes
    ? { ...message, term: node.term, from: node.lead }
    : message;
}

/** Decides about a received snapshot; false means it was dropped (Raft will send another). */
export function acceptSnapshot(replica: Replica, message: PeerMessage, staged: StagedSnapshot): boolean {
  const { ctx, regionId } = replica;
  const { meta } = ctx;
  const drop = (reason: string): false => {
    replica.log.info({ reason }, 'snapshot dropped');
    ctx.workers.discardStaged(staged.stagingId);
    return false;
  };
  if (message.body.type !== 'raft' || message.body.message.snapshot === null) {
    return drop('not a snapshot message');
  }
  const raftMessage = message.body.message;
  const { snapshot } = raftMessage;
  assert(snapshot !== null, 'snapshot vanished');
  const { region } = decodeSnapshotDescriptor(snapshot.data);
  if (!replica.isActive || replica.snapshots.installing.type !== 'none') {
    return drop('the replica is busy');
  }
  if (!region.peers.some((p) => p.id === replica.peer.id)) {
    return drop('this replica is not a member in the snapshot');
  }
  const known = meta.regions.get(regionId);
  if (known === undefined || !regionsEqual(known, replica.region)) {
    assert(!replica.isInitialized, 'the region map disagrees with its peer', { regionId });
    return drop('this replica was replaced by a split');
  }
  if (!replica.isInitialized && ctx.claims.of(regionId)?.isSplitting === true) {
    return drop('a split is creating this replica');
  }
  if (meta.arrivals.hasDying(regionId)) {
    return drop('another snapshot is waiting for its sources');
  }
  const occupant = meta.arrivals.occupant(region.range, regionId);
  if (occupant !== undefined) {
    return drop(`a snapshot of region ${occupant} occupies the range`);
  }
  if (ctx.workers.isCleaning(region.range)) {
    return drop('the range is still being cleaned');
  }
  const ready =
    replica.snapshots.generating.type !== 'waiting' &&
    replica.progress.handedTo === replica.appliedIndex &&
    replica.node.committed === replica.progress.handedTo;
  const sources: { readonly region: Region; readonly mergedIntoMe: boolean }[] = [];
  let blocked: string | undefined;
  for (const other of meta.overlapping(region.range)) {
    if (other.id === regionId) {
      continue;
    }
    if (ctx.workers.isInstalling(other.id)) {
      // It learned that it is merged while its own data were on their way here: those come first.
      blocked = `region ${other.id} is installing a snapshot in the range`;
      continue;
    }
    if (meta.arrivals.isDying(other.id)) {
      // Several regions may share the range of one that was forgotten; it can go along with only one of them.
      blocked = `region ${other.id} is leaving with another snapshot`;
      continue;
    }
    const { canDestroy, mergedIntoMe } = maybeDestroySource(ctx, regionId, replica.peer.id, other.id, region.epoch);
    if (ready && canDestroy) {
      sources.push({ region: other, mergedIntoMe });
      continue;
    }
    blocked = `region ${other.id} occupies the range`;
    if (!canDestroy && region.epoch.version > other.epoch.version) {
      ctx.router.toReplica(other.id, { type: 'region-overlapped' });
    }
  }
  if (blocked !== undefined) {
    return drop(blocked);
  }
  const before = replica.node.pendingSnapshotIndex;
  const result = replica.node.step(asFromPresentLeader(replica, raftMessage, staged));
  if (result.type !== 'ok' || replica.node.pendingSnapshotIndex === before || replica.node.pendingSnapshotIndex === 0) {
    return drop('Raft did not need it');
  }
  meta.arrivals.accept(region);
  snapshotsOf(replica).installing = { type: 'accepted', region, staged };
  if (!replica.isInitialized) {
    // A region that dies with this snapshot may still have a split in its queue that gives birth to this very replica.
    ctx.claims.forSnapshot(regionId, replica.peer.id);
  }
  for (const { region: source, mergedIntoMe } of sources) {
    meta.arrivals.dieWith(regionId, source.id, mergedIntoMe);
    const sent = ctx.router.toReplica(source.id, {
      type: 'merge-result',
      targetRegionId: regionId,
      targetPeer: replica.peer,
      kind: mergedIntoMe ? 'target-snapshot-step1' : 'stale',
    });
    if (!sent) {
      assert(!mergedIntoMe, 'the source of an atomic snapshot has no replica', { source: source.id });
      meta.arrivals.ended(source.id);
    }
  }
  return true;
}

/** The batch that makes this region `applying` (and its sources tombstones) is durable. */
export function onSnapshotPersisted(replica: Replica): void {
  const { installing } = replica.snapshots;
  assert(installing.type === 'persisting', 'snapshot persisted out of turn');
  const { region, staged, oldRegion, former, cleanTasks } = installing;
  const { ctx, regionId } = replica;
  const { meta } = ctx;
  for (const source of meta.arrivals.takeDead(regionId)) {
    const dead = meta.regions.get(source);
    assert(dead !== undefined, 'a source of an atomic snapshot is gone', { source });
    meta.removeRange(dead);
    meta.regions.delete(source);
    meta.mergedAway.set(source, regionId);
    ctx.router.toReplica(source, {
      type: 'merge-result',
      targetRegionId: regionId,
      targetPeer: replica.peer,
      kind: 'target-snapshot-step2',
    });
  }
  if (oldRegion.peers.length > 0) {
    meta.removeRange(oldRegion);
  }
  for (const before of former) {
    meta.redirects.changed(before, regionId, ctx.clock.monoMs());
  }
  meta.arrivals.forget(regionId);
  meta.regions.set(regionId, region);
  meta.insertRange(region);
  ctx.claims.release(regionId);
  snapshotsOf(replica).installing = { type: 'installing', region, staged };
  onSnapshotReplacedSource(replica);
  for (const task of cleanTasks) {
    ctx.workers.startCleaning(task);
  }
  ctx.workers.installSnapshot(region, replica.peer.id, staged);
}

/** The store stopped between the two: the installation goes on from what is staged. */
export function resumeInstall(replica: Replica): void {
  const { ctx, region, regionId } = replica;
  const staged = stagedFor(ctx.engine, regionId);
  assert(staged !== undefined, 'a region is installing a snapshot that is not staged', { region: regionId });
  snapshotsOf(replica).installing = { type: 'installing', region, staged };
  ctx.workers.installSnapshot(region, replica.peer.id, staged);
}

/** The data is in place and the region is `normal` on disk. */
export function onSnapshotInstalled(replica: Replica, sizeBytes: number, keys: number): void {
  assert(replica.snapshots.installing.type === 'installing', 'snapshot installed out of turn');
  snapshotsOf(replica).installing = { type: 'none' };
  adoptSnapshotSize(replica, sizeBytes, keys);
  replica.ctx.recentWrites.noteSnapshot(replica.region.range);
  const lastWriteMs = revisionMs(replica.storage.applyState.maxRevision);
  replica.ctx.meta.lastCommits.noteLoaded(replica.regionId, replica.ctx.clock.monoMs(), lastWriteMs);
  replica.ctx.meta.plainExpiries.noteLoaded(replica.region, lastWriteMs);
  replica.log.info({ index: replica.appliedIndex, keys }, 'snapshot installed');
  liftFence(replica);
  replica.ctx.router.registerApply({
    peerId: replica.peer.id,
    region: replica.region,
    applyState: replica.storage.applyState,
    isMerging: false,
  });
  reportInstalled(replica);
  endAfterInstall(replica);
}
