/**
 * Reads of one region, independent of any wire format; the file to read first. The gRPC services convert their
 * requests, call these methods, and convert the results and the region errors.
 *
 * ```text
 * get       ─► the region allows the read ─► engine ─► stored-value.ts ─► commit the removal of expired values ─► values
 * readPage  ─► an engine snapshot that the region has allowed ─► the same steps for each page
 * ```
 */
import { keyAfter } from '../base/bytes.ts';
import type { RegionId } from '../base/ids.ts';
import { isEmptyRange, type KeyRange } from '../base/key-range.ts';
import type { WriteOp } from '../codec/command.ts';
import type { DataValue } from '../codec/data-value.ts';
import type { RegionError } from '../codec/region-error.ts';
import { dataKey, dataRange, userKeyOf } from '../engine/keyspace.ts';
import { CorruptionError, type Engine, type EngineSnapshot } from '../env/engine.ts';
import type { Region } from '../meta/region.ts';
import type { AdminRequest, ReadRequest, RequestHeader, WriteRequest } from '../region/messages.ts';
import { ReadBatcher } from './read-batcher.ts';
import { type ExpiredValue, liveValue, NotNowError, type ReadTime } from './stored-value.ts';

/** The part of the store that reads and writes need. */
export interface KvBackend {
  write(request: WriteRequest): void;
  read(request: ReadRequest): void;
  admin(request: AdminRequest): void;
  /** Adds the result of a read to the statistics of its region. */
  noteBytesRead?(region: RegionId, bytes: number): void;
  /** Returns the regions of this store that overlap the range. */
  regionsIn?(range: KeyRange): Iterable<Region>;
}

export interface RegionAccessOptions {
  readonly identity: { readonly storeId: number };
  readonly engine: Engine;
  readonly backend: KvBackend;
  readonly cluster: ReadTime;
  /** Called when the disk has returned corrupt data. The store must stop serving it. */
  readonly onDamage: (error: CorruptionError) => void;
}

export interface PageRequest {
  /** A range of user keys that is not empty. */
  readonly range: KeyRange;
  readonly reverse: boolean;
  readonly limit: number;
  readonly maxBytes: number;
  readonly isCacheable: boolean;
  readonly snapshot: EngineSnapshot;
  /** A scan that shows one moment passes a fixed time. The default is the current cluster time. */
  readonly time?: ReadTime;
}

export interface Page<Entry> {
  readonly entries: Entry[];
  /** The bytes of the keys and stored values that were read, including expired ones. */
  readonly bytes: number;
  /** The part of the range that has not been read yet. */
  readonly rest: KeyRange | undefined;
}

type Stored = readonly (Uint8Array | undefined)[];
export type Values = readonly (DataValue | undefined)[];

export class RegionAccess {
  readonly #options: RegionAccessOptions;
  readonly #batcher: ReadBatcher;

  constructor(options: RegionAccessOptions) {
    this.#options = options;
    this.#batcher = new ReadBatcher(options.engine);
  }

  /** Reads keys of one region. `found` gets one item for each key, which is undefined if the key is absent or has expired. */
  get(
    header: RequestHeader,
    replicaRead: boolean,
    keys: readonly Uint8Array[],
    refused: (error: RegionError) => void,
    found: (values: Values) => void,
  ): void {
    const { backend, engine } = this.#options;
    const failed = (failure: unknown): void => refused(this.errorOf(failure));
    const onStored = (stored: Stored): void => this.#answerGet(header, keys, stored, failed, found);
    backend.read({
      header,
      keys,
      isPointRead: true,
      replicaRead,
      respond: (outcome) => {
        if (outcome.type !== 'ok') {
          refused(outcome.error);
        } else if (keys.length === 1) {
          this.#batcher.add(dataKey(keys[0] as Uint8Array), (stored, failure) =>
            failure === undefined ? onStored([stored]) : failed(failure),
          );
        } else {
          engine.getMany(keys.map(dataKey)).then(onStored, failed);
        }
      },
    });
  }

  #answerGet(
    header: RequestHeader,
    keys: readonly Uint8Array[],
    stored: Stored,
    failed: (failure: unknown) => void,
    found: (values: Values) => void,
  ): void {
    const { backend, cluster } = this.#options;
    const expired: ExpiredValue[] = [];
    const values: (DataValue | undefined)[] = [];
    let bytes = 0;
    try {
      for (let i = 0; i < keys.length; i++) {
        const key = keys[i] as Uint8Array;
        const value = stored[i];
        bytes += key.length + (value?.length ?? 0);
        values.push(value === undefined ? undefined : liveValue(key, value, cluster, expired));
      }
    } catch (failure) {
      failed(failure);
      return;
    }
    backend.noteBytesRead?.(header.regionId, bytes);
    if (expired.length === 0) {
      found(values);
    } else {
      this.#commitExpiry(header, expired).then(() => found(values), failed);
    }
  }

  /**
   * Reads one page of a range from a snapshot that was taken when the region allowed the read.
   * @param headerOf addresses the removal of expired values. It is called after the engine has answered.
   * @throws a failure that {@link errorOf} converts
   */
  async readPage<Entry>(
    { range, reverse, limit, maxBytes, isCacheable, snapshot, time = this.#options.cluster }: PageRequest,
    headerOf: () => RequestHeader,
    entryOf: (key: Uint8Array, value: DataValue) => Entry,
  ): Promise<Page<Entry>> {
    const page = await this.#options.engine.scan({
      range: dataRange(range),
      reverse,
      limit,
      maxBytes,
      isCacheable,
      snapshot,
    });
    const entries: Entry[] = [];
    const expired: ExpiredValue[] = [];
    let bytes = 0;
    let last: Uint8Array | undefined;
    for (const [storedKey, stored] of page.entries) {
      last = userKeyOf(storedKey);
      bytes += last.length + stored.length;
      const value = liveValue(last, stored, time, expired);
      if (value !== undefined) {
        entries.push(entryOf(last, value));
      }
    }
    if (expired.length > 0) {
      await this.#commitExpiry(headerOf(), expired);
    }
    if (!page.more || last === undefined) {
      return { entries, bytes, rest: undefined };
    }
    const rest = reverse ? { start: range.start, end: last } : { start: keyAfter(last), end: range.end };
    // A reverse scan that has reached the empty key is complete, and an empty end would mean that there is no bound.
    return { entries, bytes, rest: isEmptyRange(rest) || (reverse && last.length === 0) ? undefined : rest };
  }

  /**
   * Resolves when the values have been removed from the region, so that they may be reported as absent. Every store advances
   * the cluster time by itself, so without a log entry the next leader or another replica could still show them.
   */
  #commitExpiry(header: RequestHeader, values: readonly ExpiredValue[]): Promise<void> {
    const ops = values.map(({ key, expireAtMs }): WriteOp => ({ type: 'expire', key, expireAtMs }));
    return new Promise((resolve, reject) => {
      this.#options.backend.write({
        header,
        ops,
        respond: (outcome) => {
          if (outcome.type === 'ok') {
            resolve();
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

  /** Converts the failure of a read. Corruption stops the process. Any other engine error means that it is already stopping. */
  errorOf(failure: unknown): RegionError {
    if (failure instanceof NotNowError) {
      return failure.regionError;
    }
    if (failure instanceof CorruptionError) {
      this.#options.onDamage(failure);
    }
    const text = failure instanceof Error ? failure.message : String(failure);
    return { type: 'message', message: `store ${this.#options.identity.storeId} cannot read: ${text}` };
  }
}
