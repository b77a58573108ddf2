/**
 * Whether a replica is still wanted. One that hears of no leader asks its fellow replicas, and then the placement service;
 * one that is asked answers from its own descriptor. Only news that are newer than what the replica knows can end it.
 */
import type { PeerMessage } from '../../codec/peer-message.ts';
import { findPeerOnStore, isEpochStale, type Region, type RegionEpoch } from '../../meta/region.ts';
import { validateTarget } from '../merge/validate-target.ts';
import type { Replica } from '../replica.ts';
import { lastKnownRange, onForgotten } from './forgotten.ts';
import { startDestroy } from './life-cycle.ts';
import { askAboutRegion } from './region-owners.ts';
import { endingOf, forgetDoubts } from './state.ts';

/** Regular look at the leader: asks fellow peers, then the placement service, whether this replica still counts. */
export function checkStale(replica: Replica): void {
  const { ctx } = replica;
  const nowMs = ctx.clock.monoMs();
  const { abnormalLeaderMissingMs, maxLeaderMissingMs } = ctx.config;
  // A learner never campaigns and so never forgets a leader: one that is silent for long is as good as none.
  if (replica.lead !== 0 && !replica.isLeader && replica.contacts.heardMs(replica.lead) === undefined) {
    // It may have been heard last before this replica had its first snapshot.
    replica.contacts.noteHeard(replica.lead, nowMs);
  }
  const heardMs = replica.lead === 0 ? undefined : replica.contacts.heardMs(replica.lead);
  const isLed = replica.lead !== 0 && (heardMs === undefined || nowMs - heardMs < abnormalLeaderMissingMs);
  if (
    !replica.isActive ||
    replica.snapshots.installing.type !== 'none' ||
    replica.isLeader ||
    (isLed && replica.isInitialized)
  ) {
    forgetDoubts(replica);
    return;
  }
  const ending = endingOf(replica);
  ending.leaderMissingSinceMs ??= heardMs ?? nowMs;
  const missingMs = nowMs - ending.leaderMissingSinceMs;
  if (missingMs < abnormalLeaderMissingMs || nowMs - ending.lastStaleCheckMs < abnormalLeaderMissingMs) {
    return;
  }
  ending.lastStaleCheckMs = nowMs;
  // A new replica that hears its leader is probably still receiving its snapshot.
  replica.log[isLed ? 'debug' : 'warn'](
    { missingMs: Math.round(missingMs) },
    'no leader for a long time, checking whether this replica is still a member',
  );
  replica.broadcast({ type: 'check-stale-peer' });
  askAboutTarget(replica);
  if (missingMs >= maxLeaderMissingMs) {
    askAboutRegion(ctx, replica.regionId, lastKnownRange(replica)?.range).then(
      (answer) => ctx.router.toReplica(replica.regionId, { type: 'pd-region', ...answer }),
      (error: unknown) => replica.log.warn({ error: String(error) }, 'PD could not be reached'),
    );
  }
}

/**
 * This replica was told that its region has merged into another one, and waits for that one's replica on this store to
 * do it. If that replica never had data and was removed, nobody here is left to learn so: ask in its name.
 */
function askAboutTarget(replica: Replica): void {
  const { meta, storeId, transport } = replica.ctx;
  const merge = meta.heardMerges.latestOf(replica.regionId);
  const expected = merge?.peers.find((one) => one.storeId === storeId);
  if (merge === undefined || expected === undefined || meta.regions.has(merge.targetId)) {
    return;
  }
  for (const to of merge.peers) {
    if (to.storeId !== storeId) {
      transport.send({
        regionId: merge.targetId,
        from: expected,
        to,
        epoch: merge.epoch,
        range: undefined,
        body: { type: 'check-stale-peer' },
      });
    }
  }
}

/** PD's word is final only if it is not older than ours and does not list this replica. */
export function onPdRegion(replica: Replica, region: Region | undefined, owners: readonly Region[]): void {
  if (!replica.isActive || replica.snapshots.installing.type !== 'none' || replica.isLeader) {
    return;
  }
  if (region === undefined) {
    onForgotten(replica, owners);
    return;
  }
  if (isEpochStale(region.epoch, replica.knownEpoch)) {
    return;
  }
  if (!region.peers.some((p) => p.id === replica.peer.id)) {
    startDestroy(replica, false, 'PD does not list this replica');
  }
}

/** "You are not a member any more": believed only if the sender knows a newer epoch and names exactly this replica. */
export function onGc(replica: Replica, epoch: RegionEpoch, target: number): void {
  if (target !== replica.peer.id || !isEpochStale(replica.knownEpoch, epoch)) {
    return;
  }
  // Not at once: entries that are already committed (perhaps a CommitMerge) must reach apply first.
  replica.ctx.router.toReplica(replica.regionId, { type: 'destroy', peerId: replica.peer.id });
}

/** "Your region was merged into `target`." */
export function onGcWithTarget(replica: Replica, target: Region): void {
  const { ctx, regionId } = replica;
  const { meta } = ctx;
  meta.heardMerges.hear(regionId, target);
  const live = meta.regions.get(target.id);
  if (live !== undefined && live.peers.length > 0) {
    if (isEpochStale(target.epoch, live.epoch)) {
      replica.ctx.router.toReplica(regionId, { type: 'destroy', peerId: replica.peer.id });
    }
    return;
  }
  // Both regions are on the same stores when they merge: without a replica of the target here, this one was removed before.
  const isOutside = findPeerOnStore(target, replica.peer.storeId) === undefined;
  if (isOutside || validateTarget(ctx, target).type === 'impossible') {
    replica.ctx.router.toReplica(regionId, { type: 'destroy', peerId: replica.peer.id });
  }
}

/** A fellow peer without a leader asks whether it still counts. */
export function onCheckStalePeer(replica: Replica, message: PeerMessage): void {
  if (!replica.isInitialized) {
    return;
  }
  const { from, epoch } = message;
  if (replica.region.peers.some((p) => p.id === from.id)) {
    replica.send(from, { type: 'check-stale-peer-response', region: replica.region });
    return;
  }
  // An asker with a descriptor can weigh our epoch against its own. An uninitialized one cannot, and we may simply be
  // behind the change that added it: only a leader that is certainly current may send it away.
  const isCertain =
    epoch.version > 0
      ? isEpochStale(epoch, replica.region.epoch)
      : replica.isLeader && replica.node.appliedInTerm() && replica.lease.isValid(replica.ctx.leaseClock.nowMs());
  if (isCertain) {
    replica.send(from, { type: 'gc', mergeTarget: undefined });
  }
}

/** Somebody's newer idea of the membership: go on asking those who are in it. */
export function onCheckStalePeerResponse(replica: Replica, region: Region): void {
  const listed = region.peers.some((p) => p.id === replica.peer.id);
  if (!listed && replica.isInitialized && isEpochStale(replica.region.epoch, region.epoch)) {
    replica.ctx.router.toReplica(replica.regionId, { type: 'destroy', peerId: replica.peer.id });
    return;
  }
  if (listed && (!replica.isInitialized || region.epoch.confVer > replica.region.epoch.confVer)) {
    for (const other of region.peers) {
      if (other.id !== replica.peer.id && replica.findPeer(other.id) === undefined) {
        replica.contacts.remember(other);
        replica.send(other, { type: 'check-stale-peer' });
      }
    }
  }
}
