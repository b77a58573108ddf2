/**
 * Runs the calls of one adapter so that they take effect in the order in which they were made, as they do in a local database or
 * on one connection to Redis. The SDK alone does not promise that: its calls take different routes and are retried independently.
 *
 *   call ─► waits for earlier conflicting calls (call-order.ts) ─► waits for a free slot ─► runs with the view's timeout
 */
import { AsyncResource } from 'node:async_hooks';
import { briefOf, ClientClosedError, DeadlineExceededError, QueueFullError } from '../client/core/errors.ts';
import type { Braid } from '../client/kv/kv.ts';
import { CallOrder, type Scope, type Turn } from './call-order.ts';

/** The limit is far above that of a connection, because the host libraries turn a multi-key write into one call for each key. */
const CALLS_MAX = 1_000_000;

type Work<Result> = (view: Braid) => Promise<Result>;

/** A call runs in the asynchronous context of its caller, so that it belongs to the right trace. */
class Call extends AsyncResource {
  work: Work<unknown>;
  readonly kind: string | undefined;
  madeMs: number;
  readonly result = Promise.withResolvers<unknown>();

  constructor(work: Work<unknown>, kind: string | undefined, madeMs: number) {
    super('BraidAdapterCall');
    this.work = work;
    this.kind = kind;
    this.madeMs = madeMs;
  }
}

export class CallQueue {
  /** The adapter's keys, for work that needs no place in the order. */
  readonly view: Promise<Braid>;
  readonly #order = new CallOrder<Call>((turn) => this.#ready.push(turn));
  /** The calls that have not started, oldest first. */
  readonly #waiting = new Set<Call>();
  readonly #running = new Set<Call>();
  /** The calls that lack only a slot. They move to `#next` in reverse, because `shift` is slow on a long array. */
  #ready: Turn<Call>[] = [];
  #next: Turn<Call>[] = [];
  /** It is undefined while the connection is being opened. */
  #client: Braid['internals'] | undefined;
  #slots = 0;
  #drained: Promise<void> | undefined;

  constructor(view: Braid | Promise<Braid>) {
    this.view = Promise.resolve(view);
    if ('then' in view) {
      view.then(
        (opened) => this.#open(opened),
        () => {
          // Each call reports the failed connection when it runs.
          this.#slots = Infinity;
          this.#advance();
        },
      );
    } else {
      this.#open(view);
    }
  }

  read<Result>(scope: Scope, work: Work<Result>): Promise<Result> {
    return this.#add(scope, false, work);
  }

  write<Result>(scope: Scope, work: Work<Result>): Promise<Result> {
    return this.#add(scope, true, work);
  }

  /**
   * Adds a write that makes the previous write of the same kind and key unnecessary. If that one is still waiting and no call came
   * between them, only this one is sent and both get its result. A burst on one key then takes two round trips in total.
   */
  overwrite(kind: 'value' | 'cookie', key: Uint8Array, work: Work<void>): Promise<void> {
    const last = this.#order.lastWrite(key);
    if (last?.kind !== kind || this.#drained !== undefined || !this.#waiting.has(last)) {
      return this.#add([key], true, work, kind);
    }
    last.work = work;
    return last.result.promise as Promise<void>;
  }

  /** Resolves when all calls that were made so far have succeeded or failed. */
  async settled(): Promise<void> {
    await Promise.allSettled([...this.#running, ...this.#waiting].map(({ result }) => result.promise));
  }

  /** The connection calls this before it closes. It refuses further calls, and waits up to `drainMs` for the others. */
  drain(drainMs: number): Promise<void> {
    const { core } = this.#client as Braid['internals'];
    this.#drained ??= new Promise<void>((resolve) => {
      const finish = (): void => {
        core.env.clock.clearTimer(timer);
        core.queues.delete(this);
        resolve();
      };
      const timer = core.env.clock.setTimer(drainMs, finish, 'adapter-drain');
      void this.settled().then(finish);
    });
    return this.#drained;
  }

  #open({ internals }: Braid): void {
    const { maxInFlightPerStore, queueMax } = internals.core.options;
    this.#client = internals;
    // A quarter leaves capacity for other users of the connection, and lets a burst of slow calls finish within their timeout.
    this.#slots = Math.ceil(Math.min(maxInFlightPerStore, queueMax) / 4);
    for (const call of this.#waiting) {
      call.madeMs = this.#nowMs();
    }
    this.#advance();
  }

  #add<Result>(scope: Scope, writes: boolean, work: Work<Result>, kind?: string): Promise<Result> {
    if (this.#drained !== undefined) {
      return Promise.reject(new ClientClosedError('the connection of the adapter is closed'));
    }
    if (this.#waiting.size >= CALLS_MAX) {
      const hint = 'wait for earlier calls to finish, and write at most that many keys in one call';
      return Promise.reject(new QueueFullError(`${CALLS_MAX} calls of the adapter are already waiting`, { hint }));
    }
    const call = new Call(work, kind, this.#nowMs());
    this.#waiting.add(call);
    this.#order.add(call, scope, writes);
    this.#advance();
    return call.result.promise as Promise<Result>;
  }

  #advance(): void {
    while (this.#running.size < this.#slots && this.#next.length + this.#ready.length > 0) {
      if (this.#next.length === 0) {
        this.#next = this.#ready.toReversed();
        this.#ready = [];
      }
      const turn = this.#next.pop() as Turn<Call>;
      if (this.#waiting.delete(turn.call)) {
        void this.#run(turn);
      } else {
        // The call has expired. It kept its place until now, so that its successors could not overtake earlier calls.
        this.#order.remove(turn);
      }
    }
    // The connection refers only to busy queues, so an unused adapter can be garbage-collected.
    if (this.#running.size === 0) {
      this.#client?.core.queues.delete(this);
    } else if (this.#drained === undefined) {
      this.#client?.core.queues.add(this);
    }
  }

  async #run(turn: Turn<Call>): Promise<void> {
    const { call } = turn;
    this.#running.add(call);
    let startedMs = 0;
    try {
      const view = await this.view;
      startedMs = this.#nowMs();
      call.result.resolve(await call.runInAsyncScope(call.work, undefined, view));
    } catch (error) {
      call.result.reject(error);
      this.#expireAfter(error, startedMs);
    }
    this.#running.delete(call);
    this.#order.remove(turn);
    this.#advance();
  }

  /**
   * Calls may wait for any time while the cluster makes progress. In an outage their timeouts would add up, so a slow failure also
   * fails the calls that have waited for a whole timeout. The duration identifies such a failure, because its code varies with the cause.
   */
  #expireAfter(cause: unknown, startedMs: number): void {
    const timeoutMs = this.#client?.timeoutMs ?? Infinity;
    const nowMs = this.#nowMs();
    if (nowMs - startedMs < timeoutMs / 2 || cause instanceof ClientClosedError) {
      return;
    }
    let error: Error | undefined;
    for (const call of this.#waiting) {
      if (nowMs - call.madeMs < timeoutMs) {
        break;
      }
      error ??= new DeadlineExceededError(
        `the call waited for more than ${timeoutMs} ms, and was not sent because an earlier call failed: ${briefOf(cause)}`,
        { cause, details: { timeoutMs } },
      );
      this.#waiting.delete(call);
      call.result.reject(error);
    }
  }

  #nowMs(): number {
    return this.#client?.core.env.clock.monoMs() ?? 0;
  }
}
