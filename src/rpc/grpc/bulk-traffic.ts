/**
 * Estimates whether an HTTP/2 connection is busy with large messages. A probe on such a connection waits behind a whole flow control
 * window, which takes seconds on a slow link. gRPC does not report the progress of a message, so this is inferred from the calls.
 */
import { KIB } from '../../base/units.ts';

const BULK_BYTES: number = 128 * KIB;
/** After a large message of a stream, the next one is assumed to be in transit for this long. */
const STREAM_MEMORY_MS = 5_000;

export class BulkTraffic {
  readonly #nowMs: () => number;
  /** The bytes that each running unary call may have in transit. */
  readonly #calls = new Map<object, number>();
  #streamsUntilMs = 0;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  get isFlowing(): boolean {
    const bytes = [...this.#calls.values()].reduce((sum, each) => sum + each, 0);
    return bytes >= BULK_BYTES || this.#nowMs() < this.#streamsUntilMs;
  }

  noteRequest(call: object, bytes: number): void {
    this.#calls.set(call, bytes);
  }

  /** A small reply arrives together with its headers, so a call that continues after them has a large one. */
  noteReplyBegun(call: object): void {
    if (this.#calls.has(call)) {
      this.#calls.set(call, BULK_BYTES);
    }
  }

  noteEnded(call: object): void {
    this.#calls.delete(call);
  }

  noteStreamed(bytes: number): void {
    if (bytes >= BULK_BYTES) {
      this.#streamsUntilMs = this.#nowMs() + STREAM_MEMORY_MS;
    }
  }
}
