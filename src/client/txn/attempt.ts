/**
 * One run of a transaction's function: its start timestamp, what it has read, and the writes that it has buffered. Reads see the
 * buffer. Nothing is sent to a store for a write before the commit. It begins on the path of `one-region.ts` if it may.
 */
import { copyBytes, EMPTY_BYTES, keyAfter, toLatin1 } from '../../base/bytes.ts';
import { KeyMap } from '../../base/key-map.ts';
import { type KeyRange, rangeContains, rangesOverlap } from '../../base/key-range.ts';
import { tsMs } from '../../meta/timestamp.ts';
import { type TimestampReason, TRANSACTION_BYTES_MAX } from '../../meta/txn.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { InvalidArgumentError, TransactionTooLargeError } from '../core/errors.ts';
import type { Write } from '../core/outside-writes.ts';
import { notIncremented } from '../kv/adjust.ts';
import type { Change } from '../kv/compare.ts';
import type { StoredEntry } from '../kv/records.ts';
import type { OnSchemaRead } from '../kv/write-back.ts';
import { TxnCalls } from './calls.ts';
import { TooEarlyError } from './failures.ts';
import { Lifetime } from './lifetime.ts';
import { COMMIT_LOCK_WAIT_MS, TRANSACTION_KEYS_MAX } from './limits.ts';
import {
  appliedTo,
  type Current,
  entryOf,
  isInAny,
  type OwnWrite,
  pagesWithWrites,
  withoutRanges,
  writesIn,
} from './own-writes.ts';
import { ReadSet, revisionOf } from './read-set.ts';
import { validate } from './validation.ts';
import type { Cursor, Source } from './reader.ts';
import { coveredBy, type Page, type PageRequest, ReadsAt, switchOn } from './reads.ts';
import { countRanges, tallyOf } from '../kv/count.ts';
import type { CountResult } from '../kv/kv-types.ts';
import type { OpenReader } from '../core/open-readers.ts';
import { type Found, LEFT, RegionReads } from './one-region-reads.ts';
import { pagesOf, type RangeReader } from './range-reads.ts';

/** One move of the start timestamp is enough for a read, unless its regions keep becoming plain again. */
const MOVES_MAX = 2;

/** One read at the start timestamp. */
interface Read<T> {
  readonly run: (reads: ReadsAt) => Promise<T>;
  /** It is called with the result that counts, before the start timestamp can move again. */
  readonly note: (result: T) => void;
  readonly firstKey: Uint8Array;
  /** If one region of these ranges is plain, all are switched on. */
  readonly ranges?: readonly KeyRange[];
}

/** What earlier attempts, or the options of the transaction, say about the path of an attempt. */
export interface Route {
  /** It takes timestamps from the start. */
  readonly reason: TimestampReason | undefined;
  /** The keys that the previous attempt has asked for. */
  readonly keys: readonly Uint8Array[];
}

const WITH_TIMESTAMPS: Route = { reason: 'client', keys: [] };

export class Attempt implements Source {
  readonly #core: ClientCore;
  readonly #limits: CallLimits;
  readonly #hasRestarted: boolean;
  readonly #reader: OpenReader | undefined;
  readonly #writes = new KeyMap<OwnWrite>();
  /** The keys of these ranges are deleted, unless `#writes` has them. Open scans keep an earlier array. */
  #deleted: readonly KeyRange[] = [];
  #writtenBytes = 0;
  /** The latest update of each key, which the next one waits for. */
  #updates: KeyMap<Promise<unknown>> | undefined;
  /** Resolves when the latest work of {@link inOrder} has ended. */
  #lastInOrder: Promise<unknown> | undefined;
  readonly readSet: ReadSet = new ReadSet();
  readonly oneRegion: RegionReads;
  /** The keys whose values a write-back would damage, each with the field that their schema has changed. */
  changedBySchema: KeyMap<string> | undefined;
  readonly onSchemaRead: OnSchemaRead = (key, isIntended, findChange) => {
    const path = isIntended ? undefined : findChange();
    if (path !== undefined) {
      (this.changedBySchema ??= new KeyMap()).set(copyBytes(key), path);
    }
  };
  /** The ranges that stores have answered for, and the first expiry in them. A scan may not have shown all of that yet. */
  readonly #fetched: KeyRange[] = [];
  #fetchedExpiryMs = Infinity;
  #reads: Promise<ReadsAt> | undefined;
  #couldNotContinue = false;
  /** The function has ended, but the commit still needs reads, and takes the start timestamp only after them. */
  #readsCounters = false;
  readonly lifetime: Lifetime = new Lifetime();
  /** The monotonic time at which the start timestamp was requested. */
  startedMs = 0;
  /** A read was too early for its region, so the attempt does not count, whatever its function does. */
  mustRestart = false;
  /** The first key of the last read that was too early. */
  earlyKey: Uint8Array | undefined;

  /** @param hasRestarted an earlier attempt was too early for one of its regions */
  constructor(
    core: ClientCore,
    limits: CallLimits,
    hasRestarted: boolean,
    reader?: OpenReader,
    route: Route = WITH_TIMESTAMPS,
  ) {
    this.oneRegion = new RegionReads(core, limits, this.readSet, () => reader?.needOldValues(), route.keys);
    this.oneRegion.reason = route.reason ?? this.oneRegion.reason;
    this.#reader = reader;
    this.#core = core;
    this.#limits = limits;
    this.#hasRestarted = hasRestarted;
  }

  /** Takes the start timestamp when it is first needed. The later it is taken, the fewer writes can conflict. */
  begin(): Promise<ReadsAt> {
    // Every read and the commit have left the other path already, with their own reasons.
    const left = this.oneRegion.leave('regions');
    this.#reads ??= this.oneRegion.hasRead ? left.then(() => this.#continueFromOneRegion()) : this.#takeStart();
    return this.#reads;
  }

  #takeStart(): Promise<ReadsAt> {
    this.startedMs = this.#core.env.clock.monoMs();
    return this.#core.timestamps.take(this.#limits).then((ts) => new ReadsAt(this.#core, ts, true));
  }

  /** Returns a timestamp at which everything that was read without one is unchanged. @throws TooEarlyError if there is none */
  async #continueFromOneRegion(): Promise<ReadsAt> {
    const { start, changedKey } = this.oneRegion;
    if (start !== undefined) {
      this.startedMs = start.startedMs;
      return start.reads;
    }
    this.#reader?.needOldValues();
    // The first try makes the region versioned, and is therefore too early.
    for (let tries = 0; tries <= MOVES_MAX && changedKey === undefined; tries++) {
      const reads = await this.#takeStart();
      const isSame = await this.#areKeysSameAt(reads)
        .then((areKeysSame) => areKeysSame && this.oneRegion.areRangesSameAt(reads))
        .catch((error: unknown) => (error instanceof TooEarlyError ? undefined : Promise.reject(error as Error)));
      if (isSame === true) {
        return reads;
      }
      if (isSame === false) {
        break;
      }
    }
    this.mustRestart = this.#couldNotContinue = true;
    throw new TooEarlyError();
  }

  /** Whether the attempt must restart because a key that it had read without a timestamp has changed. */
  get lostPlainReads(): boolean {
    return this.#couldNotContinue || this.oneRegion.changedKey !== undefined;
  }

  async #areKeysSameAt(reads: ReadsAt): Promise<boolean> {
    const seen = [...this.readSet.keys.entries()];
    const keys = seen.map(([key]) => key);
    const found = await reads.get(keys, this.#limits);
    return seen.every(
      ([key, revision], i) => revision === revisionOf(found[i]) || this.readSet.acceptRenewal(key, found[i]),
    );
  }

  /** Whether the function has read, or the commit has taken the start timestamp. */
  get hasBegun(): boolean {
    return this.#reads !== undefined || this.oneRegion.hasRead;
  }

  /** An undefined `value` deletes the key. */
  write(key: Uint8Array, value: Uint8Array | undefined, ttlMs: number, expireAtMs?: number): void {
    this.lifetime.use();
    this.#buffer(key, value, ttlMs, expireAtMs);
  }

  #buffer(key: Uint8Array, value: Uint8Array | undefined, ttlMs: number, expireAtMs?: number, by?: number): void {
    const replaced = this.#writes.get(key);
    const sizeBytes =
      this.#writtenBytes + (value?.length ?? 0) + (replaced === undefined ? key.length : -replaced.value.length);
    if (sizeBytes > TRANSACTION_BYTES_MAX) {
      throw new TransactionTooLargeError(
        `the transaction writes ${sizeBytes} bytes of keys and values, but the limit is ${TRANSACTION_BYTES_MAX}`,
        {
          details: { sizeBytes, limitBytes: TRANSACTION_BYTES_MAX },
        },
      );
    }
    if (replaced === undefined && this.#writes.size >= TRANSACTION_KEYS_MAX) {
      throw new TransactionTooLargeError(`the transaction writes more than ${TRANSACTION_KEYS_MAX} keys`, {
        details: { limitKeys: TRANSACTION_KEYS_MAX },
      });
    }
    this.#writtenBytes = sizeBytes;
    this.#writes.set(key, {
      op: value === undefined ? 'delete' : 'put',
      key,
      value: value ?? EMPTY_BYTES,
      // A prewrite marks every value that expires with a TTL, even if an expiry time overrides it.
      ttlMs: expireAtMs === undefined ? ttlMs : Math.max(1, Math.floor(expireAtMs - this.#core.env.clock.wallMs())),
      expireAtMs,
      assertion: 'none',
      by,
    });
  }

  /** `ttlMs` applies only to a counter that has no expiry yet. @throws InvalidArgumentError if the attempt knows that it is no counter */
  add(key: Uint8Array, by: number, ttlMs: number): void {
    this.lifetime.use();
    const own = this.#buffered(key);
    if (own !== undefined && own.by === undefined) {
      this.#addTo(own.op === 'delete' ? undefined : own, key, by, ttlMs);
      return;
    }
    const sum = (own?.by ?? 0) + by;
    if (!Number.isSafeInteger(sum)) {
      throw notIncremented(key, by, 'overflow');
    }
    this.#buffer(key, EMPTY_BYTES, own?.ttlMs || ttlMs, undefined, sum);
  }

  #addTo(current: Current | undefined, key: Uint8Array, by: number, ttlMs: number): number {
    const sum = appliedTo({ op: 'put', key, value: EMPTY_BYTES, ttlMs, assertion: 'none', by }, current);
    this.#buffer(key, sum.value, sum.ttlMs, sum.expireAtMs);
    return Number(toLatin1(sum.value));
  }

  /** Like {@link add}, but it reads the counter, and returns its new value. */
  async increment(key: Uint8Array, by: number, ttlMs: number): Promise<number> {
    this.lifetime.use();
    const stored = this.#needsStored(key) ? await this.#readWithTtl(key) : undefined;
    let sum: number;
    try {
      // Another increment of this attempt may have finished during the read.
      sum = this.#addTo(this.#current(key, stored), key, by, ttlMs);
    } catch (error) {
      // If the caller does not await this, its function returns first, and the transaction fails instead of dropping the error.
      this.lifetime.beginRead();
      await this.#core.endOfTurn();
      this.lifetime.endRead();
      return this.#failRead(error);
    }
    this.lifetime.use();
    return sum;
  }

  /**
   * Turns the additions into puts, as the protocol with timestamps needs them. A put keeps its amount unless the function has seen the
   * counter, so that the store can add again if the counter has changed. Call this after the function has ended.
   */
  async readCounters(): Promise<void> {
    const additions = this.mutations().filter(({ by }) => by !== undefined);
    const ranges = additions.length === 0 ? [] : this.readSet.ranges();
    const read = async ({ key, by }: OwnWrite): Promise<void> => {
      const isSeen = this.readSet.keys.has(key) || isInAny(ranges, key);
      const { value, ttlMs = 0, expireAtMs } = this.#current(key, await this.#readWithTtl(key)) as Current;
      this.#buffer(key, value, ttlMs, expireAtMs);
      this.#writes.set(key, { ...(this.#writes.get(key) as OwnWrite), added: isSeen ? undefined : by });
    };
    this.#readsCounters = true;
    await Promise.all(additions.map(read));
  }

  #needsStored(key: Uint8Array): boolean {
    const own = this.#buffered(key);
    return own === undefined || own.by !== undefined;
  }

  /** Returns the value that a key has for the function. */
  #current(key: Uint8Array, stored: Current | undefined): Current | undefined {
    const own = this.#buffered(key);
    return own === undefined ? stored : own.op === 'delete' ? undefined : appliedTo(own, stored);
  }

  async currentWithTtl(key: Uint8Array): Promise<Current | undefined> {
    this.lifetime.use();
    return this.#current(key, this.#needsStored(key) ? await this.#readWithTtl(key) : undefined);
  }

  inOrder<R>(work: () => R | Promise<R>): Promise<R> {
    this.lifetime.use();
    const ended = Promise.withResolvers<void>();
    const result = (this.#lastInOrder ?? Promise.resolve()).then(work).finally(ended.resolve);
    this.#lastInOrder = ended.promise;
    return result;
  }

  /** With a `ttlMs` of 0, the value keeps its expiry time. */
  update<C extends Change>(key: Uint8Array, ttlMs: number, change: (stored?: Uint8Array) => Promise<C>): Promise<C> {
    this.lifetime.use();
    const run = async (): Promise<C> => {
      try {
        const stored = this.#needsStored(key) ? await this.#readWithTtl(key) : undefined;
        const own = this.#buffered(key);
        const current = this.#current(key, stored);
        const changed = await change(current?.value);
        if (changed.type === 'write') {
          if (this.#buffered(key)?.value !== own?.value || this.#buffered(key)?.by !== own?.by) {
            throw new InvalidArgumentError(`the transaction wrote ${keyText(key)} during an update of that key`);
          }
          const life =
            changed.value === undefined ? undefined : ttlMs === 0 ? current : { ttlMs, expireAtMs: undefined };
          this.write(key, changed.value, life?.ttlMs ?? 0, life?.expireAtMs);
        }
        return changed;
      } catch (error) {
        // As in `increment`, the transaction takes over the error if the caller does not await this.
        await this.#core.endOfTurn();
        return await this.#failRead(error);
      } finally {
        this.lifetime.endRead();
      }
    };
    this.lifetime.beginRead();
    const updated = this.#updates?.get(key)?.then(run, run) ?? run();
    (this.#updates ??= new KeyMap()).set(key, updated);
    return updated;
  }

  async #readWithTtl(key: Uint8Array): Promise<Current | undefined> {
    const [found] = await this.#getStored([key]);
    if (!this.lifetime.isRunning) {
      this.readSet.addKey(key, found, true);
    }
    if (found?.expireAtMs !== undefined) {
      this.readSet.noteExpiryUsed(key);
    }
    return found;
  }

  /** The commit waits for the read, and takes over its failure if the function has returned meanwhile. */
  async #asRead<T>(reading: Promise<T>): Promise<T> {
    this.lifetime.beginRead();
    try {
      return await reading;
    } catch (error) {
      return await this.#failRead(error);
    } finally {
      this.lifetime.endRead();
    }
  }

  deleteRange({ start, end }: KeyRange): void {
    this.lifetime.use();
    const range = { start: copyBytes(start), end: copyBytes(end) };
    writesIn(this.#writes, range).forEach(({ key }) => this.#buffer(key, undefined, 0));
    this.#deleted = [...this.#deleted, range];
    this.readSet.addRange(range);
  }

  get hasUpdates(): boolean {
    return this.#updates !== undefined;
  }

  get deletesRanges(): boolean {
    return this.#deleted.length > 0;
  }

  /** Turns the deleted ranges into deletes of their keys. Call this after the function has ended. */
  async findDeletedKeys(): Promise<void> {
    for (const range of this.#deleted) {
      const read = (request: PageRequest): Promise<Page> => this.#readPage(request, Infinity, this.#deleted);
      for await (const entries of pagesOf(read, range, true)) {
        entries.filter(({ key }) => !this.#writes.has(key)).forEach(({ key }) => this.#buffer(key, undefined, 0));
      }
    }
  }

  #buffered(key: Uint8Array): OwnWrite | undefined {
    return (
      this.#writes.get(key) ??
      (isInAny(this.#deleted, key) ? { op: 'delete', key, value: EMPTY_BYTES, ttlMs: 0, assertion: 'none' } : undefined)
    );
  }

  /** The stores count what was there at the start. The buffered writes then replace the entries of their keys. */
  async count(range: KeyRange): Promise<CountResult> {
    this.lifetime.use();
    const parts = withoutRanges(range, this.#deleted);
    const writes = writesIn(this.#writes, range);
    const writtenKeys = writes.map(({ key }) => key).filter((key) => isInAny(parts, key));
    this.readSet.addRange(range);
    const stored = await this.#readRange(
      (reader) => countRanges(parts, (rest) => reader.count(rest)),
      ({ keys, firstExpiryMs }) => {
        this.readSet.addCounted(keys, firstExpiryMs);
        parts.forEach((part) => this.#noteFetched(part, firstExpiryMs));
      },
      { range, mayEndEarly: false, ranges: parts },
    );
    const found = writtenKeys.length === 0 ? [] : await this.#getStored(writtenKeys);
    const replaced = new KeyMap<StoredEntry>();
    found.forEach((entry, i) => entry && replaced.set(writtenKeys[i] as Uint8Array, entry));
    const before = tallyOf([...replaced.values()]);
    const after = tallyOf(writes.filter(({ op }) => op === 'put').map((put) => appliedTo(put, replaced.get(put.key))));
    return { keys: stored.keys - before.keys + after.keys, bytes: stored.bytes - before.bytes + after.bytes };
  }

  async get(keys: readonly Uint8Array[]): Promise<Found> {
    this.lifetime.use();
    if (keys.length > 0 && this.#writes.size + this.#deleted.length === 0) {
      return this.#getStored(keys);
    }
    const buffered = keys.map((key) => this.#buffered(key));
    const needsStored = buffered.map((write) => write === undefined || write.by !== undefined);
    const unwritten = keys.filter((_, i) => needsStored[i]);
    const found = unwritten.length === 0 ? [] : await this.#getStored(unwritten);
    let next = 0;
    return buffered.map((write, i) => {
      const stored = needsStored[i] ? found[next++] : undefined;
      return write === undefined ? stored : entryOf(appliedTo(write, stored));
    });
  }

  #getStored(keys: readonly Uint8Array[]): Promise<Found> {
    return this.#readKeys(keys, true, (reads) => reads.get(keys, this.#limits));
  }

  async has(range: KeyRange): Promise<boolean> {
    this.lifetime.use();
    const write = this.#buffered(range.start);
    if (write !== undefined) {
      return write.op === 'put';
    }
    const request = { range, limit: 1, reverse: false, keysOnly: true };
    const run = async (reads: ReadsAt): Promise<Found> => (await reads.page(request, this.#limits)).entries;
    return (await this.#readKeys([range.start], false, run))[0] !== undefined;
  }

  noteDetails(): void {
    this.readSet.noteDetails();
  }

  #readKeys(keys: readonly Uint8Array[], hasValues: boolean, run: Read<Found>['run']): Promise<Found> {
    const note = (found: Found): void => {
      // If the function has returned without these values, its writes do not depend on them.
      if (this.lifetime.isRunning) {
        keys.forEach((key, i) => this.readSet.addKey(key, found[i], hasValues));
      }
    };
    const withTimestamp = (): Promise<Found> => this.#read({ run, note, firstKey: keys[0] as Uint8Array });
    const reading = this.oneRegion.read(keys, hasValues, note);
    return reading === undefined
      ? withTimestamp()
      : this.#asRead(reading).then((found) => (found.length > 0 ? found : withTimestamp()));
  }

  /** @param ranges if one of their regions is plain, and the read needs timestamps, all of them are switched on */
  async #readRange<T>(
    read: (reader: RangeReader) => Promise<T>,
    note: (result: T) => void,
    { range, mayEndEarly, ranges }: { range: KeyRange; mayEndEarly: boolean; ranges: readonly KeyRange[] },
  ): Promise<T> {
    if (this.oneRegion.admitsRange(range, mayEndEarly)) {
      const reading = read(this.oneRegion).then(
        (result) => (note(result), { result }),
        (error: unknown) => (error === LEFT ? undefined : Promise.reject(error as Error)),
      );
      const done = await this.#asRead(reading);
      if (done !== undefined) {
        return done.result;
      }
    }
    return this.#read({ run: (reads) => read(reads.rangeReader(this.#limits)), note, firstKey: range.start, ranges });
  }

  /** A read counts only if the start timestamp has not moved while it was in flight. */
  async #read<T>({ run, note, firstKey, ranges }: Read<T>): Promise<T> {
    this.lifetime.beginRead();
    this.#reader?.needOldValues();
    try {
      for (let moves = 0; ;) {
        const begun = this.begin();
        try {
          const result = await run(await begun);
          if (begun === this.#reads) {
            note(result);
            return result;
          }
        } catch (error) {
          // If this read was not sent, it must still prepare its region for the next attempt.
          const unsent = this.#couldNotContinue ? [{ start: firstKey, end: keyAfter(firstKey) }] : [];
          await this.#switchOnIfEarly(error, ranges?.length ? ranges : unsent);
          if (
            !(error instanceof TooEarlyError) ||
            !(this.lifetime.isRunning || this.#readsCounters) ||
            this.mustRestart ||
            moves++ === MOVES_MAX
          ) {
            return await this.#failRead(error);
          }
          this.earlyKey = firstKey;
          this.#reads = begun === this.#reads ? this.#moveStart(begun) : this.#reads;
        }
      }
    } finally {
      this.lifetime.endRead();
    }
  }

  /**
   * A region that has just become versioned can be read only at a later timestamp. If everything read so far is the same there,
   * the attempt might as well have begun then, and continues. Otherwise it must restart.
   */
  async #moveStart(before: Promise<ReadsAt>): Promise<ReadsAt> {
    const core = this.#core;
    const limits = this.#limits;
    const startedMs = core.env.clock.monoMs();
    try {
      const reads = new ReadsAt(core, await core.timestamps.take(limits), true);
      const span = { startTs: (await before).ts, commitTs: reads.ts };
      const [areKeysSame, rangeError] = await Promise.all([
        this.#areKeysSameAt(reads),
        validate(
          new TxnCalls(core),
          { type: 'validate', ...span, keys: [], ranges: this.#fetched },
          COMMIT_LOCK_WAIT_MS,
          limits,
        ),
      ]);
      // A timestamp is never behind the cluster time that it stands for.
      const areRangesSame = rangeError === undefined && tsMs(reads.ts) < this.#fetchedExpiryMs;
      if (areRangesSame && areKeysSame) {
        this.startedMs = startedMs;
        return reads;
      }
    } catch {
      // The next attempt reports the failure if it lasts.
    }
    this.mustRestart = true;
    return before;
  }

  /** The scan sees the writes that were buffered before it began, so a loop that writes into its own range ends. */
  open({ range, reverse, limit, keysOnly }: PageRequest): Cursor {
    this.lifetime.use();
    const progress = this.readSet.addScan(range, reverse);
    return {
      page: pagesWithWrites((request) => this.#page(request, limit), this.#writes.clone(), this.#deleted),
      handOut: (entry) => {
        this.lifetime.continueRead();
        if (this.lifetime.isRunning) {
          this.readSet.addScanned(progress, entry, !keysOnly);
        }
      },
      finish: () => {
        progress.isFinished = this.lifetime.isRunning;
      },
    };
  }

  async #page(request: PageRequest, scanLimit: number): Promise<Page> {
    this.lifetime.continueRead();
    // A scan with a limit may never leave its first region.
    return this.#readPage(request, scanLimit, scanLimit === Infinity || this.#hasRestarted ? [request.range] : []);
  }

  #readPage(request: PageRequest, scanLimit: number, ranges: readonly KeyRange[]): Promise<Page> {
    const { range, reverse } = request;
    return this.#readRange(
      (reader) => reader.page(request),
      (page) => this.#noteFetched(coveredBy(page, range, reverse), tallyOf(page.entries).firstExpiryMs),
      { range, mayEndEarly: scanLimit < Infinity && !reverse, ranges },
    );
  }

  #noteFetched(range: KeyRange, firstExpiryMs: number): void {
    this.#fetched.push(range);
    this.#fetchedExpiryMs = Math.min(this.#fetchedExpiryMs, firstExpiryMs);
  }

  /** Whether the commit would fail if another writer made this write now. */
  conflictsWith({ key, end }: Write, isSerializable: boolean): boolean {
    const range = { start: key, end: end ?? keyAfter(key) };
    const isIn = (keys: KeyMap<OwnWrite> | KeyMap<bigint>): boolean => {
      const [first] = keys.entriesFrom(key);
      return first !== undefined && rangeContains(range, first[0]);
    };
    return (
      isIn(this.#writes) ||
      (isSerializable && (isIn(this.readSet.keys) || this.readSet.ranges().some((read) => rangesOverlap(read, range))))
    );
  }

  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  /** Returns the writes in key order. */
  mutations(): OwnWrite[] {
    return [...this.#writes.values()];
  }

  /** Returns the keys that were read and not written, in key order. The prewrite checks the others. */
  keysOnlyRead(): Uint8Array[] {
    return this.readSet.keys.keys().filter((key) => !this.#writes.has(key));
  }

  /** Returns whether the commit may succeed although this key, which it has read, has been renewed. */
  mayRenew(key: Uint8Array): boolean {
    return !this.#writes.has(key) && this.readSet.mayRenew(key);
  }

  isWritten(key: Uint8Array): boolean {
    return this.#writes.has(key);
  }

  /** Switches on all regions of the ranges if one was plain. Otherwise the transaction would begin again once for each of them. */
  async #switchOnIfEarly(error: unknown, ranges: readonly KeyRange[]): Promise<void> {
    for (const range of error instanceof TooEarlyError ? ranges : []) {
      await switchOn(this.#core, range, () => this.#limits).catch((cause: unknown) => this.#failRead(cause));
    }
  }

  #failRead(error: unknown): Promise<never> {
    this.mustRestart ||= error instanceof TooEarlyError;
    return this.lifetime.failRead(error);
  }
}
