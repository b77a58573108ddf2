/** Describes a replica that takes part in a merge, for the reports of its store. */
import type { CatchUp, MergeReplica } from '../../meta/merge-progress.ts';
import type { Replica } from '../replica.ts';

export function describeReplica(replica: Replica, state: string): MergeReplica {
  const { node, region, merge } = replica;
  return {
    regionId: region.id,
    startKey: region.range.start,
    endKey: region.range.end,
    version: region.epoch.version,
    confVer: region.epoch.confVer,
    state,
    isLeader: state !== 'merged' && replica.isLeader,
    firstIndex: node.firstIndex,
    appliedIndex: replica.appliedIndex,
    commitIndex: node.committed,
    lastIndex: node.lastIndex,
    minIndex: merge.pending?.minIndex,
    rollbackVotes: region.peers.filter(({ id }) => merge.rollbackVotes.includes(id)).map(({ storeId }) => storeId),
  };
}

/** Returns undefined unless CatchUpLogs found the source lagging. */
export function describeCatchUp({ ctx, merge }: Replica): CatchUp | undefined {
  if (merge.backlog === undefined) {
    return undefined;
  }
  const durationMs = Math.round(ctx.clock.monoMs() - merge.backlogSinceMs);
  return { ...merge.backlog, startedUnixMs: Math.floor(ctx.clock.wallMs() - durationMs), durationMs };
}
