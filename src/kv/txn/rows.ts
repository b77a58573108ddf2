/** Reads the data records of keys together with their key states, and finds the value that a key had at a timestamp. */
import { compareBytes, keyAfter } from '../../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import { decodeKeyState, decodeOldValue, type KeyState, NO_STATE, type OldValue } from '../../codec/txn-records.ts';
import {
  dataKey,
  dataRange,
  keyOfKeyState,
  keyStateKey,
  keyStateRange,
  oldValueKey,
  userKeyOf,
} from '../../engine/keyspace.ts';
import type { Engine, EngineSnapshot, ScanPage } from '../../env/engine.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { LATEST_TS } from '../../meta/txn.ts';
import { sinceTsAt, type Versioning } from '../../meta/versioning.ts';
import type { ReadBatcher } from '../read-batcher.ts';
import { NotNowError } from '../stored-value.ts';

const PAGE_KEYS = 1024;
const PAGE_BYTES: number = MIB;

/** Both records of a key, as of one moment of the engine. */
export interface Row {
  readonly key: Uint8Array;
  readonly state: KeyState;
  readonly stored: Uint8Array | undefined;
}

export interface View {
  readonly engine: Engine;
  readonly snapshot?: EngineSnapshot;
}

export interface PageShape {
  readonly reverse: boolean;
  readonly limit: number;
  readonly maxBytes: number;
}

/** Call this in the turn in which the region has allowed the read. */
export async function readRows(batcher: ReadBatcher, keys: readonly Uint8Array[]): Promise<Row[]> {
  const found = await batcher.addAll(keys.flatMap((key) => [keyStateKey(key), dataKey(key)]));
  return keys.map((key, i) => ({ key, state: decodeKeyState(found[2 * i]), stored: found[2 * i + 1] }));
}

/** Returns the part of a range up to and including a key, in the direction of the scan. */
export const rangeThrough = (range: KeyRange, key: Uint8Array, reverse: boolean): KeyRange =>
  reverse ? { start: key, end: range.end } : { start: range.start, end: keyAfter(key) };

/** Returns the part of a range that a scan reads after a key, or undefined if there is none. */
export function rangeAfter(range: KeyRange, key: Uint8Array, reverse: boolean): KeyRange | undefined {
  const rest = reverse ? { start: range.start, end: key } : { start: keyAfter(key), end: range.end };
  // A reverse scan that has reached the empty key is complete, and an empty end would mean that there is no bound.
  return isEmptyRange(rest) || (reverse && key.length === 0) ? undefined : rest;
}

const lastOf = ({ entries, more }: ScanPage): Uint8Array | undefined => (more ? entries.at(-1)?.[0] : undefined);

/** Reads one bounded page. Deleted keys and keys that are only locked have a key state and no data record. */
export async function scanRows(
  view: Required<View>,
  range: KeyRange,
  { reverse, limit, maxBytes }: PageShape,
): Promise<{ readonly rows: readonly Row[]; readonly rest: KeyRange | undefined }> {
  const { engine, snapshot } = view;
  const shape = { reverse, snapshot, limit: Math.min(limit, PAGE_KEYS), maxBytes: Math.min(maxBytes, PAGE_BYTES) };
  const data = await engine.scan({ ...shape, range: dataRange(range) });
  const lastData = lastOf(data);
  const covered = lastData === undefined ? range : rangeThrough(range, userKeyOf(lastData), reverse);
  const states = await engine.scan({ ...shape, limit: PAGE_KEYS, maxBytes: PAGE_BYTES, range: keyStateRange(covered) });
  const lastState = lastOf(states);
  const rows: Row[] = [];
  let at = 0;
  const takeDataBefore = (key: Uint8Array | undefined): Uint8Array | undefined => {
    for (let next = data.entries[at]; next !== undefined; next = data.entries[at]) {
      const order = key === undefined ? -1 : compareBytes(userKeyOf(next[0]), key) * (reverse ? -1 : 1);
      if (order > 0) {
        break;
      }
      at++;
      if (order === 0) {
        return next[1];
      }
      rows.push({ key: userKeyOf(next[0]), state: NO_STATE, stored: next[1] });
    }
    return undefined;
  };
  for (const [storedKey, bytes] of states.entries) {
    const key = keyOfKeyState(storedKey);
    const stored = takeDataBefore(key);
    rows.push({ key, state: decodeKeyState(bytes), stored });
  }
  if (lastState === undefined) {
    takeDataBefore(undefined);
  }
  const last = (lastState ?? lastData) && rows.at(-1)?.key;
  return { rows, rest: last && rangeAfter(range, last, reverse) };
}

/** Yields the key states of a range in key order, page by page. */
export async function* scanStates(
  { engine, snapshot }: Required<View>,
  range: KeyRange,
): AsyncGenerator<readonly Omit<Row, 'stored'>[]> {
  const stored = keyStateRange(range);
  for (let start: Uint8Array | undefined = stored.start; start !== undefined; ) {
    const page = await engine.scan({ range: { ...stored, start }, limit: PAGE_KEYS, maxBytes: PAGE_BYTES, snapshot });
    yield page.entries.map(([key, bytes]) => ({ key: keyOfKeyState(key), state: decodeKeyState(bytes) }));
    const last = lastOf(page);
    start = last && keyAfter(last);
  }
}

/**
 * Returns the data record that a key had at a timestamp. Writes from before the key was versioned are visible at every timestamp.
 * Old values never change, so they may be read at a later moment than the row.
 */
export function versionAt(
  view: View,
  versioning: Versioning | undefined,
  row: Row,
  ts: bigint,
): OldValue | Promise<OldValue> {
  const { key, state, stored } = row;
  const sinceTs = versioning === undefined ? 0n : sinceTsAt(versioning, key);
  const atTs = laterTs(ts, sinceTs);
  return state.changedTs <= atTs || sinceTs === 0n
    ? { changedTs: state.changedTs, stored }
    : readOldValue(view, key, atTs);
}

async function readOldValue(view: View, key: Uint8Array, ts: bigint): Promise<OldValue> {
  const { engine, ...snapshot } = view;
  const range = { start: oldValueKey(key, ts + 1n), end: oldValueKey(key, LATEST_TS) };
  const [first] = (await engine.scan({ range, limit: 1, ...snapshot })).entries;
  const old = first && decodeOldValue(first[1]);
  if (old === undefined || old.changedTs > ts) {
    // The value was collected, or the region has left this store, after the read was allowed.
    throw new NotNowError({ type: 'stale-command' });
  }
  return old;
}
