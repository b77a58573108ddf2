/**
 * One run of a transaction's function: its start timestamp, what it has read, and the writes that it has buffered. Reads see the
 * buffer. Nothing is sent to a store for a write before the commit.
 */
import { compareBytes, copyBytes, EMPTY_BYTES, keyAfter } from '../../base/bytes.ts';
import { KeyMap } from '../../base/key-map.ts';
import { isBeforeEnd, type KeyRange, rangeContains, rangesOverlap, subtractRange } from '../../base/key-range.ts';
import type { Mutation } from '../../codec/txn-command.ts';
import { TRANSACTION_BYTES_MAX } from '../../meta/txn.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { TransactionTooLargeError } from '../core/errors.ts';
import type { Write } from '../core/outside-writes.ts';
import type { StoredEntry } from '../kv/records.ts';
import { TooEarlyError } from './failures.ts';
import { Lifetime } from './lifetime.ts';
import { TRANSACTION_KEYS_MAX } from './limits.ts';
import type { Cursor, Source } from './reader.ts';
import { type Page, type PageRequest, ReadsAt, switchOn } from './reads.ts';
import { SCAN_ASK_MAX } from '../core/defaults.ts';
import { countRanges, tallyOf } from '../kv/count.ts';
import type { CountResult } from '../kv/kv-types.ts';
import type { OpenReader } from '../core/open-readers.ts';

type Found = readonly (StoredEntry | undefined)[];

/** Returns 0 for a value that has no revision, and -1 for an absent key. */
const revisionOf = (found: StoredEntry | undefined): bigint => (found === undefined ? -1n : (found.revision ?? 0n));

/** How far a scan has been read. */
interface ScanProgress {
  readonly range: KeyRange;
  readonly reverse: boolean;
  lastKey: Uint8Array | undefined;
  isFinished: boolean;
}

export class Attempt implements Source {
  readonly #core: ClientCore;
  readonly #limits: CallLimits;
  readonly #hasRestarted: boolean;
  readonly #reader: OpenReader | undefined;
  readonly #writes = new KeyMap<Mutation>();
  /** The keys of these ranges are deleted, unless `#writes` has them. Open scans keep an earlier array. */
  #deleted: readonly KeyRange[] = [];
  #writtenBytes = 0;
  /** The revision that each key had. */
  readonly #readKeys = new KeyMap<bigint>();
  readonly #scans: ScanProgress[] = [];
  #reads: Promise<ReadsAt> | undefined;
  readonly lifetime: Lifetime = new Lifetime();
  /** The monotonic time at which the start timestamp was requested. */
  startedMs = 0;
  /** When the first of the values that were read expires, in Unix milliseconds of cluster time. */
  firstExpiryMs: number = Infinity;
  /** A read was too early for its region, so the attempt does not count, whatever its function does. */
  mustRestart = false;

  /** @param hasRestarted an earlier attempt was too early for one of its regions */
  constructor(core: ClientCore, limits: CallLimits, hasRestarted: boolean, reader?: OpenReader) {
    this.#reader = reader;
    this.#core = core;
    this.#limits = limits;
    this.#hasRestarted = hasRestarted;
  }

  /** Takes the start timestamp when it is first needed. The later it is taken, the fewer writes can conflict. */
  begin(): Promise<ReadsAt> {
    if (this.#reads === undefined) {
      this.startedMs = this.#core.env.clock.monoMs();
      this.#reads = this.#core.timestamps.take(this.#limits).then((ts) => new ReadsAt(this.#core, ts));
    }
    return this.#reads;
  }

  get hasBegun(): boolean {
    return this.#reads !== undefined;
  }

  /** An undefined `value` deletes the key. */
  write(key: Uint8Array, value: Uint8Array | undefined, ttlMs: number): void {
    this.lifetime.use();
    this.#buffer(key, value, ttlMs);
  }

  #buffer(key: Uint8Array, value: Uint8Array | undefined, ttlMs: number): void {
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
      ttlMs,
      assertion: 'none',
    });
  }

  deleteRange({ start, end }: KeyRange): void {
    this.lifetime.use();
    const range = { start: copyBytes(start), end: copyBytes(end) };
    writesIn(this.#writes, range).forEach(({ key }) => this.#buffer(key, undefined, 0));
    this.#deleted = [...this.#deleted, range];
    this.#noteRangeRead(range);
  }

  get deletesRanges(): boolean {
    return this.#deleted.length > 0;
  }

  /** Turns the deleted ranges into deletes of their keys. Call this after the function has ended. */
  async findDeletedKeys(): Promise<void> {
    const reads = await this.begin();
    try {
      for (const whole of this.#deleted) {
        for (let range: KeyRange | undefined = whole; range !== undefined; ) {
          const page: Page = await reads.page(
            { range, limit: SCAN_ASK_MAX, reverse: false, keysOnly: true },
            this.#limits,
          );
          page.entries
            .filter(({ key }) => !this.#writes.has(key))
            .forEach(({ key }) => this.#buffer(key, undefined, 0));
          range = page.rest;
        }
      }
    } catch (error) {
      await this.#failRanges(error, this.#deleted);
    }
  }

  #buffered(key: Uint8Array): Mutation | undefined {
    return (
      this.#writes.get(key) ??
      (isInAny(this.#deleted, key) ? { op: 'delete', key, value: EMPTY_BYTES, ttlMs: 0, assertion: 'none' } : undefined)
    );
  }

  /** The stores count what was there at the start. The buffered writes then replace the entries of their keys. */
  async count(range: KeyRange): Promise<CountResult> {
    this.lifetime.use();
    const parts = this.#deleted.reduce((left, gone) => left.flatMap((part) => subtractRange(part, gone)), [range]);
    const writes = writesIn(this.#writes, range);
    const writtenKeys = writes.map(({ key }) => key).filter((key) => isInAny(parts, key));
    this.#noteRangeRead(range);
    this.lifetime.beginRead();
    try {
      const reads = await this.begin();
      const stored = await countRanges(parts, (rest) => reads.count(rest, this.#limits));
      const replaced = tallyOf((await reads.get(writtenKeys, this.#limits)).filter((entry) => entry !== undefined));
      const added = tallyOf(writes.filter(({ op }) => op === 'put'));
      this.firstExpiryMs = Math.min(this.firstExpiryMs, stored.firstExpiryMs);
      return { keys: stored.keys - replaced.keys + added.keys, bytes: stored.bytes - replaced.bytes + added.bytes };
    } catch (error) {
      return await this.#failRanges(error, parts);
    } finally {
      this.lifetime.endRead();
    }
  }

  async get(keys: readonly Uint8Array[]): Promise<Found> {
    this.lifetime.use();
    const buffered = keys.map((key) => this.#buffered(key));
    const unwritten = keys.filter((_, i) => buffered[i] === undefined);
    let found: Found = [];
    if (unwritten.length > 0) {
      found = await this.#readKeysWith(unwritten, (reads) => reads.get(unwritten, this.#limits));
    }
    let next = 0;
    return buffered.map((write) => (write === undefined ? found[next++] : entryOf(write)));
  }

  async has(range: KeyRange): Promise<boolean> {
    this.lifetime.use();
    const write = this.#buffered(range.start);
    if (write !== undefined) {
      return write.op === 'put';
    }
    const request = { range, limit: 1, reverse: false, keysOnly: true };
    return (
      (await this.#readKeysWith([range.start], async (reads) => (await reads.page(request, this.#limits)).entries))
        .length > 0
    );
  }

  /** A read counts only if the start timestamp has not moved while it was in flight. */
  async #readKeysWith(keys: readonly Uint8Array[], read: (reads: ReadsAt) => Promise<Found>): Promise<Found> {
    this.lifetime.beginRead();
    try {
      for (;;) {
        const begun = this.begin();
        try {
          const found = await read(await begun);
          if (begun === this.#reads) {
            keys.forEach((key, i) => this.#noteRead(key, found[i]));
            return found;
          }
        } catch (error) {
          if (!(error instanceof TooEarlyError) || !this.#mayMoveStart()) {
            return await this.#failRead(error);
          }
          this.#reads = begun === this.#reads ? this.#moveStart(begun) : this.#reads;
        }
      }
    } finally {
      this.lifetime.endRead();
    }
  }

  #mayMoveStart(): boolean {
    return this.lifetime.isRunning && !this.mustRestart && this.#scans.length === 0;
  }

  /**
   * A region that has just become versioned, or has dropped an old value, can be read only at a later timestamp. If every key read
   * so far is the same there, the attempt might as well have begun then, and continues. Otherwise it must restart.
   */
  async #moveStart(before: Promise<ReadsAt>): Promise<ReadsAt> {
    const startedMs = this.#core.env.clock.monoMs();
    this.#reader?.needOldValues();
    const seen = [...this.#readKeys.entries()];
    try {
      const reads = new ReadsAt(this.#core, await this.#core.timestamps.take(this.#limits));
      const found = await reads.get(
        seen.map(([key]) => key),
        this.#limits,
      );
      if (seen.every(([, revision], i) => revision === revisionOf(found[i]))) {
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
  open({ range, reverse, limit }: PageRequest): Cursor {
    this.lifetime.use();
    const writes = this.#writes.clone();
    const deleted = this.#deleted;
    const progress: ScanProgress = { range, reverse, lastKey: undefined, isFinished: false };
    this.#scans.push(progress);
    return {
      page: async (request) => withWrites(await this.#page(request, limit), request, writes, deleted),
      handOut: (entry) => {
        this.lifetime.continueRead();
        if (this.lifetime.isRunning) {
          // The key belongs to the caller, who may change it.
          progress.lastKey = copyBytes(entry.key);
          this.#noteExpiry(entry);
        }
      },
      finish: () => {
        progress.isFinished = this.lifetime.isRunning;
      },
    };
  }

  async #page(request: PageRequest, scanLimit: number): Promise<Page> {
    this.lifetime.continueRead();
    this.lifetime.beginRead();
    try {
      return await (await this.begin()).page(request, this.#limits);
    } catch (error) {
      // A scan with a limit may never leave its first region.
      return await this.#failRanges(error, scanLimit === Infinity || this.#hasRestarted ? [request.range] : []);
    } finally {
      this.lifetime.endRead();
    }
  }

  /** Whether the commit would fail if another writer made this write now. */
  conflictsWith({ key, end }: Write, isSerializable: boolean): boolean {
    const range = { start: key, end: end ?? keyAfter(key) };
    const isIn = (keys: KeyMap<Mutation> | KeyMap<bigint>): boolean => {
      const [first] = keys.entriesFrom(key);
      return first !== undefined && rangeContains(range, first[0]);
    };
    return (
      isIn(this.#writes) ||
      (isSerializable && (isIn(this.#readKeys) || this.rangesRead().some((read) => rangesOverlap(read, range))))
    );
  }

  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  /** Returns the writes in key order. */
  mutations(): Mutation[] {
    return [...this.#writes.values()];
  }

  /** Returns the keys that were read and not written, in key order. The prewrite checks the others. */
  keysOnlyRead(): Uint8Array[] {
    return [...this.#readKeys.entries()].map(([key]) => key).filter((key) => !this.#writes.has(key));
  }

  /** Returns what each scan has shown: its range up to the last key that it handed out, or all of it if it ended. */
  rangesRead(): KeyRange[] {
    return this.#scans.flatMap(({ range, reverse, lastKey, isFinished }) => {
      if (isFinished || lastKey === undefined) {
        return isFinished ? [range] : [];
      }
      return [reverse ? { start: lastKey, end: range.end } : { start: range.start, end: keyAfter(lastKey) }];
    });
  }

  /** An absent key is noted too, because the transaction may rely on its absence. */
  #noteRead(key: Uint8Array, found: StoredEntry | undefined): void {
    if (!this.lifetime.isRunning) {
      // The function has returned without this value, so its writes do not depend on it.
      return;
    }
    this.#readKeys.set(key, revisionOf(found));
    this.#noteExpiry(found);
  }

  #noteRangeRead(range: KeyRange): void {
    this.#scans.push({ range, reverse: false, lastKey: undefined, isFinished: true });
  }

  /** Switches on all regions of the ranges if one was plain. Otherwise the transaction would begin again once for each of them. */
  async #failRanges(error: unknown, ranges: readonly KeyRange[]): Promise<never> {
    for (const range of error instanceof TooEarlyError ? ranges : []) {
      await switchOn(this.#core, range, () => this.#limits).catch((cause: unknown) => this.#failRead(cause));
    }
    return this.#failRead(error);
  }

  #noteExpiry(found: StoredEntry | undefined): void {
    this.firstExpiryMs = Math.min(this.firstExpiryMs, found?.expireAtMs ?? Infinity);
  }

  #failRead(error: unknown): Promise<never> {
    this.mustRestart ||= error instanceof TooEarlyError;
    return this.lifetime.failRead(error);
  }
}

const isInAny = (ranges: readonly KeyRange[], key: Uint8Array): boolean =>
  ranges.some((range) => rangeContains(range, key));

function writesIn(writes: KeyMap<Mutation>, { start, end }: KeyRange): Mutation[] {
  const found: Mutation[] = [];
  for (const [key, write] of writes.entriesFrom(start)) {
    if (!isBeforeEnd(key, end)) {
      break;
    }
    found.push(write);
  }
  return found;
}

/** A buffered value has no revision and no expiry before it is committed. */
const entryOf = ({ op, key, value }: Mutation): StoredEntry | undefined =>
  op === 'delete'
    ? undefined
    : { key: copyBytes(key), value: copyBytes(value), expireAtMs: undefined, revision: undefined };

/** Applies the buffered writes to the part of the range that a page covers. */
function withWrites(
  page: Page,
  { range, reverse }: PageRequest,
  writes: KeyMap<Mutation>,
  deleted: readonly KeyRange[],
): Page {
  if (writes.size === 0 && deleted.length === 0) {
    return page;
  }
  const { rest } = page;
  const start = reverse && rest !== undefined ? rest.end : range.start;
  const end = !reverse && rest !== undefined ? rest.start : range.end;
  const entries = page.entries.filter(({ key }) => !writes.has(key) && !isInAny(deleted, key));
  for (const write of writesIn(writes, { start, end })) {
    const entry = entryOf(write);
    if (entry !== undefined) {
      entries.push(entry);
    }
  }
  return { entries: entries.sort((a, b) => (reverse ? compareBytes(b.key, a.key) : compareBytes(a.key, b.key))), rest };
}
