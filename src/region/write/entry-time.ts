/**
 * Gives the operations of a request their time when they enter the log. Nothing else judges a write, so it does not matter where
 * or for how long the request has waited. The times of a region's entries never decrease (`ClusterView.notePassed`).
 */
import { isConditional, type LoggedOp, type WriteOp } from '../../codec/command.ts';
import { EXPIRY_MS_MAX } from '../../codec/data-value.ts';

export const ttlOf = (op: WriteOp): number => ('ttlMs' in op ? op.ttlMs : 0);

/**
 * @param entryMs the time of the entry, from which a TTL counts
 * @param nowMs the time that decides what has expired. In a versioned region, it is that of the request's timestamp.
 */
export function loggedOp(op: WriteOp, entryMs: number, nowMs: number): LoggedOp {
  const logged = isConditional(op) ? { ...op, nowMs } : op;
  return 'ttlMs' in logged && logged.ttlMs > 0
    ? { ...logged, expireAtMs: Math.min(entryMs + logged.ttlMs, EXPIRY_MS_MAX) }
    : logged;
}
