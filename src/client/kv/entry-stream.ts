/**
 * The entries of one region as of one moment, page by page, as `braid.data.v1.Data/Scan` streams them. Pages are pulled:
 * while nobody asks, the store is held back, and at most a few pages wait here. Never goes on elsewhere: another stream
 * would be another moment.
 */
import type { Clock, TimerId } from '../../env/clock.ts';
import { type Channel, RpcError, RpcStatus, type StreamEnd } from '../../env/net.ts';
import { type TypedStream, openStream } from '../../rpc/call.ts';
import type { ReplyOf, RequestOf } from '../../rpc/method.ts';
import { dataMethods } from '../../rpc/services/data.ts';
import type { StoredEntry } from './records.ts';

export type ScanRequest = RequestOf<typeof dataMethods.scan>;
export type ScanPage = ReplyOf<typeof dataMethods.scan>;
type Entry = ScanPage['entries'][number];

/** Pages waiting to be asked for before the store is held back. */
const PAGES_WAITING_MAX = 2;

interface Waiting {
  readonly resolve: (page: ScanPage | undefined) => void;
  readonly reject: (error: RpcError) => void;
  readonly timer: TimerId;
}

export class EntryStream {
  readonly #clock: Clock;
  readonly #stream: TypedStream<ScanRequest, ScanPage>;
  readonly #pages: ScanPage[] = [];
  #isPaused = false;
  /** The last page has come. */
  #isDone = false;
  #end: StreamEnd | undefined;
  #waiting: Waiting | undefined;

  constructor(channel: Channel, clock: Clock, request: ScanRequest) {
    this.#clock = clock;
    this.#stream = openStream(channel, dataMethods.scan);
    this.#stream.onMessage = (page) => this.#onPage(page);
    this.#stream.onEnd = (end) => {
      this.#end = end;
      this.#serve();
    };
    this.#stream.send(request);
    this.#stream.end();
  }

  /**
   * The next page, undefined behind the last one; so the first is always there. One question at a time. Rejects with RpcError when the stream broke or
   * nothing came within `timeoutMs`; the stream is closed then.
   */
  next(timeoutMs: number): Promise<ScanPage | undefined> {
    return new Promise((resolve, reject) => {
      const timer = this.#clock.setTimer(
        timeoutMs,
        () => {
          this.#waiting = undefined;
          this.close();
          reject(new RpcError(RpcStatus.DEADLINE_EXCEEDED, `no further entries within ${Math.round(timeoutMs)} ms`));
        },
        'client-entries',
      );
      this.#waiting = { resolve, reject, timer };
      this.#serve();
    });
  }

  /** Ends it whatever is still to come. Idempotent. */
  close(): void {
    this.#pages.length = 0;
    if (this.#isPaused) {
      // Its end comes behind what still waits to be delivered.
      this.#isPaused = false;
      this.#stream.resume();
    }
    this.#stream.cancel(RpcStatus.CANCELLED, 'no more entries wanted');
    this.#end ??= { status: RpcStatus.CANCELLED, message: 'the reader closed the stream' };
    this.#serve();
  }

  #onPage(page: ScanPage): void {
    if (this.#isDone || this.#end !== undefined) {
      return;
    }
    this.#pages.push(page);
    this.#isDone = page.done;
    if (this.#pages.length >= PAGES_WAITING_MAX && !this.#isPaused) {
      this.#isPaused = true;
      this.#stream.pause();
    }
    this.#serve();
  }

  #serve(): void {
    const waiting = this.#waiting;
    if (waiting === undefined) {
      return;
    }
    const page = this.#pages.shift();
    if (page === undefined && !this.#isDone && this.#end === undefined) {
      return;
    }
    this.#waiting = undefined;
    this.#clock.clearTimer(waiting.timer);
    if (this.#isPaused && this.#pages.length < PAGES_WAITING_MAX) {
      this.#isPaused = false;
      this.#stream.resume();
    }
    if (page !== undefined || this.#isDone) {
      waiting.resolve(page);
    } else {
      const { status, message } = this.#end as StreamEnd;
      waiting.reject(
        new RpcError(
          status === RpcStatus.OK ? RpcStatus.UNAVAILABLE : status,
          status === RpcStatus.OK ? 'the store ended the stream before its last page' : message,
        ),
      );
    }
  }
}

const asReceived = (bytes: Uint8Array): Uint8Array => bytes;

/** `take` decides whether the bytes may stay views of the received message. */
export const storedEntryOf = (
  { key, value, expireAtMs, revision }: Entry,
  take: (bytes: Uint8Array) => Uint8Array = asReceived,
): StoredEntry => ({
  key: take(key),
  value: take(value),
  expireAtMs: expireAtMs === 0 ? undefined : expireAtMs,
  revision: revision === '0' ? undefined : BigInt(revision),
});
