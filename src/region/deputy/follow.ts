/** The deputy of a follower: stores entries that continue its log, and acknowledges them when they are durable. */
import type { WriteBatch } from '../../env/engine.ts';
import { messageProblem, newMessage } from '../../raft/message.ts';
import { type Message, MsgType } from '../../raft/types.ts';
import { followerDozes } from '../hibernation/doze.ts';
import type { ReplicaMsg } from '../messages.ts';
import { type Deputy, slipOf } from './deputy.ts';
import { roomOf } from './room.ts';

/** Undefined for anything but entries of the leader in this term. */
function appendIn({ leader, peer, term }: Deputy, msg: ReplicaMsg): Message | undefined {
  if (msg.type !== 'peer-message' || msg.message.body.type !== 'raft') {
    return undefined;
  }
  const { from, to, body } = msg.message;
  const { message } = body;
  const isOfLeader = from.id === leader.id && message.from === leader.id && to.id === peer.id && message.term === term;
  return isOfLeader && message.type === MsgType.App && message.entries.length > 0 ? message : undefined;
}

/** Whether all of a round's mail is for the deputy. */
export function followerTakes(deputy: Deputy, mail: readonly ReplicaMsg[]): boolean {
  let { last } = deputy;
  for (const msg of mail) {
    if (msg.type === 'persisted') {
      continue;
    }
    const message = appendIn(deputy, msg);
    if (
      message?.index !== last ||
      message.logTerm !== deputy.term ||
      messageProblem(message, deputy.peer.id) !== undefined
    ) {
      return false;
    }
    last += message.entries.length;
  }
  const { hibernation, ctx, regionId, leader } = deputy;
  return roomOf(deputy) >= 0 && (!hibernation.isAsleep || followerDozes(hibernation, ctx, regionId, leader.storeId));
}

/** Handles mail that it takes. */
export function follow(deputy: Deputy, mail: readonly ReplicaMsg[], batch: WriteBatch): void {
  const before = deputy.last;
  for (const msg of mail) {
    const message = appendIn(deputy, msg);
    if (message !== undefined) {
      for (const entry of message.entries) {
        deputy.append(batch, slipOf(entry));
      }
      deputy.committed = Math.max(deputy.committed, Math.min(message.commit, deputy.last));
    }
  }
  if (deputy.last > before) {
    deputy.endAppend(batch);
  }
}

/** More of the log is durable. */
export function acknowledge(deputy: Deputy): void {
  const { leader, peer, term } = deputy;
  const message = newMessage(MsgType.AppResp, leader.id, peer.id, term);
  message.index = deputy.stored;
  message.reportedCommit = deputy.durable.appliedIndex;
  deputy.send(leader, message);
}
