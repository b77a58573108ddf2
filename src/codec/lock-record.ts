/**
 * The value under the key of a lock: its contenders in the order of their arrival, of which the first holds the lock. It is JSON, so
 * that `braid get` shows it. All of a lock is in this one key, so no split can divide it.
 */
import { fromUtf8, utf8 } from '../base/bytes.ts';
import { tsMs } from '../meta/timestamp.ts';
import { isExpired } from './data-value.ts';

/** Every change rewrites the whole record. */
export const CLAIMS_MAX = 1_024;
/** The limits of the TTL of a claim. Leases have the same. */
export const CLAIM_TTL_MS_MIN = 1_000;
export const CLAIM_TTL_MS_MAX: number = 24 * 3_600_000;
/** The limit of a candidate's value, before it is encoded in base64. */
export const CLAIM_VALUE_BYTES_MAX = 2_048;

export interface Claim {
  readonly id: string;
  readonly ttlMs: number;
  /** In cluster time. A stored 0 means `ttlMs` after the revision. */
  readonly expiresAt: number;
  /** The value of a candidate in an election, in base64. */
  readonly value?: string | undefined;
}

export interface LockRecord {
  /** If there are none, the key is absent. */
  readonly claims: readonly Claim[];
  /** The revision of the value, or of its deletion. It is 0 if that is unknown. */
  readonly revision: bigint;
}

export type StoredLock = { readonly value?: Uint8Array | undefined; readonly revision: bigint | undefined };

export const FREE_LOCK: LockRecord = Object.freeze({ claims: [], revision: 0n });

export const isAlive = ({ expiresAt }: Claim, nowMs: number): boolean => !isExpired(expiresAt, nowMs);

const FORMAT = 1;

export const encodeClaims = (claims: readonly Claim[]): Uint8Array =>
  utf8(JSON.stringify({ braidLock: FORMAT, claims }));

function isClaim(claim: unknown): claim is Claim {
  const { id, ttlMs, expiresAt, value = '' } = (claim ?? {}) as Partial<Record<keyof Claim, unknown>>;
  return (
    typeof id === 'string' &&
    typeof value === 'string' &&
    Number.isSafeInteger(ttlMs) &&
    Number.isSafeInteger(expiresAt)
  );
}

function parseClaims(value: Uint8Array): readonly Claim[] | undefined {
  try {
    const { braidLock, claims } = JSON.parse(fromUtf8(value)) as { braidLock?: unknown; claims?: unknown };
    return braidLock === FORMAT && Array.isArray(claims) && claims.length > 0 && claims.every(isClaim)
      ? claims
      : undefined;
  } catch {
    return undefined;
  }
}

/** Returns undefined if the key holds other data, which a lock must never overwrite. */
export function decodeLock(stored: StoredLock | undefined): LockRecord | undefined {
  const revision = stored?.revision ?? 0n;
  const claims = (stored?.value === undefined ? [] : parseClaims(stored.value))?.map((claim) =>
    claim.expiresAt === 0 ? { ...claim, expiresAt: tsMs(revision) + claim.ttlMs } : claim,
  );
  return claims && { claims, revision };
}
