/**
 * The peer FSM of one region: it receives messages and produces effects through the context. Its state is the `Replica`, and
 * the decisions are made in the folder of each subject. A round calls `handle` for each message, and then `endRound`.
 */
import { unreachable } from '../base/assert.ts';
import type { WriteBatch } from '../env/engine.ts';
import { lookAtSize, onMeasured } from './split/measure.ts';
import { onSplitIds } from './split/propose.ts';
import { attendHistory, onHistoryListed } from './changes/retention.ts';
import { onHashProgress, tickConsistencyCheck } from './consistency/compare.ts';
import { onCatchUpLogs } from './merge/catch-up.ts';
import { onMergeResult, onSourceApplyStopped, proposeCommitMerge } from './merge/commit.ts';
import { checkMerge, resumeMerge } from './merge/schedule.ts';
import { isBiased } from './bias.ts';
import type { ReplicaMsg } from './messages.ts';
import { fence, leaveLead } from './consistency/fence.ts';
import { onAdmin } from './admin-request.ts';
import { onApplied } from './handle-applied.ts';
import { onPeerMessage } from './handle-message.ts';
import { collectReady, mustWait, onPersisted } from './handle-ready.ts';
import { continueDestroy, onApplyDestroyed, onDestroyedOnDisk, startDestroy } from './ending/life-cycle.ts';
import { checkStale, onPdRegion } from './ending/still-wanted.ts';
import { afterMessages, beforeMessage, onTicks } from './hibernation/hibernation.ts';
import { attendMaintenance } from './maintenance/duties.ts';
import { maybeCompactLog } from './log/compaction.ts';
import { answerForgotten } from './proposals.ts';
import { retryHeld } from './retry-held.ts';
import { replaceLostLeader, stepDownIfCutOff } from './role.ts';
import { addWrite, proposeBatch } from './write/propose.ts';
import type { Replica } from './replica.ts';
import { addRead, giveReadIndex, renewWithHeartbeat, repeatReadIndex, sendReadIndex, serveReads } from './read/read.ts';
import { noteRefusal, onReportTick, reportCopiesIfDue, reportIfDue } from './report/heartbeat.ts';
import { reportProgress } from './snapshot/catch-up.ts';
import { confirmInstallations, onSnapshotGenerated, onTransferEnded } from './snapshot/offer.ts';
import { acceptSnapshot, onSnapshotInstalled, onSnapshotPersisted } from './snapshot/accept.ts';
import { advanceQueue, expireFetch, onFetchFailed, onTimestamps } from './txn/release.ts';

export class PeerFsm {
  readonly replica: Replica;

  constructor(replica: Replica) {
    this.replica = replica;
  }

  get isDead(): boolean {
    return this.replica.ending.life.type === 'dead';
  }

  handle(msg: ReplicaMsg): void {
    const { replica: peer } = this;
    beforeMessage(peer, msg);
    switch (msg.type) {
      case 'peer-message':
        onPeerMessage(peer, msg.message);
        return;
      case 'write':
        addWrite(peer, msg.request, false);
        return;
      case 'read':
        addRead(peer, msg.request, false);
        return;
      case 'admin':
        onAdmin(peer, msg.request);
        return;
      case 'timestamps':
        onTimestamps(peer, msg);
        return;
      case 'read-index':
        if (peer.isActive && peer.isLeader) {
          giveReadIndex(peer, msg.message);
        }
        return;
      case 'timestamps-failed':
        onFetchFailed(peer, msg.fetch, msg.failure);
        return;
      case 'propose-commit-merge':
        proposeCommitMerge(peer, msg.expectedEpoch, msg.targetPeerId, msg.command);
        return;
      case 'raft-tick':
        if (peer.isActive && !onTicks(peer, msg.ticks)) {
          renewWithHeartbeat(peer, msg.ticks);
          peer.node.advanceTicks(msg.ticks);
          stepDownIfCutOff(peer);
          expireFetch(peer);
          retryHeld(peer);
          repeatReadIndex(peer);
          serveReads(peer);
        }
        return;
      case 'check-merge':
        checkMerge(peer);
        return;
      case 'maintenance-tick':
        if (msg.isLogOld === true) {
          maybeCompactLog(peer, true);
        } else {
          maintain(peer);
        }
        return;
      case 'pd-heartbeat-tick':
        onReportTick(peer);
        return;
      case 'split-check-tick':
        if (msg.collectedBytes === undefined) {
          lookAtSize(peer);
        } else {
          peer.size.noteCollected(msg.collectedBytes);
        }
        return;
      case 'persisted':
        if (msg.peerId === peer.peer.id) {
          const snapshot = onPersisted(peer, msg.readyNumber);
          if (snapshot !== null) {
            onSnapshotPersisted(peer);
          }
          continueDestroy(peer);
        }
        return;
      case 'records-read':
        return;
      case 'applied':
        onApplied(peer, msg.result);
        return;
      case 'apply-destroyed':
        if (msg.peerId === peer.peer.id) {
          if (msg.mergeFromSnapshot) {
            onSourceApplyStopped(peer);
          } else {
            onApplyDestroyed(peer);
          }
        }
        return;
      case 'catch-up-logs':
        onCatchUpLogs(peer, msg.request);
        return;
      case 'merge-result':
        onMergeResult(peer, msg.targetRegionId, msg.targetPeer, msg.kind);
        return;
      case 'region-overlapped':
        onOverlapped(peer);
        return;
      case 'destroy':
        if (msg.peerId === peer.peer.id && peer.isActive) {
          startDestroy(peer, false, 'it is no longer a member');
        }
        return;
      case 'destroyed-on-disk':
        onDestroyedOnDisk(peer, msg.peerId);
        return;
      case 'snapshot-generated':
        onSnapshotGenerated(peer, msg.requestId, msg.snapshot);
        return;
      case 'snapshot-sent':
        if (peer.isActive) {
          onTransferEnded(peer, msg.toPeer, msg.index, msg.ok);
        }
        return;
      case 'snapshot-received':
        if (msg.message.to.id === peer.peer.id) {
          acceptSnapshot(peer, msg.message, msg.staged);
        } else {
          peer.ctx.workers.discardStaged(msg.staged.stagingId);
          onPeerMessage(peer, { ...msg.message, body: { type: 'wake-up' } });
        }
        return;
      case 'snapshot-installed':
        if (msg.peerId === peer.peer.id) {
          onSnapshotInstalled(peer, msg.sizeBytes, msg.keys);
        }
        return;
      case 'hash-progress':
        onHashProgress(peer);
        return;
      case 'log-measured':
        if (msg.peerId === peer.peer.id) {
          peer.storage.logSize.estimate(msg.sizeBytes);
        }
        return;
      case 'split-checked':
        onMeasured(peer, msg);
        return;
      case 'split-ids':
        onSplitIds(peer, msg.attempt, msg.ids, msg.failure);
        return;
      case 'history-listed':
        onHistoryListed(peer, msg);
        return;
      case 'unreachable':
        for (const member of peer.region.peers) {
          if (member.storeId === msg.storeId && peer.isActive) {
            peer.node.reportUnreachable(member.id);
          }
        }
        return;
      case 'pd-region':
        onPdRegion(peer, msg.region, msg.owners);
        return;
      case 'inherit-fence':
        fence(peer, peer.appliedIndex, msg.reason);
        return;
      case 'step-refused':
        noteRefusal(peer, msg.step, msg.refusal);
        return;
      default:
        unreachable(msg);
    }
  }

  /** Ends the replica's part of a round. @returns the number of the `persisted` message to post when `batch` is durable */
  endRound(batch: WriteBatch): number | undefined {
    const { replica: peer } = this;
    advanceQueue(peer);
    proposeBatch(peer);
    sendReadIndex(peer);
    afterMessages(peer);
    replaceLostLeader(peer);
    const written = collectReady(peer, batch);
    answerForgotten(peer);
    serveReads(peer);
    reportIfDue(peer);
    peer.checkInvariants();
    return written;
  }

  /** Whether another round is needed although no message has arrived. */
  get hasMore(): boolean {
    return !mustWait(this.replica) && this.replica.node.hasReady();
  }
}

function maintain(peer: Replica): void {
  if (isBiased(peer.ctx.failpoints, 'bias::skip-maintenance', peer.regionId)) {
    return;
  }
  checkStale(peer);
  maybeCompactLog(peer);
  reportCopiesIfDue(peer);
  reportProgress(peer);
  confirmInstallations(peer);
  tickConsistencyCheck(peer);
  leaveLead(peer);
  resumeMerge(peer);
  attendMaintenance(peer);
  attendHistory(peer);
}

/** A snapshot of another region needs this range, so check whether this replica is still a member of its Raft group. */
function onOverlapped(peer: Replica): void {
  if (!peer.isActive) {
    return;
  }
  // The replica must not campaign before its election timeout. A candidate forgets its leader, and so no longer refuses to vote
  // while that leader's lease may be valid. Two followers that did so simultaneously would depose a leader that still serves.
  peer.broadcast({ type: 'check-stale-peer' });
}
