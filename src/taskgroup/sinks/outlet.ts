/** What each kind of sink implements. Batching, partial progress and refused records are handled by `queued-sink.ts`. */
import { AppError, type AppErrorOptions } from '../../base/app-error.ts';
import type { SinkRecord } from '../sink.ts';

/** `details.retryAfterMs` is the pause that the destination has asked for. */
export class SinkError extends AppError {
  constructor(message: string, options: AppErrorOptions) {
    super('Sink', message, options);
  }
}

/**
 * Wraps a failure that the size of a batch or one of its records may have caused, so a smaller batch is worth trying. If
 * the failure is permanent and the batch is a single record, the destination has refused that record.
 */
export class BatchFailure extends Error {
  readonly failure: AppError;

  constructor(failure: AppError) {
    super(failure.message);
    this.failure = failure;
  }
}

export interface Formatted {
  readonly record: SinkRecord;
  readonly json: string;
}

/** The calls of an outlet never overlap. They reject with an `AppError`, which is retryable if the failure can pass. */
export interface Outlet {
  /** The largest batch. A record above `bytes` is a batch of its own. */
  readonly batchMax: { readonly bytes: number; readonly records: number };
  /** Resolves if the destination can take records now. It delivers none. */
  prepare(signal: AbortSignal): Promise<void>;
  /**
   * Resolves when the whole batch, which is never empty, is safe.
   *
   * @param onSafe before a rejection, names the records that are safe nevertheless and must not be sent again
   */
  deliver(batch: readonly Formatted[], signal: AbortSignal, onSafe: (one: Formatted) => void): Promise<void>;
  close(): Promise<void>;
}
