/** What one caller uses of a store. */
import type { Transfer } from '../../base/stall-monitor.ts';
import type { Flow } from './scheduler.ts';

const SAMPLE_MS = 5_000;

type Usage = Readonly<Record<'calls' | 'refusals' | 'receivedBytes' | 'readBytes' | 'workUs', number>>;

interface Sample extends Usage {
  readonly atMs: number;
}

/** What one SDK client of a caller holds, or one connection of another client. The fields are parts of those of {@link Account}. */
export class Subaccount {
  /** The streams and unary calls that are open or still hold memory. */
  readonly clients: Set<Transfer & { readonly heldBytes: number }> = new Set();
  scanStreams = 0;
  requestBytes = 0;
  longPollBytes = 0;
  replyBytes = 0;
}

export class Account {
  readonly name: string;
  readonly flow: Flow;
  /** The keys are the ids of the clients. */
  readonly subaccounts: Map<string, Subaccount> = new Map();
  scanStreams = 0;
  /** The calls whose replies have not been sent. */
  openCalls = 0;
  /** The memory of the requests of those calls, and the part of it whose calls have not started. */
  requestBytes = 0;
  queuedBytes = 0;
  /** The memory of the requests that wait for a change or a lock. It is not part of `requestBytes`. */
  longPollBytes = 0;
  /** The messages that wait to be decoded. */
  encodedBytes = 0;
  /** The memory of the values that were read for the caller, apart from its oversized replies. */
  replyBytes = 0;
  oversizedBytes = 0;
  lastCallMs: number;
  /** The totals since the account was opened. */
  calls = 0;
  refusals = 0;
  receivedBytes = 0;
  readBytes = 0;
  /** Sizes are known only after a read, so the caller's recent work predicts the cost of its next work. */
  bytesPerReadKey = 0;
  bytesPerWrittenKey = 0;
  pageCostUs = 0;
  #older: Sample;
  #newer: Sample;

  constructor(name: string, flow: Flow, nowMs: number) {
    this.name = name;
    this.flow = flow;
    this.lastCallMs = nowMs;
    this.#older = this.#sample(nowMs);
    this.#newer = this.#older;
  }

  noteCall(nowMs: number, bytes: number): void {
    this.#rotate(nowMs);
    this.calls++;
    this.openCalls++;
    this.receivedBytes += bytes;
    this.lastCallMs = nowMs;
  }

  /** Returns the recent usage per second. */
  rates(nowMs: number): Usage {
    this.#rotate(nowMs);
    const [before, now] = [this.#older, this.#sample(nowMs)];
    const rate = (name: keyof Usage): number =>
      (1_000 * Math.max(0, now[name] - before[name])) / Math.max(1_000, nowMs - before.atMs);
    return {
      calls: rate('calls'),
      refusals: rate('refusals'),
      receivedBytes: rate('receivedBytes'),
      readBytes: rate('readBytes'),
      workUs: rate('workUs'),
    };
  }

  #rotate(nowMs: number): void {
    if (nowMs - this.#newer.atMs >= SAMPLE_MS) {
      const wasIdle = this.openCalls === 0 && nowMs - this.lastCallMs >= 2 * SAMPLE_MS;
      this.#older = wasIdle ? this.#sample(nowMs) : this.#newer;
      this.#newer = this.#sample(nowMs);
    }
  }

  #sample(atMs: number): Sample {
    const { calls, refusals, receivedBytes, readBytes, flow } = this;
    return { atMs, calls, refusals, receivedBytes, readBytes, workUs: flow.usedUs };
  }
}
