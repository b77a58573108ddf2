/**
 * Decides whether a write may enter the log. The peer FSM and the fast path both call this function for every write, so a
 * condition that is added here holds on both paths.
 */
import { isConditional, type WriteOp } from '../../codec/command.ts';
import type { Obstacle } from '../admission.ts';
import { TIME_UNKNOWN } from '../cluster-view.ts';
import { DATA_CHECKS } from '../epoch.ts';
import { opProblem } from '../log/gate.ts';
import { refusedWrite } from '../maintenance/gate.ts';
import { refusedForRoom } from '../maintenance/room.ts';
import { entryTooLarge, mergingMode, messageOnly, PARTLY_VERSIONED, serverIsBusy, staleCommand } from '../refusal.ts';
import type { Replica } from '../replica.ts';
import { ttlOf } from './entry-time.ts';
import { checkOpsInRegion, opsBytes, singleValueBytes } from './operations.ts';
import { isFullyVersioned, isVersionedFor, isWoundDown } from '../../meta/versioning.ts';
import { holdsWrites } from '../merge/close-gap.ts';
import type { RequestHeader, WriteRequest } from '../messages.ts';
import type { RegionError } from '../../codec/region-error.ts';
import { stampsCommits } from '../../meta/region.ts';

/** Call this after `headerObstacle` has found nothing. */
export const writeObstacle = (replica: Replica, request: WriteRequest): Obstacle | undefined =>
  contentObstacle(replica, request.ops) ?? tokenObstacle(replica, request.header) ?? stateObstacle(replica, request);

/** The client of a write with an id may already have been told that it was not applied. */
function tokenObstacle(
  { ctx, electionToken }: Replica,
  { writeId, writeToken = 0 }: RequestHeader,
): Obstacle | undefined {
  return writeId === undefined || ctx.writeTokens.admits(writeId, writeToken, electionToken)
    ? undefined
    : { error: { type: 'stale-command', writeToken: ctx.writeTokens.current } };
}

/** Call this when the write has its timestamp, with which PD says whether a reader needs old values. */
export const oldValuesObstacle = (
  { ctx }: Replica,
  { noSpaceForOldValues: error }: WriteRequest,
): Obstacle | undefined => (error === undefined || ctx.txn.dropsOldValues() ? undefined : { error });

/** Checks the operations themselves. Waiting never helps against these obstacles. */
function contentObstacle({ ctx, region }: Replica, ops: readonly WriteOp[]): Obstacle | undefined {
  const outside = checkOpsInRegion(ops, region);
  if (outside !== undefined) {
    return { error: outside };
  }
  const { config } = ctx;
  for (const op of ops) {
    const problem = opProblem(op, config);
    if (problem !== undefined) {
      return { error: messageOnly(problem) };
    }
  }
  const [first] = ops;
  if (
    ops.length > 1 &&
    ops.some(({ type }) => type === 'txn' || (type === 'delete-range' && region.versioning !== undefined))
  ) {
    return {
      error: messageOnly(
        'a transactional command, or a range deletion among transactions, must be a request of its own',
      ),
    };
  }
  if (
    first?.type === 'txn' &&
    !(first.command.type === 'forget-keys' ? region.versioning : isVersionedFor(region.versioning))
  ) {
    return { error: staleCommand() };
  }
  const bytes = opsBytes(ops);
  return bytes > config.entrySizeMaxBytes && (singleValueBytes(ops) ?? bytes) > config.entrySizeMaxBytes
    ? { error: entryTooLarge(region.id, bytes) }
    : undefined;
}

/** Checks that the readers of the region can order a commit that has no start timestamp. */
function refusedCommit({ region }: Replica, commitTs: bigint | undefined): RegionError | undefined {
  const { versioning } = region;
  if (versioning !== undefined) {
    return isWoundDown(versioning) || isFullyVersioned(versioning) ? undefined : PARTLY_VERSIONED;
  }
  // If the recording has begun after the commit arrived, the next attempt gets a timestamp.
  return commitTs === undefined && stampsCommits(region) ? staleCommand() : undefined;
}

/** Checks whether the region accepts these operations at the moment. */
function stateObstacle(replica: Replica, { header, ops, noSpace, commitTs }: WriteRequest): Obstacle | undefined {
  const { ctx, region } = replica;
  if (ctx.cluster.awaitsTime() && (region.capture !== undefined || ops.some((op) => ttlOf(op) > 0))) {
    // An entry without a time cannot start a TTL, and would be below watermarks that readers have already received.
    return { error: serverIsBusy(TIME_UNKNOWN) };
  }
  const error = refusedWrite(region, ops) ?? refusedForRoom(region, ops, ctx.cluster.fullStores) ?? noSpace;
  if (error !== undefined) {
    const isTemporary = error.type === 'maintenance' && error.code !== 'MaintenanceDraining';
    return isTemporary ? { error, waitsFor: 'resting' } : { error };
  }
  const refusal = header.isCommit === true ? refusedCommit(replica, commitTs) : undefined;
  if (refusal !== undefined) {
    return { error: refusal };
  }
  if (!replica.node.appliedInTerm() && ops.some(isConditional)) {
    // The clock of an earlier leader may have been ahead, and this store learns its times when it applies its entries.
    return { error: staleCommand(), waitsFor: 'earlier-terms' };
  }
  if (holdsWrites(replica.merge, ctx.clock)) {
    return { error: mergingMode(region.id), waitsFor: 'merging' };
  }
  return replica.epochChecker?.conflict(DATA_CHECKS, replica.node.term) === undefined
    ? undefined
    : { error: staleCommand(), waitsFor: 'admin-command' };
}
