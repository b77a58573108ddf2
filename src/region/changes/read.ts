/**
 * Reads a part of the history, page by page. Any replica may: what it has applied is a prefix of the truth. What was executed
 * is shown at once, as its answer was given, although it may not be on this disk yet.
 */
import { keyAfter } from '../../base/bytes.ts';
import { type KeyRange, rangeContains } from '../../base/key-range.ts';
import {
  type Change,
  type Closing,
  decodeChange,
  decodeClosing,
  LAST_TS,
  readRest,
  SIZE_TS,
  tsRest,
  changeRest,
} from '../../codec/change-record.ts';
import type { PartName } from '../../codec/command.ts';
import { historyKey, partsOfHistoryKey } from '../../engine/keyspace.ts';
import type { Engine } from '../../env/engine.ts';
import { forgottenUpTo, readOpening } from './parts.ts';
import type { StoredChange } from './recorder.ts';
import { laterTs } from '../../meta/timestamp.ts';

const PAGE_CHANGES = 2048;
const PAGE_BYTES = 512 * 1024;

/** What an applier has executed beyond what the engine surely holds. */
export interface HistoryTail {
  readonly changes: readonly StoredChange[];
  /** No later change of the region gets a timestamp up to this one. */
  readonly newestTs: bigint;
  /** Later changes are in `changes`, all of them; undefined if nobody knows. */
  readonly durableTs?: bigint;
}

/** Behind a change: its commit, and its number within that. */
export interface ChangePosition {
  readonly ts: bigint;
  readonly number: number;
}

export interface FoundChange extends ChangePosition {
  readonly change: Change;
}

/** Stands behind all changes of a commit. */
const NUMBER_MAX: number = 2 ** 32 - 1;

export type HistoryPage =
  | {
      readonly type: 'page';
      readonly changes: readonly FoundChange[];
      /** Set when the part ends with this page. */
      readonly closing: Closing | undefined;
      /** Everything up to this timestamp has been read; undefined if there is more to read at once. */
      readonly throughTs: bigint | undefined;
    }
  /** The part, or its changes up to `upToTs`, were forgotten. */
  | { readonly type: 'forgotten'; readonly upToTs: bigint | undefined };

/** Everything of the commit has been read. */
const isBehind = ({ ts, number }: ChangePosition, commitTs: bigint): boolean =>
  ts === commitTs && number === NUMBER_MAX;

/** Stored keys of what follows a position. */
const keysAfter = ({ start, openTs }: PartName, after: ChangePosition): KeyRange => ({
  start: keyAfter(historyKey(start, openTs, changeRest(laterTs(after.ts, SIZE_TS), after.number))),
  end: keyAfter(historyKey(start, openTs, tsRest(LAST_TS))),
});

const freshIn = ({ changes }: HistoryTail, keys: KeyRange): readonly StoredChange[] =>
  changes.filter(([key]) => rangeContains(keys, key));

function pageOf(entries: readonly StoredChange[], throughTs: bigint | undefined): HistoryPage {
  const changes: FoundChange[] = [];
  let closing: Closing | undefined;
  let bytes = 0;
  for (const [key, value] of entries) {
    if (bytes > PAGE_BYTES) {
      return { type: 'page', changes, closing, throughTs: undefined };
    }
    bytes += value.length;
    const { ts, number } = readRest(partsOfHistoryKey(key).rest);
    if (ts === LAST_TS) {
      closing = decodeClosing(value);
    } else {
      changes.push({ ts, number, change: decodeChange(value) });
    }
  }
  return { type: 'page', changes, closing, throughTs };
}

/** The page of somebody who keeps up, or has lost his place; undefined if it takes a scan of the disk. */
export function readRecent(
  engine: Engine,
  tail: HistoryTail,
  part: PartName,
  after: ChangePosition,
): HistoryPage | undefined {
  if (readOpening(engine, part) === undefined) {
    // The reader may know of the part from a replica that has applied its split or merge before this one.
    return part.openTs > tail.newestTs ? pageOf([], tail.newestTs) : { type: 'forgotten', upToTs: undefined };
  }
  const floor = forgottenUpTo(engine, part);
  if (floor !== undefined && after.ts < floor) {
    return { type: 'forgotten', upToTs: floor };
  }
  const { start, openTs } = part;
  // A watch may begin behind the end of a part that ended in this very moment: it still has to hear what follows.
  const isOpen = engine.getSync(historyKey(start, openTs, tsRest(LAST_TS))) === undefined;
  const keepsUp = tail.durableTs !== undefined && (after.ts > tail.durableTs || isBehind(after, tail.durableTs));
  return isOpen && keepsUp ? pageOf(freshIn(tail, keysAfter(part, after)), tail.newestTs) : undefined;
}

/** The caller has made sure, in this very turn, that this store holds the region of the part's start key. */
export async function readHistory(
  engine: Engine,
  tail: HistoryTail,
  part: PartName,
  after: ChangePosition,
): Promise<HistoryPage> {
  const recent = readRecent(engine, tail, part, after);
  if (recent !== undefined) {
    return recent;
  }
  const range = keysAfter(part, after);
  // Taken in one turn with `tail`: what left the tail is in the snapshot.
  const snapshot = engine.snapshot();
  try {
    const { entries, more } = await engine.scan({ range, limit: PAGE_CHANGES, maxBytes: PAGE_BYTES, snapshot });
    const last = entries.at(-1)?.[0];
    const rest = last === undefined ? range : { start: keyAfter(last), end: range.end };
    return more ? pageOf(entries, undefined) : pageOf([...entries, ...freshIn(tail, rest)], tail.newestTs);
  } finally {
    snapshot.close();
  }
}
