/**
 * Membership changes; the file to read first. A change of one replica takes effect at once; several enter a joint
 * configuration, in which majorities of the old and of the new voters must agree, and an empty change leaves it.
 *
 * ```text
 * leader   'admin' change-peer ─► checks, quorum-check.ts ─► ConfChange entry ─► log, committed by the voters as they were
 * every    'apply' ─► execute.ts: the new descriptor, or the tombstone of a replica that is removed ─► disk
 * replica     └─► 'applied' ─► the Raft core takes the new configuration; who was removed destroys itself
 * leader                   ─► answer; who was removed is told so ('gc'), as it hears nothing from the log any more
 * ```
 */
import { encodeRaftCommand } from '../../codec/raft-records.ts';
import type { PeerChange } from '../../meta/heartbeat.ts';
import { isInJointState, isVoterRole, type Peer, type Region } from '../../meta/region.ts';
import { ConfChangeTransition, ConfChangeType, type ConfChangeV2 } from '../../raft/types.ts';
import { epochChecks } from '../apply/admin-commands.ts';
import type { AdminRefusal, AdminRequest } from '../messages.ts';
import { startDestroy } from '../ending/life-cycle.ts';
import { adminProblem } from '../log/gate.ts';
import { answerAdmin, checkAdmin } from '../admin-proposal.ts';
import { droppedError, propose } from '../proposals.ts';
import { onMembersChanged } from '../snapshot/notices.ts';
import { askForReport } from '../report/heartbeat.ts';
import type { Replica } from '../replica.ts';
import { adminRefused } from '../refusal.ts';
import { EpochChecker } from '../epoch.ts';
import { changePeers } from './change-peers.ts';
import { confirmQuorum } from './quorum-check.ts';

const RAFT_TYPES: Readonly<Record<PeerChange['type'], ConfChangeV2['changes'][number]['type']>> = {
  'add-voter': ConfChangeType.AddNode,
  'add-learner': ConfChangeType.AddLearnerNode,
  remove: ConfChangeType.RemoveNode,
};

/** The core's form of the same change; the region's form rides in its context. */
export function toConfChange(region: Region, changes: readonly PeerChange[]): ConfChangeV2 {
  return {
    transition: changes.length > 1 ? ConfChangeTransition.JointExplicit : ConfChangeTransition.Auto,
    changes: changes.map((c) => ({ type: RAFT_TYPES[c.type], nodeId: c.peer.id })),
    context: encodeRaftCommand({ type: 'admin', epoch: region.epoch, command: { type: 'change-peer', changes } }),
  };
}

function checkChange(replica: Replica, changes: readonly PeerChange[]): AdminRefusal | undefined {
  const { region, node } = replica;
  if (changes.length <= 1 && changes.some((c) => c.type !== 'add-voter' && c.peer.id === replica.peer.id)) {
    return {
      code: 'RemovesLeader',
      message: `peer ${replica.peer.id} leads region ${region.id}: transfer the leadership before removing or demoting it`,
    };
  }
  if (changes.length === 0 && replica.peer.role === 'demoting-voter') {
    return {
      code: 'RemovesLeader',
      message: `peer ${replica.peer.id} leads region ${region.id} and is being demoted: transfer the leadership first`,
    };
  }
  if (!isInJointState(region) && node.pendingConfIndex > replica.appliedIndex) {
    return {
      code: 'ConfChangePending',
      message: `region ${region.id} has a membership change at ${node.pendingConfIndex} and has applied ${replica.appliedIndex}`,
    };
  }
  return undefined;
}

/**
 * Whether the new voters could not agree even on what the log no longer holds: a majority of them (of either side, when
 * the change enters a joint membership) is behind the first index and must be restored by snapshots first. Until then
 * nothing could be committed, and the loss of this replica would be the loss of the region.
 */
function stopsBehindLog(replica: Replica, after: Region): boolean {
  const { node, region } = replica;
  if (region.peers.filter((p) => isVoterRole(p.role)).length === 1) {
    // A single voter decides alone who joins it.
    return false;
  }
  const matched = new Map(node.progress().map((view) => [view.id, view.match]));
  const agreed = (voters: readonly Peer[]): number => {
    const sorted = voters.map((p) => matched.get(p.id) ?? 0).sort((a, b) => b - a);
    return sorted[Math.floor(sorted.length / 2)] ?? 0;
  };
  const incoming = after.peers.filter((p) => p.role === 'voter' || p.role === 'incoming-voter');
  const outgoing = after.peers.filter((p) => p.role === 'voter' || p.role === 'demoting-voter');
  return Math.min(agreed(incoming), agreed(outgoing)) + 1 < node.firstIndex;
}

export function proposeChangePeer(replica: Replica, request: AdminRequest, changes: readonly PeerChange[]): void {
  const refusal = checkAdmin(replica, 'change-peer');
  if (refusal !== undefined) {
    request.respond(refusal);
    return;
  }
  const changed = changePeers(replica.region, changes);
  if (changed.type === 'refused') {
    request.respond({ type: 'rejected', refusal: changed.refusal });
    return;
  }
  const rejected = checkChange(replica, changes);
  if (rejected !== undefined) {
    request.respond({ type: 'rejected', refusal: rejected });
    return;
  }
  const confChange = toConfChange(replica.region, changes);
  const problem = adminProblem(replica.ctx, { type: 'change-peer', changes }, confChange.context);
  if (problem !== undefined) {
    request.respond(
      adminRefused('Refused', `the membership change of region ${replica.regionId} is refused: ${problem}`),
    );
    return;
  }
  if (!confirmQuorum(replica, request, changed.region)) {
    return;
  }
  // A dead voter lacks the log too. It must be reported as unreachable first, or PD would wait for it to catch up.
  if (changes.length > 0 && stopsBehindLog(replica, changed.region)) {
    const message = `too many voters of region ${replica.regionId} would need a snapshot after the change; wait until they have caught up`;
    request.respond({ type: 'rejected', refusal: { code: 'WouldLackLog', message } });
    return;
  }
  const result = propose(replica, confChange, (outcome) => answerAdmin(request, outcome, 'the membership change'));
  if (result.type !== 'proposed') {
    request.respond(
      adminRefused(
        'ProposalDropped',
        `the membership change of region ${replica.regionId} was refused: ${result.reason}`,
        droppedError(replica, result),
      ),
    );
    return;
  }
  replica.epochChecker ??= new EpochChecker();
  replica.epochChecker.proposed('change-peer', epochChecks('change-peer'), result.index, result.term);
  replica.log.info(
    { index: result.index, changes: changes.map((c) => `${c.type} ${c.peer.id}@${c.peer.storeId}`).join(', ') },
    'proposed a membership change',
  );
}

/**
 * A membership change was applied (or refused at apply) on this replica.
 * @param firstIndex of the log before the batch that applied it
 */
export function onChangePeerApplied(
  replica: Replica,
  index: number,
  confChange: ConfChangeV2,
  region: Region,
  applied: boolean,
  firstIndex: number,
): void {
  if (!applied) {
    return;
  }
  const { ctx } = replica;
  if (index >= firstIndex && index > replica.node.pendingSnapshotIndex) {
    // Below the first index, or below a snapshot that is accepted, the configuration already came with the snapshot.
    replica.node.applyConfChange(confChange);
  }
  const before = replica.region;
  replica.region = region;
  ctx.meta.regions.set(replica.regionId, region);
  if (replica.isLeader) {
    askForReport(replica);
    replica.contacts.follow(region.peers, ctx.clock.monoMs());
    onMembersChanged(replica);
    for (const added of region.peers.filter(({ id }) => !before.peers.some((peer) => peer.id === id))) {
      // A store creates the new replica when it gets a heartbeat.
      replica.node.ping(added.id);
    }
  }
  for (const removed of before.peers) {
    if (removed.id !== replica.peer.id && replica.isLeader && !region.peers.some((p) => p.id === removed.id)) {
      // It gets no Raft messages any more; tell it, so that it does not have to find out.
      replica.send(removed, { type: 'gc', mergeTarget: undefined });
    }
  }
  if (!region.peers.some((p) => p.id === replica.peer.id)) {
    startDestroy(replica, false, 'removed by a membership change');
  }
}
