/** The records of transactions: key states with their locks, outcomes and old values. The writer comes first, and then the readers. */
import { compareBytes, copyBytes, EMPTY_BYTES, keyAfter, toLatin1 } from '../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../base/key-range.ts';
import { KIB, MIB } from '../base/units.ts';
import type { Savings } from '../codec/command.ts';
import { type DataValue, decodeDataValue, isExpired } from '../codec/data-value.ts';
import type { StoredPair } from '../codec/snapshot-record.ts';
import {
  decodeKeyState,
  decodeOldValue,
  decodeOutcome,
  encodeOldValue,
  type KeyState,
  NO_STATE,
  type OldValue,
  type StoredLock,
  touchedByOf,
} from '../codec/txn-records.ts';
import {
  dataKey,
  keyOfKeyState,
  keyStateKey,
  keyStateRange,
  oldValueKey,
  outcomeKey,
  outcomeRange,
  tsOfTimedKey,
} from '../engine/keyspace.ts';
import type { ReadEngine, ScanPage } from '../env/engine.ts';
import { laterTs } from '../meta/timestamp.ts';
import { LATEST_TS, type LockInfo } from '../meta/txn.ts';
import { holdsOutcome, sinceTsAt, type Versioning } from '../meta/versioning.ts';
import { type CommandKey, CommandKeys } from './command-keys.ts';
import { bytesOfValues, Cursor, memoryOf, readPrefix, type View } from './pages.ts';
import type { MeteredEngine } from './metered-engine.ts';
import type { ReplacedValues } from './replaced-values.ts';
import { StateIndex } from './state-index.ts';
import { readValuePage, type ValuePage, type WriteBuffer, type WriteTarget } from './values.ts';

const PAGE_KEYS = 1024;
const KEYS_PER_READ = 256;
/** A search without the index reads every state of its range, and steady inserts leave millions of those. So it accepts a long list. */
const SEARCH_KEYS_MAX = 32_768;
/** The states of more rows than this are cheaper to scan than to read one by one. */
const POINT_READS_MAX = 32;
const PAGE_BYTES: number = MIB;

export const ROLLED_BACK = 0n;

/** Returns what clients are told about a lock. */
export function lockInfoOf(key: Uint8Array, lock: StoredLock): LockInfo {
  const { type, startTs, primary, ttlMs, minCommitTs, txnSize, isAsync, secondaries, forUpdateTs } = withoutValue(lock);
  return {
    key,
    type,
    startTs,
    primary,
    ttlMs,
    minCommitTs,
    txnSize,
    isAsync,
    secondaries,
    ...(forUpdateTs !== undefined && { forUpdateTs }),
  };
}

const oldValueRecord = (key: Uint8Array, commitTs: bigint, old: OldValue): StoredPair => [
  oldValueKey(key, commitTs),
  encodeOldValue(old),
];

function deferOldValue(replaced: ReplacedValues, key: Uint8Array, changedTs: bigint, commitTs: bigint): void {
  replaced.deferred.push(() => [oldValueRecord(key, commitTs, { changedTs, stored: replaced.readWhole(key) })]);
}

/** The records as the commands of one entry read and write them, on top of what earlier entries have buffered. */
export class TxnRecords {
  readonly versioning: Versioning;
  /** Changes of the data go through here, so that the change history records them. */
  readonly data: WriteTarget;
  readonly #buffer: WriteBuffer;
  readonly #index: StateIndex | undefined;
  readonly #keys: CommandKeys;
  readonly #savings: Savings;

  constructor(versioning: Versioning, data: WriteTarget, buffer: WriteBuffer, savings: Savings = {}) {
    this.#savings = savings;
    this.versioning = versioning;
    this.data = data;
    this.#buffer = buffer;
    this.#keys = buffer.commandKeys ?? new CommandKeys();
    this.#index = StateIndex.of(buffer.engine);
  }

  /** Whether changes of this key must be kept. Nobody can read or lock a key of a segment that has no timestamp. */
  isKept(key: Uint8Array): boolean {
    return sinceTsAt(this.versioning, key) !== 0n;
  }

  state(key: Uint8Array): KeyState {
    const known = this.#keys.of(key);
    return (known.state ??= this.#buffer.readState(known));
  }

  /** Whether the key is known, without a read, to have no lock and no commit at or after a timestamp. */
  isQuietBefore(key: Uint8Array, ts: bigint): boolean {
    const { text } = this.#keys.of(key);
    return this.#buffer.bufferedState(text) === undefined && this.#index?.isQuietBefore(text, ts) === true;
  }

  /** If the present state has the outcome of a commit that the new one replaces, that outcome gets a record. */
  setState(key: Uint8Array, state: KeyState): void {
    const known = this.#keys.of(key);
    const before = known.state ?? this.#buffer.bufferedState(known.text) ?? this.#storedIfItMayHoldOutcome(known);
    if (before.touchedBy !== state.touchedBy && holdsOutcome(this.versioning, key, before)) {
      this.#buffer.addOutcome(known, before.touchedBy, before.touchedTs);
    }
    this.#buffer.setState(known, state);
  }

  #storedIfItMayHoldOutcome(known: CommandKey): KeyState {
    const lacksOutcomes = this.#index?.lacksOutcomes(known.text, this.versioning.outcomeSafePoint) === true;
    return lacksOutcomes ? NO_STATE : this.#buffer.readState(known);
  }

  /** Returns the lock that this transaction has on the key. */
  ownLock(key: Uint8Array, startTs: bigint): StoredLock | undefined {
    const { lock } = this.state(key);
    return lock?.startTs === startTs ? lock : undefined;
  }

  /** Like {@link ownLock}, but without a pessimistic lock, which does not count towards a commit. */
  prewrittenLock(key: Uint8Array, startTs: bigint): StoredLock | undefined {
    const lock = this.ownLock(key, startTs);
    return lock?.type === 'pessimistic' ? undefined : lock;
  }

  setLock(key: Uint8Array, lock: StoredLock | undefined): void {
    const { changedTs, touchedTs, touchedBy } = this.state(key);
    this.setState(key, { changedTs, touchedTs, touchedBy, lock });
  }

  /**
   * Returns the commit timestamp, `ROLLED_BACK`, or undefined if the key has no outcome. Each replica deletes old outcomes
   * at its own pace, so they must count as absent.
   */
  outcome(key: Uint8Array, startTs: bigint): bigint | undefined {
    if (startTs < this.versioning.outcomeSafePoint) {
      return undefined;
    }
    const { touchedBy, touchedTs } = this.state(key);
    const { text } = this.#keys.of(key);
    const commitTs = touchedBy === startTs ? touchedTs : this.#buffer.bufferedOutcome(text, startTs);
    if (commitTs !== undefined || this.#index?.lacksOutcomes(text, startTs) === true) {
      return commitTs;
    }
    const stored = this.#buffer.engine.getSync(outcomeKey(key, startTs));
    return stored && decodeOutcome(stored);
  }

  /** For a commit, the caller must also name the transaction in the key state, which then holds the outcome. */
  setOutcome(key: Uint8Array, startTs: bigint, commitTs: bigint): void {
    if (commitTs === ROLLED_BACK || this.#savings.defersOutcomes !== true) {
      this.#buffer.addOutcome(this.#keys.of(key), startTs, commitTs);
    }
  }

  /** Returns the newest value, unless it has expired at this cluster time. */
  liveValue(key: Uint8Array, timeMs: number): DataValue | undefined {
    const stored = this.data.read(key);
    const value = stored && decodeDataValue(stored);
    return value === undefined || isExpired(value.expireAtMs, timeMs) ? undefined : value;
  }

  /** Call this before a commit changes the data record. It removes the lock, and keeps the present value if a reader may need it. */
  noteCommit(key: Uint8Array, commitTs: bigint, startTs: bigint): void {
    if (commitTs > (this.#savings.unreadThroughTs ?? 0n)) {
      this.#keepOldValue(key, this.data.read(key), commitTs);
    }
    this.setState(key, { changedTs: commitTs, touchedTs: commitTs, touchedBy: startTs, lock: undefined });
  }

  #keepOldValue(key: Uint8Array, stored: Uint8Array | undefined, commitTs: bigint): void {
    const { changedTs } = this.state(key);
    // A plain request may write one key twice. Only the value from before the request was ever visible.
    if (changedTs !== commitTs) {
      const { replaced } = this.#buffer;
      if (replaced?.isStub(stored) === true) {
        deferOldValue(replaced, key, changedTs, commitTs);
      } else {
        this.#buffer.addRecord(oldValueRecord(key, commitTs, { changedTs, stored }));
      }
    }
  }

  /**
   * Call this before a plain write changes the data record. A reader notices a dropped value, because the next one that is kept
   * began after its timestamp.
   * @param stored the present value, if the caller has read it
   */
  notePlainChange(key: Uint8Array, ts: bigint, stored?: Uint8Array): void {
    if (this.#savings.dropsOldValues !== true) {
      this.#keepOldValue(key, stored ?? this.data.read(key), ts);
    }
    this.setState(key, { changedTs: ts, touchedTs: ts, touchedBy: 0n, lock: undefined });
  }

  /** Keeps a value that a range deletion removes. Each key gets a timestamp after its own last commit. */
  keepDeleted(key: Uint8Array, stored: Uint8Array, fetchedTs: bigint): void {
    if (this.isKept(key)) {
      const ts = this.isQuietBefore(key, fetchedTs) ? fetchedTs : laterTs(fetchedTs, this.state(key).touchedTs + 1n);
      this.notePlainChange(key, ts, stored);
    }
  }
}

/** Both records of a key, as of one moment of the engine. */
export interface Row {
  readonly key: Uint8Array;
  readonly state: KeyState;
  readonly stored: Uint8Array | undefined;
}

export interface PageShape {
  readonly reverse: boolean;
  readonly limit: number;
  readonly maxBytes: number;
}

/** Call this in the turn in which the region has allowed the read. */
export function readRows(engine: ReadEngine, keys: readonly Uint8Array[]): Promise<Row[]> {
  const stored = keys.concat(keys).map((_, i) => (i % 2 === 0 ? keyStateKey : dataKey)(keys[i >> 1] as Uint8Array));
  return engine
    .getMany(stored)
    .then((found) => keys.map((key, i) => ({ key, state: decodeKeyState(found[2 * i]), stored: found[2 * i + 1] })));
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

const bytesOf = (key: string): Uint8Array => Buffer.from(key, 'latin1');

const keyedStates = (keys: readonly Uint8Array[], stored: readonly (Uint8Array | undefined)[]): KeyedState[] =>
  stored.map((bytes, i) => ({ key: keys[i] as Uint8Array, state: decodeKeyState(bytes) }));

/** Reads one page of the states that a reader at a timestamp needs with the values of a range. */
async function statesFor(
  view: Required<View>,
  range: KeyRange,
  values: ValuePage['entries'],
  reverse: boolean,
  ts: bigint,
): Promise<{ readonly states: readonly KeyedState[]; readonly more: boolean }> {
  const { engine, snapshot } = view;
  const needed = StateIndex.of(engine)?.unsettled(snapshot, range, ts);
  let scanned = range;
  if (needed !== undefined) {
    const isFew = needed.size + values.length <= POINT_READS_MAX;
    values.forEach(([key], i) => (isFew || i === 0 || i === values.length - 1) && needed.add(toLatin1(key)));
    if (isFew) {
      const ascending = [...needed].sort().map(bytesOf);
      const keys = reverse ? ascending.toReversed() : ascending;
      const states = keyedStates(keys, await readPrefix(view, keys.map(keyStateKey)));
      return { states, more: states.length < keys.length };
    }
    const keys = [...needed];
    scanned = {
      start: bytesOf(keys.reduce((a, b) => (a < b ? a : b))),
      end: keyAfter(bytesOf(keys.reduce((a, b) => (a > b ? a : b)))),
    };
  }
  const { entries, more } = await engine.scan({
    range: keyStateRange(scanned),
    limit: PAGE_KEYS,
    maxBytes: PAGE_BYTES,
    reverse,
    snapshot,
  });
  return { states: entries.map(keyedStateOf), more };
}

/**
 * Reads one bounded page for a reader at a timestamp. Keys that are only locked, and deleted keys, have a key state and no data
 * record. Those that were deleted by the timestamp may be left out.
 */
export async function scanRows(
  view: Required<View>,
  range: KeyRange,
  { reverse, limit, maxBytes }: PageShape,
  ts: bigint,
): Promise<{ readonly rows: readonly Row[]; readonly rest: KeyRange | undefined }> {
  const { engine, snapshot } = view;
  const shape = { reverse, snapshot, limit: Math.min(limit, PAGE_KEYS), maxBytes: Math.min(maxBytes, PAGE_BYTES) };
  const data = await readValuePage(engine, { ...shape, range });
  const covered = data.last === undefined ? range : rangeThrough(range, data.last, reverse);
  const { states, more } = await statesFor(view, covered, data.entries, reverse, ts);
  const rows: Row[] = [];
  let at = 0;
  const takeDataBefore = (key: Uint8Array | undefined): Uint8Array | undefined => {
    for (let next = data.entries[at]; next !== undefined; next = data.entries[at]) {
      const order = key === undefined ? -1 : compareBytes(next[0], key) * (reverse ? -1 : 1);
      if (order > 0) {
        break;
      }
      at++;
      if (order === 0) {
        return next[1];
      }
      rows.push({ key: next[0], state: NO_STATE, stored: next[1] });
    }
    return undefined;
  };
  for (const { key, state } of states) {
    const stored = takeDataBefore(key);
    rows.push({ key, state, stored });
  }
  if (!more) {
    takeDataBefore(undefined);
  }
  const last = more ? rows.at(-1)?.key : data.last;
  return { rows, rest: last && rangeAfter(range, last, reverse) };
}

export type KeyedState = Omit<Row, 'stored'>;

const keyedStateOf = ([key, bytes]: StoredPair): KeyedState => ({
  key: keyOfKeyState(key),
  state: decodeKeyState(bytes),
});

export const stateCursor = (engine: ReadEngine, range: KeyRange): Cursor => new Cursor(engine, [keyStateRange(range)]);

/** Returns the locks in a page of a {@link stateCursor}. */
export const locksIn = ({ entries }: ScanPage): LockInfo[] =>
  entries.map(keyedStateOf).flatMap(({ key, state: { lock } }) => (lock === undefined ? [] : [lockInfoOf(key, lock)]));

/** Yields the key states of a range in key order, page by page. Their locks lack large values. */
export const scanStates = ({ engine, snapshot }: Required<View>, range: KeyRange): AsyncGenerator<KeyedState[]> =>
  stateCursor(engine, range).pages({ limit: PAGE_KEYS, maxBytes: PAGE_BYTES, snapshot }, ([key, bytes]) => ({
    key: keyOfKeyState(key),
    state: stateWithoutValue(bytes),
  }));

/** Like {@link scanStates}, but it may leave out the states that have no lock and no change after the timestamp. */
export async function* unsettledStates(
  view: Required<View>,
  range: KeyRange,
  ts: bigint = LATEST_TS,
): AsyncGenerator<KeyedState[]> {
  const found = StateIndex.of(view.engine)?.unsettled(view.snapshot, range, ts, SEARCH_KEYS_MAX);
  if (found === undefined) {
    yield* scanStates(view, range);
    return;
  }
  const keys = [...found].sort();
  for (let at = 0; at < keys.length;) {
    const next = keys.slice(at, at + KEYS_PER_READ).map(bytesOf);
    // A variable of the generator would keep the records in memory while it waits for the next page.
    const { states, bytes } = await readPrefix(view, next.map(keyStateKey)).then((stored) => ({
      states: stored.map((record, i) => ({ key: next[i] as Uint8Array, state: stateWithoutValue(record) })),
      bytes: memoryOf(stored.length, bytesOfValues(stored)),
    }));
    yield states;
    view.engine.release?.(bytes);
    at += states.length;
  }
}

export const readStates = async (engine: ReadEngine, keys: readonly Uint8Array[]): Promise<KeyState[]> =>
  (await engine.getMany(keys.map(keyStateKey))).map(decodeKeyState);

/** Drops a large value from a lock. Views of the record would keep it in memory, so the keys are copied. */
const withoutValue = (lock: StoredLock): StoredLock =>
  lock.value.length <= KIB
    ? lock
    : { ...lock, primary: copyBytes(lock.primary), secondaries: lock.secondaries.map(copyBytes), value: EMPTY_BYTES };

function stateWithoutValue(stored: Uint8Array | undefined): KeyState {
  const state = decodeKeyState(stored);
  return state.lock === undefined ? state : { ...state, lock: withoutValue(state.lock) };
}

/** Like {@link readStates}, for a call that does not need the values in the locks. */
export const readLockStates = (engine: MeteredEngine, keys: readonly Uint8Array[]): Promise<KeyState[]> =>
  engine.summarize(keys.map(keyStateKey), stateWithoutValue);

/** Returns the value that was replaced by the first commit after a timestamp, or undefined if it is not stored. */
export async function readOldValue(
  { engine, ...snapshot }: View,
  key: Uint8Array,
  ts: bigint,
): Promise<OldValue | undefined> {
  const range = { start: oldValueKey(key, ts + 1n), end: oldValueKey(key, LATEST_TS) };
  const [first] = (await engine.scan({ range, limit: 1, ...snapshot })).entries;
  const old = first && decodeOldValue(first[1]);
  return old === undefined || old.changedTs > ts ? undefined : old;
}

/** Returns whether the range has an outcome of a transaction that started at or after a timestamp, in a key state or a record. */
export async function hasOutcomes({ engine, snapshot }: Required<View>, range: KeyRange, ts: bigint): Promise<boolean> {
  const sources = [
    stateCursor(engine, range).pages({ limit: PAGE_KEYS, maxBytes: PAGE_BYTES, snapshot }, ([, state]) =>
      touchedByOf(state),
    ),
    new Cursor(engine, [outcomeRange(range)]).pages({ limit: PAGE_KEYS, keysOnly: true, snapshot }, ([key]) =>
      tsOfTimedKey(key),
    ),
  ];
  for (const pages of sources) {
    for await (const page of pages) {
      if (page.some((startTs) => startTs !== 0n && startTs >= ts)) {
        return true;
      }
    }
  }
  return false;
}
