/**
 * The queue that makes a sink of an outlet. One batch is in flight at a time, and the writes that wait meanwhile share the
 * next one, so that one sync or request serves many partitions.
 *
 * ```text
 * batch is accepted            ─► its records are safe, and each writer is told how far
 * temporary failure            ─► its writes are rejected, and all writes pause
 * several records are refused  ─► the batch is halved and sent again
 * one record is refused        ─► the policy decides: stop, skip or dead-letter sink
 * ```
 */
import { onAbort } from '../../base/abort.ts';
import { AppError } from '../../base/app-error.ts';
import { exponentialMs } from '../../base/backoff.ts';
import { type Clock, sleep } from '../../env/clock.ts';
import type { Sink, SinkRecord } from '../sink.ts';
import { BatchLimit } from './batch-limit.ts';
import { BatchFailure, type Formatted, type Outlet } from './outlet.ts';
import { handleRefusal, nameOf, type RefusalPolicy } from './refusals.ts';

const PAUSE_MIN_MS = 50;
const PAUSE_MAX_MS = 1_000;

export interface QueueOptions {
  readonly clock: Clock;
  /** Returns undefined for a record that the destination does not receive. */
  readonly format: (record: SinkRecord) => Formatted | undefined;
  readonly refusals: RefusalPolicy;
}

interface Write {
  readonly records: readonly SinkRecord[];
  readonly onSafe: ((count: number) => void) | undefined;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
  /** The number of records at the start that are safe. */
  safeCount: number;
  /** The indexes of later records that are safe. */
  readonly safeLater: Set<number>;
}

interface Batch {
  readonly places: Map<Formatted, { readonly write: Write; readonly index: number }>;
  /** Includes writes whose records were all left out. */
  readonly writes: Set<Write>;
  readonly unwanted: AbortController;
  bytes: number;
  /** The learned limit has kept records out of it. */
  isCut: boolean;
}

export class QueuedSink implements Sink {
  readonly #outlet: Outlet;
  readonly #options: QueueOptions;
  readonly #limit: BatchLimit;
  /** The writes that are not settled, oldest first. */
  readonly #writes = new Set<Write>();
  /** Safe records of rejected writes that `onSafe` could not report, because an earlier record was not safe. */
  readonly #delivered = new WeakSet<SinkRecord>();
  readonly #closed = new AbortController();
  #batch: Batch | undefined;
  #draining: Promise<void> | undefined;
  #failures = 0;
  #pausedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(outlet: Outlet, options: QueueOptions) {
    this.#outlet = outlet;
    this.#options = options;
    this.#limit = new BatchLimit(outlet.batchMax.bytes);
  }

  async prepare(signal: AbortSignal): Promise<void> {
    await this.#draining;
    await this.#outlet.prepare(signal);
    await this.#deadLetter?.prepare?.(signal);
  }

  async write(records: readonly SinkRecord[], signal: AbortSignal, onSafe?: (count: number) => void): Promise<void> {
    this.#closed.signal.throwIfAborted();
    signal.throwIfAborted();
    const safeLater = new Set(records.flatMap((record, index) => (this.#delivered.delete(record) ? index : [])));
    let forget: (() => void) | undefined;
    await new Promise<void>((resolve, reject) => {
      const write: Write = { records, onSafe, resolve, reject, safeCount: 0, safeLater };
      forget = onAbort(signal, () => this.#reject(write, signal.reason));
      this.#writes.add(write);
      this.#draining ??= this.#drain();
    }).finally(() => forget?.());
  }

  async close(): Promise<void> {
    const reason = new AppError('ClientClosed', 'the sink was closed');
    this.#closed.abort(reason);
    this.#writes.forEach((write) => this.#reject(write, reason));
    await this.#draining;
    await Promise.all([this.#outlet.close(), this.#deadLetter?.close?.()]);
  }

  get #deadLetter(): Partial<Sink> | undefined {
    const { action } = this.#options.refusals;
    return typeof action === 'object' ? action.deadLetter : undefined;
  }

  async #drain(): Promise<void> {
    const { clock } = this.#options;
    do {
      const pauseMs = this.#pausedUntilMs - clock.monoMs();
      await (pauseMs > 0 ? sleep(clock, pauseMs, 'sink-pause', this.#closed.signal).catch(() => {}) : this.#sendNext());
    } while (this.#writes.size > 0);
    this.#draining = undefined;
  }

  async #sendNext(): Promise<void> {
    const batch: Batch = {
      places: new Map(),
      writes: new Set(),
      unwanted: new AbortController(),
      bytes: 0,
      isCut: false,
    };
    this.#batch = batch;
    try {
      this.#fill(batch);
      if (batch.places.size > 0) {
        await this.#send(batch);
      }
      batch.writes.forEach((write) => this.#report(write));
    } catch (error) {
      // Any other error is a defect, which the task would retry for ever.
      const failure = error instanceof AppError ? error : new AppError('Internal', String(error), { cause: error });
      this.#pauseAfter(failure);
      for (const write of batch.writes) {
        this.#report(write);
        this.#reject(write, failure);
      }
    }
    this.#batch = undefined;
  }

  #fill(batch: Batch): void {
    const { places, writes } = batch;
    for (const write of this.#writes) {
      writes.add(write);
      const before = places.size;
      if (!this.#fillFrom(write, batch)) {
        if (places.size === before) {
          writes.delete(write);
        }
        return;
      }
    }
  }

  /** Returns false if the batch is full before the write ends. */
  #fillFrom(write: Write, batch: Batch): boolean {
    const { places } = batch;
    for (let index = write.safeCount; index < write.records.length; index++) {
      if (places.size >= this.#outlet.batchMax.records) {
        return false;
      }
      const one = write.safeLater.has(index) ? undefined : this.#options.format(write.records[index] as SinkRecord);
      if (one === undefined) {
        write.safeLater.add(index);
        continue;
      }
      // One more byte separates the record from the next.
      const bytes = batch.bytes + Buffer.byteLength(one.json) + 1;
      if (places.size > 0 && bytes > this.#limit.bytes) {
        batch.isCut = true;
        return false;
      }
      places.set(one, { write, index });
      batch.bytes = bytes;
    }
    return true;
  }

  async #send({ places, bytes, isCut, unwanted }: Batch): Promise<void> {
    const records = [...places.keys()];
    const markSafe = (one: Formatted): void => {
      const place = places.get(one);
      place?.write.safeLater.add(place.index);
    };
    try {
      await this.#outlet.deliver(records, unwanted.signal, markSafe);
      this.#failures = 0;
      if (isCut) {
        this.#limit.onAccepted();
      }
    } catch (error) {
      if (!(error instanceof BatchFailure)) {
        throw error;
      }
      const { failure } = error;
      if (records.length > 1) {
        this.#limit.onFailed(bytes);
        if (failure.retryable) {
          throw failure;
        }
        return;
      }
      await this.#onSingleFailure(records[0] as Formatted, failure, unwanted.signal);
    }
    records.forEach(markSafe);
  }

  async #onSingleFailure(one: Formatted, failure: AppError, signal: AbortSignal): Promise<void> {
    if (!failure.retryable) {
      return handleRefusal(this.#options.refusals, one, failure, signal);
    }
    // Some destinations close the connection instead of refusing a record. That cannot be told from an outage.
    const { code, message, retry, hint = '' } = failure;
    throw new AppError(code, `${message}; the request held only ${nameOf(one)}`, { retry, hint, cause: failure });
  }

  /** The pause holds for all partitions. Otherwise the retries would grow with their number. */
  #pauseAfter(error: AppError): void {
    if (error.retryable) {
      const ownMs = exponentialMs(PAUSE_MIN_MS, this.#failures++, PAUSE_MAX_MS);
      this.#pausedUntilMs = this.#options.clock.monoMs() + Math.max(ownMs, Number(error.details['retryAfterMs'] ?? 0));
    }
  }

  #report(write: Write): void {
    const before = write.safeCount;
    while (write.safeLater.delete(write.safeCount)) {
      write.safeCount++;
    }
    if (write.safeCount === write.records.length) {
      this.#writes.delete(write);
      write.resolve();
    } else if (write.safeCount > before && this.#writes.has(write)) {
      write.onSafe?.(write.safeCount);
    }
  }

  #reject(write: Write, error: unknown): void {
    if (!this.#writes.delete(write)) {
      return;
    }
    write.safeLater.forEach((index) => this.#delivered.add(write.records[index] as SinkRecord));
    write.reject(error);
    const batch = this.#batch;
    if (batch !== undefined && ![...batch.writes].some((other) => this.#writes.has(other))) {
      batch.unwanted.abort(error);
    }
  }
}
