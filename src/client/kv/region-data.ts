/**
 * Access to stored entries, including expiry and revision, for tools that copy data between clusters. It reads whole regions, each as one
 * snapshot, and writes batches, optionally only where no newer value exists. Keys are raw.
 */
import { toLatin1 } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import { type KeyRange, compareEnds } from '../../base/key-range.ts';
import {
  failureOf,
  requireWritten,
  type Item,
  itemsOf,
  runGroups,
  fitNonAtomic,
  type GroupRun,
  settle,
} from './batch.ts';
import { rethrowWithCaller, withCaller } from '../core/caller-stack.ts';
import type { CallLimits } from '../core/call.ts';
import { stillHolds } from './compare.ts';
import { DATA_GET, DATA_READ, DATA_WRITE, type Written } from './data-calls.ts';
import type { DataWrite, StoredEntry, WriteCondition } from './records.ts';
import type { ClientCore } from '../core/client-core.ts';
import { type EntryStream, type ScanPage, storedEntryOf } from './entry-stream.ts';
import { type BraidError, InvalidArgumentError, UnavailableError, briefOf } from '../core/errors.ts';
import { refuseStrayFields } from '../core/stray-fields.ts';
import { openRangesSnapshot, type RangesSnapshot, type SnapshotTimestamps } from '../txn/ranges-snapshot.ts';

export interface RegionDataLimits {
  /** The timeout for each request, and for each wait for a page of a region. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

export interface ReadRegionOptions {
  /** Reads only the keys and leaves the values empty. */
  readonly keysOnly?: boolean | undefined;
  /** Reads at most one entry, which is cheaper if only the range and the revision of the part are needed. */
  readonly firstOnly?: boolean | undefined;
}

/** A snapshot of the entries of one region, or of a part of it. */
export interface RegionPart extends AsyncIterable<readonly StoredEntry[]> {
  readonly regionId: RegionId;
  /**
   * The range of this part. It starts where the requested range starts, and ends where that range or the region ends. The next part starts
   * at its end.
   */
  readonly range: KeyRange;
  /**
   * The cluster time of the snapshot, in Unix milliseconds. It is undefined if the store does not know the time, and nothing has expired
   * then.
   */
  readonly nowMs: number | undefined;
  /**
   * The newest revision that the region had assigned at the time of the snapshot. Every later change gets a higher one. It is undefined if
   * there was no revision yet, or if the store does not report it.
   */
  readonly revision: bigint | undefined;
  /** Releases the snapshot on the store. Call it for a part that is not read to its end. Leaving the loop has the same effect. */
  close(): void;
}

export interface EntryToWrite {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** When the entry expires, in Unix milliseconds of cluster time, or undefined if it never expires. */
  readonly expireAtMs?: number | undefined;
  /** The revision that `if-older` compares. Undefined counts as older than every revision. */
  readonly revision?: bigint | undefined;
}

export interface WriteEntriesOptions {
  /**
   * `always` (default) overwrites existing values. `if-absent` keeps every existing value. `if-older` keeps existing values that have the
   * same or a higher revision.
   */
  readonly when?: 'always' | 'if-absent' | 'if-older' | undefined;
}

export type EntryOutcome =
  | { readonly type: 'written' }
  /** The key has a value that `when` protects. */
  | { readonly type: 'kept' }
  /** `error.outcome` tells whether the write may have taken effect despite the error. */
  | { readonly type: 'failed'; readonly error: BraidError };

const WRITE_CONDITIONS = {
  misplaced: ['ifAbsent', 'ifRevision', 'ttl', 'ttlMs'],
  hint: 'conditions are set with the option when, and expiry with expireAtMs of each entry',
} as const;
const ENTRY = { ...WRITE_CONDITIONS, fields: ['key', 'value', 'expireAtMs', 'revision'] } as const;

const WRITTEN: EntryOutcome = Object.freeze({ type: 'written' });
const KEPT: EntryOutcome = Object.freeze({ type: 'kept' });

export class RegionData {
  readonly #core: ClientCore;
  readonly #limits: RegionDataLimits;

  constructor(core: ClientCore, limits: RegionDataLimits) {
    refuseStrayFields('the argument of regionData', limits, { fields: ['timeoutMs', 'signal'] });
    this.#core = core;
    this.#limits = limits;
  }

  /**
   * Opens a snapshot of the region that contains `range.start`, limited to `range`. If the region's leader moves or its store stops during
   * the read, the iteration throws a retryable UnavailableError. The entries read so far remain valid, and repeating the call reads the
   * whole part again from a later snapshot. Resuming after the last key instead would mix two snapshots.
   */
  async read(range: KeyRange, options: ReadRegionOptions = {}): Promise<RegionPart> {
    refuseStrayFields('the options of read', options, {
      fields: ['keysOnly', 'firstOnly'],
      misplaced: ['limit', 'reverse'],
      hint: 'use scan for a limit or for descending order',
    });
    const { signal, timeoutMs } = this.#limits;
    this.#core.requireOpen('reading a region', signal);
    // Thousands of watches may begin their initial scans together.
    const { stream, first, regionId } = await this.#core.watchStarts
      .run({
        queue: `scan ${this.#core.router.cache.locate(range.start)?.region.id} ${timeoutMs}`,
        timeoutMs,
        dueMs: Infinity,
        signal,
        run: (progressMs) =>
          this.#core.run(
            DATA_READ,
            { range, keysOnly: options.keysOnly ?? false, limit: options.firstOnly === true ? 1 : 0 },
            { ...this.#callLimits(), dueMs: progressMs + timeoutMs },
            (answer, { region }) => ({ ...answer, regionId: region.id }),
          ),
      })
      .catch(rethrowWithCaller);
    return {
      regionId,
      range: { start: first.startKey, end: first.endKey },
      nowMs: first.nowMs === 0 ? undefined : first.nowMs,
      revision: first.revision === '0' ? undefined : BigInt(first.revision),
      close: () => stream.close(),
      [Symbol.asyncIterator]: () => pagesOf(stream, first, { regionId, timeoutMs, signal, core: this.#core }),
    };
  }

  /** Yields one part for each region of a range, in key order. Each part must be read or closed before the next one is requested. */
  async *parts(range: KeyRange, options: ReadRegionOptions = {}): AsyncGenerator<RegionPart, void, undefined> {
    let start: Uint8Array | undefined = range.start;
    while (start !== undefined) {
      const part: RegionPart = await this.read({ start, end: range.end }, options);
      yield part;
      const { end } = part.range;
      start = end.length === 0 || compareEnds(end, range.end) >= 0 ? undefined : end;
    }
  }

  /**
   * Opens the ranges as of one timestamp, which makes their regions versioned until they are released.
   * @param earlier takes over the snapshot of a client that has left it or died
   * @throws TooOldError if the cluster no longer has the earlier snapshot
   */
  snapshot(ranges: readonly KeyRange[], earlier?: SnapshotTimestamps): Promise<RangesSnapshot> {
    return openRangesSnapshot(this.#core, ranges, () => this.#callLimits(), earlier);
  }

  /**
   * Writes entries with their expiry, grouped by region, and returns the outcome of each in input order. If a key occurs more than once,
   * its last entry wins and the others share that outcome.
   * @throws BatchError if an entry could not be written
   */
  async write(entries: readonly EntryToWrite[], options: WriteEntriesOptions = {}): Promise<readonly EntryOutcome[]> {
    this.#core.requireOpen('writing entries', this.#limits.signal);
    const when = options.when ?? 'always';
    if (!['always', 'if-absent', 'if-older'].includes(when)) {
      throw new InvalidArgumentError(`when must be 'always', 'if-absent' or 'if-older', got ${JSON.stringify(when)}`);
    }
    refuseStrayFields('the options of write', options, { ...WRITE_CONDITIONS, fields: ['when'] });
    for (const entry of entries) {
      refuseStrayFields('an entry', entry, ENTRY);
      const expireAtMs = entry.expireAtMs ?? 0;
      if (!Number.isSafeInteger(expireAtMs) || expireAtMs < 0) {
        throw new InvalidArgumentError(`expireAtMs must be a whole number of Unix milliseconds, got ${expireAtMs}`);
      }
    }
    const outcomes = new Array<EntryOutcome>(entries.length).fill(WRITTEN);
    const onKept = (kept: readonly Item<EntryToWrite>[]): void => settle(outcomes, kept, KEPT);
    const send = async (items: readonly Item<EntryToWrite>[]): Promise<void> => {
      if (when === 'always') {
        await this.#write(items.map(({ what }) => toWrite(what, undefined)));
      } else if (when === 'if-absent') {
        await this.#writeUnless(items, new Map(), () => true, onKept);
      } else {
        await this.#writeUnless(items, await this.#current(items), isUpToDate, onKept);
      }
    };
    await this.#inGroups(entries, send, (items, error) => settle(outcomes, items, failureOf(error)));
    return requireWritten(outcomes);
  }

  /** Deletes keys, grouped by region. After a failure, any of them may have been deleted. */
  async delete(keys: readonly Uint8Array[]): Promise<void> {
    this.#core.requireOpen('deleting entries', this.#limits.signal);
    const failures: unknown[] = [];
    await this.#inGroups(
      keys.map((key) => ({ key, value: undefined })),
      async (items) => void (await this.#write(items.map(({ what }) => what))),
      (_, error) => void failures.push(error),
    );
    if (failures.length > 0) {
      throw withCaller(failures[0]);
    }
  }

  #inGroups<T extends DataWrite>(
    writes: readonly T[],
    send: GroupRun<T>['send'],
    onError: GroupRun<T>['onError'],
  ): Promise<void> {
    const callLimits = (): CallLimits => this.#callLimits();
    const run: GroupRun<T> = {
      core: this.#core,
      // Each request gets its own deadline, regardless of the number of requests.
      get limits(): CallLimits {
        return callLimits();
      },
      fit: fitNonAtomic,
      send,
      onError,
    };
    return runGroups(
      run,
      itemsOf(writes, ({ key }) => key),
    );
  }

  /**
   * Writes the items that `isProtected` does not exclude. Each request is atomic and returns the previous entries of its keys. Items are
   * therefore sent on the condition that their keys still match the known entries. If a condition fails, the response updates the known
   * entries, protected items are dropped, and the rest are sent again until no other write intervenes.
   */
  async #writeUnless(
    items: readonly Item<EntryToWrite>[],
    known: ReadonlyMap<string, StoredEntry>,
    isProtected: (item: Item<EntryToWrite>, current: StoredEntry) => boolean,
    onKept: (items: readonly Item<EntryToWrite>[]) => void,
  ): Promise<void> {
    let current = known;
    let rest = items;
    for (;;) {
      const isKept = (item: Item<EntryToWrite>): boolean => {
        const found = current.get(toLatin1(item.key));
        return found !== undefined && isProtected(item, found);
      };
      onKept(rest.filter(isKept));
      rest = rest.filter((item) => !isKept(item));
      if (rest.length === 0) {
        return;
      }
      const ops = rest.map(({ key, what }) => toWrite(what, stillHolds(current.get(toLatin1(key)))));
      const { written, previous } = await this.#write(ops);
      if (written) {
        return;
      }
      current = new Map(previous.flatMap((entry) => (entry === undefined ? [] : [[toLatin1(entry.key), entry]])));
    }
  }

  async #current(items: readonly Item<EntryToWrite>[]): Promise<ReadonlyMap<string, StoredEntry>> {
    const keys = items.map(({ key }) => key);
    return this.#core.run(
      DATA_GET,
      { keys },
      this.#callLimits(),
      (answer) => new Map(answer.entries.map((entry) => [toLatin1(entry.key), entry])),
    );
  }

  #write(ops: readonly DataWrite[]): Promise<Written> {
    return this.#core.run(DATA_WRITE, ops, this.#callLimits(), (answer) => answer);
  }

  #callLimits(): CallLimits {
    const { timeoutMs, signal } = this.#limits;
    return { dueMs: this.#core.env.clock.monoMs() + timeoutMs, timeoutMs, signal, read: 'leader', isStep: true };
  }
}

/** Returns whether the stored entry is at least as new as the one to write. */
const isUpToDate = ({ what }: Item<EntryToWrite>, current: StoredEntry): boolean =>
  (current.revision ?? 0n) >= (what.revision ?? 0n);

const toWrite = ({ key, value, expireAtMs }: EntryToWrite, condition: WriteCondition | undefined): DataWrite => ({
  key,
  value,
  expireAtMs,
  condition,
});

interface PageContext extends RegionDataLimits {
  readonly regionId: RegionId;
  readonly core: ClientCore;
}

async function* pagesOf(
  stream: EntryStream,
  first: ScanPage,
  { regionId, timeoutMs, signal, core }: PageContext,
): AsyncGenerator<readonly StoredEntry[], void, undefined> {
  const interrupted = (cause: unknown): UnavailableError =>
    new UnavailableError(`region ${regionId} could not be read completely: ${briefOf(cause)}`, {
      cause,
      hint: 'read the region again from its start',
      details: { regionId },
    });
  try {
    for (let page: ScanPage | undefined = first; page !== undefined;) {
      if (page.regionError !== undefined || page.error !== '') {
        throw interrupted(page.regionError?.message ?? page.error);
      }
      if (page.entries.length > 0) {
        yield page.entries.map((entry) => storedEntryOf(entry));
      }
      core.requireOpen('reading a region', signal);
      page = await stream.next(timeoutMs).catch((cause: unknown) => {
        throw interrupted(cause);
      });
    }
  } finally {
    stream.close();
  }
}
