/**
 * How far a watch has come, as one string. It names every part that is being read and how far, and parts that wait for
 * another one to end. Of a very wide range not all fit: those left out begin again at a moment before which nothing is
 * missing, so some changes may come twice after a restart.
 */
import { crc32, deflateRawSync, inflateRawSync } from 'node:zlib';
import type { KeyRange } from '../base/key-range.ts';
import { earlierTs, laterTs, tsAt } from '../meta/timestamp.ts';
import { type ChangePosition, LAST_NUMBER } from './change.ts';
import type { HistoryPart } from './history.ts';
import type { Scanned } from './scanned.ts';

const VERSION = 1;
/** Characters of a position. */
export const POSITION_CHARS_MAX = 4_096;
/** More parts, or scanned ranges, are not even tried. */
const LISTED_MAX = 512;
/** Longer than any write takes from its stamp to its execution. */
export const UNDER_WAY_MS = 60_000;

export interface Reached extends HistoryPart {
  readonly after: ChangePosition;
}

/** A part whose turn comes when all of `missing` have been read. */
export interface Expected extends HistoryPart {
  readonly missing: readonly string[];
}

export interface Progress {
  readonly reached: readonly Reached[];
  readonly expected: readonly Expected[];
  /** Parts that are not listed begin behind this timestamp; undefined if all are listed. */
  readonly othersAfterTs: bigint | undefined;
  /** By then every region of the range was recorded. */
  readonly recordedTs: bigint;
  readonly scanned: readonly Scanned[];
  /** See {@link markOf}; undefined if the position serves any range. */
  readonly rangeMark: number | undefined;
}

/** Bytes of keys as characters of one byte each: most keys are text, and compress as such. */
const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1');

/** Tells the ranges of watches apart: with the position of a narrower one, changes would be left out. */
export const markOf = ({ start, end }: KeyRange): number => crc32(JSON.stringify([textOf(start), textOf(end)]));

const packPart = ({ start, end, openTs }: HistoryPart): unknown[] => [textOf(start), textOf(end), String(openTs)];

function pack({ reached, expected, othersAfterTs, recordedTs, scanned, rangeMark }: Progress): string {
  const fields = [
    VERSION,
    reached.map((part) => [...packPart(part), String(part.after.ts), part.after.number, part.regionId]),
    expected.map((part) => [...packPart(part), part.missing, part.regionId]),
    othersAfterTs === undefined ? null : String(othersAfterTs),
    String(recordedTs),
    scanned.map(({ start, end, ts }) => [textOf(start), textOf(end), String(ts)]),
    rangeMark ?? null,
  ];
  return deflateRawSync(JSON.stringify(fields)).toString('base64url');
}

/** Undefined if it is too long. */
function packed(progress: Progress): string | undefined {
  const text = Math.max(progress.reached.length, progress.scanned.length) > LISTED_MAX ? undefined : pack(progress);
  return text !== undefined && text.length <= POSITION_CHARS_MAX ? text : undefined;
}

export function encodePosition(progress: Progress): string {
  const { reached, othersAfterTs } = progress;
  const scanned = othersAfterTs === undefined ? stillAhead(progress.scanned, reached) : progress.scanned;
  return (
    (scanned.length > 0 ? packed({ ...progress, scanned }) : undefined) ??
    packed({ ...progress, scanned: [] }) ??
    shortened(progress)
  );
}

/** The newest commit that was read to its end for certain. */
export const throughTs = ({ after }: Pick<Reached, 'after'>): bigint =>
  after.number === LAST_NUMBER ? after.ts : after.ts - 1n;

/** Readings that changes may still come from before. */
export function stillAhead(scanned: readonly Scanned[], reached: readonly Reached[]): readonly Scanned[] {
  if (scanned.length === 0) {
    return scanned;
  }
  const firstTs = reached.map(throughTs).reduce(earlierTs, 2n ** 64n);
  return scanned.filter(({ ts }) => firstTs < ts);
}

function shortened(progress: Progress): string {
  const { reached } = progress;
  const bare = {
    ...progress,
    reached: [],
    expected: [],
    scanned: [],
    othersAfterTs: reached.map(throughTs).reduce(earlierTs),
  };
  // Those that are furthest would repeat most.
  const furthest = reached.toSorted((a, b) => Number(b.after.ts - a.after.ts));
  for (let count = Math.min(furthest.length, LISTED_MAX / 2); count > 0; count >>= 1) {
    const text = packed({ ...bare, reached: furthest.slice(0, count) });
    if (text !== undefined) {
      return text;
    }
  }
  return pack(bare);
}

/**
 * Where a watch goes on behind entries that were read without one, if their changes were recorded by then.
 * @param beganMs cluster time of the first reading
 */
export function positionBehind(scanned: readonly Scanned[], beganMs: number): string {
  // The newest commit of a quiet region may be older than all retained history of a busy one.
  const oldestTs = scanned.map(({ ts }) => ts).reduce(earlierTs);
  const othersAfterTs = laterTs(oldestTs, tsAt(beganMs - UNDER_WAY_MS));
  return encodePosition({
    reached: [],
    expected: [],
    othersAfterTs,
    recordedTs: tsAt(beganMs),
    scanned,
    rangeMark: undefined,
  });
}

function listOf(value: unknown): readonly unknown[] {
  if (!Array.isArray(value)) {
    throw new TypeError('not a list');
  }
  return value as readonly unknown[];
}

function bytesOf(value: unknown): Uint8Array {
  if (typeof value !== 'string') {
    throw new TypeError('not a key');
  }
  return Uint8Array.from(Buffer.from(value, 'latin1'));
}

function tsOf(value: unknown): bigint {
  if (typeof value !== 'string' || !/^\d{1,19}$/.test(value)) {
    throw new TypeError('not a timestamp');
  }
  return BigInt(value);
}

const partOf = ([start, end, openTs]: readonly unknown[], regionId: unknown): HistoryPart => ({
  regionId: Number(regionId ?? 0),
  start: bytesOf(start),
  end: bytesOf(end),
  openTs: tsOf(openTs),
});

/** Undefined for what is no position. */
export function decodePosition(text: string): Progress | undefined {
  try {
    const bytes = inflateRawSync(Buffer.from(text, 'base64url'), { maxOutputLength: 2 ** 22 });
    const [version, reached, expected, others, recorded = '0', scanned = [], mark] = listOf(
      JSON.parse(bytes.toString()),
    );
    if (version !== VERSION || (others === null && listOf(reached).length === 0)) {
      return undefined;
    }
    return {
      reached: listOf(reached).map((part) => {
        const fields = listOf(part);
        return { ...partOf(fields, fields[5]), after: { ts: tsOf(fields[3]), number: Number(fields[4]) >>> 0 } };
      }),
      expected: listOf(expected).map((part) => {
        const fields = listOf(part);
        return { ...partOf(fields, fields[4]), missing: listOf(fields[3]).map(String) };
      }),
      othersAfterTs: others === null ? undefined : tsOf(others),
      recordedTs: tsOf(recorded),
      scanned: listOf(scanned)
        .map(listOf)
        .map(([start, end, ts]) => ({ start: bytesOf(start), end: bytesOf(end), ts: tsOf(ts) })),
      rangeMark: typeof mark === 'number' ? mark : undefined,
    };
  } catch {
    return undefined;
  }
}
