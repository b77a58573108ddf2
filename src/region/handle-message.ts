/** Messages from other stores to a live replica: which subject they concern. Those of Raft go to the core. */
import type { PeerMessage } from '../codec/peer-message.ts';
import { findPeerOnStore, isEpochStale } from '../meta/region.ts';
import { MsgType } from '../raft/types.ts';
import { onHashReport } from './consistency/compare.ts';
import { onWantRollbackMerge } from './merge/rollback.ts';
import { startDestroy } from './ending/life-cycle.ts';
import { onCheckStalePeer, onCheckStalePeerResponse, onGc, onGcWithTarget } from './ending/still-wanted.ts';
import { onSleep } from './hibernation/hibernation.ts';
import type { Replica } from './replica.ts';
import { attendReload } from './maintenance/duties.ts';
import { giveReadIndex } from './read/read.ts';
import { onCopyProgress } from './snapshot/catch-up.ts';
import { requestWanted } from './snapshot/offer.ts';
import { onSizeReport } from './split/known-size.ts';
import { holdsReadIndex } from './txn/queue.ts';

export function onPeerMessage(replica: Replica, message: PeerMessage): void {
  const { body, from, to, epoch } = message;
  if (!replica.isActive) {
    return;
  }
  if (to.id < replica.peer.id) {
    return;
  }
  if (to.id > replica.peer.id) {
    // A newer incarnation was created here: this one is history. The message is repeated by its sender.
    startDestroy(replica, false, `a message for the newer peer ${to.id} arrived`);
    return;
  }
  switch (body.type) {
    case 'gc':
      if (body.mergeTarget === undefined) {
        onGc(replica, epoch, to.id);
      } else {
        onGcWithTarget(replica, body.mergeTarget);
      }
      return;
    case 'check-stale-peer':
      onCheckStalePeer(replica, message);
      return;
    case 'check-stale-peer-response':
      onCheckStalePeerResponse(replica, body.region);
      return;
    case 'want-rollback-merge':
      onWantRollbackMerge(replica, from.id, body.commit);
      return;
    case 'sleep':
      onSleep(replica, from, body);
      return;
    case 'pulse':
    case 'pd-reach':
    case 'freshness-request':
    case 'freshness-reply':
    case 'replica-reads':
    case 'wake-up':
      return;
    case 'hash-report':
      onHashReport(replica, from.id, body.index, body.hash, body.read);
      attendReload(replica);
      return;
    case 'size-report':
      onSizeReport(replica, message, body);
      return;
    case 'copy-progress':
      onCopyProgress(replica, from, body);
      return;
    case 'raft':
      break;
  }
  const raftMessage = body.message;
  if (raftMessage.type === MsgType.Snap) {
    replica.log.warn({}, 'a snapshot message arrived outside the snapshot stream');
    return;
  }
  if (
    replica.isInitialized &&
    epoch.version > 0 &&
    isEpochStale(epoch, replica.region.epoch) &&
    isOutsider(replica, message)
  ) {
    // The sender was removed and does not know it.
    replica.send(from, { type: 'gc', mergeTarget: undefined });
    return;
  }
  if (!replica.isInitialized) {
    replica.contacts.hear(message);
    replica.contacts.noteHeard(from.id, replica.ctx.clock.monoMs());
  } else if (replica.region.peers.some((p) => p.id === from.id)) {
    replica.contacts.noteHeard(from.id, replica.ctx.clock.monoMs());
  } else {
    replica.contacts.remember(from);
  }
  if (
    replica.snapshots.installing.type !== 'none' &&
    raftMessage.type !== MsgType.Heartbeat &&
    raftMessage.type !== MsgType.App
  ) {
    return;
  }
  if (raftMessage.type === MsgType.ReadIndex) {
    replica.ctx.meta.lastCommits.noteOvertaking(replica.regionId, replica.ctx.clock);
  }
  if (replica.isLeader && holdsReadIndex(replica, raftMessage)) {
    return;
  }
  const isQuestion = raftMessage.type === MsgType.ReadIndex && replica.isLeader;
  const result = isQuestion ? giveReadIndex(replica, raftMessage) : replica.node.step(raftMessage);
  if (result.type !== 'ok') {
    replica.log.debug({ type: raftMessage.type, result: JSON.stringify(result) }, 'raft message refused');
  }
  if (raftMessage.reject && replica.isLeader) {
    // A rejection that calls for a snapshot produces no Ready, so the request would wait for the next heartbeat.
    requestWanted(replica);
  }
}

/** Whether a message comes from a store that has no peer in this region and is not campaigning knowledge we lack. */
function isOutsider(replica: Replica, message: PeerMessage): boolean {
  return findPeerOnStore(replica.region, message.from.storeId) === undefined;
}
