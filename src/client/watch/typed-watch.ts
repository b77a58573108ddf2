/** A watch as programs use it: the initial scan, decoded changes, progress and the connection state. */
import { onAbort } from '../../base/abort.ts';
import type { RawChange } from '../../changestream/change.ts';
import type { WatchState } from '../../changestream/connection.ts';
import type { Moment } from '../../changestream/progress-log.ts';
import { ResolvedTs } from '../../changestream/resolved.ts';
import { keepResolving, type TakeMark } from '../../changestream/resolving.ts';
import { RawWatch, type WatchOptions as RawWatchOptions } from '../../changestream/watch.ts';
import { argumentText } from '../core/argument-text.ts';
import type { CallLimits, ReadMode } from '../core/call.ts';
import { AbortError, DeadlineExceededError, InvalidArgumentError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import type { EntryCodecs } from '../kv/entry-codec.ts';
import type { BadEntry, Input } from '../kv/kv-types.ts';
import { forCaller, rethrowWithCaller, withCaller } from '../core/caller-stack.ts';
import { type Change, type ChangeContent, decodeOrReport } from './decode-change.ts';
import { entryAsPut, initialPages, type ReadInitial } from './initial-scan.ts';

/** How often a watch reports progress while it passes changes that its pattern does not select. */
const SKIPPED_PROGRESS_MS = 1_000;

export interface WatchOptions extends CallOptions {
  /**
   * Where to start: `now` (default), `earliest` (the oldest retained change), after a saved `position`, after a revision, or at a Date.
   * If a change since then may be lost, the watch fails with a `GapError`.
   */
  readonly from?: 'now' | 'earliest' | Date | string | bigint | undefined;
  /** Delivers the existing entries first, as puts with `isInitial`, and then the changes. */
  readonly initial?: boolean | undefined;
  /** Adds the replaced or deleted value to each change that is written after the watch has started. */
  readonly previous?: boolean | undefined;
  /** The `progress` events of {@link Watch.events} have a `resolvedTs`, and come whenever it moves. */
  readonly resolved?: boolean | undefined;
  /** `follower` reads the changes from a replica other than the leader if one can serve them. They then arrive slightly later. `nearest` is refused. */
  readonly read?: ReadMode | undefined;
  /**
   * Called for each entry or change that the codecs cannot read, which the watch then leaves out. Without it, such an entry ends
   * the watch with a CodecError. The watch waits for the call, and ends if it fails.
   */
  readonly onBadEntry?: ((entry: BadEntry) => unknown) | undefined;
  /** Called whenever `state` changes. `cause` says why the watch is reconnecting or has failed. If it throws, the watch fails. */
  readonly onState?: ((state: WatchState, cause: unknown) => void) | undefined;
}

/** `synced` comes once, after the initial scan or at the start. `progress` comes while no change is waiting. */
export type WatchProgress = ({ readonly type: 'synced' } | { readonly type: 'progress' }) & {
  /** Every change up to this revision has been delivered. */
  readonly revision: bigint;
  /** Pass it as `from` to resume here. */
  readonly position: string;
  /** With the option `resolved`: every change with a `commitTs` up to this one has been delivered. The first events have none. */
  readonly resolvedTs?: bigint;
};

export type WatchEvent<K, V> = Change<K, V> | WatchProgress;

export interface ReachedOptions<K> extends CallOptions {
  /** Wait only for the changes of this key, which is quicker if the watch spans several regions. */
  readonly key?: Input<K> | undefined;
}

export interface TypedWatchOptions<K, V> extends RawWatchOptions {
  readonly view: EntryCodecs<K, V>;
  /** Reads the range as it is; it is undefined if the watch has no initial scan. */
  readonly initial: ReadInitial | undefined;
  /** It is set if the watch reports resolved timestamps. */
  readonly takeMark?: TakeMark | undefined;
  readonly onBadEntry: WatchOptions['onBadEntry'];
  readonly rawKey: (key: Input<K>) => Uint8Array;
  /** Checks the options of {@link Watch.reached}. */
  readonly limits: (options: CallOptions | undefined) => CallLimits;
}

/** A constructor that returns its argument lets a subclass add private fields to an existing object. */
const Existing = function (object: object): object {
  return object;
} as unknown as new (
  object: object,
) => object;

/**
 * Gives an event its position, which is encoded only when it is read. All events share one getter, because one for each would
 * give each a shape of its own. The event is extended in place, because copying it takes a tenth of the time of a delivery.
 */
class Positioned extends Existing {
  static readonly #POSITION: PropertyDescriptor = {
    enumerable: true,
    get(this: Positioned): string {
      return this.#moment.encode();
    },
  };
  readonly #moment: Moment;

  private constructor(event: object, moment: Moment) {
    super(event);
    this.#moment = moment;
    Object.defineProperty(this, 'position', Positioned.#POSITION);
  }

  static at<Event extends object>(moment: Moment, event: Event): Event & { readonly position: string } {
    return new Positioned(event, moment) as unknown as Event & { readonly position: string };
  }
}

/**
 * The changes of a key range, in commit order for each key. Read them with `for await`; leaving the loop closes the watch.
 * @example
 * const watch = db.withCodec({ key: utf8 }).watch(prefix('user/'));
 * await watch.ready;
 * await db.put('user/1', 'Ada');
 * for await (const change of watch) {
 *   console.log(change.type, change.key); // → put user/1
 *   break;
 * }
 */
export class Watch<K, V> implements AsyncIterable<Change<K, V>>, AsyncDisposable {
  readonly #options: TypedWatchOptions<K, V>;
  readonly #raw: RawWatch;
  readonly #resolved = new ResolvedTs();
  #synced: Promise<void> | undefined;
  #isSynced = false;
  #skipReportedMs = -Infinity;
  /** Resolves when every later write will be delivered. An earlier write may be missed. */
  readonly ready: Promise<void>;

  constructor(options: TypedWatchOptions<K, V>) {
    this.#options = options;
    this.#raw = new RawWatch(options);
    this.ready = forCaller(this.#raw.ready);
  }

  /** Pass it as `from` to resume after the changes that were delivered. It also advances while the range has no changes. */
  get position(): string {
    return this.#raw.moment.encode();
  }

  /** Every change up to this revision has been delivered. It is 0 until the initial scan is complete. */
  get revision(): bigint {
    return this.#isSynced ? this.#raw.revision : 0n;
  }

  get state(): WatchState {
    return this.#raw.connection.state;
  }

  /** Resolves when the loop over the watch has handled the last entry of the initial scan. Rejects if the watch ends first. */
  get synced(): Promise<void> {
    this.#synced ??= this.#isSynced
      ? Promise.resolve()
      : this.#raw.reached({ ts: 0n, key: undefined }, undefined).catch(rethrowWithCaller);
    return this.#synced;
  }

  /**
   * Resolves when the loop over the watch has handled every change up to a revision, such as that of the program's own write.
   * The loop must keep running meanwhile, so do not await this inside it.
   */
  async reached(revision: bigint, options?: ReachedOptions<K>): Promise<void> {
    const { access, limits, rawKey } = this.#options;
    const { timeoutMs, signal } = limits(options);
    if (typeof revision !== 'bigint') {
      throw new InvalidArgumentError(`reached needs a revision, which is a bigint, got ${argumentText(revision)}`, {
        hint: 'a write returns its revision with the option { details: true }',
      });
    }
    const key = options?.key === undefined ? undefined : rawKey(options.key);
    const stop = new AbortController();
    const what = `waiting for the watch to reach revision ${revision}`;
    const abort = (): void => stop.abort(new AbortError(`${what} was aborted`, { cause: signal?.reason }));
    const expire = (): void =>
      stop.abort(
        new DeadlineExceededError(`${what} took longer than ${Math.round(timeoutMs)} ms; the watch is ${this.state}`, {
          hint: 'a loop must be reading the watch, and must not itself await reached',
        }),
      );
    if (signal?.aborted === true) {
      abort();
    }
    const stopListening = signal && onAbort(signal, abort);
    const timer = access.clock.setTimer(timeoutMs, expire, 'client-watch');
    try {
      await this.#raw.reached({ ts: revision, key }, stop.signal);
    } catch (error) {
      throw withCaller(error);
    } finally {
      stopListening?.();
      access.clock.clearTimer(timer);
    }
  }

  /** Ends the watch and every loop over it. */
  close(): void {
    this.#raw.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }

  [Symbol.asyncIterator](): AsyncGenerator<Change<K, V>, void, undefined> {
    return this.#events(false) as AsyncGenerator<Change<K, V>, void, undefined>;
  }

  /** Yields the changes, and between them the events `synced` and `progress`. Loop over this instead of over the watch itself. */
  events(): AsyncGenerator<WatchEvent<K, V>, void, undefined> {
    return this.#events(true);
  }

  async *#events(withProgress: boolean): AsyncGenerator<WatchEvent<K, V>, void, undefined> {
    const raw = this.#raw;
    try {
      try {
        await raw.ready;
        yield* this.#scan();
      } catch (cause) {
        // The watch knows best why it has ended, and whether that is a failure.
        if (!raw.ended.aborted) {
          throw cause;
        }
      }
      this.#isSynced = !raw.ended.aborted;
      if (withProgress && this.#isSynced) {
        const { access, takeMark } = this.#options;
        if (takeMark !== undefined) {
          keepResolving(raw, access, takeMark, this.#resolved).catch((cause: unknown) => raw.fail(cause));
        }
        yield this.#progress('synced');
      }
      for (let next = raw.poll(withProgress); next !== 'closed'; next = raw.poll(withProgress)) {
        if (next === 'nothing') {
          await raw.changed();
        } else if (next === 'progress') {
          yield this.#progress('progress');
        } else if (this.#options.view.filter?.selects(next.change) === false) {
          this.#noteSkipped();
        } else {
          const content = this.#decode(next.change, next.token);
          if (content instanceof Promise) {
            await content;
          } else {
            yield Positioned.at(raw.moment, content);
          }
        }
      }
    } catch (cause) {
      raw.fail(cause);
      throw withCaller(cause);
    } finally {
      this.close();
    }
  }

  /** A range that is busy with other keys is never quiet, but the position that the reader saves must still advance. */
  #noteSkipped(): void {
    const nowMs = this.#options.access.clock.monoMs();
    if (nowMs - this.#skipReportedMs >= SKIPPED_PROGRESS_MS) {
      this.#skipReportedMs = nowMs;
      this.#raw.reportProgress();
    }
  }

  async *#scan(): AsyncGenerator<Change<K, V>, void, undefined> {
    const { initial, access, range, view } = this.#options;
    for await (const entries of initial === undefined ? [] : initialPages(this.#raw, access, range, initial)) {
      for (const entry of entries) {
        this.#raw.ended.throwIfAborted();
        const put = { ...entryAsPut(entry), isInitial: true };
        if (view.filter?.selects(put) === false) {
          continue;
        }
        const content = this.#decode(put, '');
        if (content instanceof Promise) {
          await content;
        } else {
          yield Object.assign(content, { position: undefined });
        }
      }
    }
  }

  #progress(type: WatchProgress['type']): WatchProgress {
    const resolvedTs = this.#resolved.value;
    return Positioned.at(this.#raw.moment, {
      type,
      revision: this.revision,
      ...(resolvedTs !== undefined && { resolvedTs }),
    });
  }

  #decode(change: RawChange & { readonly isInitial?: boolean }, token: string): ChangeContent<K, V> | Promise<unknown> {
    return decodeOrReport(this.#options.view, change, token, this.#options.onBadEntry);
  }
}
