/**
 * One run of a transaction's function: its start timestamp, what it has read, and the writes that it has buffered. Reads see the
 * buffer. Nothing is sent to a store for a write before the commit.
 */
import { compareBytes, copyBytes, EMPTY_BYTES, keyAfter } from '../../base/bytes.ts';
import { KeyMap } from '../../base/key-map.ts';
import { isBeforeEnd, type KeyRange, rangeContains, rangesOverlap } from '../../base/key-range.ts';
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
  readonly #writes = new KeyMap<Mutation>();
  #writtenBytes = 0;
  readonly #readKeys = new KeyMap<Uint8Array>();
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
  constructor(core: ClientCore, limits: CallLimits, hasRestarted: boolean) {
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

  async get(keys: readonly Uint8Array[]): Promise<readonly (StoredEntry | undefined)[]> {
    this.lifetime.use();
    const buffered = keys.map((key) => this.#writes.get(key));
    const unwritten = keys.filter((_, i) => buffered[i] === undefined);
    let found: readonly (StoredEntry | undefined)[] = [];
    if (unwritten.length > 0) {
      this.lifetime.beginRead();
      try {
        found = await (await this.begin()).get(unwritten, this.#limits);
      } catch (error) {
        return await this.#failRead(error);
      } finally {
        this.lifetime.endRead();
      }
      unwritten.forEach((key, i) => this.#noteRead(key, found[i]));
    }
    let next = 0;
    return buffered.map((write) => (write === undefined ? found[next++] : entryOf(write)));
  }

  async has(range: KeyRange): Promise<boolean> {
    this.lifetime.use();
    const write = this.#writes.get(range.start);
    if (write !== undefined) {
      return write.op === 'put';
    }
    this.lifetime.beginRead();
    try {
      const { entries } = await (await this.begin()).page(
        { range, limit: 1, reverse: false, keysOnly: true },
        this.#limits,
      );
      this.#noteRead(range.start, entries[0]);
      return entries.length > 0;
    } catch (error) {
      return await this.#failRead(error);
    } finally {
      this.lifetime.endRead();
    }
  }

  /** The scan sees the writes that were buffered before it began, so a loop that writes into its own range ends. */
  open({ range, reverse, limit }: PageRequest): Cursor {
    this.lifetime.use();
    const writes = this.#writes.clone();
    const progress: ScanProgress = { range, reverse, lastKey: undefined, isFinished: false };
    this.#scans.push(progress);
    return {
      page: async (request) => withWrites(await this.#page(request, limit), request, writes),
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
      // Without this, the transaction would begin again once for every region. A scan with a limit may never leave its first one.
      if (error instanceof TooEarlyError && (scanLimit === Infinity || this.#hasRestarted)) {
        await switchOn(this.#core, request.range, () => this.#limits).catch((cause: unknown) => this.#failRead(cause));
      }
      return await this.#failRead(error);
    } finally {
      this.lifetime.endRead();
    }
  }

  /** Whether the commit would fail if another writer made this write now. */
  conflictsWith({ key, end }: Write, isSerializable: boolean): boolean {
    const range = { start: key, end: end ?? keyAfter(key) };
    const isIn = (keys: KeyMap<Mutation> | KeyMap<Uint8Array>): boolean => {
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
    return [...this.#readKeys.values()].filter((key) => !this.#writes.has(key));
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
    this.#readKeys.set(key, key);
    this.#noteExpiry(found);
  }

  #noteExpiry(found: StoredEntry | undefined): void {
    this.firstExpiryMs = Math.min(this.firstExpiryMs, found?.expireAtMs ?? Infinity);
  }

  #failRead(error: unknown): Promise<never> {
    this.mustRestart ||= error instanceof TooEarlyError;
    return this.lifetime.failRead(error);
  }
}

/** A buffered value has no revision and no expiry before it is committed. */
const entryOf = ({ op, key, value }: Mutation): StoredEntry | undefined =>
  op === 'delete'
    ? undefined
    : { key: copyBytes(key), value: copyBytes(value), expireAtMs: undefined, revision: undefined };

/** Applies the buffered writes to the part of the range that a page covers. */
function withWrites(page: Page, { range, reverse }: PageRequest, writes: KeyMap<Mutation>): Page {
  if (writes.size === 0) {
    return page;
  }
  const { rest } = page;
  const start = reverse && rest !== undefined ? rest.end : range.start;
  const end = !reverse && rest !== undefined ? rest.start : range.end;
  const entries = page.entries.filter(({ key }) => !writes.has(key));
  for (const [key, write] of writes.entriesFrom(start)) {
    if (!isBeforeEnd(key, end)) {
      break;
    }
    const entry = entryOf(write);
    if (entry !== undefined) {
      entries.push(entry);
    }
  }
  return { entries: entries.sort((a, b) => (reverse ? compareBytes(b.key, a.key) : compareBytes(a.key, b.key))), rest };
}
