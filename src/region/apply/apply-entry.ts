/** Decodes a committed entry and matches it with its proposal. */
import { assert } from '../../base/assert.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import type { RaftCommand } from '../../codec/command.ts';
import { decodeRaftCommand } from '../../codec/raft-records.ts';
import { decodeConfChangeV2 } from '../../raft/conf-change.ts';
import { EntryType, type ConfChangeV2, type Entry } from '../../raft/types.ts';
import type { EntryOutcome, PendingProposal } from '../messages.ts';

export type Payload =
  | { readonly type: 'noop' }
  | { readonly type: 'command'; readonly command: RaftCommand }
  | { readonly type: 'conf-change'; readonly confChange: ConfChangeV2; readonly command: RaftCommand | undefined };

/** @throws RecordError or another error for an entry that a newer version wrote */
export function decodePayload(entry: Entry): Payload {
  if (entry.type === EntryType.ConfChangeV2) {
    const confChange = decodeConfChangeV2(entry.data);
    const command = confChange.context.length === 0 ? undefined : decodeRaftCommand(confChange.context);
    return { type: 'conf-change', confChange, command };
  }
  assert(entry.type === EntryType.Normal, 'an entry has a type that is never proposed', { type: entry.type });
  return entry.data.length === 0 ? { type: 'noop' } : { type: 'command', command: decodeRaftCommand(entry.data, true) };
}

/**
 * Takes the proposal of `entry` out of the queue and records its outcome. Older proposals that are still waiting were overwritten
 * in the log.
 * @returns the rest of the queue
 */
export function takeProposal(
  queue: readonly PendingProposal[],
  entry: Entry,
  outcome: EntryOutcome,
  outcomes: { readonly proposal: PendingProposal; readonly outcome: EntryOutcome }[],
): readonly PendingProposal[] {
  let taken = 0;
  for (const proposal of queue) {
    if (proposal.term > entry.term || (proposal.term === entry.term && proposal.index > entry.index)) {
      break;
    }
    taken++;
    if (proposal.index === entry.index && proposal.term === entry.term) {
      outcomes.push({ proposal, outcome });
      break;
    }
    outcomes.push({ proposal, outcome: { type: 'overwritten' } });
  }
  return taken === queue.length ? NO_ITEMS : taken === 0 ? queue : queue.slice(taken);
}
