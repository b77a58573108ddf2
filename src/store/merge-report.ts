/** Reports where this store is in a merge. It is read from the replicas on request, so a merge that is not watched pays nothing for it. */
import type { RegionId } from '../base/ids.ts';
import { MIB } from '../base/units.ts';
import type { AdminCommand } from '../codec/command.ts';
import { decodeRaftCommand } from '../codec/raft-records.ts';
import type { MergeAttempt, StoreMergeReport, UnappliedCommand } from '../meta/merge-progress.ts';
import { EntryType } from '../raft/types.ts';
import type { StoreContext } from '../region/context.ts';
import { describeCatchUp, describeReplica } from '../region/merge/describe.ts';
import { isTargetOf } from '../region/merge/ended-merges.ts';
import type { Replica } from '../region/replica.ts';
import type { Mailboxes } from './mailboxes.ts';
import { stateOf } from './region-status.ts';

/** A report must not stall the store, so it searches only this much of a backlog. */
const SEARCHED_BYTES_MAX: number = MIB;

export function reportMerge(ctx: StoreContext, mailboxes: Mailboxes, attempt: MergeAttempt): StoreMergeReport {
  const [source, target] = [attempt.sourceId, attempt.targetId].map((id) => {
    const slot = mailboxes.replicas.get(id as RegionId);
    mailboxes.inform(slot);
    return slot?.fsm.replica;
  });
  const replicas = {
    storeId: ctx.storeId,
    source: source && describeReplica(source, stateOf(source)),
    target: target && describeReplica(target, stateOf(target)),
  };
  const ended = ctx.meta.endedMerges.find(attempt);
  if (ended !== undefined) {
    const { path, catchUp } = ended;
    return { ...replicas, ...(path !== 'rollback' && { source: ended.source }), isFrozen: false, catchUp, path };
  }
  const pending = source?.merge.pending;
  const isFrozen = isTargetOf(attempt, pending?.target);
  const unapplied =
    find(
      source,
      'RollbackMerge',
      (one) => isFrozen && one.type === 'rollback-merge' && one.commit === pending?.commit,
    ) ??
    find(target, 'CommitMerge', (one) => one.type === 'commit-merge' && one.source.id === attempt.sourceId) ??
    find(source, 'PrepareMerge', (one) => one.type === 'prepare-merge' && isTargetOf(attempt, one.target));
  return { ...replicas, isFrozen, unapplied, catchUp: source && describeCatchUp(source), path: '' };
}

/** Searches the entries that the replica has yet to apply. */
function find(
  replica: Replica | undefined,
  name: string,
  matches: (command: AdminCommand) => boolean,
): UnappliedCommand | undefined {
  if (replica === undefined || replica.snapshots.installing.type !== 'none') {
    return undefined;
  }
  const { node } = replica;
  for (const { type, data, index } of node.slice(replica.appliedIndex + 1, node.lastIndex + 1, SEARCHED_BYTES_MAX)) {
    const command = type === EntryType.Normal && data.length > 0 ? decodeRaftCommand(data) : undefined;
    if (command?.type === 'admin' && matches(command.command)) {
      return { name, index, isCommitted: index <= node.committed };
    }
  }
  return undefined;
}
