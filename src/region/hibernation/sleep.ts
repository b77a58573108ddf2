/**
 * Regions that nobody uses sleep: their Raft cores get no ticks, so leaders send no heartbeats and followers miss none. The
 * stores vouch for each other instead (`pulses.ts`). The file to read first.
 *
 * ```text
 * leader                                            follower
 *  idle, all have applied all ── 'sleep' ─────────►  same term and log, and hears the leader's store: sleeps
 *  sleeps                     ◄── 'wake-up' ───────  otherwise
 *        its store ◄══ 'pulse', one for all regions ══► its store
 *  a read, or slept long      ── heartbeat ─────────►  wakes
 *  wakes                      ◄── 'wake-up' ───────  woken by anything else
 *  a store is back or a majority silent: wakes       the leader's store is silent or has restarted: wakes, campaigns
 * ```
 *
 * A region that only clients keep busy *naps* instead of sending the next heartbeat: the same sleep, but short, and before the
 * followers know that the last write is committed. With few writes a second, heartbeats would cost more than they do. Further
 * writes end no sleep (`doze.ts`).
 *
 * Safety rests on none of these messages. Leases run out by the clock, and a follower that sleeps only keeps its promise not to
 * vote for longer. A lost message leaves somebody awake, whose pre-election wakes the others.
 */
import type { PeerMessage, PeerMessageBody } from '../../codec/peer-message.ts';
import { HIBERNATION_LEVEL, SHORT_HIBERNATION_LEVEL } from '../../meta/feature-level.ts';
import { maintenanceOf } from '../../meta/maintenance.ts';
import type { Peer } from '../../meta/region.ts';
import { MsgType } from '../../raft/types.ts';
import type { ReplicaMsg } from '../messages.ts';
import type { Replica } from '../replica.ts';
import { makeUpForReport, mustReportAsleep } from '../report/heartbeat.ts';
import { countTicks, ringsWithin, setAlarm, setNapAlarm, ticksToAcknowledge } from './alarm.ts';
import { dozesThrough, isOnlyWriting } from './doze.ts';
import { isEveryday, isFollowing, isPlainlyApplied } from './everyday.ts';
import { hibernationOf } from './state.ts';
import { hasHistoryWork } from '../changes/due.ts';

/** The first heartbeat of an idle leader tells what is committed, the answers to the second what is applied. */
const IDLE_HEARTBEATS = 2;
/** Deletions are noticed by the second look at the size that finds no new ones. */
const LOOKS_AFTER_WORK = 3;
/** Of the limits of a region and of its log. */
const LITTLE_SHARE = 1 / 16;

/** Before any mail is handled: everything but routine ends the sleep. */
export function stir(replica: Replica, msg: ReplicaMsg): void {
  const state = hibernationOf(replica);
  if (isPlainlyApplied(msg) && state.isAsleep) {
    return;
  }
  if (!isEveryday(msg)) {
    state.everydayTicks = 0;
  }
  if (!isEveryday(msg) && !isFollowing(msg)) {
    state.unchangedTicks = 0;
  }
  if (state.isAsleep && dozesThrough(replica, msg)) {
    state.idleTicks = 0;
    state.isDozing = true;
    return;
  }
  switch (msg.type) {
    case 'raft-tick':
    case 'maintenance-tick':
    case 'pd-heartbeat-tick':
    case 'split-check-tick':
    case 'split-checked':
    case 'log-measured':
    case 'history-listed':
    case 'unreachable':
      return;
    case 'peer-message':
      stirByPeer(replica, msg.message);
      return;
    default:
      if (msg.type === 'read' && msg.request.isPatient === true && showsAll(replica)) {
        return;
      }
      if (replica.isLeader && isOfWatcher(msg)) {
        // It confirms the lead and sleeps on. An entry that follows comes back as mail of its own.
        openEyes(replica, false);
      } else {
        wake(replica);
      }
  }
}

const showsAll = ({ appliedIndex, node, region }: Replica): boolean =>
  appliedIndex === node.lastIndex && maintenanceOf(region).mode === 'available';

const isOfWatcher = (msg: ReplicaMsg): boolean =>
  (msg.type === 'read' && msg.request.isHistory === true) ||
  (msg.type === 'admin' && msg.request.body.type === 'capture');

function stirByPeer(replica: Replica, { from, body }: PeerMessage): void {
  const type = body.type === 'raft' ? body.message.type : undefined;
  if (type === MsgType.HeartbeatResp && replica.isLeader) {
    // Whoever answers is awake, and has to be told again; the region is as idle as before.
    hibernationOf(replica).isAsleep = false;
  } else if (type === MsgType.App && from.id === replica.lead && replica.hibernation.isAsleep) {
    // The leader may be sleeping on.
    wake(replica, true);
    replica.send(from, { type: 'wake-up' });
  } else if (type === MsgType.Heartbeat && from.id === replica.lead) {
    openEyes(replica, true);
  } else if (body.type !== 'sleep') {
    wake(replica, type !== undefined && from.id === replica.lead);
  }
}

/** At the end of a round, before the ready is taken: work for the Raft core ends a sleep, unless it is that of writes. */
export function reviewSleep(replica: Replica): void {
  const state = hibernationOf(replica);
  const { isDozing } = state;
  state.isDozing = false;
  if (!state.isAsleep) {
    return;
  }
  const { node } = replica;
  if (isDozing ? !isOnlyWriting(replica) : node.hasReady()) {
    wake(replica);
  } else if (isDozing && replica.isLeader) {
    if (node.lastIndex !== state.sleptAtIndex) {
      needFollowers(replica);
      beginNap(replica);
      state.ackTicks ||= ticksToAcknowledge(replica.ctx);
    } else if (node.matchedByAll === node.lastIndex) {
      state.ackTicks = 0;
    }
  }
}

export function wake(replica: Replica, isByLeader: boolean = false): void {
  hibernationOf(replica).idleTicks = 0;
  openEyes(replica, isByLeader);
}

/** Ends the sleep of a region that is as idle as before. */
function openEyes(replica: Replica, isByLeader: boolean): void {
  const state = hibernationOf(replica);
  if (!state.isAsleep) {
    return;
  }
  state.isAsleep = false;
  const { pulses, config } = replica.ctx;
  const leader = replica.leaderPeer();
  if (replica.isLeader) {
    hearPulses(replica);
  } else if (leader !== undefined && !isByLeader) {
    replica.send(leader, { type: 'wake-up' });
    if (pulses.lifeOf(leader.storeId) === 0) {
      // So long it has not heard its leader in truth: the election comes no later than if it had been awake.
      replica.node.advanceTicks(Math.min(state.sleptTicks, config.electionTicks));
    }
  }
}

/** Time has passed. @returns whether the Raft core is to hear nothing of it */
export function sleepsThrough(replica: Replica, ticks: number): boolean {
  const state = hibernationOf(replica);
  const isOver = ringsWithin(state, ticks);
  countTicks(state, ticks);
  if (!state.isAsleep) {
    return replica.isLeader && (tryToSleep(replica, ticks) || awaitsNextNap(replica, ticks));
  }
  if (!replica.isLeader) {
    // A silence that has ended before its turn came is no reason: the same process still leads, or will say so.
    if (isOver || replica.ctx.pulses.lifeOf(replica.leaderPeer()?.storeId ?? 0) !== state.leaderLife) {
      wake(replica);
    }
  } else if (isOver || (state.changes !== replica.ctx.pulses.changes && !isUndisturbed(replica, state.changes))) {
    // One heartbeat finds out whether it still leads, and who lacks something.
    openEyes(replica, false);
    replica.node.advanceTicks(replica.ctx.config.heartbeatTicks);
  } else {
    hearPulses(replica);
  }
  return true;
}

/** Whether periodic work would find nothing to do. It looks again at the end of every sleep. */
export function needsNoLook(replica: Replica): boolean {
  const { isAsleep, idleTicks, unchangedTicks } = hibernationOf(replica);
  const { tickMs, splitCheckMs, maintenanceTickMs } = replica.ctx.config;
  const ticks = (LOOKS_AFTER_WORK * Math.max(splitCheckMs, maintenanceTickMs)) / tickMs;
  if (!isAsleep || (idleTicks < ticks && (unchangedTicks < ticks || !hasGrownLittle(replica)))) {
    return false;
  }
  const { region } = replica;
  return !replica.isLeader || (!hasHistoryWork(replica) && maintenanceOf(region).mode === 'available');
}

/** Neither a measurement nor a cut of the log is near. */
function hasGrownLittle(replica: Replica): boolean {
  const { size, isLeader } = replica;
  const { entries, bytes } = roomToGrow(replica);
  return !size.hasShrunk && (size.bytes > 0 || !isLeader) && entries > 0 && bytes > 0;
}

/** What may still be written until one of them is. */
export function roomToGrow({ size, storage, isLeader, ctx }: Replica): { entries: number; bytes: number } {
  const { regionSplitSizeBytes, logGcSizeLimitBytes, logGcThreshold, logGcCountLimit } = ctx.config;
  if (!isLeader) {
    return { entries: logGcCountLimit, bytes: regionSplitSizeBytes - Math.min(size.written, regionSplitSizeBytes) };
  }
  const bytesMax = Math.ceil(Math.min(regionSplitSizeBytes, logGcSizeLimitBytes) * LITTLE_SHARE);
  return {
    entries: Math.min(logGcThreshold, logGcCountLimit) - (storage.lastIndex() - storage.firstIndex()),
    bytes: bytesMax - Math.min(bytesMax, Math.max(size.written, storage.logSize.bytes)),
  };
}

/** Whether a sleeper that needed no look has something to do by now. */
export const hasErrand = (replica: Replica): boolean =>
  replica.isLeader && (mustReportAsleep(replica) || hasHistoryWork(replica));

/** The leader has gone to sleep. */
export function onSleep(replica: Replica, from: Peer, body: Extract<PeerMessageBody, { type: 'sleep' }>): void {
  const { node, ctx } = replica;
  const agrees = node.lead === from.id && node.term === body.term && node.lastIndex === body.index;
  ctx.pulses.need(from.storeId);
  // Who reads changes here would get the last one only behind the nap.
  const mayNap = node.committed < node.lastIndex && !ctx.meta.feeds.isAwaited(replica.regionId);
  const isDone = replica.appliedIndex === node.lastIndex || mayNap;
  if (agrees && isDone && isAtRest(replica) && ctx.pulses.lifeOf(from.storeId) === body.life) {
    fallAsleep(replica);
    hibernationOf(replica).leaderLife = body.life;
  } else {
    replica.send(from, { type: 'wake-up' });
  }
}

function tryToSleep(replica: Replica, ticks: number): boolean {
  const { ctx, node } = replica;
  const { config, pulses } = ctx;
  const state = hibernationOf(replica);
  const isIdle = state.idleTicks >= IDLE_HEARTBEATS * config.heartbeatTicks && replica.appliedIndex === node.lastIndex;
  const naps = !isIdle && isNapDue(replica, ticks);
  const isWanted =
    (isIdle || naps) &&
    config.hibernateFromRegions !== 0 &&
    ctx.meta.regions.size >= config.hibernateFromRegions &&
    ctx.cluster.featureLevel >= HIBERNATION_LEVEL;
  if (!isWanted || !isAtRest(replica)) {
    return false;
  }
  needFollowers(replica);
  if (!isUndisturbed(replica, pulses.changes) || !areAllDone(replica, naps)) {
    return false;
  }
  replica.broadcast({ type: 'sleep', term: node.term, index: node.lastIndex, life: pulses.life });
  fallAsleep(replica);
  if (naps) {
    beginNap(replica);
  } else {
    setAlarm(state, ctx, node.lastIndex, pulses.sleepTicksMax);
  }
  return true;
}

function needFollowers({ ctx, peer, region }: Replica): void {
  for (const { id, storeId } of region.peers) {
    if (id !== peer.id) {
      ctx.pulses.need(storeId);
    }
  }
}

function beginNap(replica: Replica): void {
  setNapAlarm(hibernationOf(replica), replica.ctx, replica.node.lastIndex);
  makeUpForReport(replica);
}

/** Once for each new end of the log: requests that write nothing must not keep the commit index from the followers. */
function isNapDue(replica: Replica, ticks: number): boolean {
  const { node, ctx } = replica;
  const { everydayTicks, idleTicks, sleptAtIndex } = hibernationOf(replica);
  return (
    (ticks >= node.ticksToNextEvent() || idleTicks >= ctx.config.heartbeatTicks) &&
    node.committed === node.lastIndex &&
    sleptAtIndex !== node.lastIndex &&
    everydayTicks >= ctx.config.electionTicks &&
    ctx.cluster.featureLevel >= SHORT_HIBERNATION_LEVEL
  );
}

/** The entry that ended a nap stands for a heartbeat, and has as long to be answered. */
function awaitsNextNap(replica: Replica, ticks: number): boolean {
  const state = hibernationOf(replica);
  state.graceTicks = Math.max(-1, state.graceTicks - ticks);
  return state.graceTicks >= 0 && state.sleptAtIndex !== replica.node.lastIndex;
}

function fallAsleep(replica: Replica): void {
  const state = hibernationOf(replica);
  state.isAsleep = true;
  state.ticksLeft = replica.ctx.pulses.sleepTicksMax;
  state.ackTicks = 0;
  state.sleptTicks = 0;
  state.changes = replica.ctx.pulses.changes;
  replica.storage.cache.evictTo(replica.appliedIndex);
  replica.node.fold();
}

/** Nothing is under way here that time would have to end. */
function isAtRest(replica: Replica): boolean {
  const { node } = replica;
  return (
    replica.isInitialized &&
    replica.progress.handedTo === node.committed &&
    replica.fence === undefined &&
    !replica.isMerging &&
    replica.snapshots.installing.type === 'none' &&
    replica.held.count === 0 &&
    replica.reads.pending.length === 0 &&
    replica.proposals.count === 0 &&
    replica.driver.isIdle &&
    node.leadTransferee === 0 &&
    !node.isJoint &&
    !node.hasReady()
  );
}

/** Every follower has applied the whole log, or stored it for a nap. One whose store is away keeps nobody awake: its return wakes the leader. */
function areAllDone(replica: Replica, isNap: boolean): boolean {
  const { node, contacts } = replica;
  const { pulses, clock, config } = replica.ctx;
  return node.progress().every(({ id, match, committed, recentActive, state }) => {
    if (id === replica.peer.id) {
      return true;
    }
    return pulses.lifeOf(replica.findPeer(id)?.storeId ?? 0) === 0
      ? contacts.silentMs(id, clock.monoMs()) >= config.electionTicks * config.tickMs
      : (isNap ? match : committed) === node.lastIndex && recentActive && state === 'replicate';
  });
}

/** Whether the stores on which a leader's sleep rests are as they were when the pulses had seen so many changes. */
function isUndisturbed(replica: Replica, changes: number): boolean {
  const { pulses } = replica.ctx;
  let surplus = 0;
  for (const { id, storeId, role } of replica.region.peers) {
    const isThere = id === replica.peer.id || pulses.isSteady(storeId, changes);
    if (!isThere && pulses.lifeOf(storeId) !== 0) {
      return false;
    }
    if (role === 'voter') {
      surplus += isThere ? 1 : -1;
    }
  }
  return surplus > 0;
}

/** A sleeping follower counts as heard when its store was. */
function hearPulses(replica: Replica): void {
  const { pulses, clock, config } = replica.ctx;
  const { changes } = hibernationOf(replica);
  for (const { id, storeId } of replica.region.peers) {
    if (pulses.isSteady(storeId, changes)) {
      replica.contacts.noteHeard(id, clock.monoMs() - pulses.silentTicks(storeId) * config.tickMs);
    }
  }
}
