/** A held lock, and the call that waits for it. */
import { brandClasses } from '../../base/brand.ts';
import { onAbort } from '../../base/abort.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import { AbortError, briefOf, DeadlineExceededError, InvalidArgumentError, LeaseLostError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import { refuseStrayFunctions } from '../core/stray-functions.ts';
import { LockFeed, type LockKey } from './lock-feed.ts';
import { type Contender, LockQueue } from './lock-queue.ts';
import { renewedTtlMs, Tenure } from './tenure.ts';

export interface LockOptions extends CallOptions {
  /** How long the lock outlives a holder that has died or is cut off, from 1,000 ms to a day. Default: 10,000. */
  readonly ttlMs?: number | undefined;
  /** Limits the whole wait. Without it, the call must join the queue within the view's timeout, and then waits indefinitely. */
  readonly timeoutMs?: number | undefined;
}

/** A function that runs while a lock is held. It should stop when the signal of the lock aborts. */
export type LockedWork<R> = (lock: Lock) => R | Promise<R>;

/** A lock that this process holds. It is renewed automatically until it is released or lost. */
export class Lock implements AsyncDisposable {
  static {
    refuseStrayFunctions(this.prototype, { awaited: ['release'] });
  }

  /** The fencing token. It is larger than that of every earlier holder of this lock. */
  readonly token: bigint;
  readonly #key: LockKey;
  readonly #queue: LockQueue;
  readonly #contender: Contender;
  #isReleasedInTime = false;
  #left: Promise<void> | undefined;

  /** Applications get one from `db.lock`, `db.tryLock` or `election.campaign`. */
  constructor(key: LockKey, queue: LockQueue, contender: Contender, token: bigint) {
    this.token = token;
    this.#key = key;
    this.#contender = contender;
    this.#queue = queue;
    onAbort(contender.tenure.signal, () => queue.abandon(contender));
    contender.tenure.begin();
  }

  /** Aborts with a `LeaseLostError` when the lock is released, or before it can expire for lack of a renewal. */
  get signal(): AbortSignal {
    return this.#contender.tenure.signal;
  }

  /** Passes the lock on. It never rejects: if the cluster is unreachable, the lock expires instead. */
  async release(): Promise<void> {
    this.#isReleasedInTime ||= !this.signal.aborted;
    this.#contender.tenure.end('was released');
    this.#left ??= this.#queue.leave(this.#contender);
    await this.#left;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /** @internal Used by `db.lock`. Runs `work`, and then releases the lock. */
  static async run<R>(lock: Lock, work: LockedWork<R>): Promise<R> {
    let result: R;
    try {
      lock.signal.throwIfAborted();
      result = await work(lock);
    } finally {
      await lock.release();
    }
    if (!lock.#isReleasedInTime) {
      const cause: unknown = lock.signal.reason;
      throw new LeaseLostError(`the function finished without its lock: ${briefOf(cause)}`, {
        cause,
        outcome: 'unknown',
        hint: 'another holder may have run at the same time: stop when lock.signal aborts, and guard writes with ifHolding',
      });
    }
    return result;
  }

  /** @internal Used by `braid lock`. Returns the time until the signal aborts, unless the lock is renewed. */
  static leftMs(lock: Lock): number {
    return lock.#contender.tenure.leftMs;
  }

  /** @internal Used by `db.transaction`. Returns a check that asks the cluster, and throws unless the lock has had no other holder since. */
  static checkOf(lock: Lock): (limits: CallLimits) => Promise<void> {
    lock.signal.throwIfAborted();
    return async (limits) => {
      const feed = new LockFeed(lock.#key);
      await feed.read(limits);
      if (feed.record.claims[0]?.id !== lock.#contender.id) {
        lock.#contender.tenure.end('has expired or was deleted');
      }
      lock.signal.throwIfAborted();
    };
  }
}

/** Sorts the arguments after the name of a lock. The function may come before or after the options. */
export function lockArguments(
  call: string,
  second: unknown,
  third: unknown,
): { readonly options: LockOptions | undefined; readonly work: LockedWork<unknown> | undefined } {
  const [options, work] = typeof second === 'function' ? [third, second] : [second, third];
  if (options instanceof Promise || (work !== undefined && typeof work !== 'function')) {
    throw new InvalidArgumentError(`${call} takes a name, options and a function`, {
      hint: `pass the function without calling it, for example db.${call}(name, () => work())`,
    });
  }
  return { options: options as LockOptions | undefined, work: work as LockedWork<unknown> | undefined };
}

export interface Acquisition {
  readonly options: LockOptions | undefined;
  readonly limits: CallLimits;
  readonly waits: boolean;
  readonly isScoped?: boolean;
  readonly value?: string;
}

/** Resolves with undefined only if the caller does not wait and the lock is taken. */
export function acquire(
  key: LockKey,
  { options, limits, waits, isScoped = false, value }: Acquisition,
): Promise<Lock | undefined> {
  const { clock } = key.core.env;
  const { signal, timeoutMs } = limits;
  const what = `the lock ${keyText(key.key)}`;
  const tenure = new Tenure(clock, renewedTtlMs(options?.ttlMs), what);
  key.core.requireOpen(`waiting for ${what}`, signal);
  const queue = LockQueue.of(key);
  return new Promise((resolve, reject) => {
    const stopWaiting = (): void => {
      clock.clearTimer(timer);
      forgetSignal?.();
    };
    const contender: Contender = {
      tenure,
      value,
      waits,
      isScoped,
      id: '',
      state: 'new',
      grant: (token) => {
        stopWaiting();
        resolve(new Lock(key, queue, contender, token));
      },
      refuse: (error) => {
        stopWaiting();
        void queue.leave(contender);
        return error === undefined ? resolve(undefined) : reject(error);
      },
    };
    const expire = (): void => {
      const isQueued = contender.state === 'queued' && waits;
      if (!isQueued || options?.timeoutMs !== undefined) {
        const { failure: cause } = tenure;
        const reason = briefOf(cause ?? (isQueued ? 'it has another holder' : 'the cluster has not answered'));
        contender.refuse(
          new DeadlineExceededError(`${what} was not acquired within ${Math.round(timeoutMs)} ms: ${reason}`, {
            cause,
          }),
        );
      }
    };
    const timer = clock.setTimer(timeoutMs, expire, 'client-lock');
    const forgetSignal =
      signal &&
      onAbort(signal, () =>
        contender.refuse(new AbortError(`waiting for ${what} was aborted`, { cause: signal.reason })),
      );
    queue.join(contender);
  });
}

brandClasses({ Lock });
