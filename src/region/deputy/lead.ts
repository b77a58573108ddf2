/** The deputy of a leader: proposes blind writes and counts acknowledgements. */
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import type { Stamp } from '../../codec/command.ts';
import type { PeerMessage } from '../../codec/peer-message.ts';
import { encodeRaftCommand } from '../../codec/raft-records.ts';
import type { WriteBatch } from '../../env/engine.ts';
import { messageProblem, newMessage } from '../../raft/message.ts';
import { EntryType, MsgType } from '../../raft/types.ts';
import { leadersDoze } from '../hibernation/doze.ts';
import { opProblem } from '../log/gate.ts';
import type { EntryOutcome, ReadRequest, ReplicaMsg, RequestHeader, WriteRequest } from '../messages.ts';
import { checkOpsInRegion, opBytes } from '../write/operations.ts';
import { answerWrites, commandOf } from '../write/propose.ts';
import type { Deputy, Other } from './deputy.ts';
import { executeCommitted, isBlind } from './effects.ts';
import { addRead, takesRead } from './reads.ts';
import { roomOf } from './room.ts';

/** The clocks, read once before the deputies of a round send anything. */
export interface Moment {
  readonly monoMs: number;
  readonly leaseMs: number;
  readonly stamp: Stamp | undefined;
}

const isAddressed = ({ peer, region, term }: Deputy, header: RequestHeader, now: Moment): boolean =>
  header.peerId === peer.id &&
  header.epoch.version === region.epoch.version &&
  (header.term === 0 || header.term + 1 >= term) &&
  now.monoMs < header.deadlineMonoMs;

function takesWrite(deputy: Deputy, { header, ops }: WriteRequest, now: Moment): boolean {
  const { ctx } = deputy;
  for (const op of ops) {
    if (!isBlind(op) || opProblem(op, ctx.config, true) !== undefined) {
      return false;
    }
  }
  return isAddressed(deputy, header, now) && ops.length > 0 && checkOpsInRegion(ops, deputy.region) === undefined;
}

function otherOf({ others }: Deputy, id: number): Other | undefined {
  for (const other of others) {
    if (other.id === id) {
      return other;
    }
  }
  return undefined;
}

function takesAcknowledgement(deputy: Deputy, { from, to, body }: PeerMessage): boolean {
  if (body.type !== 'raft') {
    return false;
  }
  const { message } = body;
  return (
    message.type === MsgType.AppResp &&
    !message.reject &&
    message.term === deputy.term &&
    to.id === deputy.peer.id &&
    message.from === from.id &&
    otherOf(deputy, from.id) !== undefined &&
    Math.max(message.index, message.reportedCommit) <= deputy.last &&
    messageProblem(message, to.id) === undefined
  );
}

function takes(deputy: Deputy, msg: ReplicaMsg, now: Moment): boolean {
  switch (msg.type) {
    case 'write':
      return takesWrite(deputy, msg.request, now);
    case 'read':
      return isAddressed(deputy, msg.request.header, now) && takesRead(deputy, msg.request, now.leaseMs);
    case 'peer-message':
      return takesAcknowledgement(deputy, msg.message);
    default:
      return msg.type === 'persisted';
  }
}

/** Whether all of a round's mail is for the deputy. */
export function leaderTakes(deputy: Deputy, mail: readonly ReplicaMsg[], now: Moment): boolean {
  let operations = 0;
  let bytes = 0;
  for (const msg of mail) {
    if (!takes(deputy, msg, now)) {
      return false;
    }
    for (const op of msg.type === 'write' ? msg.request.ops : NO_ITEMS) {
      operations++;
      bytes += opBytes(op);
    }
  }
  const { ctx } = deputy;
  return (
    operations === 0 ||
    (operations <= ctx.config.proposalBatchOpsMax &&
      bytes <= roomOf(deputy) &&
      (!deputy.hibernation.isAsleep || (leadersDoze(ctx) && now.monoMs < deputy.untilMs)) &&
      ctx.cluster.fullStores.length === 0)
  );
}

/** Handles mail that it takes. Reads come before acknowledgements, so that they need not wait for what those commit. */
export function lead(deputy: Deputy, mail: readonly ReplicaMsg[], now: Moment, batch: WriteBatch): void {
  let requests: readonly WriteRequest[] = NO_ITEMS;
  let reads: readonly ReadRequest[] = NO_ITEMS;
  for (const msg of mail) {
    if (msg.type === 'write') {
      requests = withItem(requests, msg.request);
    } else if (msg.type === 'read') {
      reads = withItem(reads, msg.request);
    }
  }
  if (requests.length > 0) {
    propose(deputy, requests, now, batch);
  }
  for (const request of reads) {
    if (deputy.isOver) {
      deputy.ctx.router.toReplica(deputy.regionId, { type: 'read', request });
    } else {
      addRead(deputy, request);
    }
  }
  // A reader may have called the replica; to that one the acknowledgements are lost messages.
  if (requests.length + reads.length < mail.length && !deputy.isOver) {
    hear(deputy, mail);
    commit(deputy);
  }
}

function hear(deputy: Deputy, mail: readonly ReplicaMsg[]): void {
  for (const msg of mail) {
    if (msg.type === 'peer-message' && msg.message.body.type === 'raft') {
      const { from, index, reportedCommit } = msg.message.body.message;
      const other = otherOf(deputy, from) as Other;
      other.match = Math.max(other.match, index);
      other.applied = Math.max(other.applied, reportedCommit);
    }
  }
}

function propose(deputy: Deputy, requests: readonly WriteRequest[], now: Moment, batch: WriteBatch): void {
  const { term, peer, load, last: previous } = deputy;
  const command = commandOf(requests, deputy.region.epoch, now.stamp);
  for (const op of command.ops) {
    if (op.type !== 'delete-range') {
      load?.noteKey(op.key);
    }
    load?.noteBytes(opBytes(op));
  }
  const entry = { type: EntryType.Normal, term, index: previous + 1, data: encodeRaftCommand(command) };
  const complete = (outcome: EntryOutcome): void => answerWrites(deputy.replica, requests, outcome);
  deputy.append(batch, { entry, command, proposal: { index: entry.index, term, proposedAtMs: now.leaseMs, complete } });
  deputy.endAppend(batch);
  deputy.sentCommit = deputy.committed;
  const entries = [entry];
  for (const { id, peer: to } of deputy.others) {
    const message = newMessage(MsgType.App, id, peer.id, term);
    message.index = previous;
    message.logTerm = term;
    message.entries = entries;
    message.commit = deputy.committed;
    deputy.send(to, message);
  }
}

function hasMajority({ others, stored }: Deputy, index: number): boolean {
  let surplus = stored >= index ? 1 : -1;
  for (const { votes, match } of others) {
    if (votes) {
      surplus += match >= index ? 1 : -1;
    }
  }
  return surplus > 0;
}

/** After news from a disk or a follower. All entries of a deputy are of its term, so counting commits them. */
export function commit(deputy: Deputy): void {
  for (const { entry, proposal } of deputy.slips) {
    if (entry.index > deputy.committed && hasMajority(deputy, entry.index)) {
      deputy.committed = entry.index;
      if (proposal !== undefined) {
        const { meta, leaseClock } = deputy.ctx;
        deputy.lease.renew(proposal.proposedAtMs, deputy.term);
        meta.counters.stages.commit.observe(leaseClock.sinceMs(proposal.proposedAtMs));
      }
    }
  }
  executeCommitted(deputy);
  if (deputy.reads.length > 0 && deputy.flying === undefined) {
    // They wait for what was executed just now.
    deputy.ctx.flushWrites();
  }
}
