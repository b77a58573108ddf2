/** Snapshots: reads of a range as of one timestamp, whose old values the cluster keeps for as long as the snapshot is open. */
import { utf8 } from '../../base/bytes.ts';
import { formatRange, type KeyRange, rangeContains, rangeCovers } from '../../base/key-range.ts';
import { sleep } from '../../env/clock.ts';
import { pdMethods } from '../../rpc/services/pd.ts';
import { onAbort } from '../../base/abort.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { PD_TRY_TIMEOUT_MS } from '../core/defaults.ts';
import { briefOf, InvalidArgumentError, ServerRefusedError, TooOldError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import type { EntryCodecs } from '../kv/entry-codec.ts';
import type { Braid } from '../kv/kv.ts';
import type { StoredEntry } from '../kv/records.ts';
import { TooEarlyError } from './failures.ts';
import { type Cursor, Reader, type Source } from './reader.ts';
import { type Page, type PageRequest, ReadsAt, switchOn } from './reads.ts';
import type { ViewCodecs } from './transaction.ts';

export interface SnapshotOptions extends CallOptions {
  /** The keys that the snapshot can read. All of their regions become versioned. Default: all keys of the view. */
  readonly range?: KeyRange;
  /** The timeout of each step of opening the snapshot, and of each of its reads, in ms. */
  readonly timeoutMs?: number;
}

/** If its client dies, a snapshot holds garbage collection back for this long. */
const HOLD_SECONDS = 60;
const RENEWAL_MS = 15_000;

/** A service safe point that is renewed until it is closed. */
class SafePointHold {
  readonly #core: ClientCore;
  readonly #ts: bigint;
  readonly #closed = new AbortController();
  readonly #forgetCore: () => void;
  #closing: Promise<void> | undefined;

  constructor(core: ClientCore, ts: bigint) {
    this.#core = core;
    this.#ts = ts;
    this.#forgetCore = onAbort(core.destroyed, () => this.#closed.abort());
    core.consumers.add(this);
  }

  get isClosed(): boolean {
    return this.#closing !== undefined;
  }

  async start({ timeoutMs, signal }: CallLimits): Promise<void> {
    await this.#update(HOLD_SECONDS, timeoutMs, signal);
    void this.#renew();
  }

  close(): Promise<void> {
    this.#closing ??= this.#release();
    return this.#closing;
  }

  async #renew(): Promise<void> {
    const { clock, log } = this.#core.env;
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        await sleep(clock, RENEWAL_MS, 'client-snapshot', signal);
        await this.#update(HOLD_SECONDS, RENEWAL_MS, signal);
      } catch (cause) {
        if (!signal.aborted) {
          log.warn({ cause: briefOf(cause) }, 'the safe point of a snapshot could not be renewed');
        }
      }
    }
  }

  async #release(): Promise<void> {
    this.#closed.abort();
    this.#forgetCore();
    if (!this.#core.destroyed.aborted) {
      // If PD cannot be reached, the safe point expires.
      await this.#update(0, PD_TRY_TIMEOUT_MS, undefined).catch(() => {});
    }
    this.#core.consumers.delete(this);
  }

  async #update(ttlSeconds: number, timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    const { pd } = this.#core;
    // PD gives out each timestamp once, so it makes the name unique.
    const request = {
      header: pd.header(),
      serviceId: utf8(`braid-snapshot-${this.#ts}`),
      TTL: String(ttlSeconds),
      safePoint: String(this.#ts),
    };
    const { header } = await pd.call(pdMethods.updateServiceGCSafePoint, request, {
      timeoutMs,
      ...(signal === undefined ? {} : { signal }),
    });
    if (header?.error !== undefined && header.error.type !== 0) {
      throw new ServerRefusedError(`PD refused the safe point of a snapshot: ${header.error.message}`);
    }
  }
}

/** The raw reads of an open snapshot. */
export class SnapshotSource implements Source {
  readonly #core: ClientCore;
  readonly #hold: SafePointHold;
  readonly #reads: ReadsAt;
  readonly #range: KeyRange;
  readonly #limits: () => CallLimits;

  private constructor(core: ClientCore, hold: SafePointHold, ts: bigint, range: KeyRange, limits: () => CallLimits) {
    this.#core = core;
    this.#hold = hold;
    this.#reads = new ReadsAt(core, ts);
    this.#range = range;
    this.#limits = limits;
  }

  /** The safe point is held from before the regions are switched on, so none of them counts as unused and is switched off again. */
  static async open(core: ClientCore, range: KeyRange, limits: () => CallLimits): Promise<SnapshotSource> {
    core.requireOpen('snapshot', limits().signal);
    const hold = new SafePointHold(core, await core.timestamps.take(limits()));
    try {
      await hold.start(limits());
      await switchOn(core, range, limits);
      return new SnapshotSource(core, hold, await core.timestamps.take(limits()), range, limits);
    } catch (error) {
      await hold.close();
      throw error;
    }
  }

  get ts(): bigint {
    return this.#reads.ts;
  }

  get(keys: readonly Uint8Array[]): Promise<readonly (StoredEntry | undefined)[]> {
    const outside = keys.find((key) => !rangeContains(this.#range, key));
    if (outside !== undefined) {
      throw this.#outside(keyText(outside));
    }
    return this.#read('get', (limits) => this.#reads.get(keys, limits));
  }

  async has(range: KeyRange): Promise<boolean> {
    return (await this.page({ range, limit: 1, reverse: false, keysOnly: true })).entries.length > 0;
  }

  open(): Cursor {
    return { page: (request) => this.page(request), handOut: () => {}, finish: () => {} };
  }

  page(request: PageRequest): Promise<Page> {
    if (!rangeCovers(this.#range, request.range)) {
      throw this.#outside(`the range ${formatRange(request.range)}`);
    }
    return this.#read('scan', (limits) => this.#reads.page(request, limits));
  }

  close(): Promise<void> {
    return this.#hold.close();
  }

  async #read<R>(operation: string, read: (limits: CallLimits) => Promise<R>): Promise<R> {
    const limits = this.#limits();
    this.#core.requireOpen(`${operation} of a snapshot`, limits.signal);
    if (this.#hold.isClosed) {
      throw new InvalidArgumentError('the snapshot was used after it was closed');
    }
    try {
      return await this.#core.request(operation, () => read(limits));
    } catch (error) {
      throw error instanceof TooEarlyError
        ? new TooOldError('a region no longer has the values of the snapshot', { hint: 'take a new snapshot' })
        : error;
    }
  }

  #outside(what: string): InvalidArgumentError {
    return new InvalidArgumentError(`${what} is not within the snapshot, which covers ${formatRange(this.#range)}`, {
      hint: 'take the snapshot from a view, or with a range, that covers every key that it reads',
    });
  }
}

/** The data as of one moment. Close it when it is no longer needed: until then the cluster keeps every value that is replaced. */
export class Snapshot<K = Uint8Array, V = Uint8Array> extends Reader<K, V> implements AsyncDisposable {
  readonly #source: SnapshotSource;
  readonly #codecsOf: ViewCodecs;

  /** Applications get one from `db.snapshot`. */
  constructor(source: SnapshotSource, view: EntryCodecs<K, V>, codecsOf: ViewCodecs) {
    super(source, view);
    this.#source = source;
    this.#codecsOf = codecsOf;
  }

  /** The timestamp as of which the snapshot reads. */
  get ts(): bigint {
    return this.#source.ts;
  }

  /** Returns the same snapshot with the prefix and codecs of another view of this connection. */
  use<K2, V2>(view: Braid<K2, V2>): Snapshot<K2, V2> {
    return new Snapshot(this.#source, this.#codecsOf(view), this.#codecsOf);
  }

  /** Ends the snapshot and all of its views. It never rejects. */
  close(): Promise<void> {
    return this.#source.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
