/**
 * Client writes; the file to read first. The drawing follows a put from the call to the answer, on the store that leads its region.
 *
 * ```text
 * RaftStore.write ─► charge.ts ─► 'write' in the region's mailbox ─► admitted? (../admission.ts, admit.ts)
 *   │
 *   ├─ by default: the fast path (../fast-path/leader.ts), for simple writes in a region that has no other work
 *   │    the writes of the round become ONE entry (raft/steady.ts) ─► the log on this disk, and App to the followers
 *   │    durable here and on a majority ─► ../apply/write-entry.ts ─► answerWrites ─► the client
 *   │
 *   └─ otherwise: the peer FSM, for transactions with timestamps, splits, merges, elections and every refusal
 *        in a versioned region, the write first gets a timestamp (../txn/queue.ts)
 *        addWrite collects the writes of the round ─► proposeBatch makes ONE entry ─► Raft (../proposals.ts)
 *        collectReady (../handle-ready.ts) ─► the log on this disk, and App to the followers
 *        durable on a majority ─► the apply FSM ─► ../apply/write-entry.ts ─► answerWrites ─► the client
 *
 * afterwards, on both paths: ../apply/pipeline.ts writes the data and the applied index to the engine in one batch
 * ```
 *
 * The answer does not wait for the data to reach this disk. The entry is in the logs of a majority, and every replica computes
 * the same result from it, also after a crash. Only reads must wait for the data: see `conflictIndex` of the pipeline.
 */
import { NO_ITEMS, withItem, withoutFirst } from '../../base/short-list.ts';
import type { LoggedOp, Savings, Stamp, WriteCommand, WriteOp } from '../../codec/command.ts';
import { encodeRaftCommand } from '../../codec/raft-records.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { RegionEpoch } from '../../meta/region.ts';
import { type Revision, revisionAfter } from '../../meta/revision.ts';
import { decideCommits } from '../conflicts/decide.ts';
import { isBiased } from '../bias.ts';
import type { EntryOutcome, OpResult, WriteOutcome, WriteRequest } from '../messages.ts';
import { epochNotMatchOf, messageOnly, staleCommand, undetermined } from '../refusal.ts';
import { headerObstacle } from '../admission.ts';
import { injectedObstacle, waitOrRefuse } from '../obstacles.ts';
import { droppedError, propose, stampOf } from '../proposals.ts';
import type { Replica } from '../replica.ts';
import type { LoadWatch } from '../split/load-watch.ts';
import { writeObstacle } from './admit.ts';
import { loggedOp } from './entry-time.ts';
import { keysOfOp, opBytes, opsBytes } from './operations.ts';
import { takeCollected, writesOf } from './state.ts';
import { enqueueWrite, usesQueue } from '../txn/queue.ts';
import { movedBytes } from './large-commit.ts';

/** Reports admitted operations to the statistics that decide about load-based splits. */
export function noteLoad(load: LoadWatch | undefined, ops: readonly WriteOp[]): void {
  if (load === undefined) {
    return;
  }
  for (const op of ops) {
    if (op.type === 'txn') {
      const keys = keysOfOp(op);
      keys.forEach((key) => load.noteKey(key));
      load.noteBytes(opBytes(op), keys);
    } else if (op.type !== 'delete-range') {
      load.noteKey(op.key, opBytes(op));
    }
  }
}

/**
 * Adds a write to the batch of this round, unless admission stops it. New conditions belong in `admit.ts`, because most
 * writes take the fast path and never reach this function.
 * @param wasHeld the request has waited and is tried a second time
 */
export function addWrite(replica: Replica, request: WriteRequest, wasHeld: boolean): void {
  const { header } = request;
  const { clock } = replica.ctx;
  const obstacle =
    headerObstacle(replica, header, true, clock.monoMs()) ??
    injectedObstacle(replica, 'bias::refuse-write') ??
    writeObstacle(replica, request);
  if (obstacle !== undefined) {
    waitOrRefuse(replica, { type: 'write', request }, obstacle, wasHeld);
    return;
  }
  if (wasHeld && request.commitTs !== undefined) {
    // Commits with later timestamps may have overtaken it, so its client must send it again.
    request.respond({ type: 'refused', error: staleCommand() });
  } else if (usesQueue(replica)) {
    enqueueWrite(replica, request);
  } else {
    collectWrite(replica, request);
  }
}

/** Adds an admitted write to the batch of this round. */
export function collectWrite(replica: Replica, request: WriteRequest): void {
  const { ops } = request;
  const { config } = replica.ctx;
  noteLoad(replica.load, ops);
  const bytes = opsBytes(ops) + movedBytes(replica.ctx, request);
  const writes = writesOf(replica);
  // A crash in the middle of deleting a range repeats the entry. Another request in it would see keys gone that were there.
  const deletesRange = ops.some((op) => op.type === 'delete-range');
  if (
    writes.operations > 0 &&
    (deletesRange ||
      writes.operations + ops.length > config.proposalBatchOpsMax ||
      writes.bytes + bytes > config.proposalBatchBytesMax)
  ) {
    proposeBatch(replica);
  }
  if (writes.version !== replica.region.epoch.version) {
    // What was checked for an older version is answered by itself.
    proposeBatch(replica);
    writes.version = replica.region.epoch.version;
  }
  writes.collected = withItem(writes.collected, request);
  writes.operations += ops.length;
  writes.bytes += bytes;
  if (deletesRange || isBiased(replica.ctx.failpoints, 'bias::small-proposals', replica.regionId)) {
    proposeBatch(replica);
  }
}

/** @param all the results of all operations of their entry */
function answerApplied(requests: readonly WriteRequest[], all: readonly OpResult[], firstRevision: Revision): void {
  let at = 0;
  let revision = firstRevision;
  for (const request of requests) {
    const results = requests.length === 1 ? all : all.slice(at, at + request.ops.length);
    at += request.ops.length;
    request.respond({ type: 'ok', results, revision });
    revision = revisionAfter(revision);
  }
}

/** Returns the requests as they must enter the log. {@link answerWrites} must get the same list. */
export function beginProposal(
  replica: Replica,
  admitted: readonly WriteRequest[],
  { nowMs }: Stamp,
): readonly WriteRequest[] {
  const requests = decideCommits(replica, admitted);
  const writes = writesOf(replica);
  writes.proposed = withItem(writes.proposed, { requests, nowMs });
  return requests;
}

/** Answers the requests of one write entry from the outcome of its entry. */
export function answerWrites(replica: Replica, requests: readonly WriteRequest[], outcome: EntryOutcome): void {
  const writes = writesOf(replica);
  const { proposed } = writes;
  writes.proposed =
    proposed[0]?.requests === requests ? withoutFirst(proposed) : proposed.filter((one) => one.requests !== requests);
  replica.ctx.memories.noteAnswered(replica, requests, outcome);
  switch (outcome.type) {
    case 'write-applied':
      answerApplied(requests, outcome.results, outcome.firstRevision);
      return;
    case 'refused':
      answerAll(requests, { type: 'refused', error: outcome.error });
      return;
    case 'overwritten':
      answerAll(requests, { type: 'refused', error: staleCommand() });
      return;
    case 'region-removed':
      answerAll(requests, {
        type: 'refused',
        error: undetermined(`region ${replica.regionId} left this store before the write was applied here`),
      });
      return;
    case 'lead-lost':
      answerAll(requests, {
        type: 'refused',
        error: undetermined(`this store lost leadership of region ${replica.regionId} before the write was committed`),
      });
      return;
    case 'admin-applied':
      answerAll(requests, { type: 'refused', error: messageOnly('a write was answered as an admin command') });
      return;
  }
}

/** Answers what was collected; the replica is on its way out. */
export function refuseWrites(replica: Replica, error: RegionError): void {
  answerAll(takeCollected(writesOf(replica)), { type: 'refused', error });
}

function answerAll(requests: readonly WriteRequest[], outcome: WriteOutcome): void {
  for (const request of requests) {
    request.respond(outcome);
  }
}

const hasId = ({ header }: WriteRequest): boolean => header.writeId !== undefined;

function positionsOfCommits(requests: readonly WriteRequest[]): number[] | undefined {
  let positions: number[] | undefined;
  for (let i = 0; i < requests.length; i++) {
    if (requests[i]?.header.isCommit === true) {
      (positions ??= []).push(i);
    }
  }
  return positions;
}

/** Returns undefined unless every commit has a timestamp. Apply then refuses the entry if its region is recorded. */
function timestampsOf(requests: readonly WriteRequest[], commits: readonly number[]): bigint[] | undefined {
  return commits.every((i) => requests[i]?.commitTs !== undefined)
    ? commits.map((i) => requests[i]?.commitTs as bigint)
    : undefined;
}

/** Returns one entry for all requests. */
export function commandOf(
  requests: readonly WriteRequest[],
  epoch: RegionEpoch,
  stamp: Stamp,
  savings?: Savings,
): WriteCommand {
  let ops: readonly LoggedOp[] = NO_ITEMS;
  for (const request of requests) {
    for (const op of request.ops) {
      ops = withItem(ops, loggedOp(op, stamp.nowMs, request.timeMs ?? stamp.nowMs));
    }
  }
  const counts = requests.map((r) => r.ops.length);
  const ids = requests.some(hasId) ? requests.map(({ header }) => header.writeId ?? 0) : undefined;
  const commits = ids && positionsOfCommits(requests);
  if (requests[0]?.ts !== undefined) {
    const timestamps = requests.map(({ ts }) => ts as bigint);
    const { dropsOldValues, defersOutcomes, unreadThroughTs } = savings ?? {};
    return {
      type: 'write',
      epoch,
      ops,
      stamp: {
        nowMs: stamp.nowMs,
        requests: counts,
        timestamps,
        dropsOldValues,
        defersOutcomes,
        unreadThroughTs,
        ids,
        commits,
      },
    };
  }
  const commitTimestamps = commits && timestampsOf(requests, commits);
  return { type: 'write', epoch, ops, stamp: { nowMs: stamp.nowMs, requests: counts, ids, commits, commitTimestamps } };
}

function savingsOf({ txn }: Replica['ctx']): Savings {
  const dropsOldValues = txn.dropsOldValues();
  const unreadThroughTs = dropsOldValues ? txn.unreadThroughTs?.() : undefined;
  return { dropsOldValues, defersOutcomes: true, unreadThroughTs };
}

/** Proposes the writes collected in this round as one entry. */
export function proposeBatch(replica: Replica): void {
  if (replica.writes.collected.length === 0) {
    return;
  }
  const writes = writesOf(replica);
  const collected = takeCollected(writes);
  if (writes.version !== replica.region.epoch.version) {
    // A split or PrepareMerge of an earlier leader became applied in this very round. Under its epoch the writes would
    // pass the check at apply, and those after PrepareMerge would be lost with the source.
    answerAll(collected, { type: 'refused', error: epochNotMatchOf(replica) });
    return;
  }
  const { ctx, region } = replica;
  const stamp = stampOf(replica);
  const requests = beginProposal(replica, collected, stamp);
  const command = commandOf(requests, region.epoch, stamp, region.versioning && savingsOf(ctx));
  const complete = (outcome: EntryOutcome): void => answerWrites(replica, requests, outcome);
  const result = propose(replica, encodeRaftCommand(command), complete, true, command);
  if (result.type !== 'proposed') {
    complete({ type: 'refused', error: droppedError(replica, result) });
  }
}
