/** The fast path on a leader: it proposes simple writes, serves lease reads, and handles acknowledgements. */
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import type { Stamp } from '../../codec/command.ts';
import { encodeRaftCommand } from '../../codec/raft-records.ts';
import type { WriteBatch } from '../../env/engine.ts';
import { headerObstacle } from '../admission.ts';
import { type EntryOutcome, isDiskNotice, type ReadRequest, type ReplicaMsg, type WriteRequest } from '../messages.ts';
import { readObstacle } from '../read/admit.ts';
import { writeObstacle } from '../write/admit.ts';
import { opsBytes } from '../write/operations.ts';
import { answerWrites, beginProposal, commandOf, noteLoad } from '../write/propose.ts';
import { executeCommitted, isSimple } from './execute.ts';
import type { FastPath } from './fast-path.ts';
import { bytesAvailable } from './limits.ts';
import { addRead, canServeRead, serveReads } from './reads.ts';

/** The clocks, which are read once in a round, before any fast path sends a message. */
export interface RoundTime {
  readonly monoMs: number;
  readonly leaseMs: number;
  readonly stamp: Stamp;
}

const acceptsWrite = ({ replica }: FastPath, request: WriteRequest, now: RoundTime): boolean =>
  request.ops.length > 0 &&
  request.ops.every(isSimple) &&
  (headerObstacle(replica, request.header, true, now.monoMs) ?? writeObstacle(replica, request)) === undefined;

const acceptsRead = (path: FastPath, request: ReadRequest, now: RoundTime): boolean =>
  request.awaitsLog !== true &&
  canServeRead(path, now.leaseMs) &&
  (headerObstacle(path.replica, request.header, true, now.monoMs) ?? readObstacle(path.replica, request)) === undefined;

function accepts(path: FastPath, msg: ReplicaMsg, now: RoundTime): boolean {
  switch (msg.type) {
    case 'write':
      return acceptsWrite(path, msg.request, now);
    case 'read':
      return acceptsRead(path, msg.request, now);
    case 'peer-message': {
      const message = path.raftMessageOf(msg);
      return message !== undefined && path.raft.acceptsAppResp(message);
    }
    default:
      return isDiskNotice(msg);
  }
}

/** Returns whether the fast path can handle all messages of this round. */
export function leaderAccepts(path: FastPath, messages: readonly ReplicaMsg[], now: RoundTime): boolean {
  let operations = 0;
  let bytes = 0;
  for (const msg of messages) {
    if (!accepts(path, msg, now)) {
      return false;
    }
    if (msg.type === 'write') {
      operations += msg.request.ops.length;
      bytes += opsBytes(msg.request.ops);
    }
  }
  return (
    (operations === 0 || (operations <= path.ctx.config.proposalBatchOpsMax && bytes <= bytesAvailable(path))) &&
    (!path.hibernation.isHibernating || now.monoMs < path.reportDueMs)
  );
}

/** Handles accepted messages. Reads come before acknowledgements, so that they do not wait for the entries that those commit. */
export function handleOnLeader(
  path: FastPath,
  messages: readonly ReplicaMsg[],
  now: RoundTime,
  batch: WriteBatch,
): void {
  let writes: readonly WriteRequest[] = NO_ITEMS;
  let reads: readonly ReadRequest[] = NO_ITEMS;
  for (const msg of messages) {
    if (msg.type === 'write') {
      writes = withItem(writes, msg.request);
    } else if (msg.type === 'read') {
      reads = withItem(reads, msg.request);
    }
  }
  if (writes.length > 0) {
    propose(path, writes, now, batch);
  }
  for (const request of reads) {
    if (path.isOver) {
      path.ctx.router.toReplica(path.regionId, { type: 'read', request });
    } else {
      addRead(path, request);
    }
  }
  // The callback of a read may have caused a hand-over. The peer FSM then treats the acknowledgements as lost messages.
  if (writes.length + reads.length < messages.length && !path.isOver) {
    for (const msg of messages) {
      const message = path.raftMessageOf(msg);
      if (message !== undefined) {
        path.raft.onAppResp(message);
      }
    }
    commit(path);
  }
}

function propose(path: FastPath, admitted: readonly WriteRequest[], now: RoundTime, batch: WriteBatch): void {
  const { raft } = path;
  const requests = beginProposal(path.replica, admitted, now.stamp);
  const command = commandOf(requests, path.region.epoch, now.stamp);
  noteLoad(path.load, command.ops);
  const entry = raft.propose(encodeRaftCommand(command));
  const complete = (outcome: EntryOutcome): void => answerWrites(path.replica, requests, outcome);
  const proposal = { index: entry.index, term: entry.term, proposedAtMs: now.leaseMs, complete };
  path.storeEntry(batch, { entry, command, proposal });
  path.storeRaftState(batch);
  const entries = [entry];
  for (const follower of path.followers) {
    path.send(follower, raft.app(follower.id, entries));
  }
}

/** Call this after a local sync or an AppResp. It executes and answers the entries that have become committed. */
export function commit(path: FastPath): void {
  const { raft } = path;
  const before = raft.committed;
  raft.advanceCommit();
  for (const { proposal } of path.pending) {
    if (proposal !== undefined && proposal.index > before && proposal.index <= raft.committed) {
      const { meta, leaseClock } = path.ctx;
      path.lease.renew(proposal.proposedAtMs, raft.term);
      meta.counters.stages.commit.observe(leaseClock.sinceMs(proposal.proposedAtMs));
    }
  }
  executeCommitted(path);
  serveReads(path);
}
