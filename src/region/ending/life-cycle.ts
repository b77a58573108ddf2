/**
 * The end of a replica, and how one that nobody talks to finds out that it is no longer wanted. Read this file first.
 *
 * ```text
 *  fellow replica, placement        replica                            its applier        disk
 *   │ ── gc: you are no member ────▶ │ active                              │               │
 *   │                               │ removing ── destroy ───────────────▶│               │
 *   │                               │ ◀─────────────── apply-destroyed ── ✝               │
 *   │                               │ destroying, once nothing of it is being written     │
 *   │                               │ ── one batch: tombstone, no log, no promises ──────▶│
 *   │                               │ ◀──────────────────────────── destroyed-on-disk ── │
 *   │                               ✝ dead; its range is cleaned (clean-range.ts)
 *
 *   │ ◀── check-stale-peer ──────── │ without a leader for long: do I still count? (still-wanted.ts)
 *   │ ── gc, or who is a member ───▶│
 *   │ ◀── the region, please ────── │ still without one: asks the placement service (region-owners.ts)
 *   │ ── pd-region ────────────────▶│ not listed there: ends. Region unknown there: forgotten.ts
 * ```
 *
 * A source of a merge is `merging-away` between active and removing: its applier has stopped or is about to, and its data
 * stay, because they are the target's.
 */
import { assert } from '../../base/assert.ts';
import { buriedRegion } from '../../meta/region.ts';
import { deleteEntries, raftStates } from '../../storage/raft-log.ts';
import { applyStates, fences, putRegion } from '../../storage/region-records.ts';
import { epochNotMatch, regionNotFound } from '../refusal.ts';
import { stopCheckingMerge } from '../merge/notices.ts';
import { putRemoval } from '../redirect/records.ts';
import { failEverything } from './fail-everything.ts';
import { dropAccepted, dropGenerated } from '../snapshot/notices.ts';
import type { Replica } from '../replica.ts';
import { endingOf } from './state.ts';

/**
 * Starts the destruction. `keepData` when the range now belongs to another region (merge); then also the range index
 * is not touched, because the target has rewritten it.
 */
export function startDestroy(replica: Replica, keepData: boolean, reason: string): void {
  const ending = endingOf(replica);
  if (ending.life.type !== 'active' && ending.life.type !== 'merging-away') {
    return;
  }
  if (replica.snapshots.installing.type === 'persisting' || replica.snapshots.installing.type === 'installing') {
    ending.isDueAfterInstall = true;
    return;
  }
  if (replica.ctx.meta.arrivals.hasDying(replica.regionId)) {
    // Sources are waiting for this peer's snapshot; the accepted snapshot must be decided first.
    ending.isDueAfterInstall = true;
    return;
  }
  replica.log.info({ reason, keepData }, 'destroying the replica');
  const applyAlreadyGone = ending.life.type === 'merging-away' ? !hasApply(replica) : !replica.isInitialized;
  ending.life = { type: 'removing', keepData, applyStopped: applyAlreadyGone };
  dropAccepted(replica);
  if (
    !applyAlreadyGone &&
    !replica.ctx.router.toApply(replica.regionId, { type: 'destroy', mergeFromSnapshot: false })
  ) {
    ending.life = { type: 'removing', keepData, applyStopped: true };
  }
  continueDestroy(replica);
}

/** A snapshot is in place: an end that had to wait for it begins. */
export function endAfterInstall(replica: Replica): void {
  const ending = endingOf(replica);
  if (ending.isDueAfterInstall) {
    ending.isDueAfterInstall = false;
    startDestroy(replica, false, 'the replica was removed while a snapshot was being installed');
  }
}

function hasApply(replica: Replica): boolean {
  return replica.ctx.router.hasApply(replica.regionId);
}

/** The applier is gone. */
export function onApplyDestroyed(replica: Replica): void {
  const ending = endingOf(replica);
  if (ending.life.type === 'removing') {
    ending.life = { ...ending.life, applyStopped: true };
    continueDestroy(replica);
  }
}

/** Writes the tombstone as soon as nothing of this peer is in flight any more. */
export function continueDestroy(replica: Replica): void {
  const { ctx, regionId } = replica;
  const ending = endingOf(replica);
  const { life } = ending;
  if (life.type !== 'removing' || !life.applyStopped || replica.driver.isWriting) {
    return;
  }
  assert(!ctx.meta.arrivals.hasDying(regionId), 'destroying a peer that owns an atomic snapshot', { regionId });
  ctx.meta.arrivals.forget(regionId);
  if (!replica.isInitialized) {
    const known = ctx.meta.regions.get(regionId);
    if (known !== undefined && known.peers.length > 0) {
      // A split created the initialized region under this id; this FSM was replaced and owns nothing any more.
      ending.life = { type: 'dead' };
      return;
    }
    const pending = ctx.claims.of(regionId);
    if (pending !== undefined && pending.peerId === replica.peer.id && pending.isSplitting) {
      ending.life = { type: 'dead' };
      finish(replica, life.keepData);
      return;
    }
  }
  if (!replica.isInitialized) {
    // Until the tombstone is visible on disk, a split must find the slot taken by somebody it may not replace.
    ctx.claims.forTombstone(regionId);
  }
  const batch = ctx.engine.createBatch();
  const region = buriedRegion(replica.region, replica.peer);
  if (!life.keepData) {
    // Otherwise the batch that took the data in has left a tombstone that names the merge.
    putRegion(batch, { state: 'tombstone', region, mergeState: undefined });
  }
  raftStates.delete(batch, regionId);
  if (replica.isInitialized && !life.keepData) {
    putRemoval(batch, replica.region, replica.leaderPeer());
    ctx.meta.redirects.removed(replica.region, replica.leaderPeer(), ctx.clock.monoMs());
  }
  applyStates.delete(batch, regionId);
  fences.delete(batch, regionId);
  const { storage } = replica;
  deleteEntries(batch, regionId, Math.min(replica.progress.storedFrom, storage.firstIndex()), storage.lastIndex());
  ctx.engine.garbage?.logTruncated(regionId, storage.firstIndex(), storage.lastIndex(), storage.logSize.bytes);
  const cleanTask =
    life.keepData || !replica.isInitialized ? undefined : ctx.workers.addCleanTask(batch, replica.region.range);
  ending.life = { type: 'destroying', keepData: life.keepData };
  const { peer: me } = replica;
  ctx.write(batch, () => {
    // A crash before this point repeats nothing: the tombstone and the clean task are in one batch.
    ctx.router.toReplica(regionId, { type: 'destroyed-on-disk', peerId: me.id });
    if (cleanTask !== undefined) {
      ctx.workers.startCleaning(cleanTask);
    }
  });
}

/** The tombstone is durable. */
export function onDestroyedOnDisk(replica: Replica, peerId: number): void {
  const ending = endingOf(replica);
  if (ending.life.type !== 'destroying' || replica.peer.id !== peerId) {
    return;
  }
  const { keepData } = ending.life;
  ending.life = { type: 'dead' };
  finish(replica, keepData);
}

function finish(replica: Replica, keepData: boolean): void {
  const { ctx, regionId } = replica;
  const { meta } = ctx;
  const redirect = keepData ? meta.mergedInto(regionId) : undefined;
  failEverything(replica, redirect === undefined ? regionNotFound(regionId) : epochNotMatch([redirect]));
  if (!keepData && replica.isInitialized && meta.hasRange(replica.region)) {
    meta.removeRange(replica.region);
  }
  const known = meta.regions.get(regionId);
  if (known !== undefined && (!keepData || known === replica.region || known.peers.length === 0)) {
    meta.regions.delete(regionId);
  }
  meta.heardMerges.forget(regionId);
  // Whoever waits for its changes has to ask elsewhere.
  meta.feeds.wake(regionId);
  meta.summaries.forget(regionId);
  meta.lastCommits.forget(regionId);
  meta.plainExpiries.forget(regionId);
  const dying = meta.arrivals.ended(regionId);
  assert(dying?.wasBound !== true, 'a source of an atomic snapshot destroyed itself alone', { regionId });
  for (const target of dying?.waiting ?? []) {
    ctx.router.wake(target);
  }
  const pending = ctx.claims.of(regionId);
  if (pending !== undefined && (pending.peerId === replica.peer.id || pending.peerId === 0) && !pending.isSplitting) {
    ctx.claims.release(regionId);
  }
  dropGenerated(replica);
  stopCheckingMerge(replica);
  ctx.router.closeReplica(regionId, replica.peer.id);
  replica.log.info({ keepData }, 'replica destroyed');
}
