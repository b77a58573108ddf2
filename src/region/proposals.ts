/** Handing entries to the Raft core, and what their clients hear if it does not take them. */
import type { Stamp, WriteCommand } from '../codec/command.ts';
import type { RegionError } from '../codec/region-error.ts';
import { STAMP_MS_MAX } from '../meta/timestamp.ts';
import type { ProposeResult } from '../raft/ready.ts';
import type { ConfChangeV2 } from '../raft/types.ts';
import type { PendingProposal } from './messages.ts';
import { messageOnly, notLeader, serverIsBusy, undetermined } from './refusal.ts';
import type { Replica } from './replica.ts';

/** Returns the time that an entry carries if it is proposed now. */
export function stampOf({ ctx: { cluster } }: Pick<Replica, 'ctx'>): Stamp {
  return { nowMs: Math.min(cluster.nowMs() ?? 0, STAMP_MS_MAX) };
}

/**
 * Hands an entry to the Raft core. If that takes it, `complete` is called exactly once with its outcome.
 * @param isQuiet nothing waits for followers to execute it
 */
export function propose(
  replica: Replica,
  entry: Uint8Array | ConfChangeV2,
  complete: PendingProposal['complete'],
  isQuiet: boolean = false,
  command?: WriteCommand,
): ProposeResult {
  const { node, proposals, ctx } = replica;
  const proposedAtMs = ctx.leaseClock.nowMs();
  const result =
    entry instanceof Uint8Array
      ? isQuiet
        ? node.proposeQuietly(entry)
        : node.propose(entry)
      : node.proposeConfChange(entry);
  if (result.type === 'proposed') {
    proposals.add({ index: result.index, term: result.term, proposedAtMs, complete, command });
  }
  return result;
}

/**
 * What a proposal that the core did not take is answered. The core may have lost the leadership in this very round,
 * before the peer's role says so; clients look for the new leader only if they are told in so many words.
 */
export function droppedError(replica: Replica, result: Exclude<ProposeResult, { type: 'proposed' }>): RegionError {
  if (result.type === 'refused') {
    return messageOnly(`proposal refused: ${result.reason}`);
  }
  if (result.type === 'forwarded') {
    return undetermined(
      `a proposal for region ${replica.regionId} was forwarded to another leader, so its outcome is unknown`,
    );
  }
  if (result.reason === 'uncommitted-limit') {
    return serverIsBusy(`region ${replica.regionId} has too many writes that are not committed yet`);
  }
  const leader = replica.leaderPeer();
  return notLeader(replica.regionId, leader?.id === replica.peer.id ? undefined : leader);
}

/** How long a former leader waits for the entries of the next one, which decide what became of its own. */
const DECISION_MS = 1_000;

/** A leader that was cut off hears nothing more: whoever waits is told that the outcome is unknown. */
export function answerForgotten(replica: Replica): void {
  const { lostLeadAtMs, proposals } = replica;
  if (proposals.count > 0 && !replica.isLeader && lostLeadAtMs !== undefined) {
    if (replica.ctx.liveness.hearsNoPeer || replica.ctx.clock.monoMs() - lostLeadAtMs >= DECISION_MS) {
      for (const proposal of proposals.takeAll()) {
        proposal.complete({ type: 'lead-lost' });
      }
    }
  }
}
