/** The stored form of the key ranges whose boundaries are kept. */
import { utf8 } from '../../base/bytes.ts';
import { decodeRecord, encodeRecord, fieldArray, fieldBytes, fieldInt, fieldText } from '../../codec/record.ts';
import type { KeptRange } from '../cluster/kept-ranges.ts';

const VERSION = 1;

export const KEPT_RANGES_KEY: Uint8Array = utf8('pd/kept-ranges');

export function packKeptRange({ name, range, reason, actor, untilWallMs }: KeptRange): unknown[] {
  return [name, range.start, range.end, reason, actor, untilWallMs];
}

export function unpackKeptRange(value: unknown): KeptRange {
  const f = fieldArray(value, 'kept range');
  return {
    name: fieldText(f[0], 'name of a kept range'),
    range: { start: fieldBytes(f[1], 'start of a kept range'), end: fieldBytes(f[2], 'end of a kept range') },
    reason: fieldText(f[3], 'reason of a kept range'),
    actor: fieldText(f[4], 'actor of a kept range'),
    untilWallMs: fieldInt(f[5], 'end time of a kept range'),
  };
}

export const encodeKeptRanges = (all: readonly KeptRange[]): Uint8Array =>
  encodeRecord(VERSION, [all.map(packKeptRange)]);

export const decodeKeptRanges = (bytes: Uint8Array): KeptRange[] =>
  fieldArray(decodeRecord(bytes, 'kept ranges', VERSION, 1).fields[0], 'kept ranges').map(unpackKeptRange);
