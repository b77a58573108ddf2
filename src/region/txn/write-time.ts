/**
 * In a versioned region, a write judges expiry at the cluster time of its timestamp, as a read does. So no write revives a value that an
 * earlier reader has found expired, and none removes a value that a later reader would still see in another region.
 */
import { isConditional, standsForRemoval } from '../../codec/command.ts';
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
  commitBeforeMs !== undefined || ops.some((op) => op.type === 'expire' || isConditional(op));

/** Returns for how many milliseconds the removal of expired values must wait before it takes another timestamp. */
export function earlyByMs({ txn, cluster }: Clocks, { ops }: WriteRequest, ts: bigint): number {
  if (!txn.times.isFetched) {
    return 0;
  }
  const passedMs = cluster.passedMs() ?? 0;
  const timeMs = txn.times.known(ts) ?? passedMs - CLOCK_MARGIN_MS;
  if (ops.some(standsForRemoval)) {
    // The read has allowed only for the margin, so a later timestamp could find its values live.
    return passedMs - timeMs > CLOCK_MARGIN_MS ? passedMs - timeMs : 0;
  }
  const expiryMs = ops.reduce((last, op) => (op.type === 'expire' ? Math.max(last, op.expireAtMs) : last), 0);
  return expiryMs === 0 ? 0 : expiryMs - timeMs;
}

/** Returns the time of a request, and its operations as they must be executed at that time. */
export function requestAt(
  { txn, cluster }: Clocks,
  { ops, commitBeforeMs }: WriteRequest,
  ts: bigint,
): Pick<WriteRequest, 'ops' | 'timeMs'> {
  // Renewals must not wait until a new leader of PD knows the cluster time.
  const timeMs = (txn.times.isFetched ? txn.times.known(ts) : undefined) ?? cluster.nowMs();
  const [op] = ops;
  if (op?.type !== 'txn' || op.command.type !== 'prewrite' || timeMs === undefined || commitBeforeMs === undefined) {
    return { ops, timeMs };
  }
  // A late prewrite still enters the log, because it may be the copy of one that has committed.
  const maxCommitTs = timeMs < commitBeforeMs ? 0n : op.command.startTs;
  return { ops: [{ ...op, command: { ...op.command, maxCommitTs } }], timeMs };
}
