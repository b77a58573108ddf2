/**
 * The newest value of each user key.
 *
 * Writes are buffered on top of the engine until the apply batch is handed over, so that later operations of the same batch
 * read them, and those of later batches while it is on its way to the disk.
 */
import { assert } from '../base/assert.ts';
import { EMPTY_BYTES, equalBytes, toLatin1 } from '../base/bytes.ts';
import { type KeyRange, rangeContains } from '../base/key-range.ts';
import { NO_ITEMS, withItem } from '../base/short-list.ts';
import type { FoundChange } from '../codec/change-record.ts';
import type { OldValue, PartName } from '../codec/command.ts';
import { expiryOf, hasExpiry } from '../codec/data-value.ts';
import type { StoredPair } from '../codec/snapshot-record.ts';
import {
  decodeKeyState,
  encodeKeyState,
  encodeOutcome,
  estimatedStateBytes,
  type KeyState,
  NO_STATE,
} from '../codec/txn-records.ts';
import { DATA_KEY_OVERHEAD_BYTES, dataKey, dataRange, outcomeKey, userKeyOf } from '../engine/keyspace.ts';
import type { Engine, EngineSnapshot, ReadEngine, ScanOptions, ScanPage, WriteBatch } from '../env/engine.ts';
import type { Revision } from '../meta/revision.ts';
import type { CommandKey, CommandKeys } from './command-keys.ts';
import { type CommitIds, commitIdsRecord } from './commit-ids.ts';
import { Cursor, deleteRanges } from './pages.ts';
import { readExpiry, type ReplacedValues } from './replaced-values.ts';

/** Up to this number of comparisons, a search of all keys is faster than building the index. */
const COMPARISONS_MAX = 16;

/** The stored key and value of a record of the change history. */
export type StoredChange = readonly [Uint8Array, Uint8Array];

/** Encodes the changes of one part of the history. */
export interface ChangeWriter {
  writesTo(part: PartName): boolean;
  /** Batches must be filled in the order of their changes. */
  write(batch: WriteBatch, changes: readonly FoundChange[]): void;
}

const isEmptyState = ({ touchedTs, lock }: KeyState): boolean => touchedTs === 0n && lock === undefined;

const isInAny = (ranges: readonly KeyRange[], key: Uint8Array): boolean =>
  ranges.some((range) => rangeContains(range, key));

/** What a read looks at. */
export type ReadKeys = readonly Uint8Array[] | KeyRange;

/** What operations are executed on. */
export interface WriteTarget {
  /** What follows belongs to this commit. */
  beginCommit?(revision: Revision): void;
  /** In a versioned region, the changes that follow also have this timestamp from PD. */
  setCommitTs?(ts: bigint | undefined): void;
  /** The stored form of a key as the next operation must see it. */
  read(key: Uint8Array): Uint8Array | undefined;
  /** @param old what the entry says about the value that is replaced */
  put(key: Uint8Array, stored: Uint8Array, old?: OldValue): void;
  /** @param hasExpired the clock has caused it, and not a client */
  delete(key: Uint8Array, hasExpired?: boolean, old?: OldValue): void;
  deleteRange(range: KeyRange): void;
}

/** User data written by entries that are executed but not yet in the engine. */
export class WriteBuffer implements WriteTarget {
  readonly #engine: Engine;
  /** Buffers handed over earlier whose batches may not be in the engine yet, oldest first. */
  readonly #below: () => readonly WriteBuffer[];
  readonly #keys: Uint8Array[] = [];
  /** Stored forms; undefined deletes. */
  readonly #values: (Uint8Array | undefined)[] = [];
  /** Position of the newest write per key; built when the first operation needs to read. */
  #newest: Map<string, number> | undefined;
  #indexed = 0;
  /** Ranges whose keys in the engine count as deleted already. */
  #deletedRanges: readonly KeyRange[] = NO_ITEMS;
  #bytes = 0;
  #deletes = 0;
  /** The changes for each part of the history. They are encoded last, so that the entries of one batch share their records. */
  #changes: Map<ChangeWriter, FoundChange[]> | undefined;
  /** The same holds for the ids of commits, which are kept by the start key of their region. */
  #commitIds: Map<Uint8Array, CommitIds> | undefined;
  /** The key states, by their user keys in Latin-1. They are encoded last, because a commit often replaces a lock before then. */
  #states: Map<string, CommandKey> | undefined;
  /** The commit timestamps of the outcomes among the records, by their user keys in Latin-1 and then by their start timestamps. */
  #outcomes: Map<string, Map<bigint, bigint>> | undefined;
  /** Outcomes and old values. */
  #records: StoredPair[] | undefined;
  #readBytes = 0;
  #isSealed = false;
  /** Answers reads instead of the engine while one entry is executed. */
  replaced: ReplacedValues | undefined;
  /** The keys of the entry that is being executed, if its region is versioned. */
  commandKeys: CommandKeys | undefined;
  /** Whether the entry that is being executed has removed an expired value. */
  hasFoundExpired = false;

  constructor(engine: Engine, below: () => readonly WriteBuffer[] = () => []) {
    this.#engine = engine;
    this.#below = below;
  }

  get engine(): Engine {
    return this.#engine;
  }

  get count(): number {
    return this.#keys.length;
  }

  /** Key and value bytes buffered. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The size of the values and locks that were read for these writes. Their copies take a few times as much memory. */
  get readBytes(): number {
    return this.#readBytes;
  }

  /** Deletions among the operations buffered. */
  get deletes(): number {
    return this.#deletes;
  }

  /** Returns the changes that these writes add to a part of the history, in their order. */
  changesOf(part: PartName): readonly FoundChange[] {
    return this.#changes?.entries().find(([writer]) => writer.writesTo(part))?.[1] ?? NO_ITEMS;
  }

  /** Call this when the buffer is submitted. A later write would be lost, or be stored with the wrong applied index. */
  seal(): void {
    this.#isSealed = true;
  }

  #assertOpen(): void {
    assert(!this.#isSealed, 'a write buffer changes after it was submitted');
  }

  addChanges(writer: ChangeWriter, changes: readonly FoundChange[]): void {
    this.#assertOpen();
    this.#appendChanges(writer, changes);
  }

  #appendChanges(writer: ChangeWriter, changes: readonly FoundChange[]): void {
    const all = (this.#changes ??= new Map<ChangeWriter, FoundChange[]>()).getOrInsert(writer, []);
    for (const found of changes) {
      all.push(found);
    }
  }

  addCommitIds(regionStart: Uint8Array, commits: CommitIds): void {
    this.#assertOpen();
    this.#appendCommitIds(regionStart, commits);
  }

  #appendCommitIds(regionStart: Uint8Array, { revision, ids }: CommitIds): void {
    const earlier = (this.#commitIds ??= new Map<Uint8Array, CommitIds>()).get(regionStart)?.ids;
    this.#commitIds.set(regionStart, { revision, ids: earlier?.concat(ids) ?? ids });
  }

  /** Reads a key state as the next operation must see it. */
  readState(key: CommandKey): KeyState {
    const state = this.bufferedState(key.text) ?? decodeKeyState(this.#engine.getSync(key.stateKey));
    this.#readBytes += isEmptyState(state) ? 0 : estimatedStateBytes(state);
    return state;
  }

  /** Returns the newest state of a key that may not be in the engine yet. */
  bufferedState(text: string): KeyState | undefined {
    let found = this.#states?.get(text);
    const below = found === undefined ? this.#below() : NO_ITEMS;
    for (let i = below.length - 1; i >= 0 && found === undefined; i--) {
      found = (below[i] as WriteBuffer).#states?.get(text);
    }
    return found?.state;
  }

  setState(key: CommandKey, state: KeyState): void {
    this.#assertOpen();
    const isEmpty = isEmptyState(state);
    // Another replica may read this state from its engine, and must find the same.
    key.state = isEmpty ? NO_STATE : state;
    (this.#states ??= new Map()).set(key.text, key);
    this.#bytes += DATA_KEY_OVERHEAD_BYTES + key.text.length + (isEmpty ? 0 : estimatedStateBytes(state));
    this.#deletes += Number(isEmpty);
  }

  /** Returns the user keys whose states this buffer writes, in Latin-1. */
  keysOfStates(): string[] {
    return [...(this.#states?.keys() ?? [])];
  }

  /** Returns the commit timestamp in an outcome record that may not be in the engine yet. */
  bufferedOutcome(text: string, startTs: bigint): bigint | undefined {
    // An outcome never changes, so the order of the buffers does not matter.
    let found = this.#outcomes?.get(text)?.get(startTs);
    for (let i = 0, below = this.#below(); i < below.length; i++) {
      found ??= (below[i] as WriteBuffer).#outcomes?.get(text)?.get(startTs);
    }
    return found;
  }

  addOutcome({ key, text }: CommandKey, startTs: bigint, commitTs: bigint): void {
    this.addRecord([outcomeKey(key, startTs), encodeOutcome(commitTs)]);
    this.#noteOutcome(text, startTs, commitTs);
  }

  #noteOutcome(text: string, startTs: bigint, commitTs: bigint): void {
    const ofKey = this.#outcomes?.get(text) ?? new Map<bigint, bigint>();
    (this.#outcomes ??= new Map()).set(text, ofKey.set(startTs, commitTs));
  }

  /** Adds a record that apply need not find. */
  addRecord(record: StoredPair): void {
    this.#assertOpen();
    (this.#records ??= []).push(record);
    this.#bytes += record[0].length + record[1].length;
  }

  put(key: Uint8Array, stored: Uint8Array): void {
    this.#assertOpen();
    this.#keys.push(key);
    this.#values.push(stored);
    this.#bytes += key.length + stored.length;
  }

  delete(key: Uint8Array, hasExpired: boolean = false): void {
    this.hasFoundExpired ||= hasExpired;
    this.#assertOpen();
    this.#keys.push(key);
    this.#values.push(undefined);
    this.#bytes += key.length;
    this.#deletes++;
  }

  /** From here on keys of the range count as absent; the caller deletes those in the engine page by page. */
  deleteRange(range: KeyRange): void {
    const end = this.#keys.length;
    for (let i = 0; i < end; i++) {
      if (rangeContains(range, this.#keys[i] as Uint8Array)) {
        this.delete(this.#keys[i] as Uint8Array);
      }
    }
    this.#deletedRanges = withItem(this.#deletedRanges, range);
  }

  /** The stored form of a key as the next operation must see it. */
  read(key: Uint8Array): Uint8Array | undefined {
    const known = this.commandKeys?.of(key);
    const found = this.#find(key, known?.text ?? toLatin1(key));
    const stored = found === null ? this.#engine.getSync(known?.dataKey ?? dataKey(key)) : found;
    this.#readBytes += stored?.length ?? 0;
    return stored;
  }

  /** Returns the expiry time of what {@link read} would return, or undefined if that is nothing. It avoids reading a large value. */
  readExpiry(key: Uint8Array): number | undefined {
    const text = toLatin1(key);
    const stored = this.#find(key, text);
    if (stored !== null) {
      return stored && expiryOf(stored);
    }
    const known = this.replaced?.expiries;
    const found = known?.has(text) === true ? known.get(text) : readExpiry(this.#engine, key);
    this.#readBytes += found?.bytesRead ?? 0;
    return found?.expireAtMs;
  }

  /** Returns null if only the engine knows the key. */
  #find(key: Uint8Array, text: string): Uint8Array | undefined | null {
    const at = this.#positionOf(text);
    if (at !== undefined) {
      return this.#values[at];
    }
    if (this.#deletedRanges.length > 0 && isInAny(this.#deletedRanges, key)) {
      return undefined;
    }
    const below = this.#below();
    for (let i = below.length - 1; i >= 0; i--) {
      const older = (below[i] as WriteBuffer).#newestOf(text);
      if (older !== undefined) {
        return older.value;
      }
    }
    return this.replaced?.values.has(text) === true ? this.replaced.values.get(text) : null;
  }

  /** Returns the newest write of a key, which is given in Latin-1, in buffers that are ordered from old to new. Its value is undefined for a deletion. */
  static newestIn(
    buffers: readonly WriteBuffer[],
    text: string,
  ): { readonly value: Uint8Array | undefined } | undefined {
    const buffer = buffers.findLast((each) => each.#positionOf(text) !== undefined);
    return buffer && buffer.#newestOf(text);
  }

  /** Whether the buffer writes one of the keys or its key state, or a value in the range. */
  touches(keys: ReadKeys): boolean {
    if ('start' in keys) {
      return this.#keys.some((key) => rangeContains(keys, key));
    }
    if (this.#states !== undefined) {
      return keys.some((key) => this.#touchesText(toLatin1(key)));
    }
    if (keys.length * this.#keys.length <= COMPARISONS_MAX) {
      return keys.some((key) => this.#keys.some((written) => equalBytes(key, written)));
    }
    return keys.some((key) => this.#positionOf(toLatin1(key)) !== undefined);
  }

  #touchesText(text: string): boolean {
    return this.#states?.has(text) === true || this.#positionOf(text) !== undefined;
  }

  #newestOf(text: string): { readonly value: Uint8Array | undefined } | undefined {
    const at = this.#positionOf(text);
    return at === undefined ? undefined : { value: this.#values[at] };
  }

  #positionOf(text: string): number | undefined {
    for (; this.#indexed < this.#keys.length; this.#indexed++) {
      (this.#newest ??= new Map()).set(toLatin1(this.#keys[this.#indexed] as Uint8Array), this.#indexed);
    }
    return this.#newest?.get(text);
  }

  /** Adds the writes of a later buffer. */
  takeOver(later: WriteBuffer): void {
    for (let i = 0; i < later.#keys.length; i++) {
      this.#keys.push(later.#keys[i] as Uint8Array);
      this.#values.push(later.#values[i]);
    }
    later.#changes?.forEach((changes, writer) => this.#appendChanges(writer, changes));
    later.#commitIds?.forEach((commits, start) => this.#appendCommitIds(start, commits));
    later.#states?.forEach((state, text) => (this.#states ??= new Map()).set(text, state));
    later.#outcomes?.forEach((all, text) => all.forEach((commitTs, ts) => this.#noteOutcome(text, ts, commitTs)));
    later.#records?.forEach((record) => (this.#records ??= []).push(record));
    this.#bytes += later.#bytes;
    this.#readBytes += later.#readBytes;
    this.#deletes += later.#deletes;
  }

  /** Adds all writes to `batch`, in order. */
  drainTo(batch: WriteBatch): void {
    for (let i = 0; i < this.#keys.length; i++) {
      const key = dataKey(this.#keys[i] as Uint8Array);
      const value = this.#values[i];
      if (value === undefined) {
        batch.del(key);
      } else {
        batch.put(key, value);
      }
    }
    this.#states?.forEach(({ stateKey, state = NO_STATE }) =>
      isEmptyState(state) ? batch.del(stateKey) : batch.put(stateKey, encodeKeyState(state)),
    );
    const put = (record: StoredPair): void => batch.put(record[0], record[1]);
    this.#records?.forEach(put);
    this.#commitIds?.forEach((commits, start) => put(commitIdsRecord(start, commits)));
    this.#changes?.forEach((changes, writer) => writer.write(batch, changes));
  }
}

/** Reads the stored values of user keys from a snapshot, or as of this turn. */
export const readValues = (
  engine: ReadEngine,
  keys: readonly Uint8Array[],
  snapshot?: EngineSnapshot,
): Promise<(Uint8Array | undefined)[]> => engine.getMany(keys.map(dataKey), snapshot);

export interface ValuePage {
  /** User keys with their stored values. */
  readonly entries: readonly StoredPair[];
  /** The user key after which the next page begins. It is undefined at the end of the range. */
  readonly last: Uint8Array | undefined;
}

export const valuesIn = ({ entries }: ScanPage): StoredPair[] =>
  entries.map((entry) => [userKeyOf(entry[0]), entry[1]]);

/** Reads the first page of a range of user keys. */
export const readValuePage = (engine: ReadEngine, options: ScanOptions): Promise<ValuePage> =>
  engine.scan({ ...options, range: dataRange(options.range) }).then(valuePageOf);

function valuePageOf(page: ScanPage): ValuePage {
  const entries = valuesIn(page);
  return { entries, last: page.more ? entries.at(-1)?.[0] : undefined };
}

export const valueCursor = (engine: ReadEngine, ranges: readonly KeyRange[]): Cursor =>
  new Cursor(engine, ranges.map(dataRange));

/** Deletes values outside the Raft log, in a store that is not running. */
export const clearValues = (engine: Engine, ranges: readonly KeyRange[], signal: AbortSignal): Promise<unknown> =>
  deleteRanges(engine, ranges.map(dataRange), undefined, (batch) =>
    engine.write(batch).then(() => signal.throwIfAborted()),
  );

/** Reports one value for every `sampleBytes` of values with a TTL that are written to the engine. */
export function sampleExpiries(
  engine: Engine,
  sampleBytes: number,
  onSample: (key: Uint8Array, expireAtMs: number) => void,
): void {
  const family = dataKey(EMPTY_BYTES)[0];
  let bytes = 0;
  engine.observers.push({
    onWrite(keys, values) {
      for (let i = 0; i < keys.length; i++) {
        const key = keys[i] as Uint8Array;
        const value = values[i];
        if (key[0] === family && value !== undefined && hasExpiry(value)) {
          bytes += key.length + value.length;
          if (bytes >= sampleBytes) {
            bytes %= sampleBytes;
            onSample(userKeyOf(key), expiryOf(value));
          }
        }
      }
    },
  });
}
