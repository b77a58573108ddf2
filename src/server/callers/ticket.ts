/** One call from its arrival until its reply is sent. Everything that the call uses is charged to its caller here. */
import { ReadRefusedError } from '../../env/engine.ts';
import { type Meter, MeteredEngine, type ReadSize } from '../../storage/metered-engine.ts';
import type { ReadBatcher } from '../../storage/read-batcher.ts';
import type { Callers } from './callers.ts';
import type { Client } from './client.ts';
import { pageCostUs, valuesCostUs } from './costs.ts';
import type { Share } from './reply-memory.ts';
import type { RequestPool } from './request-memory.ts';
import { type Grant, SLICE_US, type Task, type WorkKind } from './scheduler.ts';

/** About the memory of the objects of a call, and of each of its keys. */
const CALL_BYTES = 512;
const KEY_BYTES = 192;
/** A call without a deadline waits this long for memory, and is then told to try again. */
const WAIT_MS_MAX = 60_000;
/** A prediction follows a larger cost immediately, and a smaller one by this factor. */
const DECAY = 0.75;

/** What the transport knows about a request. */
export interface Arrival {
  readonly client: Client;
  /** The arrival time of the request on the monotonic clock. */
  readonly nowMs: number;
  /** How long the caller waits, or undefined if it did not say. */
  readonly timeoutMs: number | undefined;
  /** The size of the encoded request. */
  readonly bytes: number;
  /** Whether another store forwarded the request. Such a request is not forwarded again. */
  readonly isForwarded?: boolean;
}

/** The turn of one step. Most turns start at once, and need no promise. */
class Turn implements Task {
  grant: Grant | undefined;
  #onStart: ((grant: Grant) => void) | undefined;

  start(grant: Grant): void {
    this.grant = grant;
    this.#onStart?.(grant);
  }

  started(): Promise<Grant> {
    return new Promise((resolve) => (this.#onStart = resolve));
  }
}

export class Ticket implements Meter, Share, Task {
  readonly client: Client;
  readonly nowMs: number;
  readonly timeoutMs: number | undefined;
  readonly isForwarded: boolean;
  heldBytes = 0;
  isOversized = false;
  readsForOthers = false;
  /** It must not change after {@link submit}. */
  requestPool: RequestPool = 'requestBytes';
  sendingSinceMs: number | undefined;
  readBytesMax: number;
  /** The beginning of the reply, if its handler has encoded that already. */
  replyPrefix: readonly Uint8Array[] | undefined;
  readonly #callers: Callers;
  readonly #batcher: ReadBatcher;
  readonly #deadlineMs: number;
  #engine: MeteredEngine | undefined;
  #requestBytes = 0;
  #run: (() => void) | undefined;
  #grant: Grant | undefined;
  #isQueued = false;
  #hasBegun = false;
  #isClosed = false;

  /** @param limitMs the time limit inside the request, or 0 if it has none */
  constructor(callers: Callers, batcher: ReadBatcher, arrival: Arrival, limitMs: number) {
    const { client, nowMs, timeoutMs } = arrival;
    this.client = client;
    this.nowMs = nowMs;
    this.timeoutMs = timeoutMs;
    this.isForwarded = arrival.isForwarded === true;
    this.readBytesMax = callers.limits.budgetBytes;
    this.#callers = callers;
    this.#batcher = batcher;
    this.#deadlineMs = nowMs + Math.min(limitMs || Infinity, timeoutMs ?? Infinity);
    client.account.noteCall(nowMs, arrival.bytes);
    client.countCall(1);
  }

  get role(): Client['role'] {
    return this.client.role;
  }

  get caller(): Client['caller'] {
    return this.client.caller;
  }

  /** Whether the call has waited for its caller's turn until after its deadline. */
  get isOverdue(): boolean {
    return this.#isQueued && this.#callers.clock.monoMs() >= this.#deadlineMs;
  }

  /** The only way in which a handler can read. */
  get engine(): MeteredEngine {
    return (this.#engine ??= new MeteredEngine(this.#batcher, this));
  }

  /** Calls `run` in the caller's turn. Returns false instead if the caller has no memory left for requests. */
  submit(kind: WorkKind, costUs: number, keys: number, encodedBytes: number, run: () => void): boolean {
    const callers = this.#callers;
    const { account } = this.client;
    const bytes = CALL_BYTES + keys * KEY_BYTES + encodedBytes;
    if (!callers.requests.admits(this.client, this.requestPool, bytes, kind === 'keepAlive')) {
      account.refusals++;
      return false;
    }
    this.#setRequestBytes(bytes);
    this.#run = run;
    callers.scheduler.submit(account.flow, kind, this, costUs, this.nowMs);
    if (this.#run === run) {
      this.#isQueued = true;
      callers.requests.noteQueued(this.client, 1, bytes);
    }
    return true;
  }

  start(grant: Grant): void {
    const run = this.#run;
    this.#run = undefined;
    this.#grant = grant;
    if (this.#isQueued) {
      this.#callers.requests.noteQueued(this.client, -1, this.#requestBytes);
    }
    run?.();
  }

  /** Adds to the cost of a call that has started. */
  addCost(costUs: number): void {
    if (costUs > 0 && this.#grant !== undefined) {
      this.#callers.scheduler.addCost(this.#grant, costUs);
    }
  }

  /** Like {@link addCost}, but it does not reduce the calls in flight, which a distant replica needs. */
  addLocalCost(costUs: number): void {
    if (this.#grant !== undefined) {
      this.#callers.scheduler.addLocalCost(this.#grant, costUs);
    }
  }

  /** Call this when the handler has answered. The values of the reply stay charged. */
  noteAnswered(nowMs: number): void {
    this.sendingSinceMs = nowMs;
    this.#hasBegun = true;
    this.leaveWindow();
  }

  /** Call this before a long wait, so that it does not delay the caller's other calls. */
  leaveWindow(): void {
    if (this.#grant !== undefined) {
      this.#callers.scheduler.finish(this.#grant);
      this.#grant = undefined;
    }
  }

  /** Call this when the reply has left the process, or never will. It is idempotent. */
  close(): void {
    if (!this.#isClosed) {
      this.#isClosed = true;
      this.client.account.openCalls--;
      this.client.countCall(-1);
      this.#setRequestBytes(0);
      this.release(this.heldBytes);
    }
  }

  #setRequestBytes(bytes: number): void {
    this.#callers.requests.addDecoded(this.client, this.requestPool, bytes - this.#requestBytes);
    this.#requestBytes = bytes;
  }

  expectsLargeRead(keys: number): boolean {
    const { account } = this.client;
    return (
      valuesCostUs(false, keys * account.bytesPerReadKey) > SLICE_US / 2 ||
      this.#callers.replies.hasWaiters(this.client)
    );
  }

  notePointRead(keys: number, bytes: number): void {
    this.client.account.bytesPerReadKey = Math.floor(bytes / keys);
  }

  noteBytesRead(bytes: number): void {
    this.client.account.readBytes += bytes;
  }

  async step<T>(read: () => Promise<T>, sizeOf: (result: T) => ReadSize): Promise<T> {
    const { scheduler, clock } = this.#callers;
    const { account } = this.client;
    let costUs = pageCostUs(0, 0);
    const turn = new Turn();
    const kind = this.readsForOthers ? 'keepAlive' : this.#hasBegun ? 'laterPage' : 'page';
    scheduler.submit(account.flow, kind, turn, Math.max(costUs, account.pageCostUs), clock.monoMs());
    const grant = turn.grant ?? (await turn.started());
    try {
      // A deadline limits the start of a call. Some calls, such as a garbage collection, are useful even if they outlast it.
      if (this.client.isGone || (!this.#hasBegun && clock.monoMs() > this.#deadlineMs)) {
        throw new ReadRefusedError();
      }
      this.#hasBegun = true;
      const result = await read();
      const { records, bytes } = sizeOf(result);
      costUs = pageCostUs(records, bytes);
      account.pageCostUs = Math.max(costUs, Math.floor(DECAY * account.pageCostUs));
      return result;
    } finally {
      scheduler.addCost(grant, costUs - grant.costUs);
      scheduler.finish(grant);
    }
  }

  // A read can outlive its call, for example after a parallel read has failed. Nothing would release its memory later.

  tryTake(bytes: number): boolean {
    return this.#isClosed || bytes <= 0 || this.#callers.replies.tryTake(this, bytes);
  }

  async take(bytes: number): Promise<void> {
    const { replies, clock } = this.#callers;
    if (!this.tryTake(bytes)) {
      await replies.take(this, bytes, Math.min(this.#deadlineMs, clock.monoMs() + WAIT_MS_MAX));
      this.release(this.#isClosed ? this.heldBytes : 0);
    }
  }

  add(bytes: number): void {
    if (!this.#isClosed) {
      this.#callers.replies.add(this, bytes);
    }
  }

  release(bytes: number): void {
    if (bytes > 0) {
      this.#callers.replies.release(this, bytes);
    }
  }
}
