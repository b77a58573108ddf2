/** What changes when this peer wins or loses the leadership of its region. */
import { onLeadChanged } from './merge/notices.ts';
import { retryHeld } from './retry-held.ts';
import { LoadWatch } from './split/load-watch.ts';
import { dropGenerated } from './snapshot/notices.ts';
import { askForReport } from './report/heartbeat.ts';
import type { Replica } from './replica.ts';
import { noteUse } from './txn/use.ts';
import { hasVoterQuorum } from './voter-quorum.ts';

export function onBecomeLeader(replica: Replica): void {
  replica.log.info({ term: replica.node.term, region: replica.regionId }, 'became leader');
  replica.electedAtMs = Math.floor(replica.ctx.clock.monoMs());
  replica.electionToken = replica.ctx.writeTokens.advance();
  replica.epochChecker?.reset(replica.node.term);
  replica.lease.suspect(replica.ctx.leaseClock.nowMs());
  onLeadChanged(replica);
  replica.load = new LoadWatch(replica.ctx.config, replica.ctx.sampling);
  replica.contacts.restart(replica.region.peers, replica.ctx.clock.monoMs());
  if (replica.region.versioning !== undefined) {
    noteUse(replica);
  }
  askForReport(replica);
  retryHeld(replica);
}

/** Raft's own quorum check comes too late after hibernation, because it does not count the silence before the leader woke. */
export function stepDownIfCutOff(replica: Replica): void {
  if (!replica.isLeader || !replica.ctx.liveness.hearsNoPeer) {
    return;
  }
  const { ctx, node, peer, region, contacts } = replica;
  // A voter that was just added gets time to answer.
  const limitMs = ctx.config.electionTicks * ctx.config.tickMs;
  if (!hasVoterQuorum(region, ({ id }) => id === peer.id || contacts.silentMs(id, ctx.clock.monoMs()) < limitMs)) {
    node.stepDown();
  }
}

/** Call this at the end of a round. The order of the successors depends on the region, which spreads the leaders over the stores. */
export function replaceLostLeader(replica: Replica): void {
  const { ctx, node } = replica;
  const leader = ctx.leaderWatch.hasLost && replica.isActive ? replica.leaderPeer() : undefined;
  if (leader === undefined || !ctx.leaderWatch.isLost(leader.storeId) || replica.hibernation.isHibernating) {
    return;
  }
  const voters = replica.region.peers.filter(({ id, role }) => id !== leader.id && role !== 'learner');
  if (!voters.some(({ id }) => id === replica.peer.id)) {
    // A learner has no vote. Its link may merely be full of a snapshot, whose progress it must keep reporting to the leader.
    return;
  }
  // Region ids often grow in equal steps, so a remainder would always choose the same store.
  const start = Math.floor(((replica.regionId * Math.SQRT2) % 1) * voters.length);
  const successors = [...voters.slice(start), ...voters.slice(0, start)];
  node.replaceLeader(successors.map(({ id }) => id));
  if (successors[0] !== undefined && successors[0].id !== replica.peer.id) {
    replica.send(successors[0], { type: 'wake-up' });
  }
}

export function onStepDown(replica: Replica): void {
  replica.log.info({ term: replica.node.term, lead: replica.lead }, 'lost the leadership');
  replica.lease.expire();
  replica.lostLeadAtMs = replica.ctx.clock.monoMs();
  replica.epochChecker?.reset(replica.node.term);
  onLeadChanged(replica);
  dropGenerated(replica);
  replica.load = undefined;
}
