/** The lists that say which keys the values of a file belong to. Each write to a file adds one list to the database. */
import { SEAL_BYTES } from '../../checksum.ts';
import type { NativeDatabase } from '../native.ts';
import { bufferOf, numberInKey, ownKey, type OwnRecord, readOwnRecords } from '../own-records.ts';
import type { Pointer } from './pointer.ts';

const LENGTH_BYTES = 4;
const NUMBER_BYTES = 8;
/** A step also ends after this many values, because each of them costs a lookup. */
const STEP_VALUES_MAX = 1024;

export interface Listed extends Pointer {
  readonly key: Uint8Array;
}

/** For each value, a list has the length of its key, the key, the number 8, and the length of the sealed value as a double. */
export function packValueList(values: readonly { readonly key: Uint8Array; readonly value: Uint8Array }[]): Uint8Array {
  const out = Buffer.allocUnsafe(
    values.reduce((sum, { key }) => sum + key.length + 2 * LENGTH_BYTES + NUMBER_BYTES, 0),
  );
  let at = 0;
  for (const { key, value } of values) {
    out.set(key, out.writeUInt32LE(key.length, at));
    at = out.writeDoubleBE(SEAL_BYTES + value.length, out.writeUInt32LE(NUMBER_BYTES, at + LENGTH_BYTES + key.length));
  }
  return out;
}

export const readLists = (database: NativeDatabase, file: number): Promise<OwnRecord[]> =>
  readOwnRecords(database, ownKey('value-list', file));

export const startOf = (list: OwnRecord): number => numberInKey(list.key, 1);

export function firstValueOf(list: OwnRecord): Listed {
  const end = bufferOf(list.value).readUInt32LE(0) + 2 * LENGTH_BYTES + NUMBER_BYTES;
  return valuesOf({ key: list.key, value: list.value.subarray(0, end) })[0] as Listed;
}

/**
 * Returns the values of a list, in the order of their offsets.
 * @param isWanted selects values by the offset at which they end
 */
export function valuesOf(list: OwnRecord, isWanted: (end: number) => boolean = () => true): Listed[] {
  const file = numberInKey(list.key, 0);
  const values: Listed[] = [];
  const { buffer, byteOffset, byteLength } = list.value;
  const view = new DataView(buffer, byteOffset, byteLength);
  for (let at = 0, offset = startOf(list); at < byteLength;) {
    const keyEnd = at + LENGTH_BYTES + view.getUint32(at, true);
    const length = view.getFloat64(keyEnd + LENGTH_BYTES);
    if (isWanted(offset + length)) {
      values.push({ key: list.value.subarray(at + LENGTH_BYTES, keyEnd), file, offset, length });
    }
    offset += length;
    at = keyEnd + LENGTH_BYTES + NUMBER_BYTES;
  }
  return values;
}

/** Returns the offset after the last value of a list. */
export function endOf(list: OwnRecord): number {
  let last = startOf(list);
  valuesOf(list, (end) => {
    last = end;
    return false;
  });
  return last;
}

/** Decodes the lists only as the values are taken, so that a file of many small values does not block the event loop. */
export function* allValues(lists: readonly OwnRecord[]): Generator<Listed> {
  for (const list of lists) {
    yield* valuesOf(list);
  }
}

export function* inSteps(values: Iterable<Listed>, stepBytes: number): Generator<Listed[]> {
  let step: Listed[] = [];
  let bytes = 0;
  for (const value of values) {
    bytes += value.length;
    if (step.push(value) >= STEP_VALUES_MAX || bytes >= stepBytes) {
      yield step;
      step = [];
      bytes = 0;
    }
  }
  if (step.length > 0) {
    yield step;
  }
}
