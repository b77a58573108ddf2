/**
 * The part of a region's descriptor that exists while the region is used by transactions. Such a region is *versioned*: every
 * write gets a timestamp from PD, respects locks, and keeps the value that it replaces if a reader may need it.
 */
import { compareBytes } from '../base/bytes.ts';
import { type KeyRange, rangesOverlap } from '../base/key-range.ts';
import { laterTs } from './timestamp.ts';
import { TIMESTAMP_REASONS, type TimestampReason } from './txn.ts';

/** The keys from `start` up to the start of the next segment, or to the end of the region. */
export interface VersionedSegment {
  readonly start: Uint8Array;
  /**
   * Reads at this timestamp or later see exactly the writes with a lower one. It is 0 for keys that a merge has brought from a
   * region that was not versioned, until the leader has fetched a timestamp for them, and in a region that winds down.
   */
  readonly sinceTs: bigint;
  /**
   * TiKV's clients cannot move their timestamp, so they also read below `sinceTs`, but not below this: they could see a transaction
   * that took effect after their timestamp. It is absent if there was no such transaction.
   */
  readonly floorTs?: bigint;
}

export interface SafePoints {
  /** No read and no new lock may have a lower timestamp. */
  readonly safePoint: bigint;
  /** No lock with a lower start timestamp exists or can come, in any region. */
  readonly outcomeSafePoint: bigint;
}

/** A snapshot or backup that a region is versioned for. */
export interface VersionReader {
  readonly type: 'snapshot' | 'backup';
  /** The backup that may end the versioning, or 0. */
  readonly id: bigint;
}

export interface Versioning extends SafePoints {
  /** It is set while no transaction may lock or write keys, and no TiKV client may read them. */
  readonly onlyFor?: VersionReader | undefined;
  /** There is one segment unless regions were merged. A merge must not invalidate the snapshots that read one of its sides. */
  readonly segments: readonly VersionedSegment[];
}

export interface VersionedRange {
  readonly range: KeyRange;
  readonly versioning?: Versioning | undefined;
}

/** Whether every key of the region can be read at a timestamp. */
export const isFullyVersioned = (versioning: Versioning | undefined): versioning is Versioning =>
  versioning !== undefined && versioning.segments.every(({ sinceTs }) => sinceTs !== 0n);

/** Whether the region has stopped keeping old values. It stays versioned until its key states are removed. */
export const isWoundDown = ({ segments }: Versioning): boolean => segments.every(({ sinceTs }) => sinceTs === 0n);

/** Returns what a region is versioned for if it serves both users. Undefined stands for transactions. */
export function jointReader(a: VersionReader | undefined, b: VersionReader | undefined): VersionReader | undefined {
  return a && b && { type: a.type === b.type ? a.type : 'snapshot', id: a.id === b.id ? a.id : 0n };
}

/** Whether the region can serve a reader, or else a transaction, without a change of its descriptor. */
export function isVersionedFor(versioning: Versioning | undefined, reader?: VersionReader): boolean {
  const onlyFor = versioning?.onlyFor;
  const joint = jointReader(onlyFor, reader);
  return isFullyVersioned(versioning) && joint?.type === onlyFor?.type && joint?.id === onlyFor?.id;
}

export const VERSIONING_REASONS = {
  transaction: 'a transaction has used it recently',
  snapshot: 'a snapshot reads it, or has done so recently',
  backup: 'a backup reads it',
  ending: 'it is still removing the records of its last use',
} as const;

export type VersioningReason = keyof typeof VERSIONING_REASONS;

export const reasonOf = (versioning: Versioning): VersioningReason =>
  isWoundDown(versioning) ? 'ending' : (versioning.onlyFor?.type ?? 'transaction');

/** The text of a reason on the wire and in tables. `parseReason` reads a text such as `transaction:details` as `transaction`. */
export const versioningText = (reason: VersioningReason, timestampReason: TimestampReason | undefined): string =>
  reason === 'transaction' && timestampReason !== undefined ? `transaction:${timestampReason}` : reason;

export function parseTimestampReason(text: string | undefined): { readonly timestampReason?: TimestampReason } {
  const timestampReason = TIMESTAMP_REASONS.find((one) => text === versioningText('transaction', one));
  return timestampReason === undefined ? {} : { timestampReason };
}

export const parseReason = (text: string = ''): VersioningReason =>
  Object.hasOwn(VERSIONING_REASONS, text) ? (text as VersioningReason) : 'transaction';

export function segmentAt({ segments }: Versioning, key: Uint8Array): VersionedSegment {
  let at = segments.length - 1;
  while (at > 0 && compareBytes((segments[at] as VersionedSegment).start, key) > 0) {
    at--;
  }
  return segments[at] as VersionedSegment;
}

export const sinceTsAt = (versioning: Versioning, key: Uint8Array): bigint => segmentAt(versioning, key).sinceTs;

/** Whether no permitted read can tell that something happened to the key at this timestamp. */
export function isBeyondReach(versioning: Versioning | undefined, key: Uint8Array, ts: bigint): boolean {
  const sinceTs = versioning === undefined ? 0n : sinceTsAt(versioning, key);
  return versioning === undefined || sinceTs === 0n || ts <= laterTs(sinceTs, versioning.safePoint);
}

/** Whether a key state may be removed. */
export const isForgettable = (
  versioning: Versioning,
  key: Uint8Array,
  state: { readonly touchedTs: bigint; readonly lock: unknown },
): boolean => state.lock === undefined && isBeyondReach(versioning, key, state.touchedTs);

/** Whether the outcome of a transaction with this start timestamp counts as absent. */
export const isOutcomeCollected = (versioning: Versioning | undefined, key: Uint8Array, startTs: bigint): boolean =>
  versioning === undefined || sinceTsAt(versioning, key) === 0n || startTs < versioning.outcomeSafePoint;

/** Whether a key state names a commit whose outcome may still be asked for. That outcome need not have a record. */
export const holdsOutcome = (versioning: Versioning, key: Uint8Array, state: { readonly touchedBy: bigint }): boolean =>
  state.touchedBy !== 0n && !isOutcomeCollected(versioning, key, state.touchedBy);

export function segmentsIn({ segments }: Versioning, range: KeyRange): readonly VersionedSegment[] {
  const end = new Uint8Array(0);
  return segments.filter(({ start }, i) => rangesOverlap({ start, end: segments[i + 1]?.start ?? end }, range));
}

/** Returns the state of one part of a region that splits. */
export const versioningOfPart = (versioning: Versioning, part: KeyRange): Versioning => ({
  ...versioning,
  segments: segmentsIn(versioning, part).map((segment, i) => (i === 0 ? { ...segment, start: part.start } : segment)),
});

/** Joins neighboring segments that no permitted read can tell apart. */
export function withFewestSegments(versioning: Versioning): Versioning {
  const matters = (ts: bigint): bigint => (ts === 0n ? 0n : laterTs(ts, versioning.safePoint));
  const segments: VersionedSegment[] = [];
  for (const segment of versioning.segments) {
    const last = segments.at(-1);
    if (last === undefined || matters(last.sinceTs) !== matters(segment.sinceTs)) {
      segments.push(segment);
    } else {
      const sinceTs = laterTs(last.sinceTs, segment.sinceTs);
      const floorTs = laterTs(last.floorTs ?? 0n, segment.floorTs ?? 0n);
      segments[segments.length - 1] = { start: last.start, sinceTs, ...(floorTs !== 0n && { floorTs }) };
    }
  }
  return { ...versioning, segments };
}

/** Returns the state of the region that two neighbors merge into. It is versioned if either of them was. */
export function mergedVersioning(a: VersionedRange, b: VersionedRange): Versioning | undefined {
  if (a.versioning === undefined && b.versioning === undefined) {
    return undefined;
  }
  const sides = compareBytes(a.range.start, b.range.start) < 0 ? [a, b] : [b, a];
  const onlyFor = jointReader((a.versioning ?? b.versioning)?.onlyFor, (b.versioning ?? a.versioning)?.onlyFor);
  return withFewestSegments({
    ...(onlyFor && { onlyFor }),
    segments: sides.flatMap(({ range, versioning }) => versioning?.segments ?? [{ start: range.start, sinceTs: 0n }]),
    safePoint: laterTs(a.versioning?.safePoint ?? 0n, b.versioning?.safePoint ?? 0n),
    outcomeSafePoint: laterTs(a.versioning?.outcomeSafePoint ?? 0n, b.versioning?.outcomeSafePoint ?? 0n),
  });
}
