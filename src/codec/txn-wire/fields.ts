/** What the requests and responses of braid.txn.v1 have in common: tags, enumerations, lists and ranges. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { Assertion } from '../../meta/txn.ts';
import { type WireReader, WireType } from '../wire-reader.ts';
import type { WireWriter } from '../wire-writer.ts';

export const varint = (field: number): number => (field << 3) | WireType.Varint;
export const fixed = (field: number): number => (field << 3) | WireType.Fixed64;
export const section = (field: number): number => (field << 3) | WireType.Bytes;

/** The position of a name in such a list is its number on the wire. */
export const ASSERTIONS: readonly Assertion[] = ['none', 'exists', 'not-exists'];

export function named<Name>(names: readonly (Name | undefined)[], number: number, what: string): Name {
  return names[number] ?? required<Name>(undefined, `known ${what}`);
}

export function required<T>(value: T | undefined, what: string): T {
  if (value === undefined) {
    throw new Error(`the message has no ${what}`);
  }
  return value;
}

/** Writes a repeated message field. */
export function writeEach<T>(
  w: WireWriter,
  tag: number,
  items: readonly T[],
  write: (w: WireWriter, item: T) => void,
): void {
  for (let i = items.length - 1; i >= 0; i--) {
    const before = w.size;
    write(w, items[i] as T);
    w.section(tag, before);
  }
}

export function writeByteStrings(w: WireWriter, tag: number, items: readonly Uint8Array[]): void {
  for (let i = items.length - 1; i >= 0; i--) {
    w.bytes(tag, items[i] as Uint8Array);
  }
}

const RANGE_START = section(1);
const RANGE_END = section(2);

export function writeRange(w: WireWriter, { start, end }: KeyRange): void {
  w.optionalBytes(RANGE_END, end);
  w.optionalBytes(RANGE_START, start);
}

export function readRange(r: WireReader): KeyRange {
  const range = { start: EMPTY_BYTES, end: EMPTY_BYTES };
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    if (tag === RANGE_START) {
      range.start = r.bytes();
    } else if (tag === RANGE_END) {
      range.end = r.bytes();
    } else {
      r.skip(tag);
    }
  }
  return range;
}
