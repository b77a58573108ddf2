/**
 * The keys of a store that are locked or have changed recently. A deleted key keeps its key state until the safe point passes it,
 * so a range can have many more states than values. With this index, a reader skips the states that cannot concern it.
 *
 * The index observes the engine, so it also covers snapshots, merges and followers. It may name too many keys, but never too few:
 * if it has forgotten something that a reader needs, it gives no answer, and the reader scans. Apply uses it only to skip reads
 * whose result it proves, so replicas agree whatever their indexes know.
 */
import { toLatin1 } from '../base/bytes.ts';
import { orderedTexts } from '../base/key-map.ts';
import { FULL_RANGE, type KeyRange } from '../base/key-range.ts';
import { KIB } from '../base/units.ts';
import { changedTsIfUnlocked, touchedByOf, touchedTsOf } from '../codec/txn-records.ts';
import { keyOfTimedKey, keyStateRange, outcomeRange, tsOfTimedKey } from '../engine/keyspace.ts';
import type { Engine, EngineSnapshot, ReadEngine, WriteObserver } from '../env/engine.ts';
import { laterTs } from '../meta/timestamp.ts';
import { HighestByKey } from './highest-by-key.ts';
import { Cursor } from './pages.ts';

/** The memory for changes and for locks. Each key takes about `ENTRY_BYTES` more than its length. */
const CHANGES_KIB_MAX = 8192;
const LOCKS_KIB_MAX = 32_768;
const ENTRY_BYTES = 128;
/** The keys of an answer are collected without a pause. A reader scans for more than this, page by page. */
const ANSWER_KEYS_MAX = 1024;
const PAGE_KEYS = 1024;
/** Keys share these slots by their hash. A collision only costs a read. */
const SLOTS = 16_384;

const ALL_STATES = keyStateRange(FULL_RANGE);
const ALL_OUTCOMES = outcomeRange(FULL_RANGE);

/** Returns the user key of a stored key state in Latin-1. A view of so small an array would cost more than the conversion. */
const textOf = (stored: Uint8Array): string => toLatin1(stored).substring(1);

/** A write of a key state without a lock, or its deletion. Keys are in Latin-1, which sorts like their bytes. */
interface StateChange {
  readonly key: string;
  readonly ts: bigint;
  /** The highest timestamp of this change and all earlier ones. */
  readonly highestTs: bigint;
}

export interface IndexCapacity {
  readonly changeBytes: number;
  readonly lockBytes: number;
  readonly slots: number;
}

const isStateIndex = (observer: WriteObserver): observer is StateIndex => observer instanceof StateIndex;

export class StateIndex implements WriteObserver {
  readonly #engine: Engine;
  readonly #capacity: IndexCapacity;
  /** Oldest first. The first one has the number `#dropped`. */
  readonly #changes: StateChange[] = [];
  #changeBytes = 0;
  #dropped = 0;
  /** No change that is missing from the list has a higher timestamp. */
  #floorTs = 0n;
  /** How many changes the engine shows for certain, and how many each snapshot does. */
  #visible = 0;
  readonly #visibleIn = new WeakMap<EngineSnapshot, number>();
  readonly #locked = new Map<string, { readonly bytes: number }>();
  readonly #lockOrder = orderedTexts();
  #lockBytes = 0;
  /** The `touchedTs` of key states, and the start timestamps of the outcomes in records and in key states. */
  readonly #commits: HighestByKey;
  readonly #outcomes: HighestByKey;
  #lastWrite: Promise<unknown> | undefined;
  #status: 'incomplete' | 'loading' | 'complete' = 'incomplete';

  constructor(
    engine: Engine,
    capacity: IndexCapacity = { changeBytes: CHANGES_KIB_MAX * KIB, lockBytes: LOCKS_KIB_MAX * KIB, slots: SLOTS },
  ) {
    this.#capacity = capacity;
    this.#commits = new HighestByKey(capacity.slots);
    this.#outcomes = new HighestByKey(capacity.slots);
    this.#engine = engine;
    engine.observers.push(this);
  }

  static of(engine: ReadEngine): StateIndex | undefined {
    return engine.observers.find(isStateIndex);
  }

  /** The keys that are known to be locked, in Latin-1. The value is a new object after each write of the lock. */
  get locked(): ReadonlyMap<string, { readonly bytes: number }> {
    return this.#locked;
  }

  onWrite(keys: readonly Uint8Array[], values: readonly (Uint8Array | undefined)[], written: Promise<void>): void {
    let hasStates = false;
    const family = ALL_STATES.start[0];
    for (let i = 0; i < keys.length; i++) {
      const stored = keys[i] as Uint8Array;
      if (stored[0] === family) {
        hasStates = true;
        const key = textOf(stored);
        this.#noteCommit(key, values[i]);
        this.#note(key, values[i]);
      } else if (stored[0] === ALL_OUTCOMES.start[0] && values[i] !== undefined) {
        this.#noteOutcome(stored);
      }
    }
    const count = this.#dropped + this.#changes.length;
    if (hasStates) {
      // The writer handles a failure.
      this.#lastWrite = written.then(
        () => (this.#visible = Math.max(this.#visible, count)),
        () => {},
      );
    }
  }

  onSnapshot(snapshot: EngineSnapshot): void {
    this.#visibleIn.set(snapshot, this.#visible);
  }

  /**
   * Returns the keys of a range that may be locked in a snapshot, or may have changed there after a timestamp. They are in Latin-1
   * and in no order. Returns undefined if the index cannot tell.
   * @param snapshot undefined stands for all writes so far, including those in flight
   */
  unsettled(
    snapshot: EngineSnapshot | undefined,
    range: KeyRange,
    ts: bigint,
    keysMax: number = ANSWER_KEYS_MAX,
  ): Set<string> | undefined {
    const firstUnseen = snapshot === undefined ? Infinity : (this.#visibleIn.get(snapshot) ?? -1) - this.#dropped;
    if (this.#status !== 'complete' || firstUnseen < 0 || ts < this.#floorTs) {
      return undefined;
    }
    const [start, end] = [toLatin1(range.start), toLatin1(range.end)];
    const found = new Set<string>();
    const add = (key: string): unknown => key >= start && (end === '' || key < end) && found.add(key);
    for (const key of this.#lockOrder.keys(start)) {
      if (add(key) === false || found.size > keysMax) {
        break;
      }
    }
    for (let at = this.#changes.length - 1; at >= 0 && found.size <= keysMax; at--) {
      const change = this.#changes[at] as StateChange;
      // A change that the snapshot does not show may have removed a lock that it does show.
      if (at >= firstUnseen || change.ts > ts) {
        add(change.key);
      } else if (change.highestTs <= ts) {
        break;
      }
    }
    return found.size <= keysMax ? found : undefined;
  }

  /** Whether the newest state that was written for a key in Latin-1 is known to have no lock, and no commit at or after a timestamp. */
  isQuietBefore(key: string, ts: bigint): boolean {
    return this.#status === 'complete' && this.#commits.boundOf(key) < ts && !this.#locked.has(key);
  }

  /** Whether it is known that no record or state of a key in Latin-1 has the outcome of a transaction from this timestamp on. */
  lacksOutcomes(key: string, startTs: bigint): boolean {
    const boundTs = this.#outcomes.boundOf(key);
    return this.#status === 'complete' && (boundTs < startTs || boundTs === 0n);
  }

  /** Frees the changes, which every full garbage collection of V8 would otherwise visit. A load still needs them. */
  forgetChanges(): void {
    if (this.#status !== 'loading') {
      this.#dropOldest(Math.max(0, this.#visible - this.#dropped));
    }
  }

  /** Whether the index lacks stored states, and has the memory for them. It lacks them after a start, and after too many locks. */
  get needsLoad(): boolean {
    return this.#status === 'incomplete' && this.#lockBytes <= this.#capacity.lockBytes / 2;
  }

  /** Only one load may run at a time. @param checkpoint is called for each page, and may throw */
  async load(checkpoint: () => void): Promise<void> {
    this.#status = 'loading';
    // A lock that did not fit may still be in flight.
    await this.#lastWrite;
    for (const cursor = new Cursor(this.#engine, [ALL_STATES]); !cursor.isDone && this.#status === 'loading';) {
      checkpoint();
      const visible = this.#visible;
      const { entries } = await cursor.next({ limit: PAGE_KEYS });
      const unlocked = new Set(this.#changes.slice(Math.max(0, visible - this.#dropped)).map(({ key }) => key));
      for (const [stored, value] of entries) {
        const key = textOf(stored);
        this.#noteCommit(key, value);
        const ts = changedTsIfUnlocked(value);
        if (ts !== undefined) {
          this.#floorTs = laterTs(this.#floorTs, ts);
        } else if (!unlocked.has(key)) {
          this.#addLock(key, value.length);
        }
      }
    }
    for (const cursor = new Cursor(this.#engine, [ALL_OUTCOMES]); !cursor.isDone && this.#status === 'loading';) {
      checkpoint();
      const { entries } = await cursor.next({ limit: PAGE_KEYS, keysOnly: true });
      entries.forEach(([stored]) => this.#noteOutcome(stored));
    }
    this.#status = this.#status === 'loading' ? 'complete' : 'incomplete';
  }

  #noteCommit(key: string, value: Uint8Array | undefined): void {
    if (value !== undefined) {
      this.#commits.raise(key, touchedTsOf(value));
      this.#outcomes.raise(key, touchedByOf(value));
    }
  }

  #noteOutcome(stored: Uint8Array): void {
    this.#outcomes.raise(toLatin1(keyOfTimedKey(stored)), tsOfTimedKey(stored));
  }

  #note(key: string, value: Uint8Array | undefined): void {
    const ts = value === undefined ? 0n : changedTsIfUnlocked(value);
    if (ts === undefined) {
      this.#addLock(key, value?.length ?? 0);
      return;
    }
    this.#removeLock(key);
    this.#changes.push({ key, ts, highestTs: laterTs(ts, this.#changes.at(-1)?.highestTs ?? 0n) });
    this.#changeBytes += ENTRY_BYTES + key.length;
    if (this.#changeBytes > this.#capacity.changeBytes) {
      this.#dropOldest(Math.ceil(this.#changes.length / 8));
    }
  }

  #dropOldest(count: number): void {
    for (const old of this.#changes.splice(0, count)) {
      this.#dropped++;
      this.#changeBytes -= ENTRY_BYTES + old.key.length;
      this.#floorTs = laterTs(this.#floorTs, old.ts);
    }
  }

  #addLock(key: string, bytes: number): void {
    this.#removeLock(key);
    if (this.#lockBytes < this.#capacity.lockBytes) {
      this.#locked.set(key, { bytes });
      this.#lockOrder.set(key, undefined);
      this.#lockBytes += ENTRY_BYTES + key.length;
    } else {
      this.#status = 'incomplete';
    }
  }

  #removeLock(key: string): void {
    if (this.#locked.delete(key)) {
      this.#lockOrder.delete(key);
      this.#lockBytes -= ENTRY_BYTES + key.length;
    }
  }
}
