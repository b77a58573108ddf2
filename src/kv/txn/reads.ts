/** The reads of transactions. Each function is called in the turn in which the leader has allowed the read. */
import { EMPTY_BYTES, equalBytes } from '../../base/bytes.ts';
import { intersectRanges, isEmptyRange, type KeyRange, rangeCovers } from '../../base/key-range.ts';
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import { MIB } from '../../base/units.ts';
import { decodeDataValue } from '../../codec/data-value.ts';
import type { Done, TxnFailure } from '../../codec/txn-command.ts';
import type { OldValue } from '../../codec/txn-records.ts';
import type { EntriesAt, EntryAt, GetAt, ScanAt, Validate } from '../../codec/txn-request.ts';
import { CorruptionError } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import { NO_REVISION } from '../../meta/revision.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { type KeyError, LATEST_TS } from '../../meta/txn.ts';
import { keyNotInRegion } from '../../region/refusal.ts';
import { aborted, DONE, failed } from '../../region/txn/commands/command.ts';
import { errorOfRead } from '../../region/txn/commands/prewrite.ts';
import { type View, withSnapshot } from '../../storage/pages.ts';
import {
  type KeyedState,
  lockInfoOf,
  rangeAfter,
  readRows,
  readLockStates,
  type Row,
  scanRows,
  unsettledStates,
} from '../../storage/versions.ts';
import type { MeteredEngine } from '../../storage/metered-engine.ts';
import { NotNowError } from '../stored-value.ts';
import { mayCommitBy, versionAt } from './plain-reads.ts';
import { type Clocks, liveAt, mayHaveExpired } from './expiry.ts';
import { RowGroups } from './row-groups.ts';

/** TiKV's protocol cannot say that a scan was cut short, so a larger reply is refused as a whole. */
export const SCAN_REPLY_BYTES_MAX: number = 256 * MIB;
export const SCAN_TOO_LARGE: string = `the scan has more than ${SCAN_REPLY_BYTES_MAX} bytes of pairs; use a smaller limit`;

export interface ReadInput {
  readonly engine: MeteredEngine;
  readonly clocks: Clocks;
  readonly region: Region;
}

type Read = GetAt | ScanAt;
type Found = EntryAt | undefined;

/** Returns what the lock or the newer change of a key makes of a read, or `pass` if the value at the timestamp counts. */
function meet({ key, state }: Row, read: Read): Found | 'pass' {
  const { lock } = state;
  const { ts, isolation } = read;
  const isLocked = mayCommitBy(state, LATEST_TS) && read.resolvedLocks?.includes(lock?.startTs ?? 0n) !== true;
  if (isolation === 'read-committed-check' && (isLocked || state.changedTs > ts)) {
    const other = {
      conflictStartTs: lock?.startTs ?? state.touchedBy,
      conflictCommitTs: isLocked ? 0n : state.changedTs,
    };
    return { key, error: { type: 'conflict', reason: 'read-committed', key, ...other } };
  }
  if (lock === undefined || !isLocked || !mayCommitBy(state, ts) || isolation === 'read-committed') {
    return 'pass';
  }
  // The expiry of a locked value depends on its commit timestamp, which the reader does not send.
  if (read.committedLocks?.includes(lock.startTs) === true && lock.valueTtlMs === 0) {
    const found = { value: lock.value, expireAtMs: 0, revision: NO_REVISION, commitTs: 0n };
    return lock.type === 'put' ? { key, found } : undefined;
  }
  // While the primary is locked, a transaction that is not an async commit has not committed.
  const isUncommitted = read.type === 'get' && ts === LATEST_TS && !lock.isAsync && equalBytes(lock.primary, key);
  return isUncommitted ? 'pass' : { key, error: { type: 'locked', lock: lockInfoOf(key, lock) } };
}

function entryOf({ region }: ReadInput, key: Uint8Array, { stored, changedTs }: OldValue, read: Read): Found {
  if (stored === undefined) {
    return undefined;
  }
  const data = decodeDataValue(stored);
  if (data === undefined) {
    throw new CorruptionError('a stored value has an unknown format', { bytes: stored.length });
  }
  const { expireAtMs, revision } = data;
  const value = read.type === 'scan' && read.keysOnly ? EMPTY_BYTES : data.value;
  const commitTs = changedTs === 0n ? laterTs(region.versioning?.safePoint ?? 0n, 1n) : changedTs;
  return { key, found: { value, expireAtMs, revision, commitTs } };
}

/** The result is a promise only if it needs old values, or the time of the read. */
function entriesOf(input: ReadInput, view: View, rows: readonly Row[], read: Read): EntryAt[] | Promise<EntryAt[]> {
  const found = rows.map((row) => entryFor(input, view, row, read));
  return found.some(isPromise)
    ? Promise.all(found.map((entry) => Promise.resolve(entry))).then((all) => liveEntries(input, all, read))
    : liveEntries(input, found as Found[], read);
}

const isPromise = (value: unknown): boolean => value instanceof Promise;

function entryFor(input: ReadInput, view: View, row: Row, read: Read): Found | Promise<Found> {
  const met = meet(row, read);
  if (met !== 'pass') {
    return met;
  }
  const version = versionAt(view, input.region.versioning, row, read.ts);
  return version instanceof Promise
    ? version.then((old) => entryOf(input, row.key, old, read))
    : entryOf(input, row.key, version, read);
}

function liveEntries({ clocks }: ReadInput, entries: Found[], { ts }: Read): EntryAt[] | Promise<EntryAt[]> {
  const present = entries.includes(undefined) ? entries.filter((entry) => entry !== undefined) : (entries as EntryAt[]);
  return present.some(({ found }) => mayHaveExpired(clocks, found?.expireAtMs)) ? liveAt(clocks, present, ts) : present;
}

const addValueBytes = (sum: number, { found }: EntryAt): number => sum + (found?.value.length ?? 0);

export async function getAt(input: ReadInput, read: GetAt): Promise<EntriesAt> {
  const { engine } = input;
  let entries: readonly EntryAt[] = NO_ITEMS;
  let bytes = 0;
  for (const groups = new RowGroups(await readRows(engine, read.keys), read.ts); !groups.isDone;) {
    const pending = entriesOf(input, { engine }, groups.next(Infinity, bytes), read);
    const group = pending instanceof Promise ? await pending : pending;
    entries = entries.length === 0 ? group : group.reduce(withItem, entries);
    bytes = group.reduce(addValueBytes, bytes);
    engine.checkSize(read.keys, bytes);
  }
  return { type: 'entries', entries, rest: undefined };
}

/** Returns the part of a range that lies in the region, or undefined for an empty range. */
export function partInRegion(range: KeyRange, region: Region): KeyRange | undefined {
  const part = isEmptyRange(range) ? undefined : intersectRanges(range, region.range);
  if (part === undefined && !isEmptyRange(range)) {
    throw new NotNowError(keyNotInRegion(range.start, region));
  }
  return part;
}

export const scanAt = (input: ReadInput, read: ScanAt): Promise<EntriesAt | TxnFailure> =>
  withSnapshot(input.engine, async (view) => {
    const { engine } = input;
    const { reverse, limit, maxBytes } = read;
    const entries: EntryAt[] = [];
    let bytes = 0;
    let rest = partInRegion(read.range, input.region);
    while (rest !== undefined && entries.length < limit) {
      const page = await scanRows(view, rest, { reverse, limit: limit - entries.length, maxBytes }, read.ts);
      const heldBytes = engine.heldBytes;
      for (const groups = new RowGroups(page.rows, read.ts); !groups.isDone;) {
        for (const entry of await entriesOf(input, view, groups.next(limit - entries.length, bytes), read)) {
          entries.push(entry);
          bytes += entry.key.length + (entry.found?.value.length ?? 0);
          if (entries.length >= limit || bytes >= maxBytes) {
            return { type: 'entries', entries, rest: rangeAfter(rest, entry.key, reverse) };
          }
        }
        if (bytes > SCAN_REPLY_BYTES_MAX) {
          return aborted('invalid', SCAN_TOO_LARGE);
        }
        engine.release(read.keysOnly ? engine.heldBytes - heldBytes : 0);
      }
      engine.keepOnly(entries.length, bytes);
      ({ rest } = page);
    }
    return { type: 'entries', entries, rest };
  });

/** A validation leaves nothing behind, because every later writer gets a timestamp above its commit timestamp. */
export async function validate({ engine, region }: ReadInput, request: Validate): Promise<Done | TxnFailure> {
  const { keys, startTs, commitTs, readTs = startTs } = request;
  const ranges = request.ranges.filter((range) => !isEmptyRange(range));
  const outside = ranges.find((range) => !rangeCovers(region.range, range));
  if (outside !== undefined) {
    throw new NotNowError(keyNotInRegion(outside.start, region));
  }
  const locked: KeyError[] = [];
  let conflict: KeyError | undefined;
  const check = ({ key, state }: KeyedState): void => {
    const error = errorOfRead(key, state, startTs, commitTs, readTs);
    if (error?.type === 'locked') {
      locked.push(error);
    } else {
      conflict ??= error;
    }
  };
  const checkRanges = async (view: Required<View>): Promise<void> => {
    for (const range of ranges) {
      for await (const page of unsettledStates(view, range, readTs)) {
        page.forEach(check);
        if (conflict !== undefined) {
          return;
        }
      }
    }
  };
  const [states] = await Promise.all([
    readLockStates(engine, keys),
    ranges.length === 0 ? undefined : withSnapshot(engine, checkRanges),
  ]);
  states.forEach((state, i) => check({ key: keys[i] as Uint8Array, state }));
  if (conflict !== undefined) {
    return failed(conflict);
  }
  return locked.length === 0 ? DONE : { type: 'failed', errors: locked };
}
