/** The state that all views of one connection share: the environment, the router and the PD client. It also closes them. */
import { onAbort } from '../../base/abort.ts';
import { formatClientId } from '../../rpc/client-id.ts';
import type { CallKind } from './call-kind.ts';
import { Call, type CallLimits, keyText } from './call.ts';
import { withCaller } from './caller-stack.ts';
import { DRAIN_MS_DEFAULT, NAME_DEFAULT, RUNNING_RENEWALS, RUNNING_WATCH_STARTS, TIMEOUT_MS_MAX } from './defaults.ts';
import { AbortError, ClientClosedError } from './errors.ts';
import { KeySetTurns } from './key-set-turns.ts';
import { KeyTurns } from './key-turns.ts';
import type { CallOptions, ResolvedOptions } from './options.ts';
import { OutsideWrites } from './outside-writes.ts';
import { PdClient } from './pd-client.ts';
import type { CachedRegion } from './region-cache.ts';
import { RegionQueues } from './region-queues.ts';
import { type RegionSearch, RequestRouter } from './request-router.ts';
import type { ClientEnv } from './store-conn.ts';
import { Timestamps } from './timestamps.ts';
import { Tracer } from './trace.ts';
import { SharedPages } from '../watch/shared-pages.ts';
import { SharedRenewals } from '../watch/shared-renewals.ts';

/** After calls have used up the time for draining, this much is left to release locks and to store positions. */
const RELEASE_MS = 500;

const LOCATE: CallKind<Uint8Array, undefined> = {
  method: '',
  isWrite: false,
  transport: { type: 'none' },
  routingKey: (key) => key,
  payloadBytes: (key) => key.length,
  describe: (key) => `locate of ${keyText(key)}`,
};

export function requireNotAborted(what: string, signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) {
    throw new AbortError(`${what} was aborted`, { cause: signal.reason });
  }
}

export class ClientCore {
  readonly env: ClientEnv;
  readonly options: ResolvedOptions;
  readonly pd: PdClient;
  readonly router: RequestRouter;
  readonly timestamps: Timestamps;
  /** Updates of the same key wait for each other here. */
  readonly updates: KeyTurns;
  /** Transactions that have conflicted wait for each other here. */
  readonly turns: KeySetTurns;
  readonly outsideWrites: OutsideWrites;
  /** Repeats the request that started an operator, by the operator's id. All admin clients of the connection share it. */
  readonly operatorRequests: Map<number, (limits: CallOptions) => Promise<unknown>> = new Map();
  /** The renewals of leases and locks wait here. */
  readonly tenureRenewals: RegionQueues;
  /** The calls with which watches start wait here. */
  readonly watchStarts: RegionQueues;
  readonly pages: SharedPages;
  readonly renewals: SharedRenewals = new SharedRenewals();
  /** Undefined if there is neither an `onTrace` hook nor telemetry. */
  readonly tracer: Tracer | undefined;
  /** Tasks of task groups, locks and leases, which need the connection in order to end cleanly. Each removes itself from the set. */
  readonly consumers: Set<{ close(): Promise<void>; readonly draining?: Promise<unknown> | undefined }> = new Set();
  /** The queues of adapters that have unfinished calls. Each removes itself from the set. */
  readonly queues: Set<{ drain(drainMs: number): Promise<void> }> = new Set();
  /** The safe points of snapshots, which are released after the last read. Each removes itself from the set. */
  readonly holds: Set<{ close(): Promise<void> }> = new Set();
  /** What the snapshots of this connection share. Only `txn/safe-point-hold.ts` knows its fields. */
  readonly sharedHold: object = {};
  /** What acts for this connection's contenders for each lock, by the lock's key in Latin-1. */
  readonly lockQueues: Map<string, object> = new Map();
  /** The latest catalog of each table, by its prefix. Programs often create their table objects for each request. */
  readonly catalogs: Map<string, object> = new Map();
  /** What transactions have learned about the cluster. The time is monotonic, and says when it is worth asking again. */
  readonly txnHints = { pdSilentUntilMs: 0 };
  /** The monotonic time from which `connectTimeoutMs` counts. */
  readonly createdMs: number;
  readonly #destroyed = new AbortController();
  #ended: Promise<void> | undefined;
  #closeLimitMs: number | undefined;
  /** The number of running operations that consist of several calls. */
  #operations = 0;
  readonly #tracked = new Set<Promise<unknown>>();
  #turnEnd: Promise<void> | undefined;
  #onOperationsDone: (() => void) | undefined;

  constructor(
    env: ClientEnv,
    options: ResolvedOptions,
    leaderSearch: CallKind<Call, undefined>,
    regionSearch?: RegionSearch,
  ) {
    this.env = options.log === undefined ? env : { ...env, log: options.log };
    this.options = options;
    this.createdMs = env.clock.monoMs();
    const tracer = (options.onTrace ?? env.telemetry) === undefined ? undefined : new Tracer(this.env, options.onTrace);
    this.tracer = tracer;
    this.pd = new PdClient({ env: this.env, endpoints: options.pd, name: options.name, tracer, refusesOldPd: true });
    this.timestamps = new Timestamps(this.env, this.pd);
    this.pages = new SharedPages(this.env.clock);
    this.tenureRenewals = new RegionQueues(this.env.clock, RUNNING_RENEWALS);
    this.watchStarts = new RegionQueues(this.env.clock, RUNNING_WATCH_STARTS);
    this.turns = new KeySetTurns(this.env.clock);
    this.updates = new KeyTurns(this.env.clock);
    this.outsideWrites = new OutsideWrites(env.asyncContext);
    const name = options.name === NAME_DEFAULT ? (env.origin?.program ?? NAME_DEFAULT) : String(options.name);
    this.router = new RequestRouter({
      ...options,
      env: this.env,
      pd: this.pd,
      leaderSearch,
      regionSearch,
      clientId: formatClientId(name, env.origin, env.rng.fork('client-id').u32()),
      tracer,
    });
  }

  /** Runs an operation that telemetry reports as one request, however many commands it takes. */
  request<R>(operation: string, start: () => Promise<R>): Promise<R> {
    const { telemetry } = this.env;
    return telemetry?.isHeard === true ? telemetry.request(operation, start) : start();
  }

  /** Runs one call and maps its answer. If `map` throws, the promise is rejected. */
  run<Args, Answer, R>(
    kind: CallKind<Args, Answer>,
    args: Args,
    limits: CallLimits,
    map: (answer: Answer, entry: CachedRegion) => R,
  ): Promise<R> {
    return new Promise((resolve, reject) => {
      this.router.start(new Call(kind, args, limits, (answer, entry) => resolve(map(answer as Answer, entry)), reject));
    });
  }

  /** Aborts when the connection has ended and all calls are canceled. */
  get destroyed(): AbortSignal {
    return this.#destroyed.signal;
  }

  /** Makes `close` wait until {@link endOperation} is called. Meanwhile, calls whose limits have `isStep` are still accepted. */
  beginOperation(): void {
    this.#operations++;
  }

  endOperation(): void {
    if (--this.#operations === 0) {
      this.#onOperationsDone?.();
    }
  }

  /** Makes `close` wait for a call of several steps, and keep the client's locks and leases until the call has ended. */
  async track<R>(call: Promise<R>): Promise<R> {
    this.beginOperation();
    this.#tracked.add(call);
    try {
      return await call;
    } catch (error) {
      throw withCaller(error);
    } finally {
      this.#tracked.delete(call);
      this.endOperation();
    }
  }

  /** Resolves after every continuation that needs no I/O and no timer has run. All callers of a turn share one event. */
  endOfTurn(): Promise<void> {
    this.#turnEnd ??= new Promise((resolve) =>
      this.env.clock.defer(() => {
        this.#turnEnd = undefined;
        resolve();
      }, 'client-end-of-turn'),
    );
    return this.#turnEnd;
  }

  /** Returns the region of a key, from the cache if possible. */
  locate(key: Uint8Array, limits: CallLimits): Promise<CachedRegion> {
    return this.run(LOCATE, key, limits, (_, entry) => entry);
  }

  /** Throws if the client is closed or the signal is aborted. Operations that are not a single call use this check. */
  requireOpen(what: string, signal: AbortSignal | undefined): void {
    if (this.#ended !== undefined) {
      throw new ClientClosedError(`${what}: the client is closed`);
    }
    requireNotAborted(what, signal);
  }

  /**
   * Stops accepting calls, waits up to `drainMs` for running calls, then cancels the rest. Only the first `drainMs` takes effect.
   * All steps share one deadline. A short `drainMs` does not shorten it, because such a client must still release what it holds.
   */
  async close(drainMs: number): Promise<void> {
    const steps = this.#closeInSteps(drainMs);
    const limitMs = Math.min(TIMEOUT_MS_MAX, (drainMs > DRAIN_MS_DEFAULT ? drainMs : DRAIN_MS_DEFAULT) + RELEASE_MS);
    this.#closeLimitMs ??= limitMs;
    await Promise.race([steps, this.#waitAtMost(this.#closeLimitMs, Promise.allSettled([steps]))]);
    // The application's own handlers keep the time that their subscriptions grant them.
    const handlers = [...this.consumers].flatMap(({ draining }) => draining ?? []);
    if (handlers.length > 0 && !this.destroyed.aborted) {
      await Promise.all(handlers);
      await this.#waitAtMost(RELEASE_MS, Promise.allSettled([steps]));
    }
    if (!this.destroyed.aborted) {
      this.destroy();
    }
  }

  #closeInSteps(drainMs: number): Promise<void> {
    if (this.queues.size > 0 && drainMs > 0) {
      const { clock } = this.env;
      const dueMs = clock.monoMs() + drainMs;
      const drained = [...this.queues].map((queue) => queue.drain(drainMs));
      return Promise.all(drained).then(() => this.#closeInSteps(Math.max(0, dueMs - clock.monoMs())));
    }
    if (this.consumers.size > 0) {
      return this.#closeConsumers(drainMs);
    }
    this.#ended ??= this.#close(drainMs);
    return this.#ended;
  }

  destroy(): void {
    this.#ended ??= Promise.resolve();
    this.#cancelAll();
  }

  #cancelAll(): void {
    this.router.destroy();
    this.timestamps.close();
    this.pd.close();
    this.#destroyed.abort();
  }

  async #closeConsumers(drainMs: number): Promise<void> {
    const startedMs = this.env.clock.monoMs();
    // The release of a lock must not overtake the writes that were made under it.
    const running = [...this.#tracked, ...(this.lockQueues.size > 0 ? [this.router.writesEnded()] : [])];
    if (running.length > 0 && drainMs > 0) {
      await this.#waitAtMost(drainMs, Promise.allSettled(running));
    }
    const leftMs = drainMs - (this.env.clock.monoMs() - startedMs);
    await Promise.all([...this.consumers].map((consumer) => consumer.close()));
    return this.#closeInSteps(leftMs);
  }

  get #isBusy(): boolean {
    return this.router.active + this.#operations > 0;
  }

  async #idle(): Promise<void> {
    do {
      if (this.#operations > 0) {
        await new Promise<void>((resolve) => {
          this.#onOperationsDone = resolve;
        });
      }
      await this.router.idle();
      // An answer may lead to a further step in the same turn, such as the next page of a scan.
      await this.endOfTurn();
    } while (this.#isBusy);
  }

  #waitAtMost(timeoutMs: number, done: Promise<unknown>): Promise<void> {
    return new Promise((resolve) => {
      const stop = (): void => {
        this.env.clock.clearTimer(timer);
        forget();
        resolve();
      };
      const timer = this.env.clock.setTimer(timeoutMs, stop, 'client-drain');
      const forget = onAbort(this.destroyed, stop);
      void done.then(stop);
    });
  }

  async #close(drainMs: number): Promise<void> {
    this.router.stopAccepting();
    if (this.#isBusy && drainMs > 0) {
      await this.#waitAtMost(drainMs, this.#idle());
    }
    if (this.holds.size > 0) {
      await Promise.all([...this.holds].map((hold) => hold.close()));
    }
    if (this.timestamps.readers.isClaimed) {
      await this.timestamps.readers.withdraw();
    }
    this.#cancelAll();
  }
}
