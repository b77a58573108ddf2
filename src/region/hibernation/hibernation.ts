/**
 * The state machine of hibernation; the file to read first. The Raft core of a hibernating replica gets no ticks, so a leader
 * sends no heartbeats and a follower misses none. Their stores exchange one heartbeat for all regions instead (`liveness.ts`).
 * Reads and plain writes do not wake a region.
 *
 * ```text
 * leader                                                        follower
 *  awake ◄──────────────────────────────────────┐                awake ◄─────────────────────────────┐
 *   │ a heartbeat is due, and all               │ other work,     │ has the same term and log,       │ other work,
 *   │ followers have the whole log ── Sleep ────│───────────────► │ and gives its promise            │ a Raft heartbeat,
 *   ▼                                           │ a timeout, a    ▼                                  │ a timeout, or the
 *  hibernating ─────────────────────────────────┤ store is back, hibernating ────────────────────────┘ leader's store is
 *   │ a write   ▲ all replicas have stored it   │ or a majority   stores appends                       silent or restarted:
 *   ▼           │                               │ is silent                                            withdraws its promise
 *  replicating ─────────────────────────────────┘
 * ```
 *
 * A hibernating follower promises not to vote or campaign until an election timeout after the last heartbeat of the leader's
 * store, or until that store is lost (`raft/leader-watch.ts`).
 * The promises of a majority give the leader a lease (`lease.ts`). Only `wakeFollower` can end a promise. Safety depends
 * on no other transition: a lost message leaves a replica awake, and its pre-vote wakes the others.
 */
import type { RegionId } from '../../base/ids.ts';
import type { PeerMessage, PeerMessageBody } from '../../codec/peer-message.ts';
import { maintenanceOf } from '../../meta/maintenance.ts';
import type { Peer } from '../../meta/region.ts';
import { MsgType } from '../../raft/types.ts';
import type { StoreContext } from '../context.ts';
import type { ReplicaMsg } from '../messages.ts';
import type { Replica } from '../replica.ts';
import { makeUpForReport } from '../report/heartbeat.ts';
import { hasVoterQuorum } from '../voter-quorum.ts';
import { mayHibernate } from './liveness.ts';
import { type HibernationView, hibernationOf } from './state.ts';
import { announceTimeout, idleTimeout, replicateTimeout } from './timeouts.ts';
import { hasOpenItems } from '../txn/use.ts';

/** After other work, the first heartbeat tells what is committed, and the answers to the second tell what is applied. */
const SETTLING_HEARTBEATS = 2;

/** A replica or its fast path. */
interface Member {
  readonly ctx: StoreContext;
  readonly regionId: RegionId;
  readonly region: Replica['region'];
  readonly peer: Peer;
  readonly hibernation: HibernationView;
}

// ---------------------------------------------------------------------------------------------- inputs

/** Call this before a message is handled. Everything except reads, plain writes and periodic work wakes the replica. */
export function beforeMessage(replica: Replica, msg: ReplicaMsg): void {
  switch (msg.type) {
    case 'raft-tick':
    case 'maintenance-tick':
    case 'pd-heartbeat-tick':
    case 'split-check-tick':
    case 'split-checked':
    case 'log-measured':
    case 'history-listed':
    case 'records-read':
    case 'unreachable':
      return;
    case 'persisted':
      noteLogWritten(replica);
      return;
    case 'peer-message':
      beforePeerMessage(replica, msg.message);
      return;
    case 'read':
      // A leader without a lease wakes at the end of the round, when it has asked for a read index.
      if (msg.request.isPatient === true ? !showsEverything(replica) : !replica.isLeader) {
        wake(replica);
      }
      return;
    case 'write':
      if (!replica.isLeader) {
        wake(replica);
      } else if (replica.hibernation.phase === 'hibernating') {
        startReplicating(replica);
      }
      return;
    case 'applied':
      if (msg.result.results.length > 0) {
        disturb(replica);
      }
      return;
    default:
      // Watchers renew their capture regularly, and most renewals propose nothing.
      if (msg.type === 'admin' && msg.request.body.type === 'capture') {
        wake(replica);
      } else {
        disturb(replica);
      }
  }
}

const showsEverything = ({ appliedIndex, node, region }: Replica): boolean =>
  appliedIndex === node.lastIndex && maintenanceOf(region).mode === 'available';

function beforePeerMessage(replica: Replica, { from, body }: PeerMessage): void {
  const { node } = replica;
  const message = body.type === 'raft' && body.message.term === node.term ? body.message : undefined;
  const isFromLeader = from.id === node.lead;
  if (body.type === 'sleep' || (replica.isLeader && message?.type === MsgType.AppResp && !message.reject)) {
    return;
  }
  if (isFromLeader && message?.type === MsgType.App) {
    if (replica.hibernation.isHibernating && acceptsAppends(replica)) {
      extendHibernation(replica);
    } else {
      wake(replica);
    }
  } else if (message?.type === MsgType.Heartbeat || message?.type === MsgType.HeartbeatResp) {
    // The sender is awake, so it need not be told.
    wake(replica, false);
  } else {
    disturb(replica);
  }
}

/** Call this at the end of a round, before the Ready is taken. */
export function afterMessages(replica: Replica): void {
  const { node, hibernation, held, reads } = replica;
  if (!hibernation.isHibernating) {
    return;
  }
  // Requests that wait need ticks for their retries and deadlines.
  if (held.count > 0 || reads.pending.length > 0 || hasOpenItems(replica) || node.lead !== replica.lead) {
    wake(replica);
  } else if (hibernation.phase === 'replicating' && node.matchedByAll === node.lastIndex) {
    finishReplicating(replica);
  }
}

/** Call this when time has passed. @returns whether the Raft core must not get these ticks */
export function onTicks(replica: Replica, ticks: number): boolean {
  const { ctx, node } = replica;
  const { liveness } = ctx;
  const state = hibernationOf(replica);
  if (!state.isHibernating) {
    return replica.isLeader && ticks >= node.ticksToNextEvent() && tryToHibernate(replica);
  }
  const isOver = liveness.now >= state.wakeAt;
  if (!replica.isLeader) {
    if (isOver || !isLeaderLive(replica)) {
      wake(replica);
    }
  } else if (isOver || (state.changes !== liveness.changes && !areStoresSteady(replica, state.changes))) {
    // One heartbeat finds out whether it is still the leader, and which followers lack something.
    wake(replica);
    node.advanceTicks(ctx.config.heartbeatTicks);
  } else {
    noteLiveFollowers(replica);
    makeUpForReport(replica);
  }
  return true;
}

/** The leader has begun to hibernate. */
export function onSleep(replica: Replica, from: Peer, body: Extract<PeerMessageBody, { type: 'sleep' }>): void {
  const { node, ctx } = replica;
  const { liveness } = ctx;
  liveness.need(from.storeId);
  const agrees = node.lead === from.id && node.term === body.term && node.lastIndex === body.index;
  // A watcher on this store would get the last write only when the leader announces its commit.
  const mayLag = node.committed < node.lastIndex && !ctx.meta.feeds.isAwaited(replica.regionId);
  const isDone = replica.appliedIndex === node.lastIndex || mayLag;
  if (!(agrees && isDone && isAtRest(replica) && liveness.incarnationOf(from.storeId) === body.life)) {
    replica.send(from, { type: 'wake-up' });
    return;
  }
  const state = hibernationOf(replica);
  state.leaderStore = from.storeId;
  state.leaderIncarnation = body.life;
  hibernate(replica, liveness.hibernationTicksMax);
  liveness.givenTo(from.storeId).set(replica.regionId, node.term);
}

// ---------------------------------------------------------------------------------------------- transitions

function tryToHibernate(replica: Replica): boolean {
  const { ctx, node } = replica;
  const { config, liveness } = ctx;
  const { since, writtenAt, disturbedAt } = hibernationOf(replica);
  const quietTicks = liveness.now - disturbedAt;
  const isWanted =
    mayHibernate(config, ctx.meta.regions.size) && quietTicks >= SETTLING_HEARTBEATS * config.heartbeatTicks;
  if (!isWanted || node.committed !== node.lastIndex || !isAtRest(replica)) {
    return false;
  }
  needFollowers(replica);
  if (!areStoresSteady(replica, liveness.changes)) {
    return false;
  }
  const isApplied = replica.appliedIndex === node.lastIndex && haveFollowersReached(replica, 'committed');
  // A leader that has woken to announce a commit stays awake until the followers have applied it, or until the next write.
  const mayAnnounceLater = writtenAt >= since && quietTicks >= config.electionTicks;
  if (!isApplied && !(mayAnnounceLater && haveFollowersReached(replica, 'match'))) {
    return false;
  }
  replica.broadcast({ type: 'sleep', term: node.term, index: node.lastIndex, life: liveness.incarnation });
  hibernationOf(replica).changes = liveness.changes;
  hibernate(replica, isApplied ? idleTimeout(ctx) : announceTimeout(ctx));
  return true;
}

function hibernate(replica: Replica, ticks: number): void {
  const state = hibernationOf(replica);
  state.phase = 'hibernating';
  state.since = replica.ctx.liveness.now;
  state.wakeAt = state.since + ticks;
  replica.storage.cache.evictTo(replica.appliedIndex);
  replica.node.fold();
}

/** A hibernating leader sends a write. */
export function startReplicating(leader: Member): void {
  const state = hibernationOf(leader);
  state.phase = 'replicating';
  state.wakeAt = leader.ctx.liveness.now + replicateTimeout(leader.ctx);
  needFollowers(leader);
}

/** All replicas have stored the whole log. The timeout counts from the last entry, so refused writes cannot extend it. */
export function finishReplicating(leader: Member): void {
  const state = hibernationOf(leader);
  state.phase = 'hibernating';
  state.wakeAt = state.writtenAt + announceTimeout(leader.ctx);
}

/** A hibernating follower has received an append. The leader's own lease counts from that message, so the follower's timer must too. */
export function extendHibernation(follower: Member): void {
  const { liveness } = follower.ctx;
  const state = hibernationOf(follower);
  state.since = liveness.now;
  state.wakeAt = liveness.now + liveness.hibernationTicksMax;
  liveness.need(state.leaderStore);
}

export function noteLogWritten(member: Member): void {
  hibernationOf(member).writtenAt = member.ctx.liveness.now;
}

/** Wakes the replica for work that may need heartbeats or periodic work for a while. */
export function disturb(replica: Replica): void {
  hibernationOf(replica).disturbedAt = replica.ctx.liveness.now;
  wake(replica);
}

function wake(replica: Replica, tellsLeader: boolean = true): void {
  const state = hibernationOf(replica);
  if (!state.isHibernating) {
    return;
  }
  if (replica.isLeader) {
    noteLiveFollowers(replica);
  } else {
    wakeFollower(replica, tellsLeader);
  }
  state.phase = 'awake';
  state.since = replica.ctx.liveness.now;
}

/** Withdraws the promise, and sets the election timer so that it covers every lease that the promise has already granted. */
function wakeFollower(replica: Replica, tellsLeader: boolean): void {
  const { ctx, node } = replica;
  const { liveness, config } = ctx;
  const { since, leaderStore, leaderIncarnation } = hibernationOf(replica);
  liveness.givenTo(leaderStore).set(replica.regionId, 0);
  const silentTicks = liveness.silentTicks(leaderStore, leaderIncarnation);
  if (silentTicks < config.electionTicks) {
    node.restartElectionTimer();
  }
  const leader = replica.leaderPeer();
  if (tellsLeader && leader !== undefined) {
    replica.send(leader, { type: 'wake-up' });
    // The silence counts, so that the election comes no later than if the follower had been awake.
    node.advanceTicks(Math.min(liveness.now - since, silentTicks, config.electionTicks));
  }
}

// ---------------------------------------------------------------------------------------------- conditions

const isLeaderLive = ({ ctx, hibernation }: Member): boolean =>
  ctx.liveness.incarnationOf(hibernation.leaderStore) === hibernation.leaderIncarnation;

/** Returns whether a hibernating follower stores appends without waking. A watcher on its store needs to learn of commits promptly. */
export const acceptsAppends = (follower: Member): boolean =>
  isLeaderLive(follower) && !follower.ctx.meta.feeds.isAwaited(follower.regionId);

/** Returns whether nothing is in progress that needs ticks, or that changes the range or the members. */
function isAtRest(replica: Replica): boolean {
  const { node } = replica;
  return (
    replica.isInitialized &&
    replica.progress.handedTo === node.committed &&
    replica.fence === undefined &&
    !replica.isMerging &&
    !replica.isSplitting &&
    node.pendingConfIndex <= replica.appliedIndex &&
    replica.snapshots.installing.type === 'none' &&
    replica.held.count === 0 &&
    replica.reads.pending.length === 0 &&
    replica.proposals.count === 0 &&
    !hasOpenItems(replica) &&
    replica.driver.isIdle &&
    node.leadTransferee === 0 &&
    !node.isJoint &&
    !node.hasReady()
  );
}

/** Returns whether all followers have stored or applied the whole log. One on a silent store is excused, because its return wakes the leader. */
function haveFollowersReached(replica: Replica, position: 'match' | 'committed'): boolean {
  const { node, contacts } = replica;
  const { liveness, clock, config } = replica.ctx;
  return node.progress().every((view) => {
    if (view.id === replica.peer.id) {
      return true;
    }
    return liveness.incarnationOf(replica.findPeer(view.id)?.storeId ?? 0) === 0
      ? contacts.silentMs(view.id, clock.monoMs()) >= config.electionTicks * config.tickMs
      : view[position] === node.lastIndex && view.recentActive && view.state === 'replicate';
  });
}

/** Returns whether a majority is live, and no store has returned or restarted since `StoreLiveness.changes` had this value. */
function areStoresSteady(replica: Replica, changes: number): boolean {
  const { liveness } = replica.ctx;
  const isSteady = ({ id, storeId }: Peer): boolean => id === replica.peer.id || liveness.isSteady(storeId, changes);
  return (
    replica.region.peers.every((peer) => isSteady(peer) || liveness.incarnationOf(peer.storeId) === 0) &&
    hasVoterQuorum(replica.region, isSteady)
  );
}

function needFollowers({ ctx, peer, region }: Member): void {
  for (const { id, storeId } of region.peers) {
    if (id !== peer.id) {
      ctx.liveness.need(storeId);
    }
  }
}

/** A hibernating follower counts as heard when its store was heard. */
function noteLiveFollowers(replica: Replica): void {
  const { liveness, clock, config } = replica.ctx;
  const { changes } = hibernationOf(replica);
  for (const { id, storeId } of replica.region.peers) {
    if (liveness.isSteady(storeId, changes)) {
      const silentTicks = liveness.silentTicks(storeId, liveness.incarnationOf(storeId));
      replica.contacts.noteHeard(id, clock.monoMs() - silentTicks * config.tickMs);
    }
  }
}
