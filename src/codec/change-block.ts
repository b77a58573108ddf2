/**
 * A block of the change history: consecutive changes of a region in one record. Every write of a recorded region is encoded here, so
 * the format is written by hand. Numbers are big-endian.
 *
 * ```text
 * block    0x01, offset (6), changes
 * change   flags (1), commits before the block's last one (4), number (4), expiry and commit timestamp (8 each, only if flagged),
 *          key, value, previous value (only if flagged); each of the three begins with its length (4)
 * ```
 *
 * The offset is the size of the earlier records of the part, so two reads give the size of any span of the history. A deleted
 * range has its bounds in place of key and value. The readers here also accept a single change (`change-record.ts`).
 */
import { EMPTY_BYTES } from '../base/bytes.ts';
import { Slab } from '../base/slab.ts';
import { type Change, type ChangePosition, decodeChange, type FoundChange, offsetOfChange } from './change-record.ts';

/** A single change is a msgpack array, which never begins with this byte. */
const BLOCK = 0x01;
const OFFSET_BYTES = 6;
const HEAD_BYTES = 1 + OFFSET_BYTES;
const LENGTH_BYTES = 4;
const EXPIRY_BYTES = 8;
const TS_BYTES = 8;
const CHANGE_HEAD_BYTES = 9;

const IS_DELETE = 1;
const IS_RANGE = 2;
const EXISTED = 4;
const IS_EXPIRY = 8;
const HAS_EXPIRY = 16;
const HAS_PREVIOUS = 32;
const HAS_COMMIT_TS = 64;

const slab = new Slab();

const keyOf = (change: Change): Uint8Array => (change.type === 'delete-range' ? change.start : change.key);
const valueOf = (change: Change): Uint8Array =>
  change.type === 'put' ? change.value : change.type === 'delete' ? EMPTY_BYTES : change.end;
const previousOf = (change: Change): Uint8Array | undefined =>
  change.type === 'delete-range' ? undefined : change.previous;
const expiryOf = (change: Change): number => (change.type === 'put' ? change.expireAtMs : 0);

function flagsOf(change: Change): number {
  const optional = (expiryOf(change) === 0 ? 0 : HAS_EXPIRY) | (previousOf(change) === undefined ? 0 : HAS_PREVIOUS);
  switch (change.type) {
    case 'put':
      return optional | (change.existed ? EXISTED : 0);
    case 'delete':
      return optional | IS_DELETE | (change.cause === 'ttl' ? IS_EXPIRY : 0);
    case 'delete-range':
      return IS_RANGE;
  }
}

function sizeOf({ change, commitTs }: FoundChange): number {
  const previous = previousOf(change);
  const optional =
    (expiryOf(change) === 0 ? 0 : EXPIRY_BYTES) +
    (commitTs === undefined ? 0 : TS_BYTES) +
    (previous === undefined ? 0 : LENGTH_BYTES + previous.length);
  return CHANGE_HEAD_BYTES + 2 * LENGTH_BYTES + keyOf(change).length + valueOf(change).length + optional;
}

/** A block stores the distances between its revisions in four bytes, which is about sixteen seconds. */
export const fitsBlock = ([first]: readonly FoundChange[], next: FoundChange): boolean =>
  next.ts - (first as FoundChange).ts <= 0xffff_ffffn;

export function encodeBlock(changes: readonly FoundChange[], offset: number): Uint8Array {
  const lastTs = (changes.at(-1) as FoundChange).ts;
  const { buffer, byteOffset, length } = slab.take(changes.reduce((sum, found) => sum + sizeOf(found), HEAD_BYTES));
  const out = Buffer.from(buffer, byteOffset, length);
  const writeBytes = (bytes: Uint8Array, start: number): number => {
    out.set(bytes, out.writeUInt32BE(bytes.length, start));
    return start + LENGTH_BYTES + bytes.length;
  };
  out[0] = BLOCK;
  let at = out.writeUIntBE(offset, 1, OFFSET_BYTES);
  for (const { ts, number, change, commitTs } of changes) {
    const previous = previousOf(change);
    const expireAtMs = expiryOf(change);
    out[at++] = flagsOf(change) | (commitTs === undefined ? 0 : HAS_COMMIT_TS);
    at = out.writeUInt32BE(number, out.writeUInt32BE(Number(lastTs - ts), at));
    at = expireAtMs === 0 ? at : out.writeDoubleBE(expireAtMs, at);
    at = commitTs === undefined ? at : out.writeBigUInt64BE(commitTs, at);
    at = writeBytes(valueOf(change), writeBytes(keyOf(change), at));
    at = previous === undefined ? at : writeBytes(previous, at);
  }
  return out;
}

export const offsetOfBlock = (bytes: Uint8Array): number =>
  bytes[0] === BLOCK
    ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).readUIntBE(1, OFFSET_BYTES)
    : offsetOfChange(bytes);

/** The keys and values of the result may be views of `bytes`. @param last the position that the key of the record names */
export function decodeBlock(bytes: Uint8Array, last: ChangePosition): FoundChange[] {
  if (bytes[0] !== BLOCK) {
    return [{ ts: last.ts, number: last.number, change: decodeChange(bytes) }];
  }
  const block = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const changes: FoundChange[] = [];
  let at = HEAD_BYTES;
  const readBytes = (): Uint8Array => {
    const start = at + LENGTH_BYTES;
    at = start + block.readUInt32BE(at);
    return new Uint8Array(bytes.buffer, bytes.byteOffset + start, at - start);
  };
  while (at < block.length) {
    const flags = block.readUInt8(at);
    const has = (flag: number): boolean => (flags & flag) !== 0;
    const ts = last.ts - BigInt(block.readUInt32BE(at + 1));
    const number = block.readUInt32BE(at + 5);
    const expireAtMs = has(HAS_EXPIRY) ? block.readDoubleBE(at + CHANGE_HEAD_BYTES) : 0;
    at += CHANGE_HEAD_BYTES + (has(HAS_EXPIRY) ? EXPIRY_BYTES : 0);
    const commitTs = has(HAS_COMMIT_TS) ? block.readBigUInt64BE(at) : undefined;
    at += has(HAS_COMMIT_TS) ? TS_BYTES : 0;
    const key = readBytes();
    const value = readBytes();
    const previous = has(HAS_PREVIOUS) ? readBytes() : undefined;
    const change: Change = has(IS_RANGE)
      ? { type: 'delete-range', start: key, end: value }
      : has(IS_DELETE)
        ? { type: 'delete', key, previous, cause: has(IS_EXPIRY) ? 'ttl' : 'client' }
        : { type: 'put', key, value, expireAtMs, previous, existed: has(EXISTED) };
    changes.push({ ts, number, change, commitTs });
  }
  return changes;
}
