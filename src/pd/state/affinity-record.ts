/** The stored form of the key ranges that transactions use together, and of those that were too much for one region. */
import { utf8 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { decodeRecord, encodeRecord, fieldArray, fieldBytes, fieldInt, fieldText } from '../../codec/record.ts';

const VERSION = 1;

export const AFFINITIES_KEY: Uint8Array = utf8('pd/affinities');

/**
 * - `load`, `group`: neighbors were too busy together for one store, or for one task.
 * - `lag`: a region was split because its task fell behind.
 * - `estimate`: the merge of an affinity would have overloaded a store.
 * - `saturation`, `size`: an affinity was released.
 */
const CAUSES = ['load', 'group', 'lag', 'estimate', 'saturation', 'size'] as const;

export type PeakCause = (typeof CAUSES)[number];

/** A range that was too much for one region, or would have been. */
export interface Peak {
  readonly range: KeyRange;
  readonly cause: PeakCause;
  /** The task group that it concerns, or an empty string. */
  readonly group: string;
  /** What happened, as a clause. */
  readonly text: string;
  /** The live data of the range at that time. */
  readonly bytes: number;
  /** When it was first and last seen, in Unix milliseconds. */
  readonly sinceMs: number;
  readonly atMs: number;
}

export interface SavedAffinities {
  /** These ranges are not split. */
  readonly held: readonly KeyRange[];
  readonly peaks: readonly Peak[];
  /** The regions of these parts of held ranges are being merged. */
  readonly merging: readonly KeyRange[];
}

export const NO_AFFINITIES: SavedAffinities = { held: [], peaks: [], merging: [] };

const rangeFields = ({ start, end }: KeyRange): unknown[] => [start, end];

export const encodeAffinities = ({ held, peaks, merging }: SavedAffinities): Uint8Array =>
  encodeRecord(VERSION, [
    held.map(rangeFields),
    // Version 0.15.0 keeps its pauses of at most a day here, and ignores the peaks.
    [],
    merging.map(rangeFields),
    peaks.map((one) => [...rangeFields(one.range), one.cause, one.group, one.text, one.bytes, one.sinceMs, one.atMs]),
  ]);

function rangeIn(entry: unknown): KeyRange {
  const field = (i: number): Uint8Array => fieldBytes(fieldArray(entry, 'affinity')[i], 'key of an affinity');
  return { start: field(0), end: field(1) };
}

function peakIn(entry: unknown): Peak {
  const [, , cause, group, text, bytes, sinceMs, atMs] = fieldArray(entry, 'peak');
  return {
    range: rangeIn(entry),
    cause: CAUSES.find((known) => known === cause) ?? 'load',
    group: fieldText(group, 'group of a peak'),
    text: fieldText(text, 'text of a peak'),
    bytes: fieldInt(bytes, 'size of a peak'),
    sinceMs: fieldInt(sinceMs, 'start of a peak'),
    atMs: fieldInt(atMs, 'time of a peak'),
  };
}

export function decodeAffinities(bytes: Uint8Array): SavedAffinities {
  const { fields } = decodeRecord(bytes, 'affinities', VERSION, 2);
  const listAt = (index: number): readonly unknown[] => fieldArray(fields[index] ?? [], 'affinities');
  return { held: listAt(0).map(rangeIn), merging: listAt(2).map(rangeIn), peaks: listAt(3).map(peakIn) };
}
