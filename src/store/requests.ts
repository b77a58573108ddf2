/** What comes to a store from clients and from the placement service, on its way to the replica that it concerns. */
import { unreachable } from '../base/assert.ts';
import type { StoreId } from '../base/ids.ts';
import type { RegionStep } from '../meta/heartbeat.ts';
import { findPeerOnStore, type Region } from '../meta/region.ts';
import type { Expiry } from '../region/changes/expiry-queue.ts';
import type { AdminRequestBody, ReplicaMsg, WriteRequest } from '../region/messages.ts';
import { serverIsBusy } from '../region/refusal.ts';
import { answerLost } from './answer-lost.ts';
import type { Mailboxes } from './mailboxes.ts';

/** How long the removal of expired values may wait for its region; the next pass tries again. */
const EXPIRE_DEADLINE_MS = 5_000;

/** Hands a read or write to the region's replica, or answers it. */
export function accept(mailboxes: Mailboxes, msg: Extract<ReplicaMsg, { type: 'write' | 'read' }>): void {
  const { regionId } = msg.request.header;
  const slot = mailboxes.replicas.get(regionId);
  if (slot === undefined) {
    answerLost(msg, mailboxes.unknownRegion(regionId));
  } else if (!mailboxes.offer(slot, msg)) {
    answerLost(msg, serverIsBusy(`region ${regionId} has too many requests waiting`));
  }
}

/** A step of an operator as a request to the region's leader. */
export function bodyOfStep(step: RegionStep): AdminRequestBody {
  switch (step.type) {
    case 'change-peer':
      return { type: 'change-peer', changes: [step.change] };
    case 'change-peer-joint':
      return { type: 'change-peer', changes: step.changes };
    case 'transfer-leader':
      return { type: 'transfer-leader', peer: step.peer };
    case 'merge':
      return { type: 'merge', target: step.target };
    case 'split':
      return step.keys.length === 0 ? { type: 'half-split' } : { type: 'split', keys: step.keys };
    case 'set-maintenance':
      return { type: 'set-maintenance', change: step.change };
    default:
      return unreachable(step);
  }
}

/** Gives back the space of values whose time has run out; each is removed only if nothing newer took its place. */
export function removalOf(
  keys: readonly Expiry[],
  region: Region,
  storeId: number,
  nowMonoMs: number,
  respond: WriteRequest['respond'],
): WriteRequest | undefined {
  const peer = findPeerOnStore(region, storeId as StoreId);
  return peer === undefined
    ? undefined
    : {
        header: {
          regionId: region.id,
          epoch: region.epoch,
          peerId: peer.id,
          term: 0,
          deadlineMonoMs: nowMonoMs + EXPIRE_DEADLINE_MS,
        },
        ops: keys.map(({ key, expireAtMs }) => ({ type: 'expire', key, expireAtMs })),
        respond,
      };
}
