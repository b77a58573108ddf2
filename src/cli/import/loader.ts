/**
 * Writes rows to the cluster: batches, several of them under way, one outcome per row. No two rows may have the same
 * key, because batches overtake each other.
 */
import { AppError } from '../../base/app-error.ts';
import type { Row } from './row-mapper.ts';
import type { Reject } from './source-record.ts';

/** `expired`: its time was over before it could be written. */
export type RowOutcome = 'stored' | 'expired' | Error;

/** Writes some rows with distinct keys; one outcome per row. */
export type WriteRows = (rows: readonly Row[]) => Promise<readonly RowOutcome[]>;

export interface LoaderOptions {
  readonly write: WriteRows;
  readonly batchRowsMax: number;
  readonly batchBytesMax: number;
  /** Batches under way at one time. */
  readonly concurrency: number;
  readonly onReject: (reject: Reject, row: Row) => void;
}

/** Why loading was given up: no batch got through any more. */
export class LoadStoppedError extends Error {
  constructor(cause: unknown) {
    super('the cluster no longer accepts rows', { cause });
    this.name = 'LoadStoppedError';
  }
}

/** So many batches in a row without a single stored row end the import. */
const FAILED_BATCHES_MAX = 3;

/** Errors that say nothing about the row itself. */
const CLUSTER_CODES: ReadonlySet<string> = new Set([
  'Unavailable',
  'DeadlineExceeded',
  'UndeterminedResult',
  'ClientClosed',
  'ClusterMismatch',
  'Aborted',
]);

export class Loader {
  readonly #options: LoaderOptions;
  readonly #running = new Set<Promise<void>>();
  #batch: Row[] = [];
  #batchBytes = 0;
  #failedBatches = 0;
  #stopped: LoadStoppedError | undefined;

  writtenRows = 0;
  writtenBytes = 0;
  expiredRows = 0;

  constructor(options: LoaderOptions) {
    this.#options = options;
  }

  /** Takes one row; waits while enough batches are under way. Throws {@link LoadStoppedError} when there is no use. */
  async add(row: Row): Promise<void> {
    this.#batch.push(row);
    this.#batchBytes += rowBytes(row);
    if (this.#batch.length >= this.#options.batchRowsMax || this.#batchBytes >= this.#options.batchBytesMax) {
      await this.#send();
    }
  }

  /** Sends what is left and waits for everything under way. */
  async finish(): Promise<void> {
    if (this.#stopped === undefined && this.#batch.length > 0) {
      await this.#send();
    }
    await Promise.all(this.#running);
    if (this.#stopped !== undefined) {
      throw this.#stopped;
    }
  }

  async #send(): Promise<void> {
    const batch = this.#batch;
    this.#batch = [];
    this.#batchBytes = 0;
    while (this.#running.size >= this.#options.concurrency) {
      await Promise.race(this.#running);
    }
    if (this.#stopped !== undefined) {
      throw this.#stopped;
    }
    const task = this.#write(batch).finally(() => this.#running.delete(task));
    this.#running.add(task);
  }

  /** Never rejects: every failure becomes a rejection of rows. */
  async #write(rows: readonly Row[]): Promise<void> {
    let outcomes: readonly RowOutcome[];
    try {
      outcomes = await this.#options.write(rows);
    } catch (error) {
      const failure = error instanceof Error ? error : new Error(String(error));
      outcomes = rows.map(() => failure);
    }
    const denial = outcomes.find((outcome) => outcome instanceof AppError && outcome.code === 'PermissionDenied');
    if (denial !== undefined) {
      this.#stopped ??= new LoadStoppedError(denial);
      return;
    }
    let done = 0;
    let clusterError: Error | undefined;
    rows.forEach((row, i) => {
      const outcome = outcomes[i] as RowOutcome;
      if (!(outcome instanceof Error)) {
        done++;
        if (outcome === 'stored') {
          this.writtenRows++;
          this.writtenBytes += rowBytes(row);
        } else {
          this.expiredRows++;
        }
        return;
      }
      const isUnknown = outcome instanceof AppError && outcome.outcome === 'unknown';
      if (outcome instanceof AppError && CLUSTER_CODES.has(outcome.code)) {
        clusterError = outcome;
      }
      const code = isUnknown ? 'OutcomeUnknown' : 'WriteFailed';
      const reason = `${isUnknown ? 'it is not known whether the row was stored' : 'not stored'}: ${outcome.message}`;
      this.#options.onReject({ line: row.line, code, reason }, row);
    });
    this.#failedBatches = done > 0 || clusterError === undefined ? 0 : this.#failedBatches + 1;
    if (this.#failedBatches >= FAILED_BATCHES_MAX) {
      this.#stopped ??= new LoadStoppedError(clusterError);
    }
  }
}

const rowBytes = (row: Row): number => row.key.length + row.value.length;
