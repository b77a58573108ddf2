/**
 * In a versioned region, a write judges expiry at the cluster time of its timestamp, as a read does. So no write revives a value that an
 * earlier reader has found expired, and none removes a value that a later reader would still see in another region.
 */
import type { WriteOp } from '../../codec/command.ts';
import type { Mutation, TxnCommand } from '../../codec/txn-command.ts';
import type { WriteRequest } from '../messages.ts';
import type { StoreContext } from '../context.ts';
import { CLOCK_MARGIN_MS } from './services.ts';

type Clocks = Pick<StoreContext, 'txn' | 'cluster'>;

const asksExistence = ({ op, assertion }: Mutation): boolean =>
  op === 'insert' || op === 'check-not-exists' || assertion !== 'none';

/** Returns the timestamp at which a command looks at values, if it does. */
export function readTsOf(command: TxnCommand): bigint | undefined {
  if (command.type === 'prewrite') {
    return command.mutations.some(asksExistence) ? (command.forUpdateTs ?? command.startTs) : undefined;
  }
  return command.type === 'pessimistic-lock' ? command.forUpdateTs : undefined;
}

export const dependsOnTime = ({ ops, commitBeforeMs }: WriteRequest): boolean =>
  commitBeforeMs !== undefined || ops.some((op) => op.type === 'expire' || 'nowMs' in op);

/** Returns for how many milliseconds the removal of expired values must wait before it takes another timestamp. */
export function earlyByMs({ txn, cluster }: Clocks, { ops }: WriteRequest, ts: bigint): number {
  const expiryMs = ops.reduce((last, op) => (op.type === 'expire' ? Math.max(last, op.expireAtMs) : last), 0);
  return expiryMs === 0 || !txn.times.isFetched
    ? 0
    : expiryMs - (txn.times.known(ts) ?? (cluster.passedMs() ?? 0) - CLOCK_MARGIN_MS);
}

/** Returns the operations of a request as they must be executed at its timestamp. */
export function opsAt({ txn, cluster }: Clocks, { ops, commitBeforeMs }: WriteRequest, ts: bigint): readonly WriteOp[] {
  // Renewals must not wait until a new leader of PD knows the cluster time.
  const nowMs = (txn.times.isFetched ? txn.times.known(ts) : undefined) ?? cluster.nowMs();
  if (nowMs === undefined) {
    return ops;
  }
  return ops.map((op) => {
    if (op.type === 'txn' && op.command.type === 'prewrite' && commitBeforeMs !== undefined) {
      // A late prewrite still enters the log, because it may be the copy of one that has committed.
      return { ...op, command: { ...op.command, maxCommitTs: nowMs < commitBeforeMs ? 0n : op.command.startTs } };
    }
    return 'nowMs' in op ? { ...op, nowMs } : op;
  });
}
