/**
 * Writes of clients; the file to read first. A put from the call to the disk to the answer, on the store that leads its region:
 *
 * ```text
 * a call         RaftStore.write ─► 'write'
 * in one round   addWrite: is it for this region, as it is? ─► collected
 *                end of the round: proposeBatch makes all that was collected ONE entry ─► Raft (../proposals.ts)
 *                collectReady (../handle-ready.ts): the entry leaves for the followers, and for the log on this disk
 * in a later     'persisted' from this disk, 'peer-message' from followers ─► a majority has it on disk: committed
 * round          collectReady ─► 'apply' ─► ApplyFsm (../apply-fsm.ts) ─► execute.ts ─► buffer.ts
 *                end of the round: the buffer joins the write queue ─► answerWrites ─► the client
 * afterwards     data and applied index are on disk ─► 'batch-written' ─► 'applied' ─► the replica counts them
 * ```
 *
 * The answer does not wait for the data to be on this disk: the entry is in the logs of a majority, and every replica comes to
 * the same outcome, after a crash once more. Only reads must take care: see `conflictIndex` of the applier.
 */
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import { type Stamp, STAMPED_LEVEL, type WriteCommand, type WriteOp } from '../../codec/command.ts';
import { encodeRaftCommand } from '../../codec/raft-records.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { RegionEpoch } from '../../meta/region.ts';
import { isBiased } from '../bias.ts';
import type { EntryOutcome, OpResult, WriteOutcome, WriteRequest } from '../messages.ts';
import {
  entryTooLarge,
  epochNotMatchOf,
  mergingMode,
  messageOnly,
  serverIsBusy,
  staleCommand,
  undetermined,
} from '../refusal.ts';
import { DATA_CHECKS } from '../epoch.ts';
import { opProblem } from '../log/gate.ts';
import { checkHeader } from '../admission.ts';
import { hold } from '../held-requests.ts';
import { refusedWrite } from '../maintenance/gate.ts';
import { droppedError, propose, stampOf } from '../proposals.ts';
import type { Replica } from '../replica.ts';
import { checkOpsInRegion, opBytes, singleValueBytes } from './operations.ts';
import { takeCollected, writesOf } from './state.ts';
import { refusedForRoom } from '../maintenance/room.ts';

/**
 * Takes a write into this round's batch, or answers it. `again` is true when a held request is tried a second time.
 * Whatever is refused or held here, a deputy has to leave to the replica (`../deputy/lead.ts`, `../deputy/handover.ts`).
 */
export function addWrite(replica: Replica, request: WriteRequest, again: boolean): void {
  const refuse = (error: RegionError): void => request.respond({ type: 'refused', error });
  const { header, ops } = request;
  const refusal = checkHeader(replica, header, true);
  if (refusal !== undefined) {
    const waits = refusal.type === 'not-leader' && refusal.leader === undefined && !again;
    if (!(waits && hold(replica, 'no-leader', { type: 'write', request }, header))) {
      refuse(refusal);
    }
    return;
  }
  if (replica.ctx.clock.monoMs() >= header.deadlineMonoMs) {
    // One that was held until now hears what it has waited for.
    refuse((again ? refusedWrite(replica.region, ops) : undefined) ?? messageOnly('deadline is exceeded'));
    return;
  }
  if (isBiased(replica.ctx.failpoints, 'bias::refuse-write', replica.regionId)) {
    refuse(serverIsBusy('refused by a failpoint'));
    return;
  }
  const badKey = checkOpsInRegion(ops, replica.region);
  if (badKey !== undefined) {
    refuse(badKey);
    return;
  }
  const { config, cluster } = replica.ctx;
  const isStamped = cluster.featureLevel >= STAMPED_LEVEL;
  let bytes = 0;
  for (const op of ops) {
    const problem = opProblem(op, config, isStamped);
    if (problem !== undefined) {
      refuse(messageOnly(problem));
      return;
    }
    bytes += opBytes(op);
    if (op.type !== 'delete-range') {
      replica.load?.noteKey(op.key);
    }
  }
  replica.load?.noteBytes(bytes);
  if (bytes > config.entrySizeMaxBytes && (singleValueBytes(ops) ?? bytes) > config.entrySizeMaxBytes) {
    refuse(entryTooLarge(replica.regionId, bytes));
    return;
  }
  if (replica.region.capture !== undefined && replica.ctx.cluster.awaitsTime()) {
    // An entry without a time would land below watermarks that readers have been given.
    refuse(serverIsBusy('this store does not know the cluster time yet'));
    return;
  }
  const resting =
    refusedWrite(replica.region, ops) ?? refusedForRoom(replica.region, ops, replica.ctx.cluster.fullStores);
  if (resting !== undefined) {
    const ends = resting.type === 'maintenance' && resting.code !== 'MaintenanceDraining';
    if (!ends || again || !hold(replica, 'resting', { type: 'write', request }, header, bytes)) {
      replica.ctx.meta.counters.maintenance.noteRefused(resting);
      refuse(resting);
    }
    return;
  }
  if (replica.merge.pending !== undefined) {
    if (again || !hold(replica, 'merging', { type: 'write', request }, header)) {
      refuse(mergingMode(replica.regionId));
    }
    return;
  }
  const { term } = replica.node;
  if (replica.epochChecker?.conflict(DATA_CHECKS, term) !== undefined) {
    replica.epochChecker.wait(DATA_CHECKS, term, (outcome) => {
      refuse(outcome === 'applied' ? epochNotMatchOf(replica) : staleCommand());
    });
    return;
  }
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
function answerApplied(requests: readonly WriteRequest[], all: readonly OpResult[], firstTs: bigint): void {
  let at = 0;
  let commitTs = firstTs;
  for (const request of requests) {
    const results = requests.length === 1 ? all : all.slice(at, at + request.ops.length);
    at += request.ops.length;
    request.respond({ type: 'ok', results, commitTs });
    commitTs += commitTs === 0n ? 0n : 1n;
  }
}

/** Answers the requests of one write entry from the outcome of its entry. */
export function answerWrites(replica: Replica, requests: readonly WriteRequest[], outcome: EntryOutcome): void {
  switch (outcome.type) {
    case 'write-applied':
      answerApplied(requests, outcome.results, outcome.firstTs);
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

/** One entry for all of them. */
export function commandOf(
  requests: readonly WriteRequest[],
  epoch: RegionEpoch,
  stamp: Stamp | undefined,
): WriteCommand {
  let ops: readonly WriteOp[] = NO_ITEMS;
  for (const request of requests) {
    for (const op of request.ops) {
      ops = withItem(ops, op);
    }
  }
  return stamp === undefined
    ? { type: 'write', epoch, ops }
    : { type: 'write', epoch, ops, stamp: { nowMs: stamp.nowMs, requests: requests.map((r) => r.ops.length) } };
}

/** Proposes the writes collected in this round as one entry. */
export function proposeBatch(replica: Replica): void {
  if (replica.writes.collected.length === 0) {
    return;
  }
  const writes = writesOf(replica);
  const requests = takeCollected(writes);
  if (writes.version !== replica.region.epoch.version) {
    // A split or PrepareMerge of an earlier leader became applied in this very round. Under its epoch the writes would
    // pass the check at apply, and those behind PrepareMerge would be lost with the source.
    answerAll(requests, { type: 'refused', error: epochNotMatchOf(replica) });
    return;
  }
  const data = encodeRaftCommand(commandOf(requests, replica.region.epoch, stampOf(replica)));
  const result = propose(replica, data, (outcome) => answerWrites(replica, requests, outcome), true);
  if (result.type !== 'proposed') {
    answerAll(requests, { type: 'refused', error: droppedError(replica, result) });
  }
}
