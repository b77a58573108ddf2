/**
 * Runs an attempt without the protocol of `commit.ts`, for as long as it uses a few keys of one region.
 *
 *   read, which also checks the earlier reads ─► … ─► one write that checks the revision or the absence of every key that was read
 *
 * A plain region needs no timestamp for that. In a versioned region the reads take one, so that no function runs again there, but
 * neither they nor the commit keep the region versioned. Anything else makes the attempt leave this path with a reason, and it
 * continues with timestamps from what it has read.
 */
import { copyBytes, toLatin1 } from '../../base/bytes.ts';
import type { Mutation } from '../../codec/txn-command.ts';
import type { Check } from '../../rpc/services/data.ts';
import { laterTs } from '../../meta/timestamp.ts';
import type { TimestampReason } from '../../meta/txn.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { EntryTooLargeError } from '../core/errors.ts';
import type { CachedRegion } from '../core/region-cache.ts';
import { RegroupSignal } from '../core/request-router.ts';
import { conditionToWire } from '../kv/data-calls.ts';
import { storedEntryOf } from '../kv/entry-stream.ts';
import type { StoredEntry } from '../kv/records.ts';
import type { CommitOutcome } from './commit.ts';
import { isUnknown, TooEarlyError, withOutcome } from './failures.ts';
import { ONE_PHASE_BYTES_MAX, ONE_REGION_KEYS_MAX } from './limits.ts';
import { COMMIT_IN_REGION, quickTimestamp, READ_IN_REGION, type Span, widened } from './one-region-calls.ts';
import { type ExpiringRead, type ReadSet, revisionOf } from './read-set.ts';
import { ReadsAt } from './reads.ts';

/** A read tries the two kinds of reading this many times, while its region changes between plain and versioned. */
const TRIES_MAX = 4;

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

const bytesOf = ({ key, entry }: Seen): number => key.length + (entry?.value.length ?? 0);

export class OneRegion {
  /** Why the attempt has left this path. */
  reason: TimestampReason | undefined;
  /** A read has found that this key has changed, and no state that fits the earlier reads. The function must run again. */
  changedKey: Uint8Array | undefined;
  /** It is set while the attempt reads a versioned region. */
  start: Start | undefined;
  readonly #core: ClientCore;
  readonly #limits: CallLimits;
  readonly #readSet: ReadSet;
  readonly #needOldValues: () => void;
  /** The keys that the function has asked for, by their text in Latin-1. */
  readonly #asked = new Map<string, Wanted>();
  /** One consistent state of those keys that have been read. It may also hold keys that were read ahead. */
  readonly #seen = new Map<string, Seen>();
  #keysAhead: readonly Uint8Array[];
  #span: Span | undefined;
  #bytes = 0;
  /** That state is the one that this region had at this revision or later. */
  #moment: { readonly region: CachedRegion; readonly revision: bigint } | undefined;
  /** The last read. Reads run one after another, so that each checks all earlier ones. */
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
    this.#keysAhead = keysAhead;
  }

  get keys(): Uint8Array[] {
    return Array.from(this.#asked.values(), ({ key }) => key);
  }

  get hasRead(): boolean {
    return this.#asked.size > 0;
  }

  /** Resolves when no read is in flight. The first reason counts. */
  leave(reason: TimestampReason): Promise<unknown> {
    this.reason ??= reason;
    return this.#last;
  }

  /**
   * Returns undefined, or no entries, if the attempt has left this path. The reads of one turn share a call.
   * @param note is called with the result before any later read begins
   * @throws TooEarlyError
   */
  read(keys: readonly Uint8Array[], hasValue: boolean, note: (found: Found) => void): Promise<Found> | undefined {
    const isNew = (key: Uint8Array): boolean => !this.#asked.has(toLatin1(key));
    if (this.reason !== undefined || !this.#admits(keys, this.#asked.size + keys.filter(isNew).length)) {
      return undefined;
    }
    for (const key of keys) {
      const text = toLatin1(key);
      this.#asked.set(text, { key, hasValue: hasValue || this.#asked.get(text)?.hasValue === true });
    }
    const read = async (): Promise<Found> => {
      for (let tries = 0; this.reason === undefined && keys.some((key) => this.#lacks({ key, hasValue })); tries++) {
        await (tries < TRIES_MAX ? this.#fetch() : void this.leave('changed'));
      }
      if (keys.some((key) => this.#lacks({ key, hasValue }))) {
        return [];
      }
      // The function owns the bytes that it gets, and may ask for a key again.
      const found = keys.map((key) => {
        const entry = this.#seen.get(toLatin1(key))?.entry;
        return entry && { ...entry, key, value: copyBytes(entry.value) };
      });
      note(found);
      return found;
    };
    const result = this.#last.then(read);
    this.#last = result.catch(() => {});
    return result;
  }

  /** Returns whether the attempt stays on this path with these further keys. */
  #admits(keys: readonly Uint8Array[], keyCount: number, bytes: number = this.#bytes): boolean {
    if (keyCount > ONE_REGION_KEYS_MAX || bytes > ONE_PHASE_BYTES_MAX) {
      this.reason ??= 'size';
    }
    if (this.reason === undefined) {
      const span = keys.reduce(widened, this.#span) as Span;
      this.#span = span;
      this.reason = this.#core.router.cache.locate(span.first)?.contains(span.last) === false ? 'regions' : undefined;
    }
    return this.reason === undefined;
  }

  #lacks({ key, hasValue }: Wanted): boolean {
    const seen = this.#seen.get(toLatin1(key));
    return seen === undefined || (hasValue && !seen.hasValue && seen.entry !== undefined);
  }

  /** Reads all keys that are missing, or learns why it cannot. */
  async #fetch(): Promise<void> {
    const core = this.#core;
    const region = core.router.cache.locate((this.#span as Span).first);
    const wanted = [...this.#asked.values()].filter((one) => this.#lacks(one));
    try {
      if (this.start === undefined && region?.isVersioned === true) {
        await this.#takeStart(() => quickTimestamp(core, this.#limits));
      }
      await (this.start === undefined ? this.#fetchPlain(wanted, region) : this.#fetchAt(this.start, wanted, region));
    } catch (error) {
      this.#leaveAfter(error);
    }
  }

  /** @throws the error, unless the protocol with timestamps overcomes it */
  #leaveAfter(error: unknown): void {
    if (error instanceof RegroupSignal) {
      this.reason ??= 'regions';
    } else if (error instanceof EntryTooLargeError) {
      this.reason ??= 'size';
    } else {
      throw error;
    }
  }

  /** The attempt gets the timestamp only if everything that it has read is the same there. */
  async #takeStart(take: () => Promise<bigint | undefined>): Promise<void> {
    const startedMs = this.#core.env.clock.monoMs();
    this.#needOldValues();
    const ts = await take();
    const start = ts === undefined ? undefined : { reads: new ReadsAt(this.#core, ts, true), startedMs };
    const earlier = this.#earlier();
    const found = start && earlier.length > 0 ? await this.#getAt(start, earlier) : [];
    if (start !== undefined && found !== undefined) {
      this.#advance(earlier, found);
      this.#moment = undefined;
      this.start = start;
    }
  }

  /** Returns undefined if the region keeps no versions for the timestamp. */
  #getAt({ reads }: Start, wanted: readonly Wanted[]): Promise<Found | undefined> {
    const keys = wanted.map(({ key }) => key);
    return reads.get(keys, this.#limits, true).catch((error: unknown) => {
      if (!(error instanceof TooEarlyError)) {
        throw error;
      }
      return undefined;
    });
  }

  async #fetchAt(start: Start, wanted: readonly Wanted[], region: CachedRegion | undefined): Promise<void> {
    const found = await this.#getAt(start, wanted);
    if (found === undefined) {
      this.start = undefined;
      if (region !== undefined) {
        region.isVersioned = false;
      }
    } else {
      this.#add(wanted, found);
    }
  }

  async #fetchPlain(missing: readonly Wanted[], cached: CachedRegion | undefined): Promise<void> {
    const core = this.#core;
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
    const args = { span: ahead.reduce(widened, this.#span) as Span, keys, keysWithoutValues };
    const [reply, region] = await core.run(READ_IN_REGION, args, this.#limits, (...answer) => answer);
    region.isVersioned = reply.obstacle === 'versioned';
    if (region.isVersioned) {
      return this.#takeStart(() => core.timestamps.take(this.#limits));
    }
    if (reply.obstacle !== '') {
      this.reason ??= reply.obstacle as TimestampReason;
      return;
    }
    const present = reply.found.map(({ entry }) => entry && storedEntryOf(entry));
    const found = present.splice(compared.length, wanted.length);
    const revision = BigInt(reply.revision);
    const moment = this.#moment;
    // A value that is not newer than the earlier reads belongs to their state, whatever has happened to their keys since.
    if (moment?.region !== region || !found.every((entry) => (entry?.revision ?? Infinity) <= moment.revision)) {
      this.#advance([...compared, ...checked], present);
      this.#moment = { region, revision };
    }
    region.revision = laterTs(region.revision, revision);
    this.#keysAhead = [];
    this.#add(wanted, found);
  }

  /** Returns what has been read for the function. */
  #earlier(): Seen[] {
    return [...this.#seen].flatMap(([text, seen]) => (this.#asked.has(text) ? [seen] : []));
  }

  /** Moves to a later state, in which the keys that were read ahead may have other values. */
  #advance(earlier: readonly Seen[], present: Found): void {
    const isSame = ({ entry }: Seen, i: number): boolean => revisionOf(entry) === revisionOf(present[i]);
    this.changedKey ??= earlier.find(
      (seen, i) => !isSame(seen, i) && !this.#readSet.acceptRenewal(seen.key, present[i]),
    )?.key;
    if (this.changedKey !== undefined) {
      throw new TooEarlyError();
    }
    this.#seen.clear();
    // The function may still ask for the details of a renewed key, and they must fit the later state.
    earlier.forEach((seen, i) =>
      this.#seen.set(toLatin1(seen.key), isSame(seen, i) ? seen : { ...seen, entry: present[i] }),
    );
  }

  #add(wanted: readonly Wanted[], found: Found): void {
    wanted.forEach(({ key, hasValue }, i) => {
      const seen = { key, hasValue, entry: found[i] };
      this.#seen.set(toLatin1(key), seen);
      this.#bytes += bytesOf(seen);
    });
  }

  /**
   * Returns undefined if nothing was written, and the attempt has left this path.
   * @param compared these keys need only have the same value as before
   * @param mayChange says of a key that was read whether its change is no conflict
   */
  async commit(
    mutations: readonly Mutation[],
    writtenBytes: number,
    compared: readonly ExpiringRead[],
    mayChange: (key: Uint8Array) => boolean,
  ): Promise<CommitOutcome | undefined> {
    const core = this.#core;
    const keys = mutations.map(({ key }) => key);
    const checks = this.#checks(compared);
    const keyCount = checks.length + keys.filter((key) => !this.#readSet.keys.has(key)).length;
    if (!this.#admits(keys, keyCount, writtenBytes)) {
      return undefined;
    }
    const span = this.#span as Span;
    const afterRevision = core.router.cache.locate(span.first)?.revision ?? 0n;
    const bytes = checks.reduce((sum, { key }) => sum + key.length, writtenBytes);
    try {
      const args = { span, checks, mutations, bytes, afterRevision };
      const [reply, region] = await core.run(COMMIT_IN_REGION, args, this.#limits, (...answer) => answer);
      const key = reply.failedCheck === undefined ? undefined : checks[reply.failedCheck]?.key;
      if (reply.obstacle !== '' || (key !== undefined && mayChange(key))) {
        this.reason ??= (reply.obstacle || 'isolation') as TimestampReason;
        return undefined;
      }
      if (key === undefined) {
        region.revision = laterTs(region.revision, BigInt(reply.revision));
        return { type: 'committed', commitTs: 0n };
      }
      return (this.#seen.get(toLatin1(key))?.entry?.expireAtMs ?? Infinity) <= reply.absentAtMs
        ? { type: 'conflict', reason: 'expired', key: undefined }
        : { type: 'conflict', reason: 'changed', key, mayBePlainWriter: true };
    } catch (error) {
      this.#leaveAfter(isUnknown(error) ? withOutcome(error, 'unknown') : error);
      return undefined;
    }
  }

  #checks(compared: readonly ExpiringRead[]): Check[] {
    const values = new Map(compared.map(({ key, value }) => [toLatin1(key), value]));
    return Array.from(this.#readSet.keys.entries(), ([key, revision]) => {
      const value = values.size === 0 ? undefined : values.get(toLatin1(key));
      if (value !== undefined) {
        return { key, condition: conditionToWire({ type: 'value', value }) };
      }
      // No condition says "any value", or "still no revision".
      this.reason ??= revision === 0n ? 'old-value' : values.size > 0 && values.has(toLatin1(key)) ? 'ttl' : undefined;
      return { key, condition: conditionToWire(revision < 0n ? { type: 'absent' } : { type: 'revision', revision }) };
    });
  }
}
