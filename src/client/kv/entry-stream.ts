/**
 * Reads a snapshot of one region page by page from `braid.data.v1.Data/Scan`. The reader pulls the pages. While it does not, backpressure
 * pauses the store, so at most a few pages are buffered here. A broken stream is never resumed, because a new stream would read a
 * different snapshot.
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

/** The number of buffered pages at which the stream is paused. */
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
  /** Whether the last page has arrived. */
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
   * Returns the next page, or undefined after the last one. There is always at least one page. Only one call may be pending at a time.
   * Rejects with RpcError if the stream broke or nothing arrived within `timeoutMs`; the stream is then closed.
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

  /** Closes the stream and discards any remaining pages. It is idempotent. */
  close(): void {
    this.#pages.length = 0;
    if (this.#isPaused) {
      // The end of the stream is delivered after the pending messages, so the stream must be resumed.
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

/** Converts a wire entry. `take` either copies the bytes or leaves them as views of the received message. */
export const storedEntryOf = (
  { key, value, expireAtMs, revision }: Entry,
  take: (bytes: Uint8Array) => Uint8Array = asReceived,
): StoredEntry => ({
  key: take(key),
  value: take(value),
  expireAtMs: expireAtMs === 0 ? undefined : expireAtMs,
  revision: revision === '0' ? undefined : BigInt(revision),
});
