/**
 * A range file starts with eight magic bytes and two for its version. The rest is a sequence of frames:
 *
 * ```text
 * type (1) · compression (1) · 0 (2) · stored length (4) · uncompressed length (4) · CRC-32 (4) · content
 * ```
 *
 * Each checksum covers its frame and the previous checksum. A frame that is corrupt, missing, repeated or misplaced is therefore
 * detected at its position.
 */
import { promisify } from 'node:util';
import {
  brotliCompress,
  brotliCompressSync,
  brotliDecompress,
  brotliDecompressSync,
  constants,
  crc32,
} from 'node:zlib';
import { utf8 } from '../../base/bytes.ts';
import { KIB, MIB } from '../../base/units.ts';

export const FORMAT_VERSION = 1;

const MAGIC: Uint8Array = utf8('braidbak');
export const PREAMBLE_BYTES = 10;
export const FRAME_HEAD_BYTES = 16;
/** The longest content is an almost full block plus the largest entry that a cluster accepts. */
export const CONTENT_BYTES_MAX: number = 32 * MIB;

export type FrameType = 'head' | 'entries' | 'end';
const TYPES: readonly FrameType[] = ['head', 'entries', 'end'];
const PLAIN = 0;
const BROTLI = 1;

export interface FrameHead {
  readonly type: FrameType;
  readonly isPacked: boolean;
  readonly storedBytes: number;
  readonly contentBytes: number;
  readonly checksum: number;
}

/** Smaller content is not worth a trip to the thread pool. The simulator relies on this, because it cannot wait for real threads. */
const THREAD_POOL_BYTES_MIN: number = 16 * KIB;

const compressInPool = promisify<Uint8Array, object, Uint8Array>(brotliCompress);
const decompressInPool = promisify<Uint8Array, object, Uint8Array>(brotliDecompress);

/** The first bytes of every range file. */
export function preamble(): Uint8Array {
  const bytes = new Uint8Array(PREAMBLE_BYTES);
  bytes.set(MAGIC);
  new DataView(bytes.buffer).setUint16(MAGIC.length, FORMAT_VERSION);
  return bytes;
}

/** Returns the format version in a preamble, or undefined if the bytes are not one. */
export function versionIn(bytes: Uint8Array): number | undefined {
  return bytes.length < PREAMBLE_BYTES || MAGIC.some((byte, i) => bytes[i] !== byte)
    ? undefined
    : new DataView(bytes.buffer, bytes.byteOffset, bytes.length).getUint16(MAGIC.length);
}

/** Returns the checksum that the first frame continues. */
export const preambleChecksum = (bytes: Uint8Array): number => crc32(bytes.subarray(0, PREAMBLE_BYTES));

/** A frame that still lacks its checksum. Frames are compressed concurrently, but their checksums are computed in order. */
export interface PackedFrame {
  readonly head: Uint8Array;
  readonly content: Uint8Array;
}

export async function packFrame(type: FrameType, content: Uint8Array): Promise<PackedFrame> {
  const compress = content.length < THREAD_POOL_BYTES_MIN ? brotliCompressSync : compressInPool;
  const compressed = await compress(content, {
    params: { [constants.BROTLI_PARAM_QUALITY]: 1, [constants.BROTLI_PARAM_SIZE_HINT]: content.length },
  });
  const isCompressed = compressed.length < content.length;
  const stored = isCompressed ? compressed : content;
  const head = new Uint8Array(FRAME_HEAD_BYTES);
  const view = new DataView(head.buffer);
  view.setUint8(0, TYPES.indexOf(type) + 1);
  view.setUint8(1, isCompressed ? BROTLI : PLAIN);
  view.setUint32(4, stored.length);
  view.setUint32(8, content.length);
  return { head, content: stored };
}

const CHECKED_BYTES = 12;

/** @param before the checksum of the previous frame */
export const checksumOf = (head: Uint8Array, content: Uint8Array, before: number): number =>
  crc32(content, crc32(head.subarray(0, CHECKED_BYTES), before));

/** Puts the checksum into the head and returns it. */
export function seal({ head, content }: PackedFrame, before: number): number {
  const checksum = checksumOf(head, content, before);
  new DataView(head.buffer, head.byteOffset).setUint32(CHECKED_BYTES, checksum);
  return checksum;
}

/** Returns undefined if the bytes are not the head of a frame. */
export function readFrameHead(head: Uint8Array): FrameHead | undefined {
  const view = new DataView(head.buffer, head.byteOffset, head.length);
  const type = TYPES[view.getUint8(0) - 1];
  const packing = view.getUint8(1);
  const storedBytes = view.getUint32(4);
  const contentBytes = view.getUint32(8);
  const isPossible =
    packing <= BROTLI &&
    view.getUint16(2) === 0 &&
    contentBytes <= CONTENT_BYTES_MAX &&
    (packing === PLAIN ? storedBytes === contentBytes : storedBytes < contentBytes);
  return type === undefined || !isPossible
    ? undefined
    : { type, isPacked: packing === BROTLI, storedBytes, contentBytes, checksum: view.getUint32(CHECKED_BYTES) };
}

/** Returns the uncompressed content of a frame, or undefined if it is malformed despite a correct checksum. */
export async function unpackContent(head: FrameHead, stored: Uint8Array): Promise<Uint8Array | undefined> {
  if (!head.isPacked) {
    return stored;
  }
  try {
    const decompress = head.contentBytes < THREAD_POOL_BYTES_MIN ? brotliDecompressSync : decompressInPool;
    const content = await decompress(stored, { maxOutputLength: Math.max(1, head.contentBytes) });
    return content.length === head.contentBytes ? content : undefined;
  } catch {
    return undefined;
  }
}
