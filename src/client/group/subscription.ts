/** Calls a function for each change: those of a key one after the other, those of different keys side by side. */
import { onAbort } from '../../base/abort.ts';
import { toHex } from '../../base/bytes.ts';
import { Latch, settlesWithin } from '../../taskgroup/run/patience.ts';
import type { ClientCore } from '../core/client-core.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { requireCount } from '../core/options.ts';
import type { ChangeContent } from '../watch/decode-change.ts';
import type { Acknowledged, ChangesOptions } from './changes.ts';
import type { SoloOptions } from './solo-changes.ts';

const CONCURRENCY = 16;
const CONCURRENCY_MAX = 1_024;
/** Changes that are read ahead for each call, so that a busy key does not hold up the others. */
const AHEAD = 16;
/** Limited, since a handler may hang or itself wait for the end. */
const CLOSE_MS = 5_000;

export type SubscribeOptions = (Omit<ChangesOptions, 'autoAck'> | Omit<SoloOptions, 'autoAck'>) & {
  /** Calls of the handler that run at a time; default 16. */
  readonly concurrency?: number;
};

/** The change is acknowledged when this has returned, or its promise has resolved. */
export type ChangeHandler<K, V> = (change: ChangeContent<K, V>) => unknown;

type Fed<K, V> = ChangeContent<K, V> & Acknowledged & { readonly isStale?: () => boolean };

export interface Feed<K, V> extends AsyncIterable<Fed<K, V>> {
  readonly ready: Promise<void>;
  readonly position?: string | undefined;
  /** All its changes are stale from then on. */
  readonly ended?: Promise<void>;
  close(): Promise<void>;
}

/** What a view lends. */
export interface SubscriptionHost<K, V> {
  readonly core: Pick<ClientCore, 'consumers' | 'requireOpen'> & { readonly env: Pick<ClientCore['env'], 'clock'> };
  open(options: ChangesOptions | SoloOptions): Feed<K, V>;
  rawKey(key: K): Uint8Array;
}

export class Subscription<K, V> implements AsyncDisposable {
  /** Resolves after `close`. Rejects if the handler or the reading has failed; unheard, that ends the process. */
  readonly done: Promise<void>;
  readonly #host: SubscriptionHost<K, V>;
  readonly #feed: Feed<K, V>;
  readonly #handler: ChangeHandler<K, V>;
  readonly #concurrency: number;
  /** What is to be handled, by key; the first of each is running or due. */
  readonly #lanes = new Map<string, Fed<K, V>[]>();
  readonly #due: string[] = [];
  readonly #running = new Set<Promise<void>>();
  /** Never rejects. */
  readonly #over: Promise<void>;
  readonly #ending = new Latch();
  #progress = new Latch();
  #held = 0;
  #isEnding = false;
  #hasFeedEnded = false;
  #failure: { readonly error: unknown } | undefined;

  /** For `Braid.subscribe`. */
  constructor(host: SubscriptionHost<K, V>, options: SubscribeOptions, handler: ChangeHandler<K, V>) {
    const { concurrency, signal, ...reading } = options;
    if (typeof handler !== 'function') {
      throw new InvalidArgumentError('subscribe needs a function to call for each change');
    }
    host.core.requireOpen('subscribe', signal);
    this.#host = host;
    this.#handler = handler;
    this.#concurrency = requireCount(concurrency, 'concurrency', CONCURRENCY_MAX) ?? CONCURRENCY;
    // The feed has to outlive the running calls, so neither a signal nor the connection ends it directly.
    this.#feed = host.open({ ...reading, autoAck: false, signal: new AbortController().signal });
    host.core.consumers.delete(this.#feed);
    this.#over = this.#live(signal);
    this.done = this.#over.then(() => {
      if (this.#failure !== undefined) {
        throw this.#failure.error;
      }
    });
  }

  /** Resolves when whatever is written from then on is handled, here or by another task of the group. */
  get ready(): Promise<void> {
    return this.#feed.ready.catch((error: unknown) => {
      // Whoever hears of a failed start here need not look at `done` as well.
      this.done.catch(() => undefined);
      throw error;
    });
  }

  /** Without a group: where to go on behind all that was handled. */
  get position(): string | undefined {
    return this.#feed.position;
  }

  /** Begins no further call, gives the running ones 5 s, and stores the positions of a group. */
  async close(): Promise<void> {
    this.#end();
    await this.#over;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #live(signal: AbortSignal | undefined): Promise<void> {
    const { consumers, env } = this.#host.core;
    const forget = signal && onAbort(signal, () => this.#end());
    const changes = this.#feed[Symbol.asyncIterator]();
    consumers.add(this);
    // Only reading on tells why, and calls that hang must not keep from that.
    void this.#feed.ended?.then(() => {
      this.#hasFeedEnded = true;
      this.#progress.open();
    });
    const reading = this.#read(changes).then(
      () => this.#end(),
      (error: unknown) => this.#end({ error }),
    );
    await this.#ending.opened;
    await settlesWithin(env.clock, CLOSE_MS, Promise.all(this.#running));
    await Promise.all([this.#feed.close(), reading.then(() => changes.return?.())]);
    consumers.delete(this);
    forget?.();
  }

  #end(failure?: { readonly error: unknown }): void {
    this.#failure ??= failure;
    this.#isEnding = true;
    this.#ending.open();
    this.#progress.open();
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
        this.#queue(toHex(this.#host.rawKey(change.key)), change);
        await this.#untilHolding(AHEAD * this.#concurrency);
      }
    }
  }

  async #untilHolding(most: number): Promise<void> {
    while (this.#held > most && !this.#isEnding && !this.#hasFeedEnded) {
      this.#progress = new Latch();
      await this.#progress.opened;
    }
  }

  #queue(key: string, change: Fed<K, V>): void {
    const lane = this.#lanes.get(key) ?? [];
    this.#held++;
    if (lane.push(change) === 1) {
      this.#lanes.set(key, lane);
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
        this.#progress.open();
        this.#startDue();
      });
      this.#running.add(call);
    }
  }

  async #handle(change: Fed<K, V>): Promise<void> {
    try {
      if (change.isStale?.() !== true) {
        await this.#handler(change);
        change.ack();
      }
    } catch (error) {
      this.#end({ error });
    }
  }
}
