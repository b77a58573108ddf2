/**
 * Reads of one region, independent of any wire format; the file to read first. The gRPC services convert their
 * requests, call these methods, and convert the results and the region errors.
 *
 * ```text
 * get       ─► the region allows the read ─► engine ─► stored-value.ts ─► commit the removal of expired values ─► read again ─► values
 * readPage  ─► an engine snapshot that the region has allowed ─► the same steps for each page
 * ```
 *
 * A commit that has checked a value just before its expiry may be in flight during a read. The removal follows it in the log, so an
 * answer that lacks the value must show the writes of that commit.
 *
 * In a versioned region, both also look for locks (`txn/plain-reads.ts`).
 */
import type { KeyRange } from '../base/key-range.ts';
import type { WriteOp } from '../codec/command.ts';
import { type DataValue, decodeDataValue, isExpired } from '../codec/data-value.ts';
import type { RegionError } from '../codec/region-error.ts';
import { CorruptionError, type EngineSnapshot, ReadRefusedError } from '../env/engine.ts';
import type { Region } from '../meta/region.ts';
import { revisionMs } from '../meta/revision.ts';
import type { WriteMemory } from '../region/conflicts/write-memory.ts';
import type { StoreContext } from '../region/context.ts';
import type { OpResult, RequestHeader } from '../region/messages.ts';
import { isRefusedWithoutPd } from '../region/txn/release.ts';
import { CLOCK_MARGIN_MS } from '../region/txn/services.ts';
import { type MeteredEngine, RepeatReadError } from '../storage/metered-engine.ts';
import { readValuePage } from '../storage/values.ts';
import { rangeAfter, rangeThrough, readRows, unsettledStates } from '../storage/versions.ts';
import { type ExpiredValue, fixedTime, liveValue, NotNowError, type ReadTime, timeWithin } from './stored-value.ts';
import type { Clock } from '../env/clock.ts';
import { whenPermitted } from './txn/permit.ts';
import { hasLock, PlainReads } from './txn/plain-reads.ts';
import type { TxnStore } from './txn/txn-backend.ts';
import { regionId, type RegionId } from '../base/ids.ts';
import { type LockJudge, requireRecentLocks } from './nearest-locks.ts';
import { ANY_AGE_WITH_LEADER } from '../meta/staleness.ts';

/** The part of the store that reads and writes need. */
export interface KvBackend
  extends TxnStore,
    Partial<LockJudge>,
    Partial<Pick<StoreContext, 'writeTokens' | 'recentWrites'>> {
  /** Returns the regions of this store that overlap the range. */
  regionsIn?(range: KeyRange): Iterable<Region>;
  /** Returns the leader's memory of the region's writes, and starts one if possible. */
  rememberWrites?(region: RegionId): WriteMemory | undefined;
  writeMemory?(region: RegionId): WriteMemory | undefined;
  newestRevision?(region: RegionId): bigint;
}

export interface RegionAccessOptions {
  readonly identity: { readonly storeId: number };
  readonly clock: Clock;
  readonly backend: KvBackend;
  readonly cluster: ReadTime;
  /** Called when the disk has returned corrupt data. The store must stop serving it. */
  readonly onDamage: (error: CorruptionError) => void;
}

/** The rest of a scan of a versioned region also says how the scan continues: without locks in its snapshot, or at a timestamp. */
export interface ScanRange extends KeyRange {
  readonly readsAt?: 'snapshot' | bigint;
  /** How many expired values the previous page had. */
  readonly expired?: number;
}

export interface PageRequest {
  /** A range of user keys that is not empty, or the `rest` of the previous page. */
  readonly range: ScanRange;
  /** Whether the region was versioned when it allowed the read. */
  readonly isVersioned: boolean;
  /** How many entries the scan still wants, on this page and later ones. */
  readonly wanted: number;
  readonly reverse: boolean;
  readonly limit: number;
  readonly maxBytes: number;
  readonly isCacheable: boolean;
  readonly snapshot: EngineSnapshot;
  /** The result of {@link timeOfRead} when the snapshot was taken. */
  readonly time: ReadTime;
  /** The bound of a read at the nearest replica. Such a read waits for no lock, and hides expired values without removing them. */
  readonly maxStaleMs?: number | undefined;
  /** Returns whether a write that had checked this value has been answered since the scan began. Its snapshot may lack that write. */
  readonly wasChecked?: (value: ExpiredValue) => boolean;
}

export interface Page<Entry> {
  readonly entries: Entry[];
  /** The bytes of the keys and stored values that were read, including expired ones. */
  readonly bytes: number;
  /** The part of the range that has not been read yet. */
  readonly rest: ScanRange | undefined;
}

/** A write gets its revision within this time after it was accepted. A long scan must not start again for every later write. */
const RENEWAL_STAMP_MS = 20;

/** Each page with expired values costs a log entry, so the pages after it grow beyond what the caller wants. */
const EXPIRED_PAGE_GROWTH = 8;
const EXPIRED_PAGE_KEYS = 1024;

type Stored = readonly (Uint8Array | undefined)[];
export type Values = readonly (DataValue | undefined)[];

/** What a read has learned before it is repeated. */
interface EarlierRead {
  readonly time: ReadTime;
  /** These may be reported as absent, even if the region could not remove them. */
  readonly expired: readonly ExpiredValue[];
}

function withoutEarlier(expired: ExpiredValue[], earlier: EarlierRead): ExpiredValue[] {
  const known = new Map(earlier.expired.map(({ key, expireAtMs }) => [key, expireAtMs]));
  return expired.filter(({ key, expireAtMs }) => known.get(key) !== expireAtMs);
}

/** Returns the time that judges what the engine shows in this turn. */
export const timeOfRead = (
  { cluster, backend }: Pick<RegionAccessOptions, 'cluster' | 'backend'>,
  region: RegionId,
  maxStaleMs: number | undefined,
): ReadTime => {
  if (maxStaleMs === undefined) {
    return fixedTime(cluster);
  }
  const isAlone = maxStaleMs === ANY_AGE_WITH_LEADER && backend.hasLeader?.(region) === false;
  return timeWithin(cluster, isAlone ? Infinity : maxStaleMs, backend.dataAgeMs?.(region) ?? maxStaleMs);
};

/** The reads of one call. */
export class RegionAccess {
  readonly #options: RegionAccessOptions;
  readonly #engine: MeteredEngine;

  constructor(options: RegionAccessOptions, engine: MeteredEngine) {
    this.#options = options;
    this.#engine = engine;
  }

  get #versioned(): PlainReads {
    return new PlainReads(this.#options, this.#engine);
  }

  /**
   * Reads keys of one region. `found` gets one item for each key, which is undefined if the key is absent or has expired.
   * @param maxStaleMs see {@link PageRequest.maxStaleMs}
   */
  get(
    header: RequestHeader,
    replicaRead: boolean,
    keys: readonly Uint8Array[],
    refused: (error: RegionError) => void,
    found: (values: Values) => void,
    maxStaleMs?: number,
    earlier?: EarlierRead,
  ): void {
    const { backend, cluster } = this.#options;
    const failed = (failure: unknown): void =>
      failure instanceof RepeatReadError
        ? this.get(header, replicaRead, keys, refused, found, maxStaleMs, earlier)
        : refused(readErrorOf(this.#options, failure));
    // In a plain region a value ends only with its removal, so a repeated read keeps its time. Steady expiry then cannot starve it.
    let time: ReadTime = earlier?.time ?? cluster;
    const onStored = (stored: Stored): void => {
      const expired: ExpiredValue[] = [];
      const values = this.#liveValues(header, keys, stored, time, expired, failed);
      if (values === undefined) {
        return;
      }
      const fresh = earlier === undefined ? expired : withoutEarlier(expired, earlier);
      if (fresh.length === 0 || maxStaleMs !== undefined) {
        found(values);
        return;
      }
      const read = { time: fixedTime(time), expired };
      this.#commitExpiry(header, fresh, Infinity).then(() => {
        if (expired.length === keys.length) {
          found(values);
        } else {
          this.release();
          this.get(header, replicaRead, keys, refused, found, undefined, read);
        }
      }, failed);
    };
    backend.read({
      header,
      keys,
      isPointRead: true,
      acceptsUnwritten: true,
      replicaRead,
      maxStaleMs,
      respond: (outcome) => {
        if (outcome.type !== 'ok') {
          refused(outcome.error);
          return;
        }
        if (maxStaleMs !== undefined || outcome.region.versioning !== undefined) {
          time = timeOfRead(this.#options, header.regionId, maxStaleMs);
        }
        if (outcome.region.versioning !== undefined) {
          const read =
            maxStaleMs === undefined
              ? this.#versioned.get(header, keys)
              : this.#readPastLocks(header, keys, maxStaleMs);
          read.then(onStored, failed);
        } else if (keys.length === 1 && outcome.unwritten === undefined) {
          this.#engine.readValue(keys[0] as Uint8Array, (stored, failure) =>
            failure === undefined ? onStored([stored]) : failed(failure),
          );
        } else {
          this.#engine.readValues(keys, outcome.unwritten).then(onStored, failed);
        }
      },
    });
  }

  async #readPastLocks(header: RequestHeader, keys: readonly Uint8Array[], maxStaleMs: number): Promise<Stored> {
    const rows = await readRows(this.#engine, keys);
    requireRecentLocks(this.#options.backend, header.regionId, rows, maxStaleMs);
    return rows.map(({ stored }) => stored);
  }

  /** Releases the memory of what the call has read. */
  release(): void {
    this.#engine.keepOnly(0, 0);
  }

  #liveValues(
    header: RequestHeader,
    keys: readonly Uint8Array[],
    stored: Stored,
    time: ReadTime,
    expired: ExpiredValue[],
    failed: (failure: unknown) => void,
  ): Values | undefined {
    const { backend } = this.#options;
    const values: (DataValue | undefined)[] = [];
    let bytes = 0;
    try {
      for (let i = 0; i < keys.length; i++) {
        const key = keys[i] as Uint8Array;
        const value = stored[i];
        bytes += key.length + (value?.length ?? 0);
        values.push(value === undefined ? undefined : liveValue(key, value, time, expired));
      }
    } catch (failure) {
      failed(failure);
      return undefined;
    }
    backend.noteBytesRead?.(header.regionId, bytes, keys);
    return values;
  }

  /**
   * Reads one page of a range from a snapshot that was taken when the region allowed the read.
   * @param headerOf addresses the removal of expired values. It is called after the engine has answered.
   * @throws a failure that {@link readErrorOf} converts
   */
  async readPage<Entry>(
    request: PageRequest,
    headerOf: () => RequestHeader,
    entryOf: (key: Uint8Array, value: DataValue) => Entry,
  ): Promise<Page<Entry>> {
    const engine = this.#engine;
    const { range, reverse, maxBytes, isCacheable, snapshot, maxStaleMs, time } = request;
    const limit = Math.max(request.limit, Math.min(EXPIRED_PAGE_KEYS, (range.expired ?? 0) * EXPIRED_PAGE_GROWTH));
    const page =
      typeof range.readsAt === 'bigint'
        ? await this.#versioned.page(headerOf(), range, { ...request, limit }, range.readsAt)
        : await readValuePage(engine, { range, reverse, limit, maxBytes, isCacheable, snapshot });
    const entries: Entry[] = [];
    const expired: ExpiredValue[] = [];
    let bytes = 0;
    let last: Uint8Array | undefined;
    for (const [key, stored] of page.entries) {
      if (entries.length === request.limit) {
        break;
      }
      last = key;
      bytes += last.length + stored.length;
      const value = liveValue(last, stored, time, expired);
      if (value !== undefined) {
        entries.push(entryOf(last, value));
      }
    }
    if (entries.length + expired.length === page.entries.length) {
      ({ last } = page);
    }
    if (request.isVersioned && range.readsAt === undefined) {
      // The first page checks everything that the scan will read, so that all of its pages show one moment.
      const read = last !== undefined && entries.length >= request.wanted ? rangeThrough(range, last, reverse) : range;
      if (maxStaleMs !== undefined) {
        for await (const states of unsettledStates({ engine, snapshot }, read)) {
          requireRecentLocks(this.#options.backend, headerOf().regionId, states, maxStaleMs);
        }
      } else if (await hasLock({ engine, snapshot }, read)) {
        const readsAt = await this.#versioned.timestamp();
        return this.readPage({ ...request, range: { ...range, readsAt } }, headerOf, entryOf);
      }
    }
    if (expired.length > 0 && maxStaleMs === undefined) {
      await this.#commitExpiry(headerOf(), expired, RENEWAL_STAMP_MS);
      // The earlier pages have been sent, so only the client can repeat the read. Such writes are rare enough for that.
      if (expired.some((value) => request.wasChecked?.(value))) {
        throw new NotNowError({ type: 'stale-command' });
      }
    }
    const after = last && rangeAfter(range, last, reverse);
    const rest = after && expired.length > 0 ? { ...after, expired: expired.length } : after;
    return {
      entries,
      bytes,
      rest: rest && request.isVersioned ? { ...rest, readsAt: range.readsAt ?? 'snapshot' } : rest,
    };
  }

  /**
   * Resolves when the values have been removed from the region, so that they may be reported as absent. Every store advances
   * the cluster time by itself, so without a log entry the next leader or another replica could still show them.
   *
   * A renewal that was accepted just before the expiry may have been in flight during the read, which is then repeated.
   * @param renewalMs a value that was written this long after the expiry is a new one, and not such a renewal
   */
  #commitExpiry(header: RequestHeader, values: readonly ExpiredValue[], renewalMs: number): Promise<void> {
    const ops = values.map(({ key, expireAtMs }): WriteOp => ({ type: 'expire', key, expireAtMs }));
    const wasRenewed = (result: OpResult, i: number): boolean =>
      result.type === 'kept' && revisionMs(result.revision) < (values[i] as ExpiredValue).expireAtMs + renewalMs;
    return new Promise((resolve, reject) => {
      this.#options.backend.write({
        header,
        ops,
        respond: (outcome) => {
          if (outcome.type === 'ok' && outcome.results.some(wasRenewed)) {
            reject(new NotNowError({ type: 'stale-command' }));
          } else if (outcome.type === 'ok') {
            resolve();
          } else if (isRefusedWithoutPd(outcome.error) || outcome.error.type === 'disk-full') {
            this.#confirmExpiry(header, values, outcome.error).then(resolve, reject);
          } else {
            // An unknown outcome does not matter to a read, which can simply be repeated.
            reject(
              new NotNowError(outcome.error.type === 'undetermined-result' ? { type: 'stale-command' } : outcome.error),
            );
          }
        },
      });
    });
  }

  /**
   * Without PD, or without space for their copies, a region cannot remove values. They may still be reported as absent once they have
   * been expired for longer than the clocks of stores differ. A write that changes nothing passes the queue after any renewal, and
   * leaves the time in the log for a store that restarts.
   */
  async #confirmExpiry(header: RequestHeader, values: readonly ExpiredValue[], refusal: RegionError): Promise<void> {
    const { backend, cluster } = this.#options;
    if (!values.every(({ expireAtMs }) => isExpired(expireAtMs + CLOCK_MARGIN_MS, cluster.passedMs()))) {
      throw new NotNowError(refusal);
    }
    const keys = values.map(({ key }) => key);
    // An unknown outcome does not matter to a read.
    const barrier: WriteOp =
      refusal.type === 'disk-full'
        ? { type: 'expire', key: keys[0] as Uint8Array, expireAtMs: 0 }
        : { type: 'txn', command: { type: 'forget-keys', keys: [] } };
    await new Promise<void>((resolve, reject) => {
      backend.write({
        header,
        ops: [barrier],
        respond: ({ type }) => (type === 'ok' ? resolve() : reject(new NotNowError(refusal))),
      });
    });
    const rows = await whenPermitted(backend, { header, keys, isPointRead: true, hasWaited: true }, () =>
      readRows(this.#engine, keys),
    );
    if (
      rows.some(
        ({ state, stored }, i) =>
          state.lock !== undefined || (stored && decodeDataValue(stored)?.expireAtMs) !== values[i]?.expireAtMs,
      )
    ) {
      throw new NotNowError(refusal);
    }
  }
}

/** Converts the failure of a read. Corruption stops the process. Any other engine error means that it is already stopping. */
export function readErrorOf(
  { identity, onDamage }: Pick<RegionAccessOptions, 'identity' | 'onDamage'>,
  failure: unknown,
): RegionError {
  if (failure instanceof NotNowError) {
    return failure.regionError;
  }
  if (failure instanceof ReadRefusedError) {
    const { excessiveBytes, message } = failure;
    return excessiveBytes === undefined
      ? { type: 'server-is-busy', reason: message, backoffMs: 0 }
      : { type: 'raft-entry-too-large', regionId: regionId(0), entrySizeBytes: excessiveBytes };
  }
  if (failure instanceof CorruptionError) {
    onDamage(failure);
  }
  const text = failure instanceof Error ? failure.message : String(failure);
  return { type: 'message', message: `store ${identity.storeId} cannot read: ${text}` };
}
