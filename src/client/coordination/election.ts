/** An election is a lock whose contenders each have a value, such as their address, that other processes can observe. */
import { onAbort } from '../../base/abort.ts';
import { copyBytes } from '../../base/bytes.ts';
import { CLAIM_VALUE_BYTES_MAX } from '../../codec/lock-record.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import { ClientClosedError, InvalidArgumentError } from '../core/errors.ts';
import { type CallOptions, CALL_OPTIONS } from '../core/options.ts';
import { refuseStrayFunctions } from '../core/stray-functions.ts';
import { rethrowWithCaller, withCaller } from '../core/caller-stack.ts';
import type { Codec } from '../kv/codecs.ts';
import { decodeValue } from '../kv/entry-codec.ts';
import type { Input } from '../kv/kv-types.ts';
import { encodeValue } from '../kv/view.ts';
import { isTemporary, pauseAfterFailure } from './background.ts';
import { acquire, type Lock, type LockOptions } from './lock.ts';
import { LockFeed, type LockKey } from './lock-feed.ts';

export interface Leader<V> {
  /** It identifies this term of office. A candidate that is elected again has another id. */
  readonly id: string;
  readonly value: V;
}

/** Checks the options of a call, and applies the defaults of the view. */
export type LimitsOf = (options: CallOptions | undefined, call: string, known: readonly string[]) => CallLimits;

/** Chooses one leader among processes, in the order in which they have begun to campaign. */
export class Election<V> implements AsyncDisposable {
  static {
    refuseStrayFunctions(this.prototype, { awaited: ['campaign', 'leader', 'resign'], iterated: ['observe'] });
  }

  readonly #key: LockKey;
  readonly #codec: Codec<V>;
  readonly #limitsOf: LimitsOf;
  /** Each of these ends a campaign or a term of this object. */
  readonly #resignations = new Set<() => Promise<unknown>>();
  /** A term that was lost keeps the leadership until it expires or is released. */
  #lastTerm: Lock | undefined;

  /** Applications get one from `db.election`. */
  constructor(key: LockKey, codec: Codec<V>, limitsOf: LimitsOf) {
    this.#key = key;
    this.#codec = codec;
    this.#limitsOf = limitsOf;
  }

  /** Waits until this process is the leader. It is the leader until the signal of the returned lock aborts. */
  async campaign(value: Input<V>, options?: LockOptions): Promise<Lock> {
    const { signal, ...limits } = this.#limitsOf(options, 'campaign', [...CALL_OPTIONS, 'ttlMs']);
    const bytes = encodeValue(this.#codec, value as V, this.#key.key);
    if (bytes.length > CLAIM_VALUE_BYTES_MAX) {
      throw new InvalidArgumentError(
        `the value for the election ${keyText(this.#key.key)} has ${bytes.length} bytes, but the limit is ${CLAIM_VALUE_BYTES_MAX}`,
        { hint: 'campaign with a name, and store the rest under another key' },
      );
    }
    this.#key.core.requireOpen('campaign', signal);
    const withdrawn = new AbortController();
    const elected = acquire(this.#key, {
      options,
      limits: { ...limits, signal: withdrawn.signal },
      waits: true,
      value: Buffer.from(bytes).toString('base64'),
    }) as Promise<Lock>;
    const forgetSignal = signal && onAbort(signal, () => withdrawn.abort(signal.reason));
    const resign = (): Promise<unknown> => {
      withdrawn.abort();
      return elected.then((lock) => lock.release());
    };
    this.#resignations.add(resign);
    try {
      this.#lastTerm = await elected;
      onAbort(this.#lastTerm.signal, () => this.#resignations.delete(resign));
      return await elected;
    } catch (error) {
      this.#resignations.delete(resign);
      throw withCaller(error);
    } finally {
      forgetSignal?.();
    }
  }

  /** Gives up the leadership. A campaign that is still waiting rejects with an `AbortError`. */
  async resign(): Promise<void> {
    await Promise.allSettled([this.#lastTerm?.release(), ...[...this.#resignations].map((resign) => resign())]);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.resign();
  }

  /** Returns the current leader, or undefined if there is none. */
  async leader(options?: CallOptions): Promise<Leader<V> | undefined> {
    const feed = new LockFeed(this.#key);
    await feed.read(this.#limitsOf(options, 'leader', CALL_OPTIONS)).catch(rethrowWithCaller);
    return this.#leaderIn(feed);
  }

  /**
   * Yields the current leader and then each new one, with undefined while there is none. A slow loop may skip a short term. It waits
   * through outages, and ends when the signal aborts or the client is closed.
   */
  async *observe(options?: CallOptions): AsyncGenerator<Leader<V> | undefined, void, undefined> {
    const { core } = this.#key;
    const limits = (): CallLimits => this.#limitsOf(options, 'observe', CALL_OPTIONS);
    const signals = [core.destroyed, limits().signal ?? core.destroyed];
    const isOver = (): boolean => signals.some(({ aborted }) => aborted);
    const feed = new LockFeed(this.#key);
    const listeners = signals.map((signal) => onAbort(signal, () => feed.close()));
    let shown: { readonly id: string | undefined } | undefined;
    feed.isStale = true;
    try {
      for (let failures = 0; !isOver();) {
        try {
          await (feed.isStale ? feed.read(limits()) : feed.follow());
          failures = 0;
        } catch (error) {
          if (isOver() || error instanceof ClientClosedError) {
            return;
          }
          if (!isTemporary(error)) {
            throw withCaller(error);
          }
          feed.isStale = true;
          await pauseAfterFailure(core, failures++, core.destroyed);
          continue;
        }
        feed.catchUp();
        const leader = this.#leaderIn(feed);
        if (shown === undefined || shown.id !== leader?.id) {
          shown = { id: leader?.id };
          yield leader;
        }
      }
    } finally {
      listeners.forEach((forget) => forget());
      feed.close();
    }
  }

  #leaderIn(feed: LockFeed): Leader<V> | undefined {
    const [first] = feed.record.claims;
    return first?.value === undefined || feed.hasExpired(first)
      ? undefined
      : { id: first.id, value: decodeValue(this.#codec, this.#key.key, copyBytes(Buffer.from(first.value, 'base64'))) };
  }
}
