/** The stored form of the key ranges that transactions use together. */
import { utf8 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { decodeRecord, encodeRecord, fieldArray, fieldBytes, fieldInt } from '../../codec/record.ts';

const VERSION = 1;

export const AFFINITIES_KEY: Uint8Array = utf8('pd/affinities');

const CAUSES = ['calls', 'transactions', 'group', 'size'] as const;
/** Version 0.14.0 stored only the range of a release. */
const OLD_PAUSE_MS = 3_600_000;

export type ReleaseCause = (typeof CAUSES)[number];

/** A range that has done harm as one region, and is not merged for a while. */
export interface Release {
  readonly range: KeyRange;
  readonly cause: ReleaseCause;
  readonly pauseMs: number;
}

export interface SavedAffinities {
  /** These ranges are not split. */
  readonly held: readonly KeyRange[];
  readonly released: readonly Release[];
  /** The regions of these parts of held ranges are being merged. */
  readonly merging: readonly KeyRange[];
}

export const NO_AFFINITIES: SavedAffinities = { held: [], released: [], merging: [] };

const rangeFields = ({ start, end }: KeyRange): unknown[] => [start, end];

export const encodeAffinities = ({ held, released, merging }: SavedAffinities): Uint8Array =>
  encodeRecord(VERSION, [
    held.map(rangeFields),
    released.map(({ range, cause, pauseMs }) => [...rangeFields(range), cause, pauseMs]),
    merging.map(rangeFields),
  ]);

function rangeIn(entry: unknown): KeyRange {
  const field = (i: number): Uint8Array => fieldBytes(fieldArray(entry, 'affinity')[i], 'key of an affinity');
  return { start: field(0), end: field(1) };
}

function releaseIn(entry: unknown): Release {
  const [, , cause, pauseMs] = fieldArray(entry, 'affinity');
  return {
    range: rangeIn(entry),
    cause: CAUSES.find((known) => known === cause) ?? 'calls',
    pauseMs: fieldInt(pauseMs ?? OLD_PAUSE_MS, 'pause of an affinity'),
  };
}

export function decodeAffinities(bytes: Uint8Array): SavedAffinities {
  const { fields } = decodeRecord(bytes, 'affinities', VERSION, 2);
  const listAt = (index: number): readonly unknown[] => fieldArray(fields[index] ?? [], 'affinities');
  return { held: listAt(0).map(rangeIn), released: listAt(1).map(releaseIn), merging: listAt(2).map(rangeIn) };
}
