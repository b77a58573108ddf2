/**
 * Reads of one region, independent of any wire format; the file to read first. The gRPC services convert their
 * requests, call these methods, and convert the results and the region errors.
 *
 * ```text
 * get       ─► the region allows the read ─► engine ─► stored-value.ts ─► remove expired values, and repeat (read-time.ts) ─► values
 * readPage  ─► an engine snapshot that the region has allowed ─► the same steps for each page; its caller repeats
 * ```
 *
 * In a versioned region, both also look for locks (`txn/plain-reads.ts`).
 */
import type { KeyRange } from '../base/key-range.ts';
import type { WriteOp } from '../codec/command.ts';
import { type DataValue, isExpired } from '../codec/data-value.ts';
import type { RegionError } from '../codec/region-error.ts';
import { CorruptionError, type EngineSnapshot, ReadRefusedError } from '../env/engine.ts';
import type { Region } from '../meta/region.ts';
import type { WriteMemory } from '../region/conflicts/write-memory.ts';
import type { StoreContext } from '../region/context.ts';
import type { OpenWrites, RequestHeader, WriteOutcome } from '../region/messages.ts';
import { staleCommand } from '../region/refusal.ts';
import { isRefusedWithoutPd } from '../region/txn/release.ts';
import { CLOCK_MARGIN_MS } from '../region/txn/services.ts';
import { type MeteredEngine, RepeatReadError } from '../storage/metered-engine.ts';
import { withSnapshot } from '../storage/pages.ts';
import { readValuePage, readValues } from '../storage/values.ts';
import { rangeAfter, rangeThrough, readRows, unsettledStates } from '../storage/versions.ts';
import { ReadTime } from './read-time.ts';
import { type ExpiredValue, type ExpiryClock, liveValue, NotNowError } from './stored-value.ts';
import type { Clock } from '../env/clock.ts';
import { whenPermitted } from './txn/permit.ts';
import { hasLock, PlainReads } from './txn/plain-reads.ts';
import type { TxnStore } from './txn/txn-backend.ts';
import { regionId, type RegionId } from '../base/ids.ts';
import { type LockJudge, requireRecentLocks } from './nearest-locks.ts';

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
  /** Returns undefined unless this store leads the region and knows the time. */
  openWrites?(region: RegionId): OpenWrites | undefined;
}

export interface RegionAccessOptions {
  readonly identity: { readonly storeId: number };
  readonly clock: Clock;
  readonly backend: KvBackend;
  readonly cluster: ExpiryClock;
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
  /** It says whether the caller must repeat the scan on a new snapshot. */
  readonly time: ReadTime;
}

export interface Page<Entry> {
  readonly entries: Entry[];
  /** The bytes of the keys and stored values that were read, including expired ones. */
  readonly bytes: number;
  /** The part of the range that has not been read yet. */
  readonly rest: ScanRange | undefined;
}

/** Each page with expired values costs a log entry, so the pages after it grow beyond what the caller wants. */
const EXPIRED_PAGE_GROWTH = 8;
const EXPIRED_PAGE_KEYS = 1024;

type Stored = readonly (Uint8Array | undefined)[];
export type Values = readonly (DataValue | undefined)[];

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
   * @param maxStaleMs see {@link ReadTime.maxStaleMs}
   */
  get(
    header: RequestHeader,
    replicaRead: boolean,
    keys: readonly Uint8Array[],
    refused: (error: RegionError) => void,
    found: (values: Values) => void,
    maxStaleMs?: number,
  ): void {
    const { backend, cluster } = this.#options;
    const failed = (failure: unknown): void =>
      failure instanceof RepeatReadError
        ? this.get(header, replicaRead, keys, refused, found, maxStaleMs)
        : refused(readErrorOf(this.#options, failure));
    let time: ReadTime | undefined;
    const onStored = (stored: Stored): void => {
      const expired: ExpiredValue[] = [];
      let values: Values;
      try {
        values = this.#liveValues(header, keys, stored, time ?? cluster, expired);
      } catch (failure) {
        failed(failure);
        return;
      }
      if (expired.length === 0 || time?.isAlone === true) {
        found(values);
      } else if (maxStaleMs !== undefined) {
        refused(staleCommand());
      } else {
        time ??= new ReadTime(this.#options, header.regionId, undefined);
        this.#getAfterRemoval(header, keys, expired, time).then(found, failed);
      }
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
          time = new ReadTime(this.#options, header.regionId, maxStaleMs);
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

  async #getAfterRemoval(
    header: RequestHeader,
    keys: readonly Uint8Array[],
    first: readonly ExpiredValue[],
    time: ReadTime,
  ): Promise<Values> {
    const engine = this.#engine;
    const read = (region: Region): Promise<Stored> =>
      withSnapshot(engine, async (view) => {
        await time.repeatIn(view, region);
        return region.versioning === undefined
          ? readValues(engine, keys, view.snapshot)
          : this.#versioned.get(header, keys, time.ts);
      });
    if ((await this.#remove(header, first, time)) === keys.length) {
      return keys.map(() => undefined);
    }
    for (;;) {
      this.release();
      const stored = await whenPermitted(this.#options.backend, { header, keys, isPointRead: true }, read);
      const expired: ExpiredValue[] = [];
      const values = this.#liveValues(header, keys, stored, time, expired);
      await this.#remove(header, expired, time);
      if (!time.mustRepeat) {
        return values;
      }
    }
  }

  async #readPastLocks(header: RequestHeader, keys: readonly Uint8Array[], maxStaleMs: number): Promise<Stored> {
    const rows = await readRows(this.#engine, keys);
    requireRecentLocks(this.#options.backend, header.regionId, rows, maxStaleMs);
    return rows.map(({ stored }) => stored);
  }

  /** Releases the memory of what the call has read. */
  release(): void {
    this.#engine.releaseAll();
  }

  #liveValues(
    header: RequestHeader,
    keys: readonly Uint8Array[],
    stored: Stored,
    time: ExpiryClock,
    expired: ExpiredValue[],
  ): Values {
    const values: (DataValue | undefined)[] = [];
    let bytes = 0;
    for (let i = 0; i < keys.length; i++) {
      const key = keys[i] as Uint8Array;
      const value = stored[i];
      bytes += key.length + (value?.length ?? 0);
      values.push(value === undefined ? undefined : liveValue(key, value, time, expired));
    }
    this.#options.backend.noteBytesRead?.(header.regionId, bytes, keys);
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
    const { range, reverse, maxBytes, isCacheable, snapshot, time } = request;
    const { maxStaleMs } = time;
    const limit = Math.max(request.limit, Math.min(EXPIRED_PAGE_KEYS, (range.expired ?? 0) * EXPIRED_PAGE_GROWTH));
    const readsAt = range.readsAt ?? time.ts;
    const page =
      typeof readsAt === 'bigint'
        ? await this.#versioned.page(headerOf(), range, { ...request, limit }, readsAt)
        : await readValuePage(engine, { range, reverse, limit, maxBytes, isCacheable, snapshot });
    const entries: Entry[] = [];
    const expired: ExpiredValue[] = [];
    let bytes = 0;
    let last: Uint8Array | undefined;
    for (const { 0: key, 1: stored } of page.entries) {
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
    if (request.isVersioned && readsAt === undefined) {
      // The first page checks everything that the scan will read, so that all of its pages show one moment.
      const read = last !== undefined && entries.length >= request.wanted ? rangeThrough(range, last, reverse) : range;
      if (maxStaleMs !== undefined) {
        for await (const states of unsettledStates({ engine, snapshot }, read)) {
          requireRecentLocks(this.#options.backend, headerOf().regionId, states, maxStaleMs);
        }
      } else if (await hasLock({ engine, snapshot }, read)) {
        const ts = await this.#versioned.timestamp();
        return this.readPage({ ...request, range: { ...range, readsAt: ts } }, headerOf, entryOf);
      }
    }
    if (expired.length > 0 && !time.isAlone) {
      if (maxStaleMs !== undefined) {
        throw new NotNowError(staleCommand());
      }
      await this.#remove(headerOf(), expired, time);
    }
    const after = last && rangeAfter(range, last, reverse);
    const rest = after && expired.length > 0 ? { ...after, expired: expired.length } : after;
    return {
      entries,
      bytes,
      rest: rest && request.isVersioned ? { ...rest, readsAt: readsAt ?? 'snapshot' } : rest,
    };
  }

  /** Commits the removal of expired values. Returns how many of their keys were absent afterwards, as far as that is known. */
  async #remove(header: RequestHeader, values: readonly ExpiredValue[], time: ReadTime): Promise<number> {
    if (values.length === 0 || time.isStuckWith(values)) {
      return 0;
    }
    const write = (ops: readonly WriteOp[]): Promise<WriteOutcome> =>
      new Promise((respond) => this.#options.backend.write({ header, ops, respond }));
    const outcome = await write(values.map(({ key, expireAtMs }) => ({ type: 'expire', key, expireAtMs })));
    if (outcome.type !== 'ok') {
      const substitute = this.#substituteFor(values, outcome.error);
      if (substitute === undefined || (await write([substitute])).type !== 'ok') {
        // An unknown outcome does not matter to a read, which can simply be repeated.
        throw new NotNowError(outcome.error.type === 'undetermined-result' ? staleCommand() : outcome.error);
      }
    }
    time.noteRemoved(values, outcome.type !== 'ok');
    return outcome.type === 'ok' ? outcome.results.filter(({ type }) => type === 'done').length : 0;
  }

  /**
   * Without PD, or without space for their copies, a region cannot remove values. A write that changes nothing then takes the place
   * of the removal, once they have been expired for longer than the clocks of stores differ. It follows every write that has found
   * them live, and leaves the time in the log for a store that restarts.
   */
  #substituteFor(values: readonly ExpiredValue[], refusal: RegionError): WriteOp | undefined {
    const nowMs = this.#options.cluster.passedMs();
    if (!values.every(({ expireAtMs }) => isExpired(expireAtMs + CLOCK_MARGIN_MS, nowMs))) {
      return undefined;
    }
    if (refusal.type === 'disk-full') {
      return { type: 'expire', key: (values[0] as ExpiredValue).key, expireAtMs: 0 };
    }
    return isRefusedWithoutPd(refusal) ? { type: 'txn', command: { type: 'forget-keys', keys: [] } } : undefined;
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
