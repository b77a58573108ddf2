/**
 * Transactions in one region; the file to read first. The leader of a versioned region keeps all writes and transactional
 * commands in one queue, in the order of their arrival.
 *
 * ```text
 * 'write' ─► admitted ─► queue ── plain writes, one-phase and async prewrites ──► PD: timestamps (release.ts)
 *                          │ ◄──────────────────────────── 'timestamps' ───────────────────────────┘
 *                          └─► log, in the order of the queue ─► execute.ts, commands/ ─► settled ─► the client
 * 'read'  ─► admitted ─► waits until the earlier items for its keys are settled ─► ../read/read.ts ─► src/kv/txn
 * ```
 *
 * A timestamp is fetched after its write was queued. A reader with a larger timestamp therefore arrives later, and waits for
 * the write. A reader that was served earlier, by any leader, has a smaller timestamp. So the store remembers nothing about reads.
 */
import { toLatin1 } from '../../base/bytes.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import type { WriteOp } from '../../codec/command.ts';
import type { RegionError } from '../../codec/region-error.ts';
import { ADDITION_LEVEL } from '../../meta/feature-level.ts';
import type { LockInfo } from '../../meta/txn.ts';
import type { ReadRequest, WriteOutcome, WriteRequest } from '../messages.ts';
import { LOCKED, RANGES_UNCERTAIN, serverIsBusy } from '../refusal.ts';
import type { Replica } from '../replica.ts';
import { keysOfOp } from '../write/operations.ts';
import { describeLock, holdUntilMs } from './lock-waits.ts';
import { hasUncertainRanges, withRangesAsReads } from './scanned-ranges.ts';
import { type Queued, txnOf, type TxnState } from './state.ts';
import { hasOpenItems, noteUse } from './use.ts';
import { type Message, MsgType } from '../../raft/types.ts';

const OPEN_ITEMS_MAX = 20_000;

/** While a region starts to version, its writes must not overtake that command. */
export const usesQueue = (replica: Replica): boolean =>
  replica.region.versioning !== undefined || hasOpenItems(replica);

const needsTimestamp = (op: WriteOp | undefined): boolean =>
  op?.type !== 'txn' || (op.command.type === 'prewrite' && (op.command.isOnePhase || op.command.isAsync));

export function enqueue(replica: Replica, work: Queued['work'], keys: Queued['keys'], ts: Queued['ts']): void {
  const txn = txnOf(replica);
  const { term } = replica.node;
  const item: Queued = { number: ++txn.count, term, work, keys, ts, isSettled: false, reads: undefined };
  txn.waiting.push(item);
  addOpen(txn, item);
}

function addOpen(txn: TxnState, item: Queued): void {
  const { keys } = item;
  txn.open.push(item);
  if (keys === undefined) {
    txn.newestOfAnyKey = item;
  } else {
    keys.forEach((key) => txn.newestByKey.set(key, item));
  }
}

const keyTextsOf = (ops: readonly WriteOp[]): string[] =>
  (ops.length === 1 ? keysOfOp(ops[0] as WriteOp) : ops.flatMap(keysOfOp)).map(toLatin1);

const deletesRange = (op: WriteOp): boolean => op.type === 'delete-range';

/** A replica of 0.15.0 would take an addition for a put, so all replicas must do that. */
function withoutAdditions(request: WriteRequest): WriteRequest {
  const [op] = request.ops;
  if (op?.type !== 'txn' || op.command.type !== 'prewrite') {
    return request;
  }
  const mutations = op.command.mutations.map(({ added: _, ...put }) => put);
  return { ...request, ops: [{ ...op, command: { ...op.command, mutations } }] };
}

/** Queues a write that admission has accepted. */
export function enqueueWrite(replica: Replica, admitted: WriteRequest): void {
  const mayAdd = replica.ctx.cluster.featureLevel >= ADDITION_LEVEL;
  const request = withRangesAsReads(replica, mayAdd ? admitted : withoutAdditions(admitted));
  const { ops } = request;
  const [first] = ops;
  if (txnOf(replica).open.length >= OPEN_ITEMS_MAX) {
    request.respond({ type: 'refused', error: serverIsBusy(`region ${replica.regionId} has too many writes waiting`) });
    return;
  }
  if (hasUncertainRanges(replica, request)) {
    request.respond({ type: 'refused', error: RANGES_UNCERTAIN });
    return;
  }
  if (first?.type === 'txn' && first.command.type !== 'forget-keys') {
    noteUse(replica);
  }
  const keys = ops.some(deletesRange) ? undefined : keyTextsOf(ops);
  enqueue(replica, { type: 'write', request }, keys, needsTimestamp(first) ? undefined : 0n);
}

/** Call this when an item is applied or refused. Reads that have nothing more to wait for are admitted again. */
export function settle(replica: Replica, item: Queued): void {
  const txn = txnOf(replica);
  item.isSettled = true;
  for (let oldest = txn.open[0]; oldest?.isSettled === true; oldest = txn.open[0]) {
    txn.open.shift();
    for (const key of oldest.keys ?? NO_ITEMS) {
      if (txn.newestByKey.get(key) === oldest) {
        txn.newestByKey.delete(key);
      }
    }
    if (txn.newestOfAnyKey === oldest) {
      txn.newestOfAnyKey = undefined;
    }
    for (const request of oldest.reads ?? NO_ITEMS) {
      replica.ctx.router.toReplica(replica.regionId, { type: 'read', request: { ...request, hasWaited: true } });
    }
    for (const message of oldest.readIndexes ?? NO_ITEMS) {
      replica.ctx.router.toReplica(replica.regionId, { type: 'read-index', message });
    }
  }
}

/** Removes the settled items that follow an unsettled one. Otherwise every retry of a refused write would lengthen the queue. */
export function dropSettled(replica: Replica): void {
  const txn = txnOf(replica);
  txn.waiting = txn.waiting.filter(({ isSettled }) => !isSettled);
  txn.newestByKey.clear();
  txn.newestOfAnyKey = undefined;
  for (const item of txn.open.splice(0)) {
    const earlier = txn.open.at(-1);
    if (item.isSettled && earlier !== undefined) {
      item.reads?.forEach((read) => (earlier.reads ??= []).push(read));
      item.readIndexes?.forEach((message) => (earlier.readIndexes ??= []).push(message));
    } else {
      addOpen(txn, item);
    }
  }
}

/** Returns true if the read has to wait for items that were queued before it. It is then admitted again later. */
export function waitsForQueue(replica: Replica, request: ReadRequest): boolean {
  const { txn } = replica;
  if (txn === undefined || request.hasWaited === true || request.isHistory === true) {
    return false;
  }
  let newest = request.isPointRead === true ? txn.newestOfAnyKey : txn.open.at(-1);
  for (const key of request.isPointRead === true && txn.open.length > 0 ? request.keys : NO_ITEMS) {
    const item = txn.newestByKey.get(toLatin1(key));
    if (item !== undefined && item.number > (newest?.number ?? 0)) {
      newest = item;
    }
  }
  if (newest !== undefined) {
    (newest.reads ??= []).push(request);
  }
  return newest !== undefined;
}

/** Returns true for a follower's request for a read index that has to wait. It names no keys, so it waits for all items, like a scan. */
export function holdsReadIndex({ txn }: Replica, message: Message): boolean {
  const newest = message.type === MsgType.ReadIndex ? txn?.open.at(-1) : undefined;
  if (newest !== undefined) {
    (newest.readIndexes ??= []).push(message);
  }
  return newest !== undefined;
}

/** Answers a write that was in the log. A plain write that has met a lock waits for it, and is then queued again. */
export function answerQueued(replica: Replica, item: Queued, request: WriteRequest, outcome: WriteOutcome): void {
  const [op] = request.ops;
  const result = outcome.type === 'ok' ? outcome.results[0] : undefined;
  settle(replica, item);
  if (result?.type === 'locked' && request.header.isCommit === true) {
    // Only the protocol with timestamps knows which locks are conflicts.
    request.respond({ type: 'refused', error: LOCKED });
    return;
  }
  if (result?.type === 'locked') {
    retryAfterLock(replica, request, result.locks);
    return;
  }
  if (op?.type === 'txn' && result?.type === 'txn') {
    replica.ctx.locks.noteApplied(op.command, result.result);
  }
  request.respond(outcome);
}

function retryAfterLock({ ctx, regionId }: Replica, request: WriteRequest, locks: readonly LockInfo[]): void {
  const sinceMs = request.blockedSinceMs ?? ctx.clock.monoMs();
  void ctx.locks.wait(locks, sinceMs, holdUntilMs(request.header, sinceMs)).then((mayRetry) => {
    if (mayRetry) {
      ctx.router.toReplica(regionId, { type: 'write', request: { ...request, blockedSinceMs: sinceMs } });
    } else {
      request.respond({ type: 'refused', error: serverIsBusy(describeLock(locks[0] as LockInfo)) });
    }
  });
}

/** Refuses an item that has not entered the log. */
export function refuseItem(replica: Replica, item: Queued, error: RegionError): void {
  const { work } = item;
  settle(replica, item);
  for (const request of work.type === 'write' ? [work.request] : work.requests) {
    request.respond({ type: 'refused', error });
  }
}

/** Answers everything that waits, because the replica is destroyed or its store stops. */
export function refuseQueued(replica: Replica, error: RegionError): void {
  const { txn } = replica;
  if (txn !== undefined) {
    for (const item of txn.open) {
      item.reads?.splice(0).forEach((request) => request.respond({ type: 'refused', error }));
    }
    txn.fetch = undefined;
    txn.waiting.splice(0).forEach((item) => item.isSettled || refuseItem(replica, item, error));
  }
}
