/** What the engine notes in the database about its files beside it. Kinds 0 and 1 of its room are the format and the ring. */
import { prefixEnd } from '../../base/bytes.ts';
import { unseal } from '../checksum.ts';
import { ENGINE_PREFIX } from '../keyspace.ts';
import { type NativeDatabase, walk } from './native.ts';

const KINDS = { 'journal-head': 0x02, superseded: 0x03, 'value-file': 0x04, 'value-list': 0x05 } as const;
const KIND_BYTES = 2;
const NUMBER_BYTES = 8;
const LENGTH_BYTES = 4;

export const bufferOf = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

/** Doubles, big-endian: those that are not negative sort as their bytes do. */
export function packNumbers(...numbers: number[]): Uint8Array {
  const out = Buffer.allocUnsafe(numbers.length * NUMBER_BYTES);
  numbers.forEach((number, i) => out.writeDoubleBE(number, i * NUMBER_BYTES));
  return out;
}

export const numberAt = (packed: Uint8Array, i: number): number => bufferOf(packed).readDoubleBE(i * NUMBER_BYTES);

export function packList(items: readonly Uint8Array[]): Uint8Array {
  const out = Buffer.allocUnsafe(items.reduce((sum, item) => sum + LENGTH_BYTES + item.length, 0));
  let at = 0;
  for (const item of items) {
    out.set(item, out.writeUInt32LE(item.length, at));
    at += LENGTH_BYTES + item.length;
  }
  return out;
}

export function unpackList(packed: Uint8Array): Uint8Array[] {
  const bytes = bufferOf(packed);
  const items: Uint8Array[] = [];
  for (let at = 0; at < bytes.length;) {
    const start = at + LENGTH_BYTES;
    at = start + bytes.readUInt32LE(at);
    items.push(bytes.subarray(start, at));
  }
  return items;
}

export const ownKey = (kind: keyof typeof KINDS, ...numbers: number[]): Uint8Array =>
  Uint8Array.of(ENGINE_PREFIX, KINDS[kind], ...packNumbers(...numbers));

export const numberInKey = (key: Uint8Array, i: number): number => numberAt(key.subarray(KIND_BYTES), i);

export interface OwnRecord {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** All whose keys begin with `prefix`, in order. @throws CorruptionError */
export async function readOwnRecords(database: NativeDatabase, prefix: Uint8Array): Promise<OwnRecord[]> {
  const records: OwnRecord[] = [];
  await walk(database, { start: prefix, end: prefixEnd(prefix) }, (key, sealed) =>
    records.push({ key, value: unseal(key, sealed) }),
  );
  return records;
}
