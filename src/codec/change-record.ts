/**
 * The history of a range as it is stored. Behind the key of a part (`historyKey`) follow:
 *
 * ```text
 * 0 (8 bytes)                       opening: the range, its region, the parts before it
 * 1                                 the newest commit that was forgotten
 * 1, number (4)                     ranges that are recorded from some commit on; without any, all keys are recorded
 * 2                                 bytes of all changes ever recorded in the part
 * commit timestamp (8) number (4)   a block of changes that ends with this one, and the bytes of the blocks before it
 * 0xffffffffffffffff                closing: when and why the part ended, the parts behind it
 * ```
 *
 * The number counts within the commit. Below feature level 5, each change has a record of its own instead of a block.
 */
import { writeBigUint64 } from '../base/bytes.ts';
import type { KeyRange } from '../base/key-range.ts';
import { RecordError, decodeRecord, encodeRecord, fieldArray, fieldBytes, fieldInt, fieldTs } from './record.ts';
import type { HistoryPart } from '../meta/capture.ts';

const VERSION = 1;
const TS_BYTES = 8;
export const SIZE_TS = 2n;
/** Changes have this timestamp or a later one. */
export const FIRST_TS = 3n;
export const LAST_TS: bigint = 2n ** 64n - 1n;

export type Change =
  | {
      readonly type: 'put';
      readonly key: Uint8Array;
      readonly value: Uint8Array;
      /** Cluster time, Unix milliseconds; 0 for never. */
      readonly expireAtMs: number;
      /** Undefined if there was none, or none is kept. */
      readonly previous: Uint8Array | undefined;
      readonly existed: boolean;
    }
  | {
      readonly type: 'delete';
      readonly key: Uint8Array;
      readonly previous: Uint8Array | undefined;
      /** `ttl`: its time was over. */
      readonly cause: 'client' | 'ttl';
    }
  /** All keys of the range, without their values. */
  | { readonly type: 'delete-range'; readonly start: Uint8Array; readonly end: Uint8Array };

/** The place of a change in its part: its commit, and its number within that commit. */
export interface ChangePosition {
  readonly ts: bigint;
  readonly number: number;
}

export interface FoundChange extends ChangePosition {
  readonly change: Change;
  /** The timestamp from PD, in a versioned region. `ts` is the revision. */
  readonly commitTs?: bigint | undefined;
}

/** A change takes about this much in a block or on the wire, apart from its keys and values. */
const CHANGE_BYTES = 32;

export const changeBytes = (change: Change): number =>
  CHANGE_BYTES +
  (change.type === 'delete-range'
    ? change.start.length + change.end.length
    : change.key.length + (change.previous?.length ?? 0) + (change.type === 'put' ? change.value.length : 0));

export interface Opening {
  readonly end: Uint8Array;
  readonly regionId: number;
  /** Parts that have to be read before this one. */
  readonly parents: readonly HistoryPart[];
}

export interface Closing {
  /** Changes up to and including this timestamp belong to the part. */
  readonly endTs: bigint;
  readonly reason: 'split' | 'merge';
  readonly children: readonly HistoryPart[];
  /** All parts that have to be read before the children, this one included. */
  readonly parents: readonly HistoryPart[];
}

export interface AddedRanges {
  /** Changes of these ranges after this timestamp are recorded. It is 0 if they are recorded from the opening of the part. */
  readonly sinceTs: bigint;
  readonly ranges: readonly KeyRange[];
}

/** The rest of the key of a change. */
export function changeRest(commitTs: bigint, number: number): Uint8Array {
  const out = new Uint8Array(TS_BYTES + 4);
  writeBigUint64(out, 0, commitTs);
  out.set([number >>> 24, number >>> 16, number >>> 8, number], TS_BYTES);
  return out;
}

export const tsRest = (ts: bigint): Uint8Array => changeRest(ts, 0).slice(0, TS_BYTES);

/** The rest of the key of the {@link AddedRanges} with this number. */
export const rangesRest = (number: number): Uint8Array => changeRest(1n, number);

export function readRest(rest: Uint8Array): ChangePosition {
  const view = new DataView(rest.buffer, rest.byteOffset, rest.byteLength);
  return { ts: view.getBigUint64(0), number: rest.length > TS_BYTES ? view.getUint32(TS_BYTES) : 0 };
}

const packPart = ({ start, end, openTs, regionId }: HistoryPart): unknown[] => [start, end, openTs, regionId];

function unpackPart(value: unknown): HistoryPart {
  const f = fieldArray(value, 'part of the history');
  return {
    start: fieldBytes(f[0], 'start key'),
    end: fieldBytes(f[1], 'end key'),
    openTs: fieldTs(f[2], 'opening'),
    regionId: fieldInt(f[3] ?? 0, 'region id'),
  };
}

export const encodeOpening = ({ end, regionId, parents }: Opening): Uint8Array =>
  encodeRecord(VERSION, [end, regionId, parents.map(packPart)]);

export function decodeOpening(bytes: Uint8Array): Opening {
  const { fields: f } = decodeRecord(bytes, 'opening', VERSION, 3);
  return {
    end: fieldBytes(f[0], 'end key'),
    regionId: fieldInt(f[1], 'region id'),
    parents: fieldArray(f[2], 'parents').map(unpackPart),
  };
}

export const packRange = ({ start, end }: KeyRange): unknown[] => [start, end];

export function unpackRange(value: unknown): KeyRange {
  const f = fieldArray(value, 'range');
  return { start: fieldBytes(f[0], 'start key'), end: fieldBytes(f[1], 'end key') };
}

export const encodeAddedRanges = ({ sinceTs, ranges }: AddedRanges): Uint8Array =>
  encodeRecord(VERSION, [sinceTs, ranges.map(packRange)]);

export function decodeAddedRanges(bytes: Uint8Array): AddedRanges {
  const { fields: f } = decodeRecord(bytes, 'recorded ranges', VERSION, 2);
  return { sinceTs: fieldTs(f[0], 'beginning'), ranges: fieldArray(f[1], 'ranges').map(unpackRange) };
}

const REASONS: readonly Closing['reason'][] = ['split', 'merge'];

export const encodeClosing = ({ endTs, reason, children, parents }: Closing): Uint8Array =>
  encodeRecord(VERSION, [endTs, REASONS.indexOf(reason), children.map(packPart), parents.map(packPart)]);

export function decodeClosing(bytes: Uint8Array): Closing {
  const { fields: f } = decodeRecord(bytes, 'closing', VERSION, 4);
  return {
    endTs: fieldTs(f[0], 'end'),
    reason: REASONS[fieldInt(f[1], 'reason')] ?? 'split',
    children: fieldArray(f[2], 'children').map(unpackPart),
    parents: fieldArray(f[3], 'parents').map(unpackPart),
  };
}

const PUT = 0;
const DELETE = 1;
const DELETE_RANGE = 2;

/** Where the offset stands, by kind of change. */
const OFFSET_AT: readonly number[] = [6, 4, 3];

export function offsetOfChange(bytes: Uint8Array): number {
  const { fields: f } = decodeRecord(bytes, 'change', VERSION, 3);
  return fieldInt(f[OFFSET_AT[fieldInt(f[0], 'kind of change')] ?? f.length] ?? 0, 'offset');
}

const optional = (value: unknown): Uint8Array | undefined =>
  value === null || value === undefined ? undefined : fieldBytes(value, 'previous value');

export function decodeChange(bytes: Uint8Array): Change {
  const { fields: f } = decodeRecord(bytes, 'change', VERSION, 3);
  switch (f[0]) {
    case PUT:
      return {
        type: 'put',
        key: fieldBytes(f[1], 'key'),
        value: fieldBytes(f[2], 'value'),
        expireAtMs: fieldInt(f[3], 'expiry'),
        previous: optional(f[4]),
        existed: f[5] === true,
      };
    case DELETE:
      return {
        type: 'delete',
        key: fieldBytes(f[1], 'key'),
        previous: optional(f[2]),
        cause: f[3] === true ? 'ttl' : 'client',
      };
    case DELETE_RANGE:
      return { type: 'delete-range', start: fieldBytes(f[1], 'start'), end: fieldBytes(f[2], 'end') };
    default:
      throw new RecordError(`unknown change ${String(f[0])}`);
  }
}
