/**
 * Proposal of admin commands, which change the region itself: the gates they have in common, and the answer to whoever asked.
 * What else a command needs is checked in its folder, between the two.
 */
import { assert } from '../base/assert.ts';
import type { AdminCommand } from '../codec/command.ts';
import { encodeRaftCommand } from '../codec/raft-records.ts';
import { epochChecks } from './apply/admin-commands.ts';
import { EpochChecker } from './epoch.ts';
import { disturb } from './hibernation/hibernation.ts';
import { adminProblem } from './log/gate.ts';
import { refusedCommand } from './maintenance/gate.ts';
import type { AdminRequest, EntryOutcome } from './messages.ts';
import { droppedError, propose, stampOf } from './proposals.ts';
import {
  type AdminObstacle,
  adminRefused,
  entryTooLarge,
  mergingMode,
  notLeader,
  regionNotFound,
  undetermined,
} from './refusal.ts';
import type { Replica } from './replica.ts';
import { proposeBatch } from './write/propose.ts';

/** Commands that count as commits, before or after every write of the region, and one that depends on the time. */
const STAMPED_ADMIN: ReadonlySet<AdminCommand['type']> = new Set([
  'batch-split',
  'prepare-merge',
  'commit-merge',
  'rollback-merge',
  'set-capture',
  'drop-history',
]);

export type AdminProposal = { readonly type: 'proposed'; readonly index: number } | AdminObstacle;

/**
 * Common gates of admin commands: leader, initialized, not merging, epoch checker, applied in this term. The writes
 * collected in this round enter the log first: what the caller checks next is the very log that its command follows.
 */
export function checkAdmin(replica: Replica, type: AdminCommand['type']): AdminObstacle | undefined {
  if (!replica.isActive) {
    return { type: 'refused', error: regionNotFound(replica.regionId) };
  }
  if (!replica.mayPropose) {
    return { type: 'refused', error: notLeader(replica.regionId, replica.leaderPeer()) };
  }
  proposeBatch(replica);
  if (replica.snapshots.installing.type !== 'none') {
    return adminRefused('InstallingSnapshot', `region ${replica.regionId} is installing a snapshot`);
  }
  if (replica.merge.pending !== undefined && type !== 'rollback-merge') {
    return adminRefused(
      'Merging',
      `region ${replica.regionId} is being merged into region ${replica.merge.pending.target.id}`,
      mergingMode(replica.regionId),
    );
  }
  if (replica.fence !== undefined && (type === 'batch-split' || type === 'prepare-merge' || type === 'commit-merge')) {
    return adminRefused(
      'ReplicaDamaged',
      `the data of peer ${replica.peer.id}, the leader of region ${replica.regionId}, differs from the other replicas`,
    );
  }
  const refusal = refusedCommand(replica.region, type);
  if (refusal !== undefined) {
    return adminRefused(refusal.code, refusal.message);
  }
  const checks = epochChecks(type);
  const changes = checks.checksVersion || checks.checksConfVer;
  if (changes && !replica.node.appliedInTerm()) {
    return adminRefused(
      'ApplyNotCaughtUp',
      `the leader of region ${replica.regionId} has applied index ${replica.appliedIndex}, but no entry of its term ${replica.node.term} yet`,
    );
  }
  // A membership change does not check the version, so behind a lock that is in the log already it would take effect.
  const isLocking =
    type === 'change-peer' && replica.epochChecker?.proposedIndex('set-maintenance', replica.node.term) !== undefined;
  const conflict = isLocking ? 'set-maintenance' : replica.epochChecker?.conflict(checks, replica.node.term);
  if (conflict !== undefined) {
    return adminRefused('CommandInFlight', `${conflict} of region ${replica.regionId} is in flight`);
  }
  if (replica.node.leadTransferee !== 0) {
    return adminRefused(
      'LeaderTransferring',
      `region ${replica.regionId} is transferring its leadership to peer ${replica.node.leadTransferee}`,
    );
  }
  return undefined;
}

/** Proposes an admin command as a normal entry. The caller has run {@link checkAdmin}. */
export function proposeAdmin(
  replica: Replica,
  command: AdminCommand,
  complete: (outcome: EntryOutcome) => void,
): AdminProposal {
  assert(replica.writes.collected.length === 0, 'writes would come between a command and its checks', {
    region: replica.regionId,
  });
  const stamp = STAMPED_ADMIN.has(command.type) ? stampOf(replica) : undefined;
  const data = encodeRaftCommand({
    type: 'admin',
    epoch: replica.region.epoch,
    command,
    ...(stamp === undefined ? {} : { stamp }),
  });
  // What CommitMerge carries was weighed before PrepareMerge. It has to arrive: nobody may give the merge up on account
  // of its size, because a store that knows its followers better needs to carry less.
  if (data.length > replica.ctx.config.entrySizeMaxBytes && command.type !== 'commit-merge') {
    return adminRefused(
      'EntryTooLarge',
      `${command.type} of region ${replica.regionId} takes ${data.length} bytes, more than the entry limit of ${replica.ctx.config.entrySizeMaxBytes}`,
      entryTooLarge(replica.regionId, data.length),
    );
  }
  const problem = adminProblem(replica.ctx, command, data);
  if (problem !== undefined) {
    return adminRefused('Refused', `${command.type} of region ${replica.regionId} is refused: ${problem}`);
  }
  // Periodic work proposes commands too, and the region must be awake for each.
  disturb(replica);
  const result = propose(replica, data, complete);
  if (result.type !== 'proposed') {
    return adminRefused(
      'ProposalDropped',
      `the proposal of ${command.type} was dropped: ${result.reason}`,
      droppedError(replica, result),
    );
  }
  replica.epochChecker ??= new EpochChecker();
  replica.epochChecker.proposed(command.type, epochChecks(command.type), result.index, result.term);
  return { type: 'proposed', index: result.index };
}

/**
 * Answers a request from the outcome of the entry that carries its command.
 * @param what the command, in words
 */
export function answerAdmin({ regionId, respond }: AdminRequest, outcome: EntryOutcome, what: string): void {
  switch (outcome.type) {
    case 'admin-applied':
      respond({ type: 'ok', regions: outcome.regions });
      return;
    case 'refused':
      respond(outcome);
      return;
    case 'lead-lost':
    case 'region-removed': {
      // The entry may be in other logs, and the next leader commits it then.
      const message = `this store lost ${outcome.type === 'lead-lost' ? 'leadership' : 'its replica'} of region ${regionId} before it learned the outcome of ${what}`;
      respond(adminRefused('OutcomeUnknown', message, undetermined(message)));
      return;
    }
    default:
      respond(adminRefused('Overtaken', `${what} of region ${regionId} was overwritten in the log`));
  }
}
