/**
 * Reads a part of the history, page by page. Any replica may: what it has applied is a prefix of the truth. What was executed
 * is shown at once, as its answer was given, although it may not be on this disk yet.
 */
import { FULL_RANGE, type KeyRange, rangeContains, rangesOverlap } from '../../base/key-range.ts';
import {
  type Change,
  changeBytes,
  type ChangePosition,
  type Closing,
  type FoundChange,
} from '../../codec/change-record.ts';
import type { PartName } from '../../codec/command.ts';
import type { ReadEngine } from '../../env/engine.ts';
import {
  appliedThrough,
  changesIn,
  closingIn,
  closings,
  follows,
  forgottenUpTo,
  openings,
  readRecordsAfter,
} from '../../storage/history.ts';
import { withSnapshot } from '../../storage/pages.ts';
import type { StoredChange } from '../../storage/values.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { CHANGE_PAGE_BYTES } from '../../meta/capture.ts';

const PAGE_CHANGES = 2048;

/** What an applier has executed beyond what the engine surely holds. */
export interface HistoryTail {
  /** Call this in the turn in which the tail was taken, because later entries may join its last batch. */
  changesOf(part: PartName): readonly FoundChange[];
  /** No later change of the region gets a timestamp up to this one. */
  readonly newestTs: bigint;
  /** The tail has all later changes. It is undefined if that is not known. */
  readonly durableTs?: bigint;
}

/** Stands behind all changes of a commit. */
const NUMBER_MAX: number = 2 ** 32 - 1;

export interface ChangesPage {
  readonly type: 'page';
  readonly changes: readonly FoundChange[];
  /** Set when the part ends with this page. */
  readonly closing: Closing | undefined;
  /** Everything up to this timestamp has been read; undefined if there is more to read at once. */
  readonly throughTs: bigint | undefined;
  /** The last change that was examined, if there is more to read. It may lie outside the range. */
  readonly next: ChangePosition | undefined;
  /** The size of all changes that were examined. */
  readonly bytesRead: number;
}

export type HistoryPage =
  | ChangesPage
  /** The part, or its changes up to `upToTs`, were forgotten. */
  | { readonly type: 'forgotten'; readonly upToTs: bigint | undefined };

/** Everything of the commit has been read. */
const isBehind = ({ ts, number }: ChangePosition, commitTs: bigint): boolean =>
  ts === commitTs && number === NUMBER_MAX;

/** Returns the newest commit that a reader at this position has read completely. */
export const wholeTs = ({ ts, number }: ChangePosition): bigint => (number === NUMBER_MAX ? ts : ts - 1n);

/** Returns the position after a commit, unless the reader is further already. */
export const passedTo = (after: ChangePosition, ts: bigint): ChangePosition =>
  ts >= after.ts ? { ts, number: NUMBER_MAX } : after;

const touches = (range: KeyRange, change: Change): boolean =>
  change.type === 'delete-range' ? rangesOverlap(range, change) : rangeContains(range, change.key);

function filledPage(
  found: Iterable<FoundChange>,
  throughTs: bigint | undefined,
  range: KeyRange,
  pageBytes = CHANGE_PAGE_BYTES,
): ChangesPage {
  const changes: FoundChange[] = [];
  let last: FoundChange | undefined;
  let bytesRead = 0;
  for (const one of found) {
    if (bytesRead > pageBytes) {
      return { type: 'page', changes, closing: undefined, throughTs: undefined, next: last, bytesRead };
    }
    bytesRead += changeBytes(one.change);
    last = one;
    if (touches(range, one.change)) {
      changes.push(one);
    }
  }
  if (throughTs === undefined) {
    return { type: 'page', changes, closing: undefined, throughTs, next: last, bytesRead };
  }
  // The engine may show a batch before the applier has learned that it is durable. A closed part has whole commits.
  return {
    type: 'page',
    changes,
    closing: undefined,
    throughTs: laterTs(throughTs, last?.ts ?? 0n),
    next: undefined,
    bytesRead,
  };
}

/** Makes a page of the changes that a waiting reader was given. */
export const pageAfter = (after: ChangePosition, changes: readonly FoundChange[], throughTs: bigint): ChangesPage =>
  filledPage(
    changes.filter((found) => follows(after, found)),
    throughTs,
    FULL_RANGE,
  );

function pageOf(
  entries: readonly StoredChange[],
  buffered: readonly FoundChange[],
  after: ChangePosition,
  throughTs: bigint | undefined,
  range: KeyRange,
  pageBytes?: number,
): ChangesPage {
  const page = filledPage(changesIn(entries, after, buffered), throughTs, range, pageBytes);
  const closing = closingIn(entries);
  return closing !== undefined && page.next === undefined ? { ...page, closing } : page;
}

/** The page of somebody who keeps up, or has lost his place; undefined if it takes a scan of the disk. */
export function readRecent(
  engine: ReadEngine,
  tail: HistoryTail,
  part: PartName,
  after: ChangePosition,
  range: KeyRange,
): HistoryPage | undefined {
  if (openings.read(engine, part) === undefined) {
    // The reader may know of the part from a replica that has applied its split or merge before this one.
    return part.openTs > tail.newestTs
      ? pageOf([], [], after, tail.newestTs, range)
      : { type: 'forgotten', upToTs: undefined };
  }
  const floor = forgottenUpTo.read(engine, part);
  if (floor !== undefined && after.ts < floor) {
    return { type: 'forgotten', upToTs: floor };
  }
  // A watch may begin behind the end of a part that ended in this very moment: it still has to hear what follows.
  const isOpen = closings.read(engine, part) === undefined;
  const keepsUp = tail.durableTs !== undefined && (after.ts > tail.durableTs || isBehind(after, tail.durableTs));
  return isOpen && keepsUp ? pageOf([], tail.changesOf(part), after, tail.newestTs, range) : undefined;
}

/** The caller has made sure, in this very turn, that this store holds the region of the part's start key. */
export async function readHistory(
  engine: ReadEngine,
  tail: HistoryTail,
  part: PartName,
  after: ChangePosition,
  range: KeyRange = FULL_RANGE,
  pageBytes: number = CHANGE_PAGE_BYTES,
): Promise<HistoryPage> {
  const recent = readRecent(engine, tail, part, after, range);
  if (recent !== undefined) {
    return recent;
  }
  const isClosed = closings.read(engine, part) !== undefined;
  const limit = Math.ceil((PAGE_CHANGES * pageBytes) / CHANGE_PAGE_BYTES);
  // The snapshot is taken in one turn with the tail, so it has every change that has left the tail.
  const buffered = tail.changesOf(part);
  const read = await withSnapshot(engine, ({ snapshot }) =>
    readRecordsAfter(engine, part, after, { limit, maxBytes: pageBytes, snapshot }),
  );
  const { entries, more } = isClosed ? read : appliedThrough(read, tail.newestTs);
  return pageOf(entries, more ? [] : buffered, after, more ? undefined : tail.newestTs, range, pageBytes);
}
