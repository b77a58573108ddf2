/** Leader transfer: which target is acceptable, and the request to the core, which brings it up to date and lets it campaign. */
import { LeadTransfers } from './lead-transfers.ts';
import type { Peer } from '../../meta/region.ts';
import { rankIn } from '../../meta/store-health.ts';
import { newMessage } from '../../raft/message.ts';
import { MsgType } from '../../raft/types.ts';
import type { AdminRefusal, AdminRequest } from '../messages.ts';
import { disturb } from '../hibernation/hibernation.ts';
import { refusedTransfer } from '../maintenance/gate.ts';
import type { Replica } from '../replica.ts';
import { adminRefused, notLeader } from '../refusal.ts';
import { awaitLag } from '../log/await-lag.ts';
import { hasMuchToApply } from '../snapshot/catch-up.ts';

/** A transfer is abandoned after an election timeout. Its target may need this part of that time to catch up. */
const CATCH_UP_SHARE = 0.6;

/**
 * While a transfer is under way the region takes no writes, until the target leads or an election timeout has passed. So
 * nothing is tried with a replica that has not answered lately, nor again and again with one that did not take over.
 */
function silenceOf(replica: Replica, target: Peer): AdminRefusal | undefined {
  const nowMs = replica.ctx.clock.monoMs();
  if (isSilent(replica, target.id)) {
    return {
      code: 'TargetLags',
      message: `peer ${target.id} of region ${replica.regionId} has not responded for ${Math.round(replica.contacts.silentMs(target.id, nowMs))} ms`,
    };
  }
  // The one under way is not a failed one.
  const resting =
    replica.node.leadTransferee === 0 ? replica.transfers?.resting(target.id, replica.node.term, nowMs) : undefined;
  return resting === undefined
    ? undefined
    : {
        code: 'TransferNotStarted',
        message: `the transfer to peer ${target.id} of region ${replica.regionId} failed ${Math.round(resting.agoMs / 1000)} s ago; it can be retried ${resting.restMs / 1000} s after that`,
      };
}

const isSilent = ({ ctx, contacts }: Replica, id: number): boolean =>
  contacts.silentMs(id, ctx.clock.monoMs()) > ctx.config.tickMs * ctx.config.electionTicks;

/** @param lastIndex the end of the log when the request arrived */
function refusalFor(replica: Replica, target: Peer, lastIndex: number): AdminRefusal | undefined {
  const found = replica.region.peers.find((p) => p.id === target.id);
  if (found === undefined) {
    return { code: 'UnknownPeer', message: `peer ${target.id} is not a member of region ${replica.regionId}` };
  }
  if (found.role === 'learner' || found.role === 'demoting-voter') {
    return {
      code: 'NotAVoter',
      message: `peer ${target.id} of region ${replica.regionId} is a ${found.role} and cannot become the leader`,
    };
  }
  if (replica.consistency.divergent.has(target.id)) {
    return {
      code: 'ReplicaDamaged',
      message: `the data of peer ${target.id} of region ${replica.regionId} differs from the other replicas`,
    };
  }
  if (hasMuchToApply(replica, target.id)) {
    return {
      code: 'TargetLags',
      message: `peer ${target.id} is still applying the log of region ${replica.regionId}, so it could not serve requests yet`,
    };
  }
  for (const view of replica.node.progress()) {
    if (view.id === target.id && view.state === 'snapshot') {
      return {
        code: 'SnapshotPending',
        message: `peer ${view.id} of region ${replica.regionId} is receiving a snapshot`,
      };
    }
    if (view.id === target.id && view.match + replica.ctx.config.leaderTransferMaxLogLag < lastIndex) {
      return {
        code: 'TargetLags',
        message: `peer ${target.id} is at index ${view.match} of ${replica.node.lastIndex}, so the transfer would block the region for too long`,
      };
    }
    if (view.id === target.id && replica.node.pendingConfIndex > view.committed) {
      return {
        code: 'ConfChangePending',
        message: `peer ${target.id} may not have applied the last membership change yet`,
      };
    }
  }
  return silenceOf(replica, target);
}

export function transferLeader(replica: Replica, request: AdminRequest, target: Peer): void {
  if (!replica.mayPropose || !replica.isActive) {
    request.respond({ type: 'refused', error: notLeader(replica.regionId, replica.leaderPeer()) });
    return;
  }
  if (target.id === replica.peer.id) {
    request.respond({ type: 'ok', regions: [replica.region] });
    return;
  }
  const refusal =
    refusedTransfer(replica.region) ?? refusalFor(replica, target, request.lag?.lastIndex ?? replica.node.lastIndex);
  if (refusal !== undefined) {
    const { tickMs, electionTicks } = replica.ctx.config;
    const mayCatchUp =
      (refusal.code === 'TargetLags' || refusal.code === 'ConfChangePending') && !isSilent(replica, target.id);
    if (!mayCatchUp || !awaitLag(replica, request, tickMs * electionTicks * CATCH_UP_SHARE)) {
      request.respond({ type: 'rejected', refusal });
    }
    return;
  }
  if (replica.node.leadTransferee !== target.id) {
    replica.log.info({ to: target.id, toStore: target.storeId }, 'transferring the leadership');
    replica.transfers ??= new LeadTransfers();
    replica.transfers.note(target.id, replica.node.term, replica.ctx.clock.monoMs());
    replica.node.transferLeader(target.id);
  }
  request.respond(
    replica.node.leadTransferee === target.id || !replica.isLeader
      ? { type: 'ok', regions: [replica.region] }
      : adminRefused(
          'TransferNotStarted',
          `region ${replica.regionId} did not start the transfer to peer ${target.id}`,
        ),
  );
}

/** Returns the voter that PD ranks best among those that answer. Undefined also while that voter's next answer is awaited. */
function successorOf(replica: Replica, except: ReadonlySet<number>, leaders?: Map<number, number>): Peer | undefined {
  const { node, region, ctx } = replica;
  const candidates = [...node.progress()].flatMap(({ id, match, state, recentActive }) => {
    const peer = region.peers.find((one) => one.id === id);
    if (peer?.role !== 'voter' || id === replica.peer.id || except.has(id) || isSilent(replica, id)) {
      return [];
    }
    const isFarBehind = state === 'snapshot' || hasMuchToApply(replica, id);
    const rank = isFarBehind ? Infinity : rankIn(ctx.cluster.leaderTargets, region, peer.storeId);
    const isReady = recentActive && match + ctx.config.leaderTransferMaxLogLag >= node.lastIndex;
    return { peer, rank, match, recentActive, load: isReady ? (leaders?.get(peer.storeId) ?? 0) : Infinity };
  });
  const [best] = candidates.sort((a, b) => a.rank - b.rank || a.load - b.load || b.match - a.match);
  return best?.recentActive === true ? best.peer : undefined;
}

/**
 * Moves the leadership to another voter, for a store that is about to stop or cannot do a leader's work, and for a replica that
 * is fenced. A voter that did not take over the last time, perhaps for the same reasons, is chosen last.
 * @param except peers that must not lead
 * @param leaders the number of leaders on each store, which is updated, so that PD need not spread them afterwards
 */
export function evacuate(replica: Replica, except: ReadonlySet<number>, leaders?: Map<number, number>): void {
  if (!replica.isLeader || !replica.isActive || replica.node.leadTransferee !== 0) {
    return;
  }
  disturb(replica);
  const { node, ctx } = replica;
  const failed = replica.transfers?.lastFailed(node.term) ?? 0;
  const successor = successorOf(replica, new Set([...except, failed]), leaders) ?? successorOf(replica, except);
  if (successor !== undefined) {
    replica.transfers ??= new LeadTransfers();
    replica.transfers.note(successor.id, node.term, ctx.clock.monoMs());
    node.transferLeader(successor.id);
    leaders?.set(successor.storeId, (leaders.get(successor.storeId) ?? 0) + 1);
  }
}

/**
 * Lets another voter campaign at once, for a leader whose disk has failed: it can neither bring anybody up to date nor wait
 * for that. A successor that lacks entries is not elected. The caller must see to it that this replica does nothing any more.
 */
export function abandonLead(replica: Replica): void {
  if (!replica.mayPropose || !replica.isActive) {
    return;
  }
  disturb(replica);
  replica.lease.forbid(replica.node.term);
  const peer = successorOf(replica, replica.consistency.divergent);
  if (peer !== undefined) {
    const message = newMessage(MsgType.TimeoutNow, peer.id, replica.peer.id, replica.node.term);
    replica.send(peer, { type: 'raft', message });
  }
}
