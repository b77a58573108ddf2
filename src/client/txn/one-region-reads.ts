/**
 * The reads of an attempt that stays within one region (`one-region.ts`). They all show one state of it.
 *
 *   first read ─► the moment: a revision, and the id of the leader's memory of later writes
 *   later read ─┬─ what it shows is unchanged since the moment ─────────────────────► it belongs to the same state
 *               ├─ the memory says that the earlier reads are unchanged ────────────► the moment moves on
 *               └─ otherwise the earlier reads are repeated, and must be the same ──► the moment moves on, or the function runs again
 *
 * The keys, pages and counts that wait when a call is sent all travel with it.
 *
 * A plain region needs no timestamp for that. In a versioned region the reads take one, so that no function runs again there, but they
 * do not keep the region versioned.
 */
import { assert } from '../../base/assert.ts';
import { copyBytes, equalBytes, toLatin1 } from '../../base/bytes.ts';
import { type KeyRange, rangeCovers } from '../../base/key-range.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { MORE_PAGES_MAX, type TimestampReason, TRANSACTION_BYTES_MAX } from '../../meta/txn.ts';
import type {
  CountedPage,
  EarlierReads,
  TxnPage,
  TxnPageReply,
  TxnReadReply,
  TxnReadRequest,
} from '../../rpc/services/data.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { BATCH_KEYS_MAX } from '../core/defaults.ts';
import { EntryTooLargeError } from '../core/errors.ts';
import type { CachedRegion } from '../core/region-cache.ts';
import { RegroupSignal } from '../core/request-router.ts';
import { wireRange } from '../core/wire.ts';
import { type CountStep, countStepOf } from '../kv/count.ts';
import { storedEntryOf } from '../kv/entry-stream.ts';
import type { StoredEntry } from '../kv/records.ts';
import { TooEarlyError } from './failures.ts';
import { pageOf, quickTimestamp, READ_IN_REGION, type Span, widened } from './one-region-calls.ts';
import { type RangeReader, RangeReads } from './range-reads.ts';
import { type ReadSet, revisionOf } from './read-set.ts';
import { coveredBy, type Page, type PageRequest, ReadsAt } from './reads.ts';

/** A read is tried this many times, while its region changes between plain and versioned, or the earlier reads keep being overtaken. */
const TRIES_MAX = 6;
/** Reading so few keys again costs less than a second call would. */
const REREAD_KEYS = 4;
/** A transaction with more tables than this reads the other catalogs when it needs them. */
const HINTED_KEYS_MAX = 16;

/** A read of a range throws this if the attempt has left this path. */
export const LEFT: Error = new Error('the attempt needs timestamps');
/** The region has become versioned or plain, so the other kind of reading must be tried. */
const SWITCHED = new Error('the region has changed its kind');

export type Found = readonly (StoredEntry | undefined)[];

interface Wanted {
  readonly key: Uint8Array;
  readonly hasValue: boolean;
}

interface Seen extends Wanted {
  readonly entry: StoredEntry | undefined;
}

/** The timestamp at which everything that the attempt has read is valid, and the monotonic time at which it was requested. */
export interface Start {
  readonly reads: ReadsAt;
  readonly startedMs: number;
}

/** The reads show the state that this region had at this revision or later. */
interface Moment {
  readonly region: CachedRegion;
  readonly memory: number;
  readonly revision: bigint;
}

/** A page or a count that the function has asked for. */
interface RangeRead {
  readonly request: PageRequest;
  readonly counts: boolean;
  result?: Page | CountStep;
}

interface Answer {
  readonly reply: TxnReadReply;
  readonly moment: Moment;
}

const countOf = (range: KeyRange): RangeRead => ({
  request: { range, limit: 0, reverse: false, keysOnly: false },
  counts: true,
});

const pageToWire = ({ request, counts }: RangeRead): TxnPage => ({ ...request, ...wireRange(request.range), counts });

const isCut = ({ request }: RangeRead, { region }: CachedRegion): boolean =>
  request.reverse && !rangeCovers(region.range, request.range);

const resultOf = ({ request, counts }: RangeRead, reply: TxnPageReply, region: CachedRegion): Page | CountStep =>
  counts ? countStepOf(reply.counted as CountedPage, request.range, region) : pageOf(reply, request, region);

const earlierAt = (moment: Moment | undefined, ranges: readonly KeyRange[] = []): EarlierReads => ({
  memory: moment?.memory ?? 0,
  revision: String(moment?.revision ?? 0n),
  ts: '0',
  ranges: ranges.map(wireRange),
  keys: [],
  firstExpiryMs: 0,
});

const foundIn = ({ found }: TxnReadReply): (StoredEntry | undefined)[] =>
  found.map(({ entry }) => entry && storedEntryOf(entry));

export class RegionReads implements RangeReader {
  /** Why the attempt has left this path. */
  reason: TimestampReason | undefined;
  /** A read has found that this key has changed, and no state that fits the earlier reads. The function must run again. */
  changedKey: Uint8Array | undefined;
  /** It is set while the attempt reads a versioned region. */
  start: Start | undefined;
  span: Span | undefined;
  hasRead = false;
  /** How long the function has waited for these reads. */
  waitedMs = 0;
  readonly ranges: RangeReads = new RangeReads();
  readonly #core: ClientCore;
  readonly #limits: CallLimits;
  readonly #readSet: ReadSet;
  readonly #needOldValues: () => void;
  /** The keys that the function has asked for, by their text in Latin-1. */
  readonly #asked = new Map<string, Wanted>();
  /** Those of them that may not have been read yet. */
  #missing: Wanted[] = [];
  /** The reads of keys that have not ended. The keys of one that has failed stay missing, and must not fail a later page too. */
  #keyReads = 0;
  /** The pages and counts that have not been read yet, in the order in which they were asked for. */
  #missingRanges: RangeRead[] = [];
  /** One consistent state of the keys that have been read. It may also hold keys that were read ahead. */
  readonly #seen = new Map<string, Seen>();
  #keysAhead: readonly Uint8Array[];
  #bytes = 0;
  #moment: Moment | undefined;
  /** The last read. Reads run one after another, so that each fits all earlier ones. */
  #last: Promise<unknown> = Promise.resolve();

  /** @param keysAhead the first read includes these keys of an earlier attempt, so that the later ones cannot be interrupted */
  constructor(
    core: ClientCore,
    limits: CallLimits,
    readSet: ReadSet,
    needOldValues: () => void,
    keysAhead: readonly Uint8Array[],
  ) {
    this.#core = core;
    this.#limits = limits;
    this.#readSet = readSet;
    this.#needOldValues = needOldValues;
    this.#keysAhead = keysAhead.slice(0, BATCH_KEYS_MAX);
  }

  get keys(): Uint8Array[] {
    return Array.from(this.#asked.values(), ({ key }) => key);
  }

  readAhead(key: Uint8Array): void {
    const ahead = this.#keysAhead;
    if (ahead.length < HINTED_KEYS_MAX && !ahead.some((other) => equalBytes(other, key))) {
      this.#keysAhead = [...ahead, key];
    }
  }

  valueOf(key: Uint8Array): Uint8Array | undefined {
    const seen = this.#seen.get(toLatin1(key));
    return seen?.hasValue === true ? seen.entry?.value : undefined;
  }

  /** Returns Infinity for a key without a TTL, and undefined for one that was not read by itself. */
  expiryOf(key: Uint8Array): number | undefined {
    const seen = this.#seen.get(toLatin1(key));
    return seen && (seen.entry?.expireAtMs ?? Infinity);
  }

  /** Tells the store of a commit when the attempt has read. */
  earlier(ranges: readonly KeyRange[]): EarlierReads | undefined {
    const ts = this.start?.reads.ts;
    const isNeeded = ranges.length > 0 || (this.#moment?.memory ?? 0) !== 0;
    return isNeeded ? { ...earlierAt(this.#moment, ranges), ts: String(ts ?? 0n) } : undefined;
  }

  /** Resolves when no read is in flight. The first reason counts. */
  leave(reason: TimestampReason): Promise<unknown> {
    this.reason ??= reason;
    return this.#last;
  }

  /** @throws the error, unless the protocol with timestamps overcomes it */
  leaveAfter(error: unknown): void {
    if (error instanceof RegroupSignal) {
      this.reason ??= 'regions';
    } else if (error instanceof EntryTooLargeError) {
      this.reason ??= 'size';
    } else if (error !== SWITCHED && error !== LEFT) {
      throw error;
    }
  }

  /** Returns whether the attempt stays on this path with these further keys. */
  admits(keys: readonly Uint8Array[]): boolean {
    if (this.reason === undefined) {
      const span = keys.reduce(widened, this.span) as Span;
      this.span = span;
      this.reason = this.#core.router.cache.locate(span.first)?.contains(span.last) === false ? 'regions' : undefined;
    }
    return this.reason === undefined;
  }

  /**
   * Returns undefined, or no entries, if the attempt has left this path. The reads of one turn share a call.
   * @param note is called with the result before any later read begins
   * @throws TooEarlyError
   */
  read(keys: readonly Uint8Array[], hasValue: boolean, note: (found: Found) => void): Promise<Found> | undefined {
    if (!this.#admitsRead(keys)) {
      return undefined;
    }
    for (const key of keys) {
      const text = toLatin1(key);
      const before = this.#asked.get(text);
      if (before === undefined || (hasValue && !before.hasValue)) {
        const wanted = { key, hasValue };
        this.#asked.set(text, wanted);
        this.#missing.push(wanted);
      }
    }
    this.#keyReads++;
    const fetch = async (): Promise<Found> => {
      let at = 0;
      const lacksAny = (): boolean => {
        while (at < keys.length && !this.#lacks({ key: keys[at] as Uint8Array, hasValue })) {
          at++;
        }
        return at < keys.length;
      };
      while (lacksAny()) {
        if (!(await this.#try(() => this.#fetchNext()))) {
          return [];
        }
      }
      // The function owns the bytes that it gets, and may ask for a key again.
      const found = keys.map((key) => {
        const entry = this.#seen.get(toLatin1(key))?.entry;
        return entry && { ...entry, key, value: copyBytes(entry.value) };
      });
      note(found);
      return found;
    };
    return this.#inOrder(() => fetch().finally(() => this.#keyReads--));
  }

  /** Returns whether a scan may begin on this path. One with a limit may end before it leaves its first region. */
  admitsRange(range: KeyRange, mayEndEarly: boolean): boolean {
    const region = this.#core.router.cache.locate(range.start)?.region;
    if (!mayEndEarly && region !== undefined && !rangeCovers(region.range, range)) {
      this.reason ??= 'regions';
    }
    return this.reason === undefined;
  }

  /** @throws LEFT, TooEarlyError */
  page(request: PageRequest): Promise<Page> {
    return this.#readRange({ request, counts: false }) as Promise<Page>;
  }

  /** @throws LEFT, TooEarlyError */
  count(range: KeyRange): Promise<CountStep> {
    return this.#readRange(countOf(range)) as Promise<CountStep>;
  }

  /** Moves to the present state. @throws TooEarlyError if anything that was read is different there */
  async refresh(): Promise<void> {
    this.start = undefined;
    await this.#try(async () => this.start !== undefined || (await this.#reread([])));
  }

  /** Returns whether the ranges are the same at a timestamp. */
  async areRangesSameAt(reads: ReadsAt): Promise<boolean> {
    return (await this.ranges.findChange(reads.rangeReader(this.#limits), this.#readSet)) === undefined;
  }

  #admitsRead(keys: readonly Uint8Array[]): boolean {
    if (this.#bytes + this.ranges.bytes > TRANSACTION_BYTES_MAX) {
      this.reason ??= 'size';
    }
    const isAdmitted = this.admits(keys);
    this.hasRead ||= isAdmitted;
    return isAdmitted;
  }

  #inOrder<T>(read: () => Promise<T>): Promise<T> {
    const { clock } = this.#core.env;
    const askedMs = clock.monoMs();
    const done = (): void => void (this.waitedMs += clock.monoMs() - askedMs);
    const result = this.#last.then(read);
    this.#last = result.then(done, done);
    return result;
  }

  /** Repeats a step until it returns true. Returns false if the attempt has left this path. */
  async #try(step: () => Promise<boolean>): Promise<boolean> {
    const core = this.#core;
    for (let tries = 0; this.reason === undefined && tries < TRIES_MAX; tries++) {
      try {
        if (this.start === undefined && this.#cachedRegion?.isVersioned === true) {
          // If PD does not answer quickly, the region may have become plain meanwhile. Only its store's word makes the attempt wait.
          await this.#takeStart(() =>
            tries > 0 ? core.timestamps.take(this.#limits) : quickTimestamp(core, this.#limits),
          );
        }
        if (await step()) {
          return true;
        }
      } catch (error) {
        this.leaveAfter(error);
      }
    }
    this.reason ??= this.ranges.isEmpty ? 'changed' : 'range';
    return false;
  }

  get #cachedRegion(): CachedRegion | undefined {
    return this.#core.router.cache.locate((this.span as Span).first);
  }

  #lacks({ key, hasValue }: Wanted): boolean {
    const seen = this.#seen.get(toLatin1(key));
    return seen === undefined || (hasValue && !seen.hasValue && seen.entry !== undefined);
  }

  // ------------------------------------------------------------------------------------------------ in a versioned region

  /** The attempt gets the timestamp only if everything that it has read is the same there. */
  async #takeStart(take: () => Promise<bigint | undefined>): Promise<void> {
    const startedMs = this.#core.env.clock.monoMs();
    this.#needOldValues();
    const ts = await take();
    if (ts === undefined) {
      return;
    }
    const reads = new ReadsAt(this.#core, ts, true);
    const earlier = this.#earlier();
    const keys = earlier.map(({ key }) => key);
    const found = keys.length === 0 ? [] : await this.#optional(reads.get(keys, this.#limits, true));
    this.changedKey ??= await this.ranges.findChange(this.#readerAt(reads), this.#readSet);
    this.#advance(earlier, found, undefined);
    this.start = { reads, startedMs };
  }

  /** Turns the answer of a region that keeps no versions for the timestamp into {@link SWITCHED}. */
  #optional<T>(reading: Promise<T>): Promise<T> {
    return reading.catch((error: unknown) => {
      const region = this.#cachedRegion;
      if (!(error instanceof TooEarlyError)) {
        throw error;
      }
      this.start = undefined;
      if (region !== undefined) {
        region.isVersioned = false;
      }
      throw SWITCHED;
    });
  }

  #readerAt(reads: ReadsAt): RangeReader {
    return {
      page: (request) => this.#optional(reads.page(request, this.#limits, true)),
      count: (range) => this.#optional(reads.count(range, this.#limits, true)),
    };
  }

  /** Reads at one timestamp fit each other, so they leave together. A failure waits for the others, which may still end {@link start}. */
  async #fetchAt(reads: ReadsAt, wanted: readonly Wanted[], ranges: readonly RangeRead[]): Promise<void> {
    const keys = wanted.map(({ key }) => key);
    const reader = this.#readerAt(reads);
    const finding = keys.length === 0 ? [] : this.#optional(reads.get(keys, this.#limits, true));
    const reading = ranges.map(({ request, counts }) => (counts ? reader.count(request.range) : reader.page(request)));
    await Promise.allSettled([finding, ...reading]);
    const [found, results] = [await finding, await Promise.all(reading)];
    this.#add(wanted, found);
    ranges.forEach((read, i) => this.#addRange(read, results[i] as Page | CountStep));
  }

  // ------------------------------------------------------------------------------------------------ in a plain region

  /** @throws SWITCHED if the region is versioned */
  async #ask(fields: Partial<TxnReadRequest>, span: Span = this.span as Span): Promise<Answer> {
    const core = this.#core;
    const request = { keys: [], keysWithoutValues: [], morePages: [], ...fields };
    const [reply, region] = await core.run(READ_IN_REGION, { span, request }, this.#limits, (...answer) => answer);
    region.isVersioned = reply.obstacle === 'versioned';
    if (reply.obstacle !== '') {
      this.reason ??= region.isVersioned ? undefined : (reply.obstacle as TimestampReason);
      throw SWITCHED;
    }
    const revision = BigInt(reply.revision);
    region.revision = laterTs(region.revision, revision);
    return { reply, moment: { region, memory: reply.memory, revision } };
  }

  async #askRanges(first: RangeRead, others: readonly RangeRead[], earlier: EarlierReads | undefined): Promise<Answer> {
    const request = { page: pageToWire(first), morePages: others.map(pageToWire), earlier };
    const answer = await this.#ask(request, widened(this.span, first.request.range.start));
    if (isCut(first, answer.moment.region)) {
      throw new RegroupSignal(undefined);
    }
    return answer;
  }

  /** @param onAnswer is called with each answer before its result is returned */
  #plainReader(onAnswer: (answer: Answer) => void): RangeReader {
    const ask = async (read: RangeRead): Promise<Page | CountStep> => {
      const answer = await this.#askRanges(read, [], undefined);
      onAnswer(answer);
      return resultOf(read, answer.reply, answer.moment.region);
    };
    return {
      page: (request) => ask({ request, counts: false }) as Promise<Page>,
      count: (range) => ask(countOf(range)) as Promise<CountStep>,
    };
  }

  /** Returns whether a read with this answer may be used. If not, the earlier reads must be repeated first. */
  async #accepts({ reply, moment }: Answer): Promise<boolean> {
    const before = this.#moment;
    if (reply.fitsEarlier) {
      return true;
    }
    const earlier = this.#earlier();
    if (earlier.length > 0 || !this.ranges.isEmpty) {
      const expiries = earlier.map(({ entry }) => entry?.expireAtMs ?? Infinity);
      const question = this.#question(
        before,
        earlier,
        expiries.reduce((a, b) => Math.min(a, b), Infinity),
      );
      if (before?.memory !== moment.memory || !(await this.#ask({ earlier: question })).reply.earlierHolds) {
        return false;
      }
    }
    this.#advance(earlier, undefined, moment);
    return true;
  }

  #question(since: Moment | undefined, keys: readonly Seen[], firstExpiryMs: number): EarlierReads {
    const expiryMs = Math.min(firstExpiryMs, this.ranges.firstExpiryMs);
    return {
      ...earlierAt(since, this.ranges.ranges),
      keys: keys.map(({ key }) => key),
      firstExpiryMs: expiryMs === Infinity ? 0 : expiryMs,
    };
  }

  #readRange(read: RangeRead): Promise<Page | CountStep> {
    if (!this.#admitsRead([read.request.range.start])) {
      return Promise.reject(LEFT);
    }
    this.#missingRanges.push(read);
    return this.#inOrder(async () => {
      try {
        while (read.result === undefined) {
          if (!(await this.#try(() => this.#fetchNext()))) {
            throw LEFT;
          }
        }
        return read.result;
      } catch (error) {
        this.#missingRanges = this.#missingRanges.filter((other) => other !== read);
        throw error;
      }
    });
  }

  /** Reads the next keys that are missing, or else the next range. Further ranges are added if the store answers them too. */
  async #fetchNext(): Promise<boolean> {
    const batch = this.#missing.slice(0, this.#keyReads === 0 ? 0 : BATCH_KEYS_MAX);
    const ranges = this.#missingRanges.slice(0, MORE_PAGES_MAX);
    assert(batch.length + ranges.length > 0, 'something that was asked for is neither read nor missing');
    const missing = batch.filter((one) => this.#lacks(one));
    let isDone = true;
    if (this.start !== undefined) {
      await this.#fetchAt(this.start.reads, missing, ranges);
    } else if (missing.length > 0) {
      isDone = await this.#fetchKeys(missing, ranges);
    } else if (ranges.length > 0) {
      isDone = await this.#fetchRanges(ranges[0] as RangeRead, ranges.slice(1));
    }
    this.#missing = isDone ? this.#missing.slice(batch.length) : this.#missing;
    return isDone;
  }

  async #fetchRanges(first: RangeRead, others: readonly RangeRead[]): Promise<boolean> {
    const answer = await this.#askRanges(first, others, this.#moment && earlierAt(this.#moment));
    if (!(await this.#accepts(answer))) {
      await this.#reread([]);
      return false;
    }
    this.#addRange(first, resultOf(first, answer.reply, answer.moment.region));
    this.#addMorePages(others, answer);
    return true;
  }

  async #fetchKeys(missing: readonly Wanted[], ranges: readonly RangeRead[]): Promise<boolean> {
    const moment = this.#moment;
    const hasRanges = ranges.length > 0 || !this.ranges.isEmpty;
    if (moment !== undefined && moment.memory !== 0 && (this.#seen.size > REREAD_KEYS || hasRanges)) {
      const wanted = missing.toSorted((a, b) => Number(b.hasValue) - Number(a.hasValue));
      const keys = wanted.map(({ key }) => key);
      const keysWithoutValues = keys.splice(wanted.filter(({ hasValue }) => hasValue).length);
      const morePages = ranges.map(pageToWire);
      const answer = await this.#ask({ keys, keysWithoutValues, morePages, earlier: earlierAt(moment) });
      const found = foundIn(answer.reply);
      if (!answer.reply.fitsEarlier && this.#areOlder(found, answer)) {
        this.#add(wanted, found);
        return true;
      }
      if (await this.#accepts(answer)) {
        this.#add(wanted, found);
        this.#addMorePages(ranges, answer);
        return true;
      }
    }
    return this.#reread(missing, ranges);
  }

  /** A value that is not newer than the earlier reads belongs to their state, whatever has happened to their keys since. */
  #areOlder(found: Found, { moment: { region } }: Answer): boolean {
    const moment = this.#moment;
    return moment?.region === region && found.every((entry) => (entry?.revision ?? Infinity) <= moment.revision);
  }

  /** Reads keys together with everything that was read before. Returns false if a range has been written meanwhile. */
  async #reread(missing: readonly Wanted[], ranges: readonly RangeRead[] = []): Promise<boolean> {
    let since: Moment | undefined;
    if (!this.ranges.isEmpty) {
      const reader = this.#plainReader(({ moment }) => (since ??= moment));
      this.changedKey ??= await this.ranges.findChange(reader, this.#readSet);
      this.#requireUnchanged();
    }
    const cached = this.#cachedRegion;
    const ahead = this.#keysAhead.filter((key) => cached?.contains(key) === true && !this.#asked.has(toLatin1(key)));
    const withValues = [...missing.filter((one) => one.hasValue), ...ahead.map((key) => ({ key, hasValue: true }))];
    const wanted = [...withValues, ...missing.filter((one) => !one.hasValue)];
    // Only its value shows whether a key with a TTL was changed or merely renewed.
    const mayRenew = this.#readSet.expiring().length > 0;
    const isCompared = ({ hasValue, entry }: Seen): boolean => mayRenew && hasValue && entry?.expireAtMs !== undefined;
    const earlier = this.#earlier();
    const [compared, checked] = [earlier.filter(isCompared), earlier.filter((seen) => !isCompared(seen))];
    const keys = [...compared, ...wanted, ...checked].map(({ key }) => key);
    const keysWithoutValues = keys.splice(compared.length + withValues.length);
    const morePages = ranges.map(pageToWire);
    const request = { keys, keysWithoutValues, morePages, earlier: since && this.#question(since, [], Infinity) };
    const answer = await this.#ask(request, ahead.reduce(widened, this.span));
    const present = foundIn(answer.reply);
    const found = present.splice(compared.length, wanted.length);
    if (missing.length === 0 || answer.reply.morePages.length > 0 || !this.#areOlder(found, answer)) {
      if (since !== undefined && !answer.reply.earlierHolds) {
        return false;
      }
      this.#advance([...compared, ...checked], present, answer.moment);
    }
    this.#keysAhead = [];
    this.#add(wanted, found);
    this.#addMorePages(ranges, answer);
    return true;
  }

  // ------------------------------------------------------------------------------------------------ the state

  /** Returns the keys that have been read for the function. */
  #earlier(): Seen[] {
    return [...this.#seen].flatMap(([text, seen]) => (this.#asked.has(text) ? [seen] : []));
  }

  #requireUnchanged(): void {
    if (this.changedKey !== undefined) {
      throw new TooEarlyError();
    }
  }

  /**
   * Moves to a later state, in which the keys that were read ahead may have other values.
   * @param present the entries of the earlier keys in that state, unless they are known to be the same
   */
  #advance(earlier: readonly Seen[], present: Found | undefined, moment: Moment | undefined): void {
    const isSame = ({ entry }: Seen, i: number): boolean =>
      present === undefined || revisionOf(entry) === revisionOf(present[i]);
    this.changedKey ??= earlier.find(
      (seen, i) => !isSame(seen, i) && !this.#readSet.acceptRenewal(seen.key, present?.[i]),
    )?.key;
    this.#requireUnchanged();
    this.#moment = moment;
    this.#seen.clear();
    // The function may still ask for the details of a renewed key, and they must fit the later state.
    earlier.forEach((seen, i) =>
      this.#seen.set(toLatin1(seen.key), isSame(seen, i) ? seen : { ...seen, entry: present?.[i] }),
    );
  }

  #addMorePages(asked: readonly RangeRead[], { reply, moment: { region } }: Answer): void {
    reply.morePages.forEach((page, i) => {
      const read = asked[i] as RangeRead;
      if (!isCut(read, region)) {
        this.#addRange(read, resultOf(read, page, region));
      }
    });
  }

  #addRange(read: RangeRead, result: Page | CountStep): void {
    const { range, reverse } = read.request;
    read.result = result;
    this.#missingRanges = this.#missingRanges.filter((other) => other !== read);
    if ('entries' in result) {
      this.ranges.addPage(coveredBy(result, range, reverse), result.entries, read.request);
    } else {
      this.ranges.addCount({ start: range.start, end: result.rest?.start ?? range.end }, result);
    }
  }

  #add(wanted: readonly Wanted[], found: Found): void {
    wanted.forEach(({ key, hasValue }, i) => {
      const text = toLatin1(key);
      if (hasValue || this.#seen.get(text)?.hasValue !== true) {
        this.#seen.set(text, { key, hasValue, entry: found[i] });
        this.#bytes += key.length + (found[i]?.value.length ?? 0);
      }
    });
  }
}
