/**
 * Revisions. A region gives each write a revision: the cluster time in its log entry, in the layout of a timestamp, or the
 * previous revision plus one if that is larger. Revisions therefore increase even if clocks jump, and every replica computes the same.
 *
 * PD's timestamps look alike, but come from another clock, so comparing the two is always a bug. TypeScript allows `<` between
 * branded bigints, so `Revision` is opaque instead. At run time it is a bigint, and two revisions compare with the usual operators.
 */
import { tsAt, tsMs } from './timestamp.ts';

declare const opaque: unique symbol;

export interface Revision {
  readonly [opaque]: 'Revision';
  toString(): string;
}

/** Use this only on a number that was stored or sent as a revision. */
export const asRevision = (bits: bigint): Revision => bits as unknown as Revision;

/** Returns the number for an encoder, for the SDK, or for a position in the change history. */
export const revisionBits = (revision: Revision): bigint => revision as unknown as bigint;

/** Values and regions have this revision until an entry with a time is applied to them. */
export const NO_REVISION: Revision = asRevision(0n);

/** Returns the revision of the next request in the same entry. */
export const revisionAfter = (revision: Revision): Revision =>
  revision === NO_REVISION ? revision : asRevision(revisionBits(revision) + 1n);

/**
 * Returns the first revision of an entry. There is none if the region has none yet and the entry carries no time. Such an entry
 * comes from a process that does not support revisions, and the next reader of the written data may not support them either.
 *
 * @param nowMs the time in the entry: 0 if its leader did not know the time, and undefined for an entry of format 1
 */
export function nextRevision(newest: Revision, nowMs: number | undefined): Revision {
  if (nowMs === undefined) {
    return revisionAfter(newest);
  }
  const stamped = asRevision(tsAt(nowMs));
  return stamped > newest ? stamped : asRevision(revisionBits(newest) + 1n);
}

export const laterRevision = (a: Revision, b: Revision): Revision => (a > b ? a : b);

/** Returns the cluster time of a revision, in Unix milliseconds. */
export const revisionMs = (revision: Revision): number => tsMs(revisionBits(revision));
