/**
 * CommitMerge waits for the source on its store: that one completes its log from the entries that CommitMerge carried,
 * applies up to PrepareMerge, stops, and releases the target.
 */
import { assert } from '../../base/assert.ts';
import type { RegionId } from '../../base/ids.ts';
import type { StoreContext } from '../context.ts';
import { leaveToTarget } from '../ending/notices.ts';
import type { Replica } from '../replica.ts';
import type { CatchUpLogs } from './messages.ts';
import { mergeOf } from './state.ts';

/**
 * The target's applier has reached CommitMerge and written nothing of it: it waits from here on. After a crash the entry
 * runs again and asks again.
 */
export function askToCatchUp(ctx: StoreContext, request: CatchUpLogs): void {
  const { source, targetId } = request;
  if (!ctx.router.toReplica(source.id, { type: 'catch-up-logs', request })) {
    ctx.abort(`source ${source.id} of a merge into region ${targetId} has no replica on this store`);
  }
}

/** The target on this store waits for this source. */
export function onCatchUpLogs(replica: Replica, request: CatchUpLogs): void {
  const merge = mergeOf(replica);
  assert(replica.isActive, 'a source on its way out was asked to catch up', { region: replica.regionId });
  assert(request.source.id === replica.regionId, 'catch-up request for another region');
  assert(merge.catchUp === undefined, 'a second catch-up request', { region: replica.regionId });
  if (merge.pending?.commit === request.commit) {
    sendRelease(replica, request);
    return;
  }
  merge.backlog = {
    entries: request.commit - replica.appliedIndex,
    missing: Math.max(0, request.commit - replica.node.lastIndex),
  };
  merge.backlogSinceMs = replica.ctx.clock.monoMs();
  replica.log.info({ target: request.targetId, ...merge.backlog }, 'CatchUpLogs: the target waits for this source');
  // PrepareMerge is committed, and so is everything before it: nothing else can ever stand in the place of these entries.
  replica.node.appendCommitted(request.entries, request.commit);
  merge.catchUp = { ...request, entries: [] };
}

/** PrepareMerge of exactly this attempt is applied here: nothing more happens in this region on this store. */
export function sendRelease(replica: Replica, request: CatchUpLogs): void {
  const merge = mergeOf(replica);
  assert(merge.pending?.target.id === request.targetId, 'the merge target of the catch-up request is another region', {
    region: replica.regionId,
    expected: merge.pending?.target.id,
    got: request.targetId,
  });
  merge.catchUp = undefined;
  leaveToTarget(replica);
  const sent = replica.ctx.router.toApply(replica.regionId, { type: 'release-target', request });
  assert(sent, 'the source has no applier to stop', { region: replica.regionId });
}

/** What the applier of the source has on disk. */
export interface SourceProgress {
  readonly regionId: RegionId;
  readonly isMerging: boolean;
  readonly appliedIndex: number;
}

/**
 * The source's applier has written everything: it stops, and only then the target goes on. That order is what lets the
 * target write the records of the source without a rival.
 */
export function releaseTarget(ctx: StoreContext, source: SourceProgress, request: CatchUpLogs, stop: () => void): void {
  const { regionId, isMerging, appliedIndex } = source;
  if (!isMerging || request.commit > appliedIndex || request.source.id !== regionId) {
    ctx.abort(`region ${regionId} is called complete for a merge at ${request.commit} but has applied ${appliedIndex}`);
  }
  stop();
  ctx.router.toApply(request.targetId, { type: 'released', sourceId: regionId });
}
