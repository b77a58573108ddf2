/**
 * Form of a user value on disk: one byte of flags, what they announce, then the user's bytes.
 *
 * | bit | announces, in this order |
 * |---|---|
 * | 0 | when the value ends, 6 bytes big-endian: Unix seconds in format 1, milliseconds in format 2 |
 * | 1 | format 2: the revision, 8 bytes big-endian |
 * | 2 | notes: one byte of length and as many bytes, which readers that do not know them skip |
 *
 * Values of format 1 are what entries without a time of the cluster wrote; their bytes stay until the key is written
 * again. Other bits are never set, so that a reader stops at a form it would misunderstand.
 */
import { assert } from '../base/assert.ts';
import { EMPTY_BYTES, readBigUint64, writeBigUint64 } from '../base/bytes.ts';
import { Slab } from '../base/slab.ts';
import { NO_REVISION, type Revision, asRevision, revisionBits } from '../meta/revision.ts';

const EXPIRES = 1;
const REVISED = 2;
const NOTED = 4;
const KNOWN: number = EXPIRES | REVISED | NOTED;
const EXPIRY_BYTES = 6;
const REVISION_BYTES = 8;
const EXPIRY_MAX: number = 2 ** 48 - 1;

const slab = new Slab();

/** The last moment at which a value can end, in the year 10889. */
export const EXPIRY_MS_MAX: number = EXPIRY_MAX;

export interface DataValue {
  /** A view of the stored bytes. */
  readonly value: Uint8Array;
  /** Unix milliseconds of cluster time; 0 means never. */
  readonly expireAtMs: number;
  /** Commit timestamp of whatever wrote the value; 0 for one of format 1. */
  readonly revision: Revision;
}

/**
 * Whole seconds of an expiry, never earlier than it. Beyond the safe integers a product with 1000 is off by less than
 * half a second: rounding finds the seconds it came from.
 */
export const toExpirySeconds = (expireAtMs: number): number =>
  expireAtMs > Number.MAX_SAFE_INTEGER ? Math.round(expireAtMs / 1000) : Math.ceil(expireAtMs / 1000);

/** @param revision without one the value is of format 1 */
export function encodeDataValue(value: Uint8Array, expireAtMs: number, revision: Revision = NO_REVISION): Uint8Array {
  const isRevised = revision !== NO_REVISION;
  const expiryAt = 1;
  const revisionAt = expiryAt + (expireAtMs === 0 ? 0 : EXPIRY_BYTES);
  const valueAt = revisionAt + (isRevised ? REVISION_BYTES : 0);
  const out = slab.take(valueAt + value.length);
  out[0] = (expireAtMs === 0 ? 0 : EXPIRES) | (isRevised ? REVISED : 0);
  if (expireAtMs !== 0) {
    const expiry = isRevised ? expireAtMs : toExpirySeconds(expireAtMs);
    assert(expiry > 0, 'expiry out of range', { expireAtMs });
    // A log may hold a later time from when nobody checked: what ends in thousands of years is stored as the latest.
    for (
      let at = revisionAt - 1, rest = Math.min(expiry, EXPIRY_MAX);
      at >= expiryAt;
      at--, rest = Math.floor(rest / 256)
    ) {
      out[at] = rest % 256;
    }
  }
  if (isRevised) {
    writeBigUint64(out, revisionAt, revisionBits(revision));
  }
  out.set(value, valueAt);
  return out;
}

/** Returns an empty value that only carries an expiry time. Without a revision, that would be rounded to seconds. */
export const encodeExpiry = (expireAtMs: number): Uint8Array =>
  encodeDataValue(EMPTY_BYTES, expireAtMs, asRevision(1n));

/** Undefined if the bytes are not a stored value (which only damage can cause). */
export function decodeDataValue(stored: Uint8Array): DataValue | undefined {
  const flags = stored[0];
  if (flags === 0) {
    return { value: stored.subarray(1), expireAtMs: 0, revision: NO_REVISION };
  }
  if (flags === undefined || (flags & ~KNOWN) !== 0) {
    return undefined;
  }
  const expireAtMs = expiryOf(stored);
  let at = (flags & EXPIRES) === 0 ? 1 : 1 + EXPIRY_BYTES;
  let revision = 0n;
  if ((flags & REVISED) !== 0) {
    if (stored.length < at + REVISION_BYTES) {
      return undefined;
    }
    revision = readBigUint64(stored, at);
    at += REVISION_BYTES;
  }
  if ((flags & NOTED) !== 0) {
    at += 1 + (stored[at] ?? 0);
  }
  return at <= stored.length ? { value: stored.subarray(at), expireAtMs, revision: asRevision(revision) } : undefined;
}

/** Returns {@link DataValue.expireAtMs} without decoding the rest of a stored value. */
export function expiryOf(stored: Uint8Array): number {
  const flags = stored[0] ?? 0;
  if ((flags & EXPIRES) === 0) {
    return 0;
  }
  let expiry = 0;
  for (let at = 1; at <= EXPIRY_BYTES; at++) {
    expiry = expiry * 256 + (stored[at] ?? 0);
  }
  return (flags & REVISED) === 0 ? Math.min(expiry * 1000, EXPIRY_MS_MAX) : expiry;
}

/** Tells without decoding it whether a stored value has an expiry time. */
export const hasExpiry = (stored: Uint8Array): boolean => ((stored[0] ?? 0) & EXPIRES) !== 0;

/** Whether a value with this expiry counts as absent at `nowMs` of cluster time; undefined: nobody knows the time yet. */
export const isExpired = (expireAtMs: number, nowMs: number | undefined): boolean =>
  expireAtMs !== 0 && nowMs !== undefined && expireAtMs <= nowMs;
