/** The stored change history: its parts, their changes, and the summaries of regions. `codec/change-record.ts` draws a part. */
import { equalBytes, keyAfter } from '../base/bytes.ts';
import { NO_ITEMS } from '../base/short-list.ts';
import { KIB } from '../base/units.ts';
import { decodeBlock, encodeBlock, fitsBlock, offsetOfBlock } from '../codec/change-block.ts';
import {
  type AddedRanges,
  changeBytes,
  type ChangePosition,
  changeRest,
  type Closing,
  decodeAddedRanges,
  decodeClosing,
  decodeOpening,
  encodeAddedRanges,
  encodeClosing,
  encodeOpening,
  FIRST_TS,
  type FoundChange,
  LAST_TS,
  type Opening,
  rangesRest,
  readRest,
  SIZE_TS,
  tsRest,
} from '../codec/change-record.ts';
import type { PartName } from '../codec/command.ts';
import { decodeSummary, encodeSummary, type SummaryRecord } from '../codec/summary-record.ts';
import { historyKey, historyRange, partsOfHistoryKey, summaryKey } from '../engine/keyspace.ts';
import type { ReadEngine, ScanPage, WriteBatch } from '../env/engine.ts';
import type { HistoryPart } from '../meta/capture.ts';
import { type KeyRange, rangeContains, rangesOverlap } from '../base/key-range.ts';
import { laterTs } from '../meta/timestamp.ts';
import { type Discard, firstKeys, type PageOptions, type View, withSnapshot } from './pages.ts';
import { recordKind, type RecordKind } from './record-kind.ts';
import type { ChangeWriter, StoredChange, WriteBuffer } from './values.ts';
import { decodeDataValue } from '../codec/data-value.ts';
import type { ReplacedValues } from './replaced-values.ts';

/** A block ends with the change that reaches this size, because a reader decodes a whole block for any change in it. */
const BLOCK_BYTES: number = 64 * KIB;
/** The records of this many parts are read without a pause. */
const LINEAGE_PARTS_MAX = 16;

export interface KeptPart extends HistoryPart {
  readonly parents: readonly HistoryPart[];
  /** Undefined while the part is being written. */
  readonly endTs: bigint | undefined;
  /** See {@link forgottenUpTo}. */
  readonly forgottenTs: bigint | undefined;
}

/** Whether both names mean the same part. */
export const isSamePart = (a: PartName, b: PartName): boolean => a.openTs === b.openTs && equalBytes(a.start, b.start);

const keyAt = ({ start, openTs }: PartName, ts: bigint): Uint8Array => historyKey(start, openTs, tsRest(ts));
const changeKey = ({ start, openTs }: PartName, ts: bigint, number: number): Uint8Array =>
  historyKey(start, openTs, changeRest(ts, number));
const endOfPart = (part: PartName): Uint8Array => keyAfter(keyAt(part, LAST_TS));
const positionOf = (key: Uint8Array): ChangePosition => readRest(partsOfHistoryKey(key).rest);

/** A part without an opening was dropped, or never existed. */
export const openings: RecordKind<PartName, Opening> = recordKind(
  (part) => keyAt(part, 0n),
  encodeOpening,
  decodeOpening,
);

export const closings: RecordKind<PartName, Closing> = recordKind(
  (part) => keyAt(part, LAST_TS),
  encodeClosing,
  decodeClosing,
);

/** The changes of a part up to this timestamp were forgotten. */
export const forgottenUpTo: RecordKind<PartName, bigint> = recordKind(
  (part) => keyAt(part, 1n),
  tsRest,
  (bytes) => readRest(bytes).ts,
);

export const addedRanges: RecordKind<PartName & { readonly number: number }, AddedRanges> = recordKind(
  ({ start, openTs, number }) => historyKey(start, openTs, rangesRest(number)),
  encodeAddedRanges,
  decodeAddedRanges,
);

/** A summary is identified by the start key of its region. */
export const summaryRecords: RecordKind<Uint8Array, SummaryRecord> = recordKind(
  summaryKey,
  encodeSummary,
  decodeSummary,
);

/** Bytes of all changes ever recorded in the part. */
export function recordedBytes(engine: ReadEngine, part: PartName): number {
  const bytes = engine.getSync(keyAt(part, SIZE_TS));
  return bytes === undefined ? 0 : Number(readRest(bytes).ts);
}

/** Appends changes to an open part. */
export class PartWriter implements ChangeWriter {
  readonly part: PartName;
  readonly #sizeKey: Uint8Array;
  #bytes: number;

  constructor(engine: ReadEngine, part: PartName) {
    this.part = part;
    this.#sizeKey = keyAt(part, SIZE_TS);
    this.#bytes = recordedBytes(engine, part);
  }

  writesTo(part: PartName): boolean {
    return isSamePart(part, this.part);
  }

  append(writes: WriteBuffer, changes: readonly FoundChange[]): void {
    const { replaced } = writes;
    if (replaced?.hasStubs === true) {
      replaced.deferred.push(() => this.#records(changes, replaced));
    }
    writes.addChanges(this, replaced?.hasStubs === true ? NO_ITEMS : changes);
  }

  /** The size of the part is always written with the data, so that an entry that is executed again begins at the same offset. */
  write(batch: WriteBatch, changes: readonly FoundChange[]): void {
    for (const record of this.#records(changes, undefined)) {
      batch.put(record[0], record[1]);
    }
    batch.put(this.#sizeKey, tsRest(BigInt(this.#bytes)));
  }

  *#records(changes: readonly FoundChange[], replaced: ReplacedValues | undefined): Generator<StoredChange> {
    let group: FoundChange[] = [];
    let bytes = 0;
    for (let i = 0; i < changes.length; i++) {
      const found = withWholeValue(changes[i] as FoundChange, replaced);
      const next = changes[i + 1];
      group.push(found);
      bytes += changeBytes(found.change);
      if (bytes >= BLOCK_BYTES || next === undefined || !fitsBlock(group, next)) {
        const key = changeKey(this.part, found.ts, found.number);
        const block = encodeBlock(group, this.#bytes);
        this.#bytes += key.length + block.length;
        group = [];
        bytes = 0;
        yield [key, block];
      }
    }
  }
}

function withWholeValue(found: FoundChange, replaced: ReplacedValues | undefined): FoundChange {
  const { change } = found;
  if (change.type === 'delete-range' || replaced?.isStub(change.previous) !== true) {
    return found;
  }
  const stored = replaced.readWhole(change.key);
  return { ...found, change: { ...change, previous: stored && decodeDataValue(stored)?.value } };
}

/** Ends a page before the changes after a revision. A large entry writes them ahead of its data, so they may be incomplete. */
export function appliedThrough(page: ScanPage, newestTs: bigint): ScanPage {
  const last = page.entries.at(-1);
  const isAhead = ([key]: StoredChange): boolean => positionOf(key).ts > newestTs;
  return last !== undefined && isAhead(last)
    ? { entries: page.entries.filter((record) => !isAhead(record)), more: false }
    : page;
}

const keysAfter = (part: PartName, after: ChangePosition): KeyRange => ({
  start: keyAfter(changeKey(part, laterTs(after.ts, SIZE_TS), after.number)),
  end: endOfPart(part),
});

/** Reads one page of the records after a position. */
export const readRecordsAfter = (
  engine: ReadEngine,
  part: PartName,
  after: ChangePosition,
  options: PageOptions,
): Promise<ScanPage> => engine.scan({ ...options, range: keysAfter(part, after) });

export const follows = (after: ChangePosition, { ts, number }: ChangePosition): boolean =>
  ts > after.ts || (ts === after.ts && number > after.number);

/**
 * Yields the changes after a position: those of the records, and then the newer buffered ones. The first block may begin before the
 * position. Later blocks may overlap too, if a large entry wrote some ahead and was executed in one batch with others after a crash.
 */
export function* changesIn(
  records: readonly StoredChange[],
  after: ChangePosition,
  buffered: readonly FoundChange[] = NO_ITEMS,
): Generator<FoundChange, void, undefined> {
  let reached = after;
  for (const [key, value] of records) {
    const last = positionOf(key);
    if (last.ts > SIZE_TS && last.ts < LAST_TS) {
      yield* decodeBlock(value, last).filter((found) => follows(reached, found));
      reached = last;
    }
  }
  yield* buffered.filter((found) => follows(reached, found));
}

/** Returns the closing of the part, if the records end with it. */
export function closingIn(records: readonly StoredChange[]): Closing | undefined {
  const last = records.at(-1);
  return last !== undefined && positionOf(last[0]).ts === LAST_TS ? decodeClosing(last[1]) : undefined;
}

/** Keys of the changes that are kept from `fromTs` on and before `beforeTs`. */
const keptRange = (part: KeptPart, fromTs: bigint, beforeTs: bigint): KeyRange => ({
  start: keyAt(part, [FIRST_TS, (part.forgottenTs ?? 0n) + 1n, fromTs].reduce(laterTs)),
  end: keyAt(part, beforeTs),
});

/** Bytes of the changes that are kept from a timestamp on. */
export async function keptBytes(engine: ReadEngine, part: KeptPart, fromTs: bigint = 0n): Promise<number> {
  const [first] = (await engine.scan({ range: keptRange(part, fromTs, LAST_TS), limit: 1 })).entries;
  return first === undefined ? 0 : Math.max(0, recordedBytes(engine, part) - offsetOfBlock(first[1]));
}

/** The newest commit before a timestamp that is not forgotten yet. */
export async function lastKeptTs(engine: ReadEngine, part: KeptPart, beforeTs: bigint): Promise<bigint | undefined> {
  if (beforeTs <= (part.forgottenTs ?? part.openTs) + 1n) {
    return undefined;
  }
  const range = keptRange(part, 0n, beforeTs);
  const [last] = (await engine.scan({ range, limit: 1, keysOnly: true, reverse: true })).entries;
  return last === undefined ? undefined : positionOf(last[0]).ts;
}

const firstKeysOfParts = (view: View, range: KeyRange): AsyncGenerator<Uint8Array> =>
  firstKeys(view, historyRange(range), (key) => endOfPart(partsOfHistoryKey(key)));

const describingKeys = (part: PartName): Uint8Array[] => [0n, 1n, LAST_TS].map((ts) => keyAt(part, ts));

function decodePart(
  { start, openTs }: PartName,
  [opening, forgotten, closing]: readonly (Uint8Array | undefined)[],
): KeptPart | undefined {
  const [endTs, forgottenTs] = [closing && decodeClosing(closing).endTs, forgotten && readRest(forgotten).ts];
  return opening && { ...decodeOpening(opening), start, openTs, endTs, forgottenTs };
}

/** Returns all parts that begin in a range, as of this turn. */
export const listParts = (engine: ReadEngine, range: KeyRange): Promise<KeptPart[]> =>
  withSnapshot(engine, async (view) => {
    const parts: KeptPart[] = [];
    for await (const key of firstKeysOfParts(view, range)) {
      const { start, openTs } = partsOfHistoryKey(key);
      const part = decodePart(
        { start, openTs },
        await engine.getMany(describingKeys({ start, openTs }), view.snapshot),
      );
      if (part !== undefined) {
        parts.push(part);
      }
    }
    return parts;
  });

/**
 * Returns a part and its nearest ancestors with keys in `wanted`, as far as they begin in the region.
 * The cost does not depend on how often the region has split and merged.
 */
export function nearLineage(engine: ReadEngine, region: KeyRange, newest: PartName, wanted: KeyRange): KeptPart[] {
  const names = [newest];
  const parts: KeptPart[] = [];
  for (let i = 0; i < Math.min(names.length, LINEAGE_PARTS_MAX); i++) {
    const name = names[i] as PartName;
    const records = rangeContains(region, name.start) ? describingKeys(name).map((key) => engine.getSync(key)) : [];
    const part = decodePart(name, records);
    if (part !== undefined) {
      parts.push(part);
      names.push(
        ...part.parents.filter((one) => rangesOverlap(one, wanted) && !names.some((seen) => isSamePart(seen, one))),
      );
    }
  }
  return parts;
}

/** A whole part, or its changes up to a timestamp. */
export type ForgottenHistory = PartName & { readonly upToTs?: bigint };

/** The newest forgotten commit stays, because a reader may have read only some of its changes. */
export function discardHistory(part: ForgottenHistory, discard: Discard): void {
  const { upToTs } = part;
  discard(
    upToTs === undefined
      ? { start: keyAt(part, 0n), end: endOfPart(part) }
      : { start: keyAt(part, FIRST_TS), end: keyAt(part, upToTs) },
  );
}

/**
 * Yields what is forgotten of each part that begins in the range, if anything is. Forgotten history is deleted later, so a crash
 * may leave it behind, and a snapshot may carry it to a store that never saw it being forgotten.
 * @param isWhole whether a replica holds all of its data at this key; wiping and cleaning delete openings, too
 */
export async function* leftovers(
  engine: ReadEngine,
  range: KeyRange,
  isWhole: (key: Uint8Array) => boolean,
): AsyncGenerator<ForgottenHistory | undefined, void> {
  for await (const key of firstKeysOfParts({ engine }, range)) {
    const { start, openTs } = partsOfHistoryKey(key);
    yield isWhole(start) && engine.getSync(key) !== undefined ? unreadable(engine, { start, openTs }) : undefined;
  }
}

function unreadable(engine: ReadEngine, part: PartName): ForgottenHistory | undefined {
  if (openings.read(engine, part) === undefined) {
    return part;
  }
  const upToTs = forgottenUpTo.read(engine, part);
  return upToTs === undefined ? undefined : { ...part, upToTs };
}
