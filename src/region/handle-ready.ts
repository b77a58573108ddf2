/**
 * Takes what the Raft core wants done (its Ready, async storage mode) and turns it into effects, in the order the
 * protocol needs:
 *
 * ```text
 * role hooks ─► commit hook (merge and split: lease) ─► leader messages leave ─► read states
 *            ─► entries and hard state join the round's log batch; what promises them waits for it
 *            ─► committed entries go to the apply FSM
 * ```
 */
import type { WriteBatch } from '../env/engine.ts';
import { MsgType, type Message, type Snapshot } from '../raft/types.ts';
import type { Effects } from '../raft/driver.ts';
import { evictCache } from './log/evict.ts';
import { onPrepareMergeCommitted } from './merge/notices.ts';
import { requestWanted, sendSnapshot } from './snapshot/offer.ts';
import { isSnapshotInTheWay, replaceBySnapshot } from './snapshot/replace.ts';
import { onBecomeLeader, onStepDown } from './role.ts';
import { onSplitCommitted } from './split/propose.ts';
import { onReadState, serveReads } from './read/read.ts';
import type { Replica } from './replica.ts';
import { retryHeld } from './retry-held.ts';
import { sendHashReport } from './consistency/compare.ts';
import { sendSizeReport } from './split/known-size.ts';

/** Whether taking a ready must wait: the replica is on its way out, or a snapshot is in the middle of something. */
export const mustWait = (replica: Replica): boolean => !replica.isActive || isSnapshotInTheWay(replica);

/**
 * Collects one ready.
 * @returns the number of the `persisted` message to post when `batch` is durable; undefined if it got nothing
 */
export function collectReady(replica: Replica, batch: WriteBatch): number | undefined {
  if (mustWait(replica) || !replica.node.hasReady()) {
    return undefined;
  }
  const { node } = replica;
  const ready = node.ready();
  if (ready.softState !== null) {
    const wasLeader = replica.role === 'leader';
    replica.role = ready.softState.role;
    replica.lead = ready.softState.lead;
    if (replica.role === 'leader' && !wasLeader) {
      onBecomeLeader(replica);
    } else if (replica.role !== 'leader' && wasLeader) {
      onStepDown(replica);
    }
    sendHashReport(replica);
    sendSizeReport(replica);
    if (replica.lead === 0) {
      // It may be cut off: those who wait for changes here look for the next leader.
      replica.ctx.meta.feeds.wake(replica.regionId);
    } else if (!replica.isLeader) {
      retryHeld(replica);
    }
  }
  const committedBefore = replica.progress.commit(node.committed);
  if (committedBefore !== undefined) {
    onCommit(replica, committedBefore, node.committed);
  }
  for (const read of ready.readStates) {
    onReadState(replica, read.requestContext, read.index);
  }

  const number = replica.driver.carryOut(ready, batch, replica, EFFECTS);
  requestWanted(replica);
  return number;
}

const EFFECTS: Effects<Replica, WriteBatch> = {
  promises: ({ storage }) => storage.raftState,
  send: sendRaft,
  append: ({ storage }, batch, entries, hardState) => storage.append(batch, entries, hardState),
  noteCommit: ({ storage }, commit) => storage.noteCommit(commit),
  install: replaceBySnapshot,
  apply: (replica, _batch, message) => handToApply(replica, message),
};

/** The log batch of ready `number` is durable: whatever promises it may leave now. Returns a durable snapshot, if it held one. */
export function onPersisted(replica: Replica, number: number): Snapshot | null {
  const snapshot = replica.driver.persisted(number, replica, EFFECTS);
  evictCache(replica);
  return snapshot;
}

/** Sends a message of the core to a fellow peer. */
function sendRaft(replica: Replica, message: Message): void {
  const to = replica.findPeer(message.to);
  if (to === undefined) {
    replica.log.debug({ to: message.to, type: message.type }, 'no address for a raft message');
    return;
  }
  if (message.type === MsgType.Snap) {
    sendSnapshot(replica, message);
    return;
  }
  if (message.type === MsgType.TimeoutNow) {
    // The target may win at any later time of this term, without waiting for the lease.
    replica.lease.forbid(replica.node.term);
  }
  const creates =
    message.type === MsgType.Vote ||
    message.type === MsgType.PreVote ||
    (message.type === MsgType.Heartbeat && message.commit === 0);
  replica.ctx.liveness.leaseLength.stamp(message);
  replica.ctx.transport.send(replica.envelope(to, { type: 'raft', message }, creates));
}

/** Hands committed entries and the proposals waiting for them to the apply FSM. */
function handToApply(replica: Replica, message: Message): void {
  const { entries } = message;
  const last = replica.progress.handOver(message);
  const proposals = replica.proposals.takeUpTo(last.index, last.term);
  const renewFrom = proposals.findLast((proposal) => proposal.term === replica.node.term);
  if (renewFrom !== undefined && replica.isLeader && !replica.isMerging && !replica.isSplitting) {
    replica.lease.renew(renewFrom.proposedAtMs, renewFrom.term);
  }
  if (proposals[0] !== undefined) {
    replica.ctx.meta.counters.stages.commit.observe(replica.ctx.leaseClock.sinceMs(proposals[0].proposedAtMs));
  }
  replica.ctx.router.toApply(replica.regionId, {
    type: 'apply',
    entries,
    // As far as it is certainly in the durable log of a majority.
    commitIndex: last.index,
    commitTerm: last.term,
    proposals,
  });
}

/** The commit index moved; runs before any message of the ready leaves. */
function onCommit(replica: Replica, oldCommit: number, newCommit: number): void {
  const { term } = replica.node;
  const merge = replica.epochChecker?.proposedIndex('prepare-merge', term);
  if (merge !== undefined && merge > oldCommit && merge <= newCommit) {
    onPrepareMergeCommitted(replica, merge);
  }
  const split = replica.epochChecker?.proposedIndex('batch-split', term);
  if (split !== undefined && split > oldCommit && split <= newCommit) {
    onSplitCommitted(replica, split);
  }
}

/** Tells the core what is applied. */
export function acknowledgeApplied(replica: Replica): void {
  for (const response of replica.progress.takeApplied(replica.appliedIndex)) {
    if (replica.isActive) {
      replica.node.step(response);
    }
  }
  serveReads(replica);
}
