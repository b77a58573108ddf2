/** The stored form of the key ranges that transactions use together. */
import { utf8 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { decodeRecord, encodeRecord, fieldArray, fieldBytes } from '../../codec/record.ts';

const VERSION = 1;

export const AFFINITIES_KEY: Uint8Array = utf8('pd/affinities');

export interface SavedAffinities {
  /** These ranges are not split. */
  readonly held: readonly KeyRange[];
  /** These have recently saturated a store, and are not merged. */
  readonly saturated: readonly KeyRange[];
}

export const NO_AFFINITIES: SavedAffinities = { held: [], saturated: [] };

export const encodeAffinities = ({ held, saturated }: SavedAffinities): Uint8Array =>
  encodeRecord(
    VERSION,
    [held, saturated].map((ranges) => ranges.map(({ start, end }) => [start, end])),
  );

export function decodeAffinities(bytes: Uint8Array): SavedAffinities {
  const { fields } = decodeRecord(bytes, 'affinities', VERSION, 2);
  const rangesAt = (index: number): KeyRange[] =>
    fieldArray(fields[index], 'affinities').map((range) => {
      const field = (i: number): Uint8Array => fieldBytes(fieldArray(range, 'affinity')[i], 'key of an affinity');
      return { start: field(0), end: field(1) };
    });
  return { held: rangesAt(0), saturated: rangesAt(1) };
}
