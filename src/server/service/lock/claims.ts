/** The rules for the queue of a lock. */
import { type Claim, CLAIMS_MAX, isAlive } from '../../../codec/lock-record.ts';
import type { LockRequest } from '../../../gen/braid/data/v1/data.ts';

export type ClaimChange = Pick<LockRequest, 'added' | 'renewed' | 'removed'>;

export const changesClaims = ({ added, renewed, removed }: ClaimChange): boolean =>
  added.length + renewed.length + removed.length > 0;

/** Applies the changes and drops the expired claims. Returns `before` itself if that makes no difference. */
export function claimsAfter(
  before: readonly Claim[],
  changes: readonly ClaimChange[],
  nowMs: number,
): readonly Claim[] {
  const renewed = new Set(changes.flatMap((change) => change.renewed));
  const removed = new Set(changes.flatMap((change) => change.removed));
  const claims = before
    .map((claim) =>
      renewed.has(claim.id) ? { ...claim, expiresAt: Math.max(claim.expiresAt, nowMs + claim.ttlMs) } : claim,
    )
    .filter((claim) => !removed.has(claim.id) && isAlive(claim, nowMs));
  for (const { id, ttlMs, waits, value } of changes.flatMap((change) => change.added)) {
    if (claims.length < (waits ? CLAIMS_MAX : 1)) {
      claims.push({ id, ttlMs, expiresAt: nowMs + ttlMs, value });
    }
  }
  return claims.length === before.length && claims.every((claim, i) => claim === before[i]) ? before : claims;
}
