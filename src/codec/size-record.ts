/** The records that a store writes when it stops: the sizes of its regions, and its ranges without a TTL. */
import { type RegionId, regionId } from '../base/ids.ts';
import type { KeyRange } from '../base/key-range.ts';
import { asRevision, type Revision, revisionBits } from '../meta/revision.ts';
import { packRange, unpackRange } from './change-record.ts';
import { decodeRecord, encodeRecord, fieldArray, fieldInt, fieldTs } from './record.ts';

const VERSION = 1;

/** The last measurement of a region, and the writes since then. */
export interface KnownSize {
  readonly bytes: number;
  readonly keys: number;
  readonly heavyKeys: number;
  readonly bytesWritten: number;
  readonly keysWritten: number;
  readonly keysDeleted: number;
}

export interface SavedSize extends KnownSize {
  readonly regionId: RegionId;
  /** The version of the region's epoch. */
  readonly version: number;
  /** The figures include all writes up to this revision. */
  readonly revision: Revision;
}

export const encodeSavedSizes = (sizes: readonly SavedSize[]): Uint8Array =>
  encodeRecord(
    VERSION,
    sizes.map((size) => [
      size.regionId,
      size.version,
      revisionBits(size.revision),
      size.bytes,
      size.keys,
      size.heavyKeys,
      size.bytesWritten,
      size.keysWritten,
      size.keysDeleted,
    ]),
  );

/** @throws RecordError */
export const decodeSavedSizes = (bytes: Uint8Array): readonly SavedSize[] =>
  decodeRecord(bytes, 'region sizes', VERSION, 0).fields.map((row) => {
    const f = fieldArray(row, 'region size');
    return {
      regionId: regionId(fieldInt(f[0], 'region id')),
      version: fieldInt(f[1], 'version'),
      revision: asRevision(fieldTs(f[2], 'revision')),
      bytes: fieldInt(f[3], 'bytes'),
      keys: fieldInt(f[4], 'keys'),
      heavyKeys: fieldInt(f[5], 'heavy keys'),
      bytesWritten: fieldInt(f[6], 'bytes written'),
      keysWritten: fieldInt(f[7], 'keys written'),
      keysDeleted: fieldInt(f[8], 'keys deleted'),
    };
  });

export const encodeRanges = (ranges: readonly KeyRange[]): Uint8Array => encodeRecord(VERSION, ranges.map(packRange));

/** @throws RecordError */
export const decodeRanges = (bytes: Uint8Array): readonly KeyRange[] =>
  decodeRecord(bytes, 'ranges', VERSION, 0).fields.map(unpackRange);
