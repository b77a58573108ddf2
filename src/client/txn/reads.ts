/** Reads at a timestamp. A read that meets a lock waits at the store, which resolves the lock if its owner is gone. */
import { compareBytes, copyBytes, equalBytes, keyAfter } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { EntriesAt, EntryAt, GetAt, ScanAt, TxnResponse, ValueAt } from '../../codec/txn-request.ts';
import { NO_REVISION, revisionBits } from '../../meta/revision.ts';
import type { KeyError } from '../../meta/txn.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { SCAN_PAGE_BYTES_TARGET, SCAN_PAGE_DEFAULT } from '../core/defaults.ts';
import { DeadlineExceededError, EntryTooLargeError } from '../core/errors.ts';
import type { StoredEntry } from '../kv/records.ts';
import { ABOVE_ALL_KEYS } from '../kv/scan.ts';
import { partAfter, type SendOptions, TxnCalls } from './calls.ts';
import { errorOf } from './failures.ts';
import { READ_LOCK_WAIT_MS } from './limits.ts';
import { countAtStore, type CountStep, tallyOf } from '../kv/count.ts';
import type { VersionReader } from '../../meta/versioning.ts';
import type { RangeReader } from './range-reads.ts';
import { type Span, widened } from './one-region-calls.ts';

export interface PageRequest {
  readonly range: KeyRange;
  readonly limit: number;
  readonly reverse: boolean;
  readonly keysOnly: boolean;
}

/** A page may be empty although the range continues. */
export interface Page {
  readonly entries: readonly StoredEntry[];
  /** The part of the range that has not been read, or undefined at the end. */
  readonly rest: KeyRange | undefined;
}

/** The store's answer needs this long to arrive before the deadline, so that the error can name the lock. */
const ANSWER_MARGIN_MS = 50;

export class ReadsAt {
  readonly #core: ClientCore;
  readonly #calls: TxnCalls;
  readonly ts: bigint;
  readonly #isTransaction: boolean;
  /** The keys that a transaction has asked for. */
  #span: Span | undefined;

  constructor(core: ClientCore, ts: bigint, isTransaction = false) {
    this.#isTransaction = isTransaction;
    this.#core = core;
    this.#calls = new TxnCalls(core);
    this.ts = ts;
  }

  /** Returns the entries in the order of `keys`, which may repeat. `isOptional` is described at {@link GetAt}. */
  async get(keys: readonly Uint8Array[], limits: CallLimits, isOptional?: true): Promise<(StoredEntry | undefined)[]> {
    this.#span = this.#isTransaction ? keys.reduce(widened, this.#span) : undefined;
    const [only] = keys;
    if (only !== undefined && keys.length === 1) {
      const found = (await this.#getInRegion(keys, limits, isOptional))[0]?.found;
      return [found && stored(only, found)];
    }
    const results = new Array<StoredEntry | undefined>(keys.length).fill(undefined);
    const keyAt = (position: number): Uint8Array => keys[position] as Uint8Array;
    const positions = keys.map((_, i) => i).sort((a, b) => compareBytes(keyAt(a), keyAt(b)));
    const send = async (group: readonly number[]): Promise<void> => {
      const distinct = group.map(keyAt).filter((key, i, all) => i === 0 || !equalBytes(key, all[i - 1] as Uint8Array));
      const entries = await this.#getInRegion(distinct, limits, isOptional);
      let at = 0;
      for (const position of group) {
        const key = keyAt(position);
        while (at < entries.length && compareBytes((entries[at] as EntryAt).key, key) < 0) {
          at++;
        }
        const entry = entries[at];
        if (entry?.found !== undefined && equalBytes(entry.key, key)) {
          results[position] = stored(key, entry.found);
        }
      }
    };
    await this.#calls.inGroups(positions, { keyOf: keyAt, send }, limits);
    return results;
  }

  /** Returns a key of the transaction that is outside of these sorted keys. */
  #otherKey(keys: readonly Uint8Array[]): Uint8Array | undefined {
    const span = this.#span;
    if (span !== undefined && compareBytes(span.first, keys[0] as Uint8Array) < 0) {
      return span.first;
    }
    return span !== undefined && compareBytes(span.last, keys.at(-1) as Uint8Array) > 0 ? span.last : undefined;
  }

  async #getInRegion(keys: readonly Uint8Array[], limits: CallLimits, isOptional?: true): Promise<readonly EntryAt[]> {
    const request: GetAt = { type: 'get', ts: this.ts, keys, ...(isOptional && { isOptional }) };
    const otherKey = this.#otherKey(keys);
    try {
      for (;;) {
        const response = await this.#calls.send(request, limits, this.#waiting(limits, otherKey));
        const obstacle = this.#obstacleIn(response);
        if (obstacle === undefined) {
          return (response as EntriesAt).entries;
        }
        this.#requireWorthWaiting(obstacle, limits);
      }
    } catch (error) {
      if (!(error instanceof EntryTooLargeError) || keys.length === 1) {
        throw error;
      }
      // This many values do not fit into one response.
      const half = keys.length >>> 1;
      return [
        ...(await this.#getInRegion(keys.slice(0, half), limits, isOptional)),
        ...(await this.#getInRegion(keys.slice(half), limits, isOptional)),
      ];
    }
  }

  /** Reads the first entries of a range that are in one region. */
  async page({ range, limit, reverse, keysOnly }: PageRequest, limits: CallLimits, isOptional?: true): Promise<Page> {
    const bounded = reverse && range.end.length === 0 ? { start: range.start, end: ABOVE_ALL_KEYS } : range;
    const request: ScanAt = {
      type: 'scan',
      ts: this.ts,
      range: bounded,
      reverse,
      limit,
      keysOnly,
      maxBytes: SCAN_PAGE_BYTES_TARGET,
      ...(isOptional && { isOptional }),
    };
    for (;;) {
      const { response, region } = await this.#calls.sendToRegion(request, limits, this.#waiting(limits));
      const entries: StoredEntry[] = [];
      for (const { key, found } of response.type === 'entries' ? response.entries : []) {
        if (found === undefined) {
          break;
        }
        entries.push(stored(copyBytes(key), found));
      }
      const obstacle = this.#obstacleIn(response);
      const last = entries.at(-1);
      if (obstacle === undefined) {
        const { rest } = response as EntriesAt;
        if (rest === undefined) {
          return { entries, rest: (reverse ? partBefore : partAfter)(range, region) };
        }
        return {
          entries,
          rest: reverse
            ? { start: range.start, end: copyBytes(rest.end) }
            : { start: copyBytes(rest.start), end: range.end },
        };
      }
      if (last !== undefined) {
        // The caller may never need the locked key.
        return {
          entries,
          rest: reverse
            ? { start: range.start, end: copyBytes(last.key) }
            : { start: keyAfter(last.key), end: range.end },
        };
      }
      this.#requireWorthWaiting(obstacle, limits);
    }
  }

  /** Counts the first entries of a range. */
  async count(range: KeyRange, limits: CallLimits, isOptional?: true): Promise<CountStep> {
    const counted = await countAtStore(this.#core, range, this.ts, limits, isOptional);
    if (counted !== undefined) {
      return counted;
    }
    const { entries, rest } = await this.page(
      { range, limit: SCAN_PAGE_DEFAULT, reverse: false, keysOnly: false },
      limits,
      isOptional,
    );
    return { ...tallyOf(entries), rest };
  }

  rangeReader(limits: CallLimits): RangeReader {
    return { page: (request) => this.page(request, limits), count: (range) => this.count(range, limits) };
  }

  #obstacleIn(response: TxnResponse<GetAt | ScanAt>): KeyError | undefined {
    if (response.type === 'failed') {
      return response.errors[0];
    }
    return response.entries.find(({ error }) => error !== undefined)?.error;
  }

  #waiting({ dueMs }: CallLimits, otherKey?: Uint8Array): SendOptions {
    const leftMs = dueMs - this.#core.env.clock.monoMs() - ANSWER_MARGIN_MS;
    return { isStrict: true, lockWaitMs: Math.max(1, Math.min(READ_LOCK_WAIT_MS, leftMs)), otherKey };
  }

  #requireWorthWaiting(obstacle: KeyError, { dueMs, timeoutMs }: CallLimits): void {
    if (obstacle.type !== 'locked') {
      throw errorOf(obstacle);
    }
    if (this.#core.env.clock.monoMs() >= dueMs - ANSWER_MARGIN_MS) {
      const { key, primary } = obstacle.lock;
      throw new DeadlineExceededError(
        `${keyText(key)} was still locked by another transaction after ${Math.round(timeoutMs)} ms`,
        {
          hint: `that transaction is still committing, or the region of its primary key ${primary.length === 0 ? '' : `${keyText(primary)} `}is unavailable`,
        },
      );
    }
  }
}

/** Switches on every region of a range, so that it can be read at all later timestamps. */
export const switchOn = (
  core: ClientCore,
  range: KeyRange,
  limits: () => CallLimits,
  reader?: VersionReader,
): Promise<void> => new TxnCalls(core).toEachRegion(range, { type: 'versioning', enables: true, reader }, limits);

const stored = (key: Uint8Array, { value, expireAtMs, revision }: ValueAt): StoredEntry => ({
  key,
  value: copyBytes(value),
  expireAtMs: expireAtMs === 0 ? undefined : expireAtMs,
  revision: revision === NO_REVISION ? undefined : revisionBits(revision),
});

/** Returns the part of the requested range whose entries are all in the page. */
export function coveredBy({ rest }: Page, range: KeyRange, reverse: boolean): KeyRange {
  if (rest === undefined) {
    return range;
  }
  return reverse ? { start: rest.end, end: range.end } : { start: range.start, end: rest.start };
}

export const partBefore = (range: KeyRange, region: KeyRange): KeyRange | undefined =>
  compareBytes(region.start, range.start) <= 0 ? undefined : { start: range.start, end: region.start };
