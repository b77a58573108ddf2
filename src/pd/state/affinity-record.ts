/** The stored form of the key ranges that transactions use together. */
import { utf8 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { decodeRecord, encodeRecord, fieldArray, fieldBytes } from '../../codec/record.ts';

const VERSION = 1;

export const AFFINITIES_KEY: Uint8Array = utf8('pd/affinities');

export const encodeAffinities = (ranges: readonly KeyRange[]): Uint8Array =>
  encodeRecord(VERSION, [ranges.map(({ start, end }) => [start, end])]);

export const decodeAffinities = (bytes: Uint8Array): KeyRange[] =>
  fieldArray(decodeRecord(bytes, 'affinities', VERSION, 1).fields[0], 'affinities').map((range) => {
    const field = (i: number): Uint8Array => fieldBytes(fieldArray(range, 'affinity')[i], 'key of an affinity');
    return { start: field(0), end: field(1) };
  });
