/** The stored form of a region's change summary, which says which keys were written when. */
import type { KeyRange } from '../base/key-range.ts';
import { decodeRecord, encodeRecord, fieldBytes, fieldInt, fieldTs } from './record.ts';

const VERSION = 1;

/** Both bounds are inclusive. */
export interface Period {
  readonly fromTs: bigint;
  toTs: bigint;
}

/** Keys of the range may have changed during these periods, which are in order. */
export interface Activity extends KeyRange {
  periods: Period[];
}

export interface SummaryContent {
  /** The newest commit that the summary covers. */
  readonly throughTs: bigint;
  readonly keys: readonly Activity[];
  readonly ranges: readonly Activity[];
}

export interface SummaryRecord extends SummaryContent {
  readonly regionId: number;
  /** The version of the region's epoch, which changes whenever its range does. */
  readonly version: number;
  /** The last log entry that the summary covers. */
  readonly index: number;
}

const TS_BYTES = 8;
const LENGTH_BYTES = 4;

/**
 * A summary has up to a thousand activities and is stored often, so they are packed by hand. Each is its two bounds with their
 * lengths, the number of its periods in one byte, and their timestamps.
 */
function packActivities(activities: readonly Activity[]): Uint8Array {
  const sizeOf = ({ start, end, periods }: Activity): number =>
    2 * LENGTH_BYTES + start.length + end.length + 1 + 2 * TS_BYTES * periods.length;
  const out = new Uint8Array(activities.reduce((sum, activity) => sum + sizeOf(activity), 0));
  const view = new DataView(out.buffer);
  let at = 0;
  const writeBytes = (bytes: Uint8Array): void => {
    view.setUint32(at, bytes.length);
    out.set(bytes, at + LENGTH_BYTES);
    at += LENGTH_BYTES + bytes.length;
  };
  for (const { start, end, periods } of activities) {
    writeBytes(start);
    writeBytes(end);
    out[at++] = periods.length;
    for (const { fromTs, toTs } of periods) {
      view.setBigUint64(at, fromTs);
      view.setBigUint64(at + TS_BYTES, toTs);
      at += 2 * TS_BYTES;
    }
  }
  return out;
}

function unpackActivities(bytes: Uint8Array): Activity[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const activities: Activity[] = [];
  let at = 0;
  const readBytes = (): Uint8Array => {
    const start = at + LENGTH_BYTES;
    at = start + view.getUint32(at);
    return bytes.subarray(start, at);
  };
  const readTs = (): bigint => {
    at += TS_BYTES;
    return view.getBigUint64(at - TS_BYTES);
  };
  while (at < bytes.length) {
    const [start, end] = [readBytes(), readBytes()];
    const periods = Array.from({ length: view.getUint8(at++) }, () => ({ fromTs: readTs(), toTs: readTs() }));
    activities.push({ start, end, periods });
  }
  return activities;
}

export const encodeSummary = ({ regionId, version, index, throughTs, keys, ranges }: SummaryRecord): Uint8Array =>
  encodeRecord(VERSION, [regionId, version, index, throughTs, packActivities(keys), packActivities(ranges)]);

export function decodeSummary(bytes: Uint8Array): SummaryRecord {
  const { fields: f } = decodeRecord(bytes, 'change summary', VERSION, 6);
  return {
    regionId: fieldInt(f[0], 'region id'),
    version: fieldInt(f[1], 'version'),
    index: fieldInt(f[2], 'index'),
    throughTs: fieldTs(f[3], 'commit timestamp'),
    keys: unpackActivities(fieldBytes(f[4], 'keys')),
    ranges: unpackActivities(fieldBytes(f[5], 'ranges')),
  };
}
