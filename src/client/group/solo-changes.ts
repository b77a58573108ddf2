/** Changes for a program without a group: it reads all partitions itself, and keeps its own position. */
import type { KeyRange } from '../../base/key-range.ts';
import type { StreamInfo } from '../../changestream/index.ts';
import type { KeyPattern, Prefix } from '../kv/array-key.ts';
import type { EntryCodecs } from '../kv/entry-codec.ts';
import { forCaller, withCaller } from '../core/caller-stack.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { requireKnownOptions } from '../core/options.ts';
import { prefix as prefixRange } from '../kv/ranges.ts';
import type { Streams } from '../admin/streams.ts';
import type { Change } from '../watch/decode-change.ts';
import type { Watch, WatchOptions } from '../watch/typed-watch.ts';
import type { Acknowledged } from './changes.ts';
import { viewOfStream } from './stream-view.ts';
import { requireFlag } from '../core/stray-fields.ts';

const UNACKNOWLEDGED_MAX = 100_000;

/** The options for reading changes without a group. One of `stream`, `prefix` and `range` selects the keys, unless `pattern` does. */
export interface SoloOptions<K = unknown> {
  readonly group?: undefined;
  readonly stream?: string | undefined;
  readonly prefix?: Prefix | undefined;
  readonly range?: KeyRange | undefined;
  /** Delivers only the changes of array keys that start with this pattern, such as `['tracker', ANY, 'issues']`. */
  readonly pattern?: KeyPattern<K> | undefined;
  /**
   * Where to start: `now` (default), `earliest`, `initial` (all existing entries, then the changes), a Date, a revision or a saved
   * `position`.
   */
  readonly from?: string | Date | bigint | undefined;
  readonly onBadEntry?: WatchOptions['onBadEntry'] | undefined;
  /** Called when every change with a `commitTs` up to `resolvedTs` has been acknowledged. The loop waits for it, and ends if it fails. */
  readonly onResolved?: ((resolvedTs: bigint) => unknown) | undefined;
  /** Acknowledges each change when the loop asks for the next one. */
  readonly autoAck?: boolean | undefined;
  /** Ends the loop, without an error, when it aborts. */
  readonly signal?: AbortSignal | undefined;
}

/** What a view lends. */
export interface SoloHost<K, V> {
  readonly view: EntryCodecs<K, V>;
  readonly streams: Streams;
  /** With the prefix of the view. */
  rawRange(range: KeyRange): KeyRange;
  watch(raw: KeyRange, view: EntryCodecs<K, V>, options: WatchOptions): Watch<K, V>;
}

export type SoloChange<K, V> = Change<K, V> & Acknowledged;

type Place = Pick<Change<unknown, unknown>, 'position'>;

export class SoloChanges<K, V> implements AsyncIterable<SoloChange<K, V>>, AsyncDisposable {
  /** Resolves when every later write will be delivered. An earlier write may be missed. */
  readonly ready: Promise<void>;
  readonly #options: Omit<SoloOptions, 'pattern'>;
  readonly #opened: Promise<Watch<K, V>>;
  readonly #started: Promise<void>;
  /** The place before each change that was not acknowledged, oldest first, with the timestamp that was resolved there. */
  readonly #pending = new Map<Place, bigint>();
  #values: StreamInfo['values'] = 'new';
  #resolvedTs = 0n;
  #reportedTs = 0n;
  #latest: Place = { position: undefined };

  /** For `Braid.changes`. */
  constructor(host: SoloHost<K, V>, options: SoloOptions<K>) {
    requireKnownOptions('changes without a group', options, [
      'group',
      'stream',
      'prefix',
      'range',
      'pattern',
      'from',
      'autoAck',
      'onBadEntry',
      'onResolved',
      'signal',
    ]);
    const sources = [options.stream, options.prefix, options.range].filter((one) => one !== undefined).length;
    if (sources > 1 || (sources === 0 && options.pattern === undefined)) {
      throw new InvalidArgumentError('changes needs a group, a pattern, or one of stream, prefix and range');
    }
    requireFlag(options.autoAck, 'autoAck');
    this.#options = options;
    this.#opened = this.#open(host);
    this.#started = this.#opened.then(async (watch) => {
      await watch.ready;
      this.#latest = { position: options.from === 'initial' ? undefined : watch.position };
    });
    this.ready = forCaller(this.#started);
  }

  /**
   * The position just before the first unacknowledged change. Pass it as `from` to resume. It is undefined before `ready`, and with
   * `initial` until all entries are acknowledged. It also advances while the range has no changes.
   */
  get position(): string | undefined {
    const [oldest = this.#latest] = this.#pending.keys();
    return oldest.position;
  }

  /** @internal Which values the changes have. It is known after `ready`. */
  get values(): StreamInfo['values'] {
    return this.#values;
  }

  /** Ends every loop. */
  close(): Promise<void> {
    return this.#opened.then(
      (watch) => watch.close(),
      () => undefined,
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<SoloChange<K, V>, void, undefined> {
    const { autoAck, signal } = this.#options;
    try {
      // Nothing is read before the first position is noted. The watch itself tells whether it has failed or was closed.
      await Promise.allSettled([this.#started]);
      for await (const change of (await this.#opened).events()) {
        if (change.type === 'synced' || change.type === 'progress') {
          this.#latest = change;
          await this.#noteResolved(change.resolvedTs ?? 0n);
          continue;
        }
        const ack = this.#hold(change);
        yield Object.assign(change, { ack });
        if (autoAck === true) {
          ack();
        }
      }
    } catch (error) {
      if (signal?.aborted !== true) {
        throw withCaller(error);
      }
    }
  }

  async #noteResolved(resolvedTs: bigint): Promise<void> {
    this.#resolvedTs = resolvedTs;
    const [acknowledgedTs = resolvedTs] = this.#pending.values();
    if (acknowledgedTs > this.#reportedTs) {
      this.#reportedTs = acknowledgedTs;
      await this.#options.onResolved?.(acknowledgedTs);
    }
  }

  #hold(change: Place): () => void {
    // Let go once it is acknowledged, or each change would keep all before it alive.
    let before: Place | undefined = this.#latest;
    this.#latest = change;
    if (this.#pending.set(before, this.#resolvedTs).size > UNACKNOWLEDGED_MAX) {
      throw new InvalidArgumentError(`${UNACKNOWLEDGED_MAX} changes were not acknowledged`, {
        hint: 'call ack() on every change, or set autoAck',
      });
    }
    return () => {
      this.#pending.delete(before as Place);
      before = undefined;
    };
  }

  async #open(host: SoloHost<K, V>): Promise<Watch<K, V>> {
    const { stream, prefix, range, from = 'now', signal, onBadEntry } = this.#options;
    const start = from === 'initial' ? { initial: true } : { from };
    const options = {
      ...start,
      signal,
      onBadEntry: onBadEntry || undefined,
      resolved: Boolean(this.#options.onResolved),
    };
    if (stream === undefined) {
      const keys = prefix === undefined ? range : prefixRange(prefix);
      const raw = (keys === undefined ? host.view.filter?.range : host.rawRange(keys)) as KeyRange;
      host.view.filter?.requireMatchIn(raw, 'the range');
      return host.watch(raw, host.view, options);
    }
    const info = await host.streams.get(stream, { signal });
    this.#values = info.values;
    return host.watch(info.range, viewOfStream(host.view, info), { ...options, previous: info.values === 'old+new' });
  }
}
