/** Calls a function for each change: those of a key one after the other, those of different keys side by side. */
import { onAbort } from '../../base/abort.ts';
import { toHex } from '../../base/bytes.ts';
import type { StreamInfo } from '../../changestream/index.ts';
import { ALLOWED_CONFIG, deadLetterOf } from '../../taskgroup/config.ts';
import { persist, STOPPED, settlesWithin, type TaskEnv } from '../../taskgroup/run/patience.ts';
import { allowedOf } from '../../taskgroup/settings.ts';
import type { SinkChange } from '../../taskgroup/sink.ts';
import { withCaller } from '../core/caller-stack.ts';
import type { ClientCore } from '../core/client-core.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { requireCount } from '../core/options.ts';
import type { BadEntry } from '../kv/kv-types.ts';
import { BAD_ENTRY, type ChangeContent, RAW_CHANGE } from '../watch/decode-change.ts';
import type { Acknowledged, ChangesOptions } from './changes.ts';
import type { DeadLetters } from './dead-letters.ts';
import type { SoloOptions } from './solo-changes.ts';

const CONCURRENCY = 16;
const CONCURRENCY_MAX = 1_024;
/** Changes that are read ahead for each call, so that a busy key does not hold up the others. */
const AHEAD = 16;
/** Limited, since a handler may hang or itself wait for the end. */
const CLOSE_MS = 5_000;

/** How a subscription calls its handler, and what it does when the handler throws. */
export interface HandlerOptions<K, V> {
  /** The maximum number of concurrent calls of the handler. Default: 16. */
  readonly concurrency?: number | undefined;
  /**
   * How often the handler is called again for a change after it has thrown. The pause doubles from 0.1 to 2 seconds, and later changes of
   * the key wait. It may be `Infinity`. Default: 0.
   */
  readonly retries?: number | undefined;
  /**
   * Receives each change that still fails after the retries, and the subscription continues. It is a function, or a sink such as
   * `jsonl:./refused`. If it fails too, the subscription ends. Without `onBadEntry`, it also receives each change that the codecs cannot
   * decode. The unreadable key or value is then undefined, and `bad` has the stored bytes.
   */
  readonly deadLetter?: string | ((change: ChangeContent<K, V>, error: unknown, bad?: BadEntry) => unknown) | undefined;
  /** What happens to a change that still fails after the retries. Default: `dead-letter` if `deadLetter` is set, and otherwise `stop`. */
  readonly onRefused?: 'stop' | 'skip' | 'dead-letter' | undefined;
}

export type SubscribeOptions<K = unknown, V = unknown> = (
  | Omit<ChangesOptions<K>, 'autoAck'>
  | Omit<SoloOptions<K>, 'autoAck'>
) &
  HandlerOptions<K, V>;

/** Handles one change. The change is acknowledged when the function has returned, or when its promise has resolved. */
export type ChangeHandler<K, V> = (change: ChangeContent<K, V>) => unknown;

type Fed<K, V> = ChangeContent<K, V> &
  Acknowledged & { readonly isStale?: () => boolean; [RAW_CHANGE]?: SinkChange; [BAD_ENTRY]?: BadEntry };

export interface Feed<K, V> extends AsyncIterable<Fed<K, V>> {
  readonly ready: Promise<void>;
  readonly position?: string | undefined;
  /** All its changes are stale from then on. */
  readonly ended?: Promise<void>;
  readonly values?: StreamInfo['values'];
  noteSkipped?(refusal: Error): void;
  close(): Promise<void>;
}

/** What a view lends. */
export interface SubscriptionHost<K, V> {
  readonly core: Pick<ClientCore, 'consumers' | 'requireOpen'> & { readonly env: TaskEnv };
  open(options: ChangesOptions<K> | SoloOptions<K>, keepsRaw: boolean): Feed<K, V>;
  rawKey(key: K): Uint8Array;
}

/** A running `db.subscribe`. */
export class Subscription<K, V> implements AsyncDisposable {
  /** Resolves after `close`. Rejects if a failure has ended the subscription, which ends the process unless the rejection is handled. */
  readonly done: Promise<void>;
  /** @internal It is set while `close` waits for the running calls of the handler. */
  draining: Promise<unknown> | undefined;
  readonly #host: SubscriptionHost<K, V>;
  readonly #feed: Feed<K, V>;
  readonly #handler: ChangeHandler<K, V>;
  readonly #concurrency: number;
  readonly #retries: number;
  readonly #deadLetter: Exclude<HandlerOptions<K, V>['deadLetter'], string>;
  /** Undefined if a change that keeps failing ends the subscription. */
  readonly #deadLetters: Promise<DeadLetters> | undefined;
  readonly #ready: Promise<unknown>;
  readonly #stop = new AbortController();
  /** What is to be handled, by key; the first of each is running or due. */
  readonly #lanes = new Map<string, Fed<K, V>[]>();
  readonly #due: string[] = [];
  readonly #running = new Set<Promise<void>>();
  /** Never rejects. */
  readonly #over: Promise<void>;
  readonly #ending = Promise.withResolvers<void>();
  #progress = Promise.withResolvers<void>();
  #held = 0;
  #isEnding = false;
  #hasFeedEnded = false;
  #failure: { readonly error: unknown } | undefined;

  /** For `Braid.subscribe`. */
  constructor(host: SubscriptionHost<K, V>, options: SubscribeOptions<K, V>, handler: ChangeHandler<K, V>) {
    const { concurrency, retries = 0, deadLetter, onRefused, signal, ...reading } = options;
    if (typeof handler !== 'function') {
      throw new InvalidArgumentError('subscribe needs a function to call for each change');
    }
    host.core.requireOpen('subscribe', signal);
    this.#host = host;
    this.#handler = handler;
    this.#concurrency = requireCount(concurrency, 'concurrency', CONCURRENCY_MAX) ?? CONCURRENCY;
    this.#retries = retries === 0 || retries === Infinity ? retries : (requireCount(retries, 'retries') as number);
    const used = usedDeadLetter({ deadLetter, onRefused });
    const continues = used !== undefined || onRefused === 'skip';
    this.#deadLetter = typeof used === 'function' ? used : undefined;
    // The feed has to outlive the running calls, so neither a signal nor the connection ends it directly.
    this.#feed = host.open({ ...reading, autoAck: false, signal: new AbortController().signal }, continues);
    host.core.consumers.delete(this.#feed);
    this.#deadLetters = continues ? this.#openDeadLetters(typeof used === 'string' ? used : undefined) : undefined;
    this.#ready = this.#deadLetters ?? this.#feed.ready;
    this.#over = this.#live(signal);
    this.done = this.#over.then(() => {
      if (this.#failure !== undefined) {
        throw withCaller(this.#failure.error);
      }
    });
  }

  /** Resolves when every later write will be handled, here or by another task of the group. An earlier write may be missed. */
  get ready(): Promise<void> {
    return this.#ready.then(
      () => undefined,
      (error: unknown) => {
        // Whoever hears of a failed start here need not look at `done` as well.
        this.done.catch(() => undefined);
        throw withCaller(error);
      },
    );
  }

  /** Without a group, pass this as `from` to resume after the changes that were handled. In a group, it is undefined. */
  get position(): string | undefined {
    return this.#feed.position;
  }

  /** Stops calling the handler, waits up to 5 seconds for running calls, and stores the positions of a group. */
  async close(): Promise<void> {
    this.#end();
    await this.#over;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #openDeadLetters(sink: string | undefined): Promise<DeadLetters> {
    const { env } = this.#host.core;
    const [{ DeadLetters }] = await Promise.all([import('./dead-letters.ts'), this.#feed.ready]);
    const onSkipped = (refusal: Error): void => {
      env.log.warn({}, refusal.message);
      this.#feed.noteSkipped?.(refusal);
    };
    return DeadLetters.open({ env, sink, values: this.#feed.values, onSkipped });
  }

  async #live(signal: AbortSignal | undefined): Promise<void> {
    const { consumers, env } = this.#host.core;
    const forget = signal && onAbort(signal, () => this.#end());
    const changes = this.#feed[Symbol.asyncIterator]();
    consumers.add(this);
    // Only reading on tells why, and calls that hang must not keep from that.
    void this.#feed.ended?.then(() => {
      this.#hasFeedEnded = true;
      this.#progress.resolve();
    });
    // A feed that fails to start reports that when it is read, and is not at fault if it was closed.
    this.#deadLetters?.catch((error: unknown) =>
      this.#feed.ready.then(
        () => this.#end({ error }),
        () => {},
      ),
    );
    const reading = this.#read(changes).then(
      () => this.#end(),
      (error: unknown) => this.#end({ error }),
    );
    await this.#ending.promise;
    this.draining = settlesWithin(env.clock, CLOSE_MS, Promise.all(this.#running));
    await this.draining;
    this.draining = undefined;
    await Promise.all([
      this.#feed.close(),
      settlesWithin(
        env.clock,
        CLOSE_MS,
        reading.then(() => changes.return?.()),
      ),
    ]);
    await this.#deadLetters?.then((letters) => letters.close()).catch(() => {});
    consumers.delete(this);
    forget?.();
  }

  #end(failure?: { readonly error: unknown }): void {
    this.#failure ??= failure;
    this.#isEnding = true;
    this.#stop.abort(STOPPED);
    this.#ending.resolve();
    this.#progress.resolve();
  }

  async #read(changes: AsyncIterator<Fed<K, V>>): Promise<void> {
    while (!this.#isEnding) {
      const next = await changes.next();
      if (next.done === true) {
        return;
      }
      const change = next.value;
      if (change.type === 'deleteRange') {
        // It is a change of many keys, so it runs alone.
        await this.#untilHolding(0);
        this.#queue('range', change);
        await this.#untilHolding(0);
      } else {
        this.#queue(toHex(change[RAW_CHANGE]?.key ?? this.#host.rawKey(change.key)), change);
        await this.#untilHolding(AHEAD * this.#concurrency);
      }
    }
  }

  async #untilHolding(most: number): Promise<void> {
    while (this.#held > most && !this.#isEnding && !this.#hasFeedEnded) {
      this.#progress = Promise.withResolvers<void>();
      await this.#progress.promise;
    }
  }

  #queue(key: string, change: Fed<K, V>): void {
    const lane = this.#lanes.getOrInsert(key, []);
    this.#held++;
    if (lane.push(change) === 1) {
      this.#due.push(key);
      this.#startDue();
    }
  }

  #startDue(): void {
    while (!this.#isEnding && this.#due.length > 0 && this.#running.size < this.#concurrency) {
      const key = this.#due.shift() as string;
      const lane = this.#lanes.get(key) as Fed<K, V>[];
      const call = this.#handle(lane[0] as Fed<K, V>).then(() => {
        this.#running.delete(call);
        this.#held--;
        lane.shift();
        if (lane.length === 0) {
          this.#lanes.delete(key);
        } else {
          this.#due.push(key);
        }
        this.#progress.resolve();
        this.#startDue();
      });
      this.#running.add(call);
    }
  }

  async #handle(change: Fed<K, V>): Promise<void> {
    const { [RAW_CHANGE]: raw, [BAD_ENTRY]: bad } = change;
    delete change[BAD_ENTRY];
    delete change[RAW_CHANGE];
    try {
      // Decoding would fail again, so it is not retried.
      const failure = bad !== undefined && change.isStale?.() !== true ? bad : await this.#call(change);
      if (failure !== undefined) {
        if (this.#deadLetters === undefined) {
          throw failure.error;
        }
        const record = { type: 'change', token: change.partition, change: raw as SinkChange } as const;
        const take = this.#deadLetter?.bind(undefined, change, failure.error, bad);
        await (await this.#deadLetters).refuse(record, failure.error, this.#stop.signal, take);
        change.ack();
      }
    } catch (error) {
      // A change that waits for a retry when the subscription ends stays unacknowledged, which is no failure.
      this.#end(error === STOPPED ? undefined : { error });
    }
  }

  /** Returns the last error of the handler if it has used up its retries. */
  #call(change: Fed<K, V>): Promise<{ readonly error: unknown } | undefined> {
    let retriesLeft = this.#retries;
    const attempt = async (): Promise<{ readonly error: unknown } | undefined> => {
      try {
        if (change.isStale?.() !== true) {
          await this.#handler(change);
          change.ack();
        }
        return undefined;
      } catch (error) {
        if (retriesLeft-- > 0) {
          throw error;
        }
        return { error };
      }
    };
    const { env } = this.#host.core;
    return retriesLeft === 0
      ? attempt()
      : persist({ env, signal: this.#stop.signal, what: 'handle a change' }, attempt);
  }
}

/** Returns the dead-letter sink or function, unless `onRefused` leaves it unused. */
function usedDeadLetter<K, V>({ deadLetter, onRefused }: HandlerOptions<K, V>): HandlerOptions<K, V>['deadLetter'] {
  if (deadLetter !== undefined && typeof deadLetter !== 'string' && typeof deadLetter !== 'function') {
    throw new InvalidArgumentError("deadLetter must be a function, or a sink such as 'jsonl:./refused'");
  }
  const settings = { onRefused, deadLetter: typeof deadLetter === 'function' ? 'a function' : deadLetter };
  try {
    allowedOf({ onRefused: ALLOWED_CONFIG.onRefused }, settings);
    return deadLetterOf(settings) === undefined ? undefined : deadLetter;
  } catch (cause) {
    throw new InvalidArgumentError((cause as Error).message, { cause });
  }
}
