/**
 * Entries as they are stored, with expiry and revision, for tools that copy them from one cluster to another: whole
 * regions out, each as of one moment, and batches in, if wanted only where nothing newer is. Keys are raw.
 */
import type { RegionId } from '../../base/ids.ts';
import { type KeyRange, compareEnds } from '../../base/key-range.ts';
import { type Item, itemsOf, runGroups } from './batch.ts';
import type { CallLimits } from '../core/call.ts';
import { stillHolds } from './compare.ts';
import { DATA_GET, DATA_READ, DATA_WRITE } from './data-calls.ts';
import type { DataWrite, StoredEntry, WriteCondition } from './records.ts';
import type { ClientCore } from '../core/client-core.ts';
import { BATCH_KEYS_MAX, BATCH_WRITE_BYTES_TARGET } from '../core/defaults.ts';
import { type EntryStream, type ScanPage, storedEntryOf } from './entry-stream.ts';
import { BraidError, InvalidArgumentError, ServerRefusedError, UnavailableError, briefOf } from '../core/errors.ts';
import { refuseStrayFields } from '../core/stray-fields.ts';

export interface RegionDataLimits {
  /** For each request, and for each page of a region that is waited for. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

export interface ReadRegionOptions {
  /** Values stay empty. */
  readonly keysOnly?: boolean;
}

/** The entries of one region, or of a part of it, as of one moment. */
export interface RegionPart extends AsyncIterable<readonly StoredEntry[]> {
  readonly regionId: RegionId;
  /** Begins where the asked range begins and ends where it or the region ends; go on there. */
  readonly range: KeyRange;
  /** Cluster time of that moment, Unix milliseconds; undefined if the store does not know it: nothing has expired then. */
  readonly nowMs: number | undefined;
  /**
   * The newest revision that the region had given at that moment; whatever changes later gets a higher one. Undefined
   * if there was none yet, or the store does not say.
   */
  readonly revision: bigint | undefined;
  /** For a part that is not read to its end: lets the store forget it. Leaving the loop does the same. */
  close(): void;
}

export interface EntryToWrite {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Unix milliseconds of cluster time; undefined = never. */
  readonly expireAtMs?: number | undefined;
  /** What `if-older` compares; undefined is older than every revision. */
  readonly revision?: bigint | undefined;
}

export interface WriteEntriesOptions {
  /**
   * `always` (default) overwrites, `if-absent` keeps every value that is there, `if-older` keeps those with the same or a
   * higher revision.
   */
  readonly when?: 'always' | 'if-absent' | 'if-older';
}

export type EntryOutcome =
  | { readonly type: 'written' }
  /** The key has a value that `when` protects. */
  | { readonly type: 'kept' }
  /** `error.outcome` tells whether the write may have taken effect all the same. */
  | { readonly type: 'failed'; readonly error: BraidError };

const WRITE_CONDITIONS = {
  misplaced: ['ifAbsent', 'ifRevision', 'ttl', 'ttlMs'],
  hint: 'conditions are set with the option when, and expiry with expireAtMs of each entry',
} as const;
const ENTRY = { ...WRITE_CONDITIONS, fields: ['key', 'value', 'expireAtMs', 'revision'] } as const;

const WRITTEN: EntryOutcome = Object.freeze({ type: 'written' });
const KEPT: EntryOutcome = Object.freeze({ type: 'kept' });

interface BatchOutcome {
  readonly written: boolean;
  /** What the keys held before. */
  readonly previous: readonly (StoredEntry | undefined)[];
}

export class RegionData {
  readonly #core: ClientCore;
  readonly #limits: RegionDataLimits;

  constructor(core: ClientCore, limits: RegionDataLimits) {
    refuseStrayFields('the argument of regionData', limits, { fields: ['timeoutMs', 'signal'] });
    this.#core = core;
    this.#limits = limits;
  }

  /**
   * Opens the region that holds `range.start`, cut to `range`. When the region's leader moves or its store stops while
   * the part is read, the loop throws a retryable UnavailableError: what was read stays true, and the same call reads it
   * all again as of a later moment; starting behind the last key instead would join two moments.
   * @throws UnsupportedError if the store belongs to an older release
   */
  async read(range: KeyRange, options: ReadRegionOptions = {}): Promise<RegionPart> {
    refuseStrayFields('the options of read', options, {
      fields: ['keysOnly'],
      misplaced: ['limit', 'reverse'],
      hint: 'use scan for a limit or for descending order',
    });
    const { signal, timeoutMs } = this.#limits;
    this.#core.requireOpen('reading a region', signal);
    const { stream, first, regionId } = await this.#core.run(
      DATA_READ,
      { range, keysOnly: options.keysOnly ?? false },
      this.#callLimits(),
      (answer, { region }) => ({ ...answer, regionId: region.id }),
    );
    return {
      regionId,
      range: { start: first.startKey, end: first.endKey },
      nowMs: first.nowMs === 0 ? undefined : first.nowMs,
      revision: first.revision === '0' ? undefined : BigInt(first.revision),
      close: () => stream.close(),
      [Symbol.asyncIterator]: () => pagesOf(stream, first, { regionId, timeoutMs, signal, core: this.#core }),
    };
  }

  /** Every region of a range in key order, one after the other; a part must be read or closed before the next one. */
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
   * Writes entries with their expiry, grouped by region, and says of each what became of it, in their order. When a key
   * occurs more than once, its last entry counts and the others share its outcome.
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
    }
    const outcomes = new Array<EntryOutcome>(entries.length).fill(WRITTEN);
    const settle = (items: readonly Item<EntryToWrite>[], outcome: EntryOutcome): void => {
      for (const position of items.flatMap(({ at }) => at)) {
        outcomes[position] = outcome;
      }
    };
    const callLimits = (): CallLimits => this.#callLimits();
    await runGroups(
      {
        core: this.#core,
        // The deadline is one of each request, however many there are.
        get limits(): CallLimits {
          return callLimits();
        },
        fit,
        send: async (items) => {
          switch (when) {
            case 'always':
              await this.#write(items.map(({ what }) => toWrite(what, undefined)));
              break;
            case 'if-absent':
              await this.#writeUnless(
                items,
                new Map(),
                () => true,
                (kept) => settle(kept, KEPT),
              );
              break;
            case 'if-older':
              await this.#writeUnless(
                items,
                await this.#current(items),
                ({ what }, current) => (current.revision ?? 0n) >= (what.revision ?? 0n),
                (kept) => settle(kept, KEPT),
              );
          }
        },
        onError: (items, error) =>
          settle(items, {
            type: 'failed',
            error:
              error instanceof BraidError
                ? error
                : new BraidError('Internal', briefOf(error), { cause: error, outcome: 'unknown' }),
          }),
      },
      itemsOf(entries, ({ key }) => key),
    );
    return outcomes;
  }

  /**
   * Each request writes all or nothing and tells what its keys held. So items are sent on the condition that their keys
   * still hold what is known; after a refusal that knowledge is fresh, those that `isProtected` names are dropped, and
   * the rest is sent again until nobody else wrote in between.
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
        const found = current.get(idOf(item.key));
        return found !== undefined && isProtected(item, found);
      };
      onKept(rest.filter(isKept));
      rest = rest.filter((item) => !isKept(item));
      if (rest.length === 0) {
        return;
      }
      const ops = rest.map(({ key, what }) => toWrite(what, stillHolds(current.get(idOf(key)))));
      let answer: BatchOutcome;
      try {
        answer = await this.#write(ops);
      } catch (error) {
        if (!(error instanceof ServerRefusedError) || rest.length === 1) {
          throw error;
        }
        // Until every process of the cluster has this release, a request takes one condition.
        for (const item of rest) {
          await this.#writeUnless([item], current, isProtected, onKept);
        }
        return;
      }
      const { written, previous } = answer;
      if (written) {
        return;
      }
      current = new Map(previous.flatMap((entry) => (entry === undefined ? [] : [[idOf(entry.key), entry]])));
    }
  }

  async #current(items: readonly Item<EntryToWrite>[]): Promise<ReadonlyMap<string, StoredEntry>> {
    const keys = items.map(({ key }) => key);
    return this.#core.run(
      DATA_GET,
      { keys },
      this.#callLimits(),
      (answer) => new Map(answer.entries.map((entry) => [idOf(entry.key), entry])),
    );
  }

  #write(ops: readonly DataWrite[]): Promise<BatchOutcome> {
    return this.#core.run(DATA_WRITE, ops, this.#callLimits(), (answer) => answer);
  }

  #callLimits(): CallLimits {
    const { timeoutMs, signal } = this.#limits;
    return { dueMs: this.#core.env.clock.monoMs() + timeoutMs, timeoutMs, signal, read: 'leader' };
  }
}

const idOf = (key: Uint8Array): string => Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1');

const toWrite = ({ key, value, expireAtMs }: EntryToWrite, condition: WriteCondition | undefined): DataWrite => ({
  key,
  value,
  expireAtMs,
  condition,
});

function fit(items: readonly Item<EntryToWrite>[]): number {
  let bytes = 0;
  let count = 0;
  for (const { what } of items) {
    bytes += what.key.length + what.value.length;
    if (count > 0 && (count >= BATCH_KEYS_MAX || bytes > BATCH_WRITE_BYTES_TARGET)) {
      break;
    }
    count++;
  }
  return count;
}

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
    for (let page: ScanPage | undefined = first; page !== undefined; ) {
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
