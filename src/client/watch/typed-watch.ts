/** Watches as users see them: keys and values through the codecs of their view. */
import { copyBytes, keyAfter } from '../../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import { decodeKey, decodeValue, type EntryCodecs } from '../kv/entry-codec.ts';
import type { ReadMode } from '../core/call.ts';
import type { StoredEntry } from '../kv/records.ts';
import type { CallOptions } from '../core/options.ts';
import type { RawChange } from '../../changestream/change.ts';
import type { Moment } from '../../changestream/progress-log.ts';
import type { Scanned } from '../../changestream/scanned.ts';
import { RawWatch, type WatchedChange, type WatchOptions as RawWatchOptions } from '../../changestream/watch.ts';
import { sleep } from '../../env/clock.ts';

export interface WatchOptions extends CallOptions {
  /**
   * Where to begin: `now` (default), at the `position` of a change that was read before, at a moment, or as early as history
   * is kept. What is not kept any more is a `GapError`, never skipped.
   */
  readonly from?: 'now' | 'earliest' | Date | string;
  /** Begin with everything that is there, as puts with `isInitial`, then go on with what changes. */
  readonly initial?: boolean;
  /** Changes tell the value that was replaced or deleted, from now on. */
  readonly previous?: boolean;
  /** `follower` takes the changes from another replica than the leader when one can serve; they come a little later. */
  readonly read?: ReadMode;
}

interface ChangeBase<K> {
  readonly key: K;
  /** Grows with every change of the key. All changes of one commit share it. */
  readonly revision: bigint;
  /** Its number within the commit. */
  readonly sequence: number;
  /** Token of the partition that recorded it; empty for what was there at the beginning. */
  readonly partition: string;
}

export type Change<K, V> = ChangeContent<K, V> & {
  /** Pass it back as `from` to go on behind this change. Made when it is read; undefined before the first scan is complete. */
  readonly position: string | undefined;
};

export type ChangeContent<K, V> =
  | (ChangeBase<K> & {
      readonly type: 'put';
      readonly value: V;
      /** Unix milliseconds of cluster time; undefined = never. */
      readonly expiresAt: number | undefined;
      /** With the option `previous`, or in a stream that keeps them, the value before, if there was one. */
      readonly previous: V | undefined;
      /** The key had a value before. */
      readonly existed: boolean;
      /** It was there when the watch began. */
      readonly isInitial: boolean;
    })
  | (ChangeBase<K> & {
      readonly type: 'delete';
      readonly previous: V | undefined;
      /** `ttl`: its time was over. */
      readonly cause: 'client' | 'ttl';
    })
  /** All keys from `key` to `end`, without their values. Both are raw. */
  | (ChangeBase<Uint8Array> & { readonly type: 'deleteRange'; readonly end: Uint8Array });

/** One region of the range as of one moment. */
export interface InitialPart extends AsyncIterable<readonly StoredEntry[]> {
  readonly range: KeyRange;
  readonly revision: bigint | undefined;
}

export interface TypedWatchOptions<K, V> extends RawWatchOptions {
  readonly view: EntryCodecs<K, V>;
  /** Reads the range as it is; undefined if nobody wants that. */
  readonly initial: ((rest: KeyRange, ended: AbortSignal) => AsyncIterable<InitialPart>) | undefined;
}

/** The position is made when it is read. All changes share one getter: one each would give each a shape of its own. */
class CommittedChange {
  static readonly #POSITION: PropertyDescriptor = {
    enumerable: true,
    get(this: CommittedChange): string {
      return this.#moment.encode();
    },
  };
  readonly #moment: Moment;
  declare readonly position: string;

  constructor(moment: Moment) {
    this.#moment = moment;
    Object.defineProperty(this, 'position', CommittedChange.#POSITION);
  }
}

/**
 * Changes of a key range in the order of their commits for each key, for as long as somebody reads them.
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
  /** Resolves when every region of the range records its changes: whatever is written from then on is seen. */
  readonly ready: Promise<void>;

  constructor(options: TypedWatchOptions<K, V>) {
    this.#options = options;
    this.#raw = new RawWatch(options);
    this.ready = this.#raw.ready;
  }

  /** Where to go on behind everything that was read. */
  get position(): string {
    return this.#raw.moment.encode();
  }

  /** Ends the watch and every loop over it. */
  close(): void {
    this.#raw.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Change<K, V>, void, undefined> {
    try {
      try {
        await this.ready;
        yield* this.#scan();
      } catch (cause) {
        // The watch knows best why it has ended, and whether that is a failure.
        if (!this.#raw.ended.aborted) {
          throw cause;
        }
      }
      for (let raw = await this.#raw.next(); raw !== undefined; raw = await this.#raw.next()) {
        yield this.#change(raw, this.#raw.moment);
      }
    } finally {
      this.close();
    }
  }

  /** What is there, if that is wanted. After a failure it goes on behind the last key, as of a later moment. */
  async *#scan(): AsyncGenerator<Change<K, V>, void, undefined> {
    const { initial, access, range } = this.#options;
    if (initial === undefined) {
      return;
    }
    const { ended } = this.#raw;
    const scanned: Scanned[] = [];
    for (let rest = range, failures = 0; !isEmptyRange(rest); failures++) {
      try {
        for await (const part of initial(rest, ended)) {
          const at = scanned.length;
          const whole = { start: copyBytes(part.range.start), end: copyBytes(part.range.end), ts: part.revision ?? 0n };
          for await (const entries of part) {
            for (const entry of entries) {
              ended.throwIfAborted();
              scanned[at] = { ...whole, end: keyAfter(entry.key) };
              yield this.#initial(entry);
            }
          }
          scanned[at] = whole;
        }
        break;
      } catch (cause) {
        const delayMs = access.retryMs(cause, failures);
        if (delayMs === undefined) {
          throw cause;
        }
        await sleep(access.clock, delayMs, 'client-watch', ended);
        rest = { start: scanned.at(-1)?.end ?? range.start, end: range.end };
      }
    }
    this.#raw.passOver(scanned);
  }

  #initial({ key, value, revision, expireAtMs }: StoredEntry): Change<K, V> {
    const { view } = this.#options;
    return {
      type: 'put',
      key: decodeKey(view, key),
      value: decodeValue(view.value, key, value),
      expiresAt: expireAtMs,
      previous: undefined,
      revision: revision ?? 0n,
      sequence: 0,
      partition: '',
      existed: false,
      isInitial: true,
      position: undefined,
    };
  }

  #change({ change, token }: WatchedChange, moment: Moment): Change<K, V> {
    return Object.assign(new CommittedChange(moment), decodeChange(this.#options.view, change, token));
  }
}

/** @throws CodecError */
export function decodeChange<K, V>(
  view: EntryCodecs<K, V>,
  raw: RawChange & { readonly isInitial?: boolean },
  partition: string,
): ChangeContent<K, V> {
  // Readers share pages, and whoever keeps one value must not keep a whole page.
  const key = copyBytes(raw.key);
  const { ts: revision, number: sequence } = raw;
  const previous = raw.previous === undefined ? undefined : decodeValue(view.value, key, copyBytes(raw.previous));
  switch (raw.type) {
    case 'put':
      return {
        type: 'put',
        key: decodeKey(view, key),
        value: decodeValue(view.value, key, copyBytes(raw.value)),
        expiresAt: raw.expireAtMs,
        previous,
        existed: raw.existed === true,
        isInitial: raw.isInitial === true,
        revision,
        sequence,
        partition,
      };
    case 'delete':
      return {
        type: 'delete',
        key: decodeKey(view, key),
        previous,
        cause: raw.isExpiry ? 'ttl' : 'client',
        revision,
        sequence,
        partition,
      };
    case 'delete-range':
      return { type: 'deleteRange', key, end: copyBytes(raw.end), revision, sequence, partition };
  }
}
