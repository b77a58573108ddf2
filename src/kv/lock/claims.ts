/** The rules for the queue of a lock. */
import {
  type Claim,
  CLAIM_TTL_MS_MAX,
  CLAIM_TTL_MS_MIN,
  CLAIM_VALUE_BYTES_MAX,
  CLAIMS_MAX,
  isAlive,
} from '../../codec/lock-record.ts';

export interface NewClaim extends Omit<Claim, 'expiresAt'> {
  /** If false, the claim is added only to a free lock. */
  readonly waits: boolean;
}

export interface ClaimChange {
  readonly added: readonly NewClaim[];
  readonly renewed: readonly string[];
  readonly removed: readonly string[];
}

export const changesClaims = ({ added, renewed, removed }: ClaimChange): boolean =>
  added.length + renewed.length + removed.length > 0;

/** These characters need no escapes in JSON, so a full record fits into one Raft entry. */
const ID = /^[ !#-[\]-~]{1,128}$/;
const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/;

function claimProblem({ id, ttlMs, value = '' }: NewClaim, owner: string): string | undefined {
  if (ttlMs < CLAIM_TTL_MS_MIN || ttlMs > CLAIM_TTL_MS_MAX) {
    return `the TTL of a lock must be from ${CLAIM_TTL_MS_MIN} to ${CLAIM_TTL_MS_MAX} ms, got ${ttlMs}`;
  }
  if (Buffer.byteLength(value, 'base64') > CLAIM_VALUE_BYTES_MAX || !BASE64.test(value)) {
    return `the value of a candidate must be at most ${CLAIM_VALUE_BYTES_MAX} bytes, encoded in base64`;
  }
  return id.startsWith(owner) ? undefined : 'the id of a claim must begin with its owner';
}

/** Returns why a request is invalid. It must be refused before it is combined with others, whose write it could make fail. */
export function requestProblem({ owner, added }: ClaimChange & { readonly owner: string }): string | undefined {
  if (![owner, ...added.map(({ id }) => id)].every((id) => ID.test(id))) {
    return 'the owner and the ids of claims must have 1 to 128 printable ASCII characters, without quotes or backslashes';
  }
  return added.map((claim) => claimProblem(claim, owner)).find((problem) => problem !== undefined);
}

export const lastExpiryOf = (claims: readonly Claim[]): number =>
  claims.reduce((latest, { expiresAt }) => Math.max(latest, expiresAt), 0);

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
    if (claims.length < (waits ? CLAIMS_MAX : 1) && !claims.some((claim) => claim.id === id)) {
      claims.push({ id, ttlMs, expiresAt: nowMs + ttlMs, value });
    }
  }
  return claims.length === before.length && claims.every((claim, i) => claim === before[i]) ? before : claims;
}
