/** What history a region has: all parts that begin in its range. */
import { equalBytes, keyAfter } from '../../base/bytes.ts';
import { offsetOfBlock } from '../../codec/change-block.ts';
import {
  decodeClosing,
  decodeOpening,
  FIRST_TS,
  LAST_TS,
  type Opening,
  readRest,
  SIZE_TS,
  tsRest,
} from '../../codec/change-record.ts';
import type { PartName } from '../../codec/command.ts';
import { historyKey, historyRange, partsOfHistoryKey } from '../../engine/keyspace.ts';
import type { Engine, EngineSnapshot } from '../../env/engine.ts';
import type { HistoryPart } from '../../meta/capture.ts';
import { intersectRanges, type KeyRange } from '../../base/key-range.ts';
import { laterTs } from '../../meta/timestamp.ts';
import type { Coverages } from './coverage.ts';

export interface KeptPart extends HistoryPart {
  readonly parents: readonly HistoryPart[];
  /** Undefined while the part is being written. */
  readonly endTs: bigint | undefined;
  /** See {@link forgottenUpTo}. */
  readonly forgottenTs: bigint | undefined;
}

/** Whether both names mean the same part. */
export const isSamePart = (a: PartName, b: PartName): boolean => a.openTs === b.openTs && equalBytes(a.start, b.start);

/** @returns what opens the part; undefined if it was forgotten or never existed */
export function readOpening(engine: Engine, { start, openTs }: PartName): Opening | undefined {
  const bytes = engine.getSync(historyKey(start, openTs, tsRest(0n)));
  return bytes === undefined ? undefined : decodeOpening(bytes);
}

/** Changes up to this timestamp were forgotten; undefined if all are there. */
export function forgottenUpTo(engine: Engine, { start, openTs }: PartName): bigint | undefined {
  const bytes = engine.getSync(historyKey(start, openTs, tsRest(1n)));
  return bytes === undefined ? undefined : readRest(bytes).ts;
}

/**
 * Returns the timestamp after which the part has recorded all changes of a range, or 0 if it did so from its opening. For
 * keys that it never recorded, this is its end. It is undefined if the part is still open and does not record them.
 */
export function recordedSince(
  engine: Engine,
  coverages: Coverages,
  part: PartName & KeyRange,
  range: KeyRange,
): bigint | undefined {
  const keys = intersectRanges(part, range);
  const sinceTs = keys === undefined ? 0n : coverages.of(engine, part).sinceTs(keys);
  const closing =
    sinceTs === undefined ? engine.getSync(historyKey(part.start, part.openTs, tsRest(LAST_TS))) : undefined;
  return closing === undefined ? sinceTs : decodeClosing(closing).endTs;
}

/** Bytes of all changes ever recorded in the part. */
export function recordedBytes(engine: Engine, { start, openTs }: PartName): number {
  const bytes = engine.getSync(historyKey(start, openTs, tsRest(SIZE_TS)));
  return bytes === undefined ? 0 : Number(readRest(bytes).ts);
}

/** Keys of the changes that are kept from `fromTs` on and before `beforeTs`. */
const keptRange = ({ start, openTs, forgottenTs = 0n }: KeptPart, fromTs: bigint, beforeTs: bigint): KeyRange => ({
  start: historyKey(start, openTs, tsRest([FIRST_TS, forgottenTs + 1n, fromTs].reduce(laterTs))),
  end: historyKey(start, openTs, tsRest(beforeTs)),
});

/** Bytes of the changes that are kept from a timestamp on. */
export async function keptBytes(engine: Engine, part: KeptPart, fromTs: bigint = 0n): Promise<number> {
  const [first] = (await engine.scan({ range: keptRange(part, fromTs, LAST_TS), limit: 1 })).entries;
  return first === undefined ? 0 : Math.max(0, recordedBytes(engine, part) - offsetOfBlock(first[1]));
}

/** The newest commit before a timestamp that is not forgotten yet. */
export async function lastKeptTs(engine: Engine, part: KeptPart, beforeTs: bigint): Promise<bigint | undefined> {
  if (beforeTs <= (part.forgottenTs ?? part.openTs) + 1n) {
    return undefined;
  }
  const range = keptRange(part, 0n, beforeTs);
  const [last] = (await engine.scan({ range, limit: 1, keysOnly: true, reverse: true })).entries;
  return last === undefined ? undefined : readRest(partsOfHistoryKey(last[0]).rest).ts;
}

/** All parts that begin in a range, as of this turn. */
export async function listParts(engine: Engine, range: KeyRange): Promise<KeptPart[]> {
  const snapshot = engine.snapshot();
  try {
    return await partsIn(engine, snapshot, historyRange(range));
  } finally {
    snapshot.close();
  }
}

async function partsIn(engine: Engine, snapshot: EngineSnapshot, stored: KeyRange): Promise<KeptPart[]> {
  const parts: KeptPart[] = [];
  for (let range = stored; ; ) {
    const [found] = (await engine.scan({ range, limit: 1, snapshot })).entries;
    if (found === undefined) {
      return parts;
    }
    const { start, openTs, rest } = partsOfHistoryKey(found[0]);
    const closingKey = historyKey(start, openTs, tsRest(LAST_TS));
    range = { start: keyAfter(closingKey), end: stored.end };
    // Without an opening it is what is left of a part that was dropped.
    if (readRest(rest).ts === 0n) {
      const [mark, closing] = await engine.getMany([historyKey(start, openTs, tsRest(1n)), closingKey], snapshot);
      parts.push({
        ...decodeOpening(found[1]),
        start,
        openTs,
        endTs: closing === undefined ? undefined : decodeClosing(closing).endTs,
        forgottenTs: mark === undefined ? undefined : readRest(mark).ts,
      });
    }
  }
}
