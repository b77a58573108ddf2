/** Snapshots: reads of a range as of one timestamp, whose old values the cluster keeps for as long as the snapshot is open. */
import { brandClasses } from '../../base/brand.ts';
import { formatRange, type KeyRange, rangeContains, rangeCovers } from '../../base/key-range.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { InvalidArgumentError, TooOldError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import type { EntryCodecs } from '../kv/entry-codec.ts';
import type { Braid } from '../kv/kv.ts';
import type { StoredEntry } from '../kv/records.ts';
import { TooEarlyError } from './failures.ts';
import { type Cursor, Reader, type Source } from './reader.ts';
import { type Page, type PageRequest, ReadsAt, switchOn } from './reads.ts';
import type { ViewCodecs } from './transaction.ts';
import { SafePointHold } from './safe-point-hold.ts';
import { countRanges, type Tally } from '../kv/count.ts';
import type { VersionReader } from '../../meta/versioning.ts';

export interface SnapshotOptions extends CallOptions {
  /** The keys that the snapshot can read. All of their regions become versioned. Default: all keys of the view. */
  readonly range?: KeyRange | undefined;
  /** The timeout of each step of opening the snapshot, and of each of its reads, in ms. */
  readonly timeoutMs?: number | undefined;
}

/** The raw reads of an open snapshot. */
export class SnapshotSource implements Source {
  readonly #core: ClientCore;
  readonly #hold: SafePointHold;
  readonly #reads: ReadsAt;
  readonly #ranges: readonly KeyRange[];
  readonly #limits: () => CallLimits;

  constructor(
    core: ClientCore,
    hold: SafePointHold,
    ts: bigint,
    ranges: readonly KeyRange[],
    limits: () => CallLimits,
  ) {
    this.#core = core;
    this.#hold = hold;
    this.#reads = new ReadsAt(core, ts);
    this.#ranges = ranges;
    this.#limits = limits;
  }

  /** The safe point is held from before the regions are switched on, so none of them counts as unused and is switched off again. */
  static async open(
    core: ClientCore,
    ranges: readonly KeyRange[],
    limits: () => CallLimits,
    mayBeShort: boolean = false,
  ): Promise<SnapshotSource> {
    const hold = await SafePointHold.open(core, limits(), mayBeShort);
    try {
      return await SnapshotSource.take(core, hold, ranges, limits, { type: 'snapshot', id: 0n });
    } catch (error) {
      await hold.close();
      throw error;
    }
  }

  static async take(
    core: ClientCore,
    hold: SafePointHold,
    ranges: readonly KeyRange[],
    limits: () => CallLimits,
    reader: VersionReader,
  ): Promise<SnapshotSource> {
    for (const range of ranges) {
      await switchOn(core, range, limits, reader);
    }
    hold.reader.needOldValues();
    return new SnapshotSource(core, hold, await core.timestamps.take(limits()), ranges, limits);
  }

  get ts(): bigint {
    return this.#reads.ts;
  }

  get(keys: readonly Uint8Array[]): Promise<readonly (StoredEntry | undefined)[]> {
    const outside = keys.find((key) => !this.#ranges.some((range) => rangeContains(range, key)));
    if (outside !== undefined) {
      throw this.#outside(keyText(outside));
    }
    this.#core.requireOpen('get of a snapshot', undefined);
    return this.#read('get', (limits) => this.#reads.get(keys, limits));
  }

  async has(range: KeyRange): Promise<boolean> {
    return (await this.open().page({ range, limit: 1, reverse: false, keysOnly: true })).entries.length > 0;
  }

  open(): Cursor {
    this.#core.requireOpen('scan of a snapshot', undefined);
    return { page: (request) => this.page(request), handOut: () => {}, finish: () => {} };
  }

  page(request: PageRequest): Promise<Page> {
    this.#requireCovered(request.range);
    return this.#read('scan', (limits) => this.#reads.page(request, limits));
  }

  count(range: KeyRange): Promise<Tally> {
    this.#requireCovered(range);
    this.#core.requireOpen('count of a snapshot', undefined);
    return countRanges([range], (rest) => this.#read('count', (limits) => this.#reads.count(rest, limits)));
  }

  #requireCovered(wanted: KeyRange): void {
    if (!this.#ranges.some((range) => rangeCovers(range, wanted))) {
      throw this.#outside(`the range ${formatRange(wanted)}`);
    }
  }

  close(): Promise<void> {
    return this.#hold.close();
  }

  async #read<R>(operation: string, read: (limits: CallLimits) => Promise<R>): Promise<R> {
    const limits = this.#limits();
    if (this.#hold.isClosed) {
      this.#core.requireOpen(`${operation} of a snapshot`, limits.signal);
      throw new InvalidArgumentError('the snapshot was used after it was closed');
    }
    try {
      return await this.#core.request(operation, () => this.#core.track(read(limits)));
    } catch (error) {
      throw error instanceof TooEarlyError
        ? new TooOldError('a region no longer has the values of the snapshot', { hint: 'take a new snapshot' })
        : error;
    }
  }

  #outside(what: string): InvalidArgumentError {
    return new InvalidArgumentError(
      `${what} is not within the snapshot, which covers ${this.#ranges.map(formatRange).join(' ')}`,
      {
        hint: 'take the snapshot from a view, or with a range, that covers every key that it reads',
      },
    );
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

brandClasses({ Snapshot });
