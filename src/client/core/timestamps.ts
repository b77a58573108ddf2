/**
 * Fetches timestamps from PD. One request on the Tso stream serves all callers that are waiting when it is sent. There is no
 * stock: a caller's timestamp is always assigned after the caller asked, so it is above that of everything acknowledged before.
 */
import { onAbort } from '../../base/abort.ts';
import { assert } from '../../base/assert.ts';
import type { TimerId } from '../../env/clock.ts';
import { type Channel, RpcError, RpcStatus } from '../../env/net.ts';
import { LOGICAL_BITS, tsAt } from '../../meta/timestamp.ts';
import { openStream, type TypedStream } from '../../rpc/call.ts';
import type { ReplyOf, RequestOf } from '../../rpc/method.ts';
import { pdMethods } from '../../rpc/services/pd.ts';
import type { CallLimits } from './call.ts';
import { PD_TRY_TIMEOUT_MS } from './defaults.ts';
import { AbortError, ClientClosedError, DeadlineExceededError, UnavailableError } from './errors.ts';
import type { PdClient } from './pd-client.ts';
import type { ClientEnv } from './store-conn.ts';
import { TimerWheel, type WheelItem } from './timer-wheel.ts';
import type { ReaderClaim } from '../../meta/txn.ts';
import { OpenReaders } from './open-readers.ts';

/** The most timestamps that one request asks for. PD can give out four times as many in one of its milliseconds. */
export const TIMESTAMPS_MAX: number = 2 ** (LOGICAL_BITS - 2);

const CLAIM_TIMEOUT_MS = 1_000;
const WHAT = 'the request for a timestamp';

type TsoStream = TypedStream<RequestOf<typeof pdMethods.tso>, ReplyOf<typeof pdMethods.tso>>;

interface Waiter extends WheelItem {
  readonly count: number;
  readonly resolve: (first: bigint) => void;
  readonly reject: (error: unknown) => void;
  forgetSignal: (() => void) | undefined;
  isDone: boolean;
}

interface InFlight {
  readonly claim: ReaderClaim;
  readonly count: number;
  readonly timer: TimerId;
  readonly resolve: (first: bigint) => void;
  readonly reject: (error: unknown) => void;
}

export class Timestamps {
  /** Whether PD's last answer said that no reader needs old values. */
  dropsOldValues = false;
  /** The last timestamp of the newest such answer. No reader needs a value that was replaced at or before it. */
  unreadThroughTs = 0n;
  readonly readers: OpenReaders;
  readonly #env: ClientEnv;
  readonly #pd: PdClient;
  readonly #deadlines: TimerWheel<Waiter>;
  /** The callers for which no request has been sent yet. */
  #waiting: Waiter[] = [];
  #isFetching = false;
  #isClosed = false;
  #open: { readonly channel: Channel; readonly stream: TsoStream } | undefined;
  #inFlight: InFlight | undefined;

  constructor(env: ClientEnv, pd: PdClient) {
    this.#env = env;
    this.#pd = pd;
    // A claim that does not arrive is repeated, or it expires.
    this.readers = new OpenReaders(env, () =>
      this.take({ dueMs: env.clock.monoMs() + CLAIM_TIMEOUT_MS, signal: undefined }).catch(() => {}),
    );
    this.#deadlines = new TimerWheel(env.clock, 'client-timestamp-deadline', (waiter) =>
      this.#fail(
        waiter,
        pd.unavailableError(WHAT) ?? new DeadlineExceededError(`${WHAT} got no response from PD in time`),
      ),
    );
  }

  /** Returns the first of `count` consecutive timestamps. */
  take(limits: Pick<CallLimits, 'dueMs' | 'signal'>, count: number = 1): Promise<bigint> {
    assert(count >= 1 && count <= TIMESTAMPS_MAX, 'the count of timestamps is in range', { count });
    return new Promise((resolve, reject) => {
      const { dueMs, signal } = limits;
      if (this.#isClosed || signal?.aborted === true) {
        reject(this.#isClosed ? closedError() : abortError(signal));
        return;
      }
      const waiter: Waiter = {
        count,
        resolve,
        reject,
        forgetSignal: undefined,
        isDone: false,
        dueMs,
        wheelSlot: -1,
        wheelPrevious: undefined,
        wheelNext: undefined,
      };
      if (signal !== undefined) {
        waiter.forgetSignal = onAbort(signal, () => this.#fail(waiter, abortError(signal)));
      }
      this.#deadlines.add(waiter, this.#env.clock.monoMs());
      this.#waiting.push(waiter);
      this.#fetchSoon();
    });
  }

  close(): void {
    this.#isClosed = true;
    this.readers.stop();
    this.#waiting = [];
    this.#deadlines.drain().forEach((waiter) => this.#fail(waiter, closedError()));
    this.#abandonStream(closedError());
  }

  /** Waits for the end of the turn, in which more callers may ask. */
  #fetchSoon(): void {
    if (!this.#isFetching && this.#waiting.length > 0) {
      this.#isFetching = true;
      this.#env.clock.defer(() => void this.#fetch(), 'client-timestamps');
    }
  }

  async #fetch(): Promise<void> {
    let count = 0;
    const waiting = this.#waiting.filter(({ isDone }) => !isDone);
    const beyond = waiting.findIndex((waiter) => (count += waiter.count) > TIMESTAMPS_MAX);
    this.#waiting = beyond < 0 ? [] : waiting.splice(beyond);
    try {
      if (waiting.length > 0) {
        await this.#serve(waiting);
      }
    } catch (error) {
      if (error instanceof UnavailableError || error instanceof DeadlineExceededError) {
        // Each caller waits until its own deadline.
        this.#waiting = waiting.concat(this.#waiting);
      } else {
        waiting.forEach((waiter) => this.#fail(waiter, error));
      }
    }
    this.#isFetching = false;
    this.#fetchSoon();
  }

  async #serve(waiters: readonly Waiter[]): Promise<void> {
    const count = waiters.reduce((sum, waiter) => sum + waiter.count, 0);
    let next = await this.#pd.onLeader(pdMethods.tso.path, PD_TRY_TIMEOUT_MS, (channel) => this.#ask(channel, count));
    for (const waiter of waiters) {
      this.#end(waiter);
      waiter.resolve(next);
      next += BigInt(waiter.count);
    }
  }

  #ask(channel: Channel, count: number): Promise<bigint> {
    return new Promise((resolve, reject) => {
      const stream = this.#streamOn(channel);
      const giveUp = (): void =>
        this.#abandonStream(new RpcError(RpcStatus.DEADLINE_EXCEEDED, `no timestamp within ${PD_TRY_TIMEOUT_MS} ms`));
      const timer = this.#env.clock.setTimer(PD_TRY_TIMEOUT_MS, giveUp, 'client-timestamp-stall');
      const claim = this.readers.claim();
      this.#inFlight = { claim, count, timer, resolve, reject };
      stream.send({ header: this.#pd.header(), count, dcLocation: '', claim });
    });
  }

  #streamOn(channel: Channel): TsoStream {
    if (this.#open?.channel === channel) {
      return this.#open.stream;
    }
    this.#abandonStream(undefined);
    const stream = openStream(channel, pdMethods.tso, { isDirect: true });
    this.#open = { channel, stream };
    stream.onMessage = ({ count, timestamp, dropsOldValues = false }) => {
      if (this.#open?.stream !== stream) {
        return;
      }
      if (timestamp === undefined || count !== this.#inFlight?.count) {
        this.#abandonStream(new RpcError(RpcStatus.UNAVAILABLE, 'PD sent timestamps that were not requested'));
        return;
      }
      this.dropsOldValues = dropsOldValues;
      this.readers.confirm(this.#inFlight.claim);
      // PD names the last timestamp.
      const lastTs = tsAt(timestamp.physical) + BigInt(timestamp.logical);
      this.unreadThroughTs = dropsOldValues ? lastTs : this.unreadThroughTs;
      this.#takeInFlight()?.resolve(lastTs - BigInt(count - 1));
    };
    stream.onEnd = ({ status, message }) => {
      if (this.#open?.stream === stream) {
        this.#open = undefined;
        this.#takeInFlight()?.reject(new RpcError(status === RpcStatus.OK ? RpcStatus.UNAVAILABLE : status, message));
      }
    };
    return stream;
  }

  /** A late answer on the old stream must never be taken for the answer to a newer request. */
  #abandonStream(cause: unknown): void {
    const open = this.#open;
    this.#open = undefined;
    open?.stream.cancel(RpcStatus.CANCELLED, 'stream abandoned');
    this.#takeInFlight()?.reject(cause);
  }

  #takeInFlight(): InFlight | undefined {
    const inFlight = this.#inFlight;
    this.#inFlight = undefined;
    if (inFlight !== undefined) {
      this.#env.clock.clearTimer(inFlight.timer);
    }
    return inFlight;
  }

  #fail(waiter: Waiter, error: unknown): void {
    this.#end(waiter);
    waiter.reject(error);
  }

  #end(waiter: Waiter): void {
    if (!waiter.isDone) {
      waiter.isDone = true;
      waiter.forgetSignal?.();
      this.#deadlines.remove(waiter);
    }
  }
}

const closedError = (): ClientClosedError => new ClientClosedError(`${WHAT}: the client is closed`);

const abortError = (signal: AbortSignal | undefined): AbortError =>
  new AbortError(`${WHAT} was aborted`, { cause: signal?.reason });
