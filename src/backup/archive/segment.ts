/**
 * A segment is a sequence of batches, so segments are combined by concatenation. Numbers are big-endian.
 *
 * ```text
 * batch:  length (4) · Brotli( header length (4) · header: JSON with sequence and points · changes )
 * change: type (1) · key length (4) · value length (4) · expiry (8) · revision (8) · number (4) · commit timestamp (8) · key · value
 * ```
 */
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib';
import { fromUtf8, utf8 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import type { RawChange } from '../../changestream/change.ts';
import type { RestorePoint } from './manifest.ts';

const TYPES = ['put', 'delete', 'expire', 'delete-range'] as const;
const LENGTH_BYTES = 4;
const CHANGE_HEAD_BYTES = 37;
/** A writer stays far below this, which only limits what a forged batch can allocate. */
const BATCH_BYTES_MAX: number = 256 * MIB;

export interface ArchivedChange {
  readonly type: (typeof TYPES)[number];
  readonly key: Uint8Array;
  /** For a range deletion, the exclusive end of the range. */
  readonly value: Uint8Array;
  /** 0 means that the value never expires. */
  readonly expireAtMs: number;
  readonly revision: bigint;
  /** The position of the change within its revision. */
  readonly number: number;
  /** 0 for a plain write outside versioned regions. */
  readonly commitTs: bigint;
}

export interface Batch {
  readonly sequence: number;
  readonly changes: readonly ArchivedChange[];
  readonly points: readonly RestorePoint[];
}

export const archivedChangeOf = (change: RawChange): ArchivedChange => ({
  type: change.isExpiry ? 'expire' : change.type,
  key: change.key,
  value: change.type === 'delete-range' ? change.end : change.value,
  expireAtMs: change.expireAtMs ?? 0,
  revision: change.ts,
  number: change.number,
  commitTs: change.commitTs ?? 0n,
});

export const changeBytes = ({ key, value }: ArchivedChange): number => CHANGE_HEAD_BYTES + key.length + value.length;

/** Whether one change of a key was committed after another. */
export const isLater = (a: Pick<ArchivedChange, 'revision' | 'number'>, b: typeof a): boolean =>
  a.revision > b.revision || (a.revision === b.revision && a.number > b.number);

export function encodeBatch({ sequence, points, changes }: Batch): Uint8Array {
  const header = utf8(JSON.stringify({ sequence, points }));
  const content = Buffer.allocUnsafe(
    changes.reduce((sum, one) => sum + changeBytes(one), LENGTH_BYTES + header.length),
  );
  let offset = content.writeUInt32BE(header.length);
  content.set(header, offset);
  offset += header.length;
  for (const { type, key, value, expireAtMs, revision, number, commitTs } of changes) {
    offset = content.writeUInt8(TYPES.indexOf(type), offset);
    offset = content.writeUInt32BE(key.length, offset);
    offset = content.writeUInt32BE(value.length, offset);
    offset = content.writeBigUInt64BE(BigInt(expireAtMs), offset);
    offset = content.writeBigUInt64BE(revision, offset);
    offset = content.writeUInt32BE(number, offset);
    offset = content.writeBigUInt64BE(commitTs, offset);
    content.set(key, offset);
    content.set(value, offset + key.length);
    offset += key.length + value.length;
  }
  const packed = brotliCompressSync(content, { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } });
  const length = Buffer.allocUnsafe(LENGTH_BYTES);
  length.writeUInt32BE(packed.length);
  return Buffer.concat([length, packed]);
}

/** The changes are views of the content. */
function decodeChanges(bytes: Uint8Array, start: number): ArchivedChange[] {
  const content = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const changes: ArchivedChange[] = [];
  for (let offset = start; offset < content.length;) {
    const type = TYPES[content.readUInt8(offset)];
    const keyOffset = offset + CHANGE_HEAD_BYTES;
    const valueOffset = keyOffset + content.readUInt32BE(offset + 1);
    const end = valueOffset + content.readUInt32BE(offset + 5);
    if (type === undefined || end > content.length) {
      throw new RangeError('a change is malformed');
    }
    changes.push({
      type,
      key: content.subarray(keyOffset, valueOffset),
      value: content.subarray(valueOffset, end),
      expireAtMs: Number(content.readBigUInt64BE(offset + 9)),
      revision: content.readBigUInt64BE(offset + 17),
      number: content.readUInt32BE(offset + 25),
      commitTs: content.readBigUInt64BE(offset + 29),
    });
    offset = end;
  }
  return changes;
}

/** Decodes one batch at a time, because a segment can be far larger when it is unpacked. It throws if the bytes are malformed. */
export function* batchesIn(segment: Uint8Array): Generator<Batch, void, undefined> {
  const bytes = Buffer.from(segment.buffer, segment.byteOffset, segment.length);
  for (let offset = 0; offset < bytes.length;) {
    const end = offset + LENGTH_BYTES + bytes.readUInt32BE(offset);
    const content = brotliDecompressSync(bytes.subarray(offset + LENGTH_BYTES, end), {
      maxOutputLength: BATCH_BYTES_MAX,
    });
    const headerEnd = LENGTH_BYTES + content.readUInt32BE(0);
    const { sequence, points } = JSON.parse(fromUtf8(content.subarray(LENGTH_BYTES, headerEnd))) as Batch;
    yield { sequence, points, changes: decodeChanges(content, headerEnd) };
    offset = end;
  }
}
