/** One page of a scan, from the database, the files of large values and the journal. */
import { compareBytes, EMPTY_BYTES, equalBytes } from '../../base/bytes.ts';
import { encodeExpiry } from '../../codec/data-value.ts';
import type { AdmitRead, ScanPage } from '../../env/engine.ts';
import { SEAL_BYTES, unseal } from '../checksum.ts';
import type { Journal } from './journal/journal.ts';
import type { NativeIterator } from './native.ts';
import { decodePointer, type Pointer, pointerBytes } from './values/pointer.ts';
import type { ValueFiles } from './values/value-files.ts';

/** Entries that one native call may return; keeps a call in the thread pool short. */
const PAGE_ENTRIES_MAX = 1024;
/** The database cannot tell how much its pointers stand for: so many show how many will fill the page. */
const TRIAL_ENTRIES = 128;

type Entry = [key: Uint8Array, value: Uint8Array];

export interface PageShape {
  readonly limit: number;
  readonly maxBytes: number;
  readonly keysOnly: boolean;
  readonly measuresValueFiles?: boolean;
  readonly lengthsOnly: boolean;
  readonly expiriesOnly?: boolean;
  readonly reverse: boolean;
  readonly admit?: AdmitRead | undefined;
}

export async function readPage(iterator: NativeIterator, shape: PageShape, files: ValueFiles): Promise<ScanPage> {
  const { limit, maxBytes, keysOnly } = shape;
  const hasPointers = !keysOnly && files.lengths.size > 0;
  const entries: Entry[] = [];
  const large: Entry[] = [];
  const pointers: Pointer[] = [];
  let bytes = 0;
  let valueFileBytes = 0;
  let more = false;
  while (!more) {
    const fitting = bytes === 0 ? TRIAL_ENTRIES : Math.ceil(((maxBytes - bytes) * entries.length) / bytes);
    const found = await iterator.nextv(
      Math.min(limit - entries.length, PAGE_ENTRIES_MAX, hasPointers ? fitting : Infinity),
    );
    if (found.length === 0) {
      break;
    }
    for (let i = 0; i < found.length && !more; i++) {
      const entry = found[i] as Entry;
      const { 0: nativeKey, 1: stored } = entry;
      const key = new Uint8Array(nativeKey.buffer, nativeKey.byteOffset, nativeKey.length);
      const pointer = keysOnly ? undefined : decodePointer(key, stored);
      entry[0] = key;
      entry[1] = keysOnly || pointer !== undefined ? EMPTY_BYTES : unseal(key, stored);
      entries.push(entry);
      if (shape.expiriesOnly === true && pointer?.expireAtMs !== undefined) {
        entry[1] = encodeExpiry(pointer.expireAtMs);
      } else if (pointer !== undefined) {
        large.push(entry);
        pointers.push(pointer);
      } else if (shape.measuresValueFiles === true) {
        valueFileBytes += decodePointer(key, stored)?.length ?? 0;
      }
      bytes += key.length + (pointer === undefined ? entry[1].length : pointer.length - SEAL_BYTES);
      more = entries.length >= limit || bytes >= maxBytes;
    }
  }
  if (more && iterator.finish !== undefined) {
    await iterator.finish();
  }
  if (valueFileBytes > 0) {
    return { entries, more, valueFileBytes };
  }
  if (large.length > 0) {
    shape.admit?.(bytes);
    if (shape.lengthsOnly) {
      fillWithZeros(large, pointers);
    } else {
      const sealed = await files.readers.readMany(pointers);
      large.forEach((entry, i) => (entry[1] = unseal(entry[0], sealed[i] as Uint8Array)));
    }
  }
  const footprint = pointers.reduce((sum, pointer) => sum - pointer.length + pointerBytes(pointer), bytes);
  return shape.lengthsOnly ? { entries, more, footprint } : { entries, more };
}

function fillWithZeros(large: readonly Entry[], pointers: readonly Pointer[]): void {
  const zeros = new Uint8Array(pointers.reduce((most, { length }) => Math.max(most, length), 0));
  large.forEach((entry, i) => (entry[1] = zeros.subarray(SEAL_BYTES, (pointers[i] as Pointer).length)));
}

function fill<T>(items: readonly T[], { limit, maxBytes }: PageShape, entryOf: (item: T) => Readonly<Entry>): ScanPage {
  const entries: Readonly<Entry>[] = [];
  let bytes = 0;
  for (const item of items) {
    const entry = entryOf(item);
    bytes += entry[0].length + entry[1].length;
    if (entries.push(entry) >= limit || bytes >= maxBytes) {
      return { entries, more: true };
    }
  }
  return { entries, more: false };
}

/** @param keys of the journal, ascending */
export const journalPage = (journal: Journal, keys: readonly Uint8Array[], shape: PageShape): ScanPage =>
  fill(shape.reverse ? keys.toReversed() : keys, shape, (key) => [
    key,
    shape.keysOnly ? EMPTY_BYTES : unseal(key, journal.read(key) as Uint8Array),
  ]);

/** Ends where the first of the two ends that has more. */
export function mergePages(newer: ScanPage, older: ScanPage, shape: PageShape): ScanPage {
  const order = (a: Readonly<Entry>, b: Readonly<Entry>): number => (shape.reverse ? -1 : 1) * compareBytes(a[0], b[0]);
  const ends = [newer, older].flatMap(({ entries, more }) => (more ? entries.slice(-1) : []));
  const known = [...newer.entries, ...older.entries]
    .filter((entry) => ends.every((end) => order(entry, end) <= 0))
    .sort(order)
    .filter(([key], i, all) => i === 0 || !equalBytes(key, (all[i - 1] as Entry)[0]));
  const { entries, more } = fill(known, shape, (entry) => entry);
  return { entries, more: more || ends.length > 0 };
}
