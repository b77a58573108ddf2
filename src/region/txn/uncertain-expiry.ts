/**
 * While the cluster time of a timestamp is unknown, it can be any moment since the store asked for the timestamp. The store's own
 * time gives the same result unless a value has expired in that interval, in which case the write needs a new timestamp.
 */
import { toLatin1 } from '../../base/bytes.ts';
import { isConditional, type WriteOp } from '../../codec/command.ts';
import { decodeDataValue } from '../../codec/data-value.ts';
import { WriteBuffer } from '../../storage/values.ts';
import type { Replica } from '../replica.ts';
import { ttlOf } from '../write/entry-time.ts';
import { keysOfOp } from '../write/operations.ts';
import { type Queued, txnOf } from './state.ts';

type InInterval = (expireAtMs: number) => boolean;

/** Returns the keys to which an operation may give an expiry in the interval. A commit does not say whether its values have one. */
function uncertainKeysOf(op: WriteOp, isInInterval: InInterval): readonly Uint8Array[] {
  if (op.type !== 'txn') {
    return 'expireAtMs' in op && (ttlOf(op) > 0 || isInInterval(op.expireAtMs)) ? [op.key] : [];
  }
  const { command } = op;
  if (command.type === 'prewrite') {
    return command.mutations.filter(({ ttlMs }) => ttlMs !== 0).map(({ key }) => key);
  }
  return command.type === 'commit' || command.type === 'resolve' ? keysOfOp(op) : [];
}

/** Returns for each such key the number of the first item that writes it and is not applied yet. */
function firstWriters(open: readonly Queued[], isInInterval: InInterval): Map<string, number> {
  const writers = new Map<string, number>();
  for (const { work, number, isSettled } of open.toReversed()) {
    for (const op of work.type === 'write' && !isSettled ? work.request.ops : []) {
      uncertainKeysOf(op, isInInterval).forEach((key) => writers.set(toLatin1(key), number));
    }
  }
  return writers;
}

function appliedExpiry({ ctx, regionId }: Replica, key: Uint8Array): number {
  try {
    const stored = new WriteBuffer(ctx.engine, () => ctx.router.unwritten(regionId)).read(key);
    return (stored && decodeDataValue(stored)?.expireAtMs) ?? 0;
  } catch {
    // Apply reads the same key, and handles the failure.
    return 0;
  }
}

export type ExpiryCheck = (item: Queued, ops: readonly WriteOp[]) => boolean;

/** Returns a function that tells whether a write needs a new timestamp. It is valid for one round. */
export function uncertainExpiry(replica: Replica): ExpiryCheck {
  const { ctx, storage, node } = replica;
  let writers: Map<string, number> | undefined;
  return ({ ts = 0n, number }, ops) => {
    const nowMs = ctx.txn.times.known(ts) === undefined ? ctx.cluster.nowMs() : undefined;
    if (nowMs === undefined) {
      return false;
    }
    const { open, askedAtMs } = txnOf(replica);
    const fromMs = Math.floor(nowMs - (ctx.clock.monoMs() - askedAtMs));
    const isInInterval: InInterval = (expireAtMs) => expireAtMs !== 0 && expireAtMs >= fromMs && expireAtMs <= nowMs;
    writers ??= firstWriters(open, isInInterval);
    // The entries of earlier leaders are not in the queue.
    const hasUnknownEntries = storage.applyState.appliedTerm !== node.term;
    const isUncertain = (key: Uint8Array): boolean =>
      hasUnknownEntries ||
      (writers?.get(toLatin1(key)) ?? number) < number ||
      isInInterval(appliedExpiry(replica, key));
    return ops.some((op) => isConditional(op) && isUncertain(op.key));
  };
}
