/** What the tasks of a running archive share: the cluster, the writer, the settings, and the way in which they wait and retry. */
import { onAbort } from '../../base/abort.ts';
import { AppError } from '../../base/app-error.ts';
import { exponentialMs } from '../../base/backoff.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { UnavailableError } from '../../client/core/errors.ts';
import { limitsOf } from '../../client/txn/calls.ts';
import { type Clock, sleep } from '../../env/clock.ts';
import { ESTIMATE_UNTIL_MS, type Jump, timeOfTs } from '../../meta/timeline.ts';
import { ObjectReadError, ObjectWriteError } from '../../objectstore/object-store.ts';
import type { Cluster } from '../cluster.ts';
import { keyRangeOf } from './manifest.ts';
import type { LogShape } from './upkeep.ts';
import type { ArchiveWriter } from './writer.ts';

const BACKOFF_MS_MIN = 100;
const BACKOFF_MS_MAX = 5_000;
/** A timestamp stands for a time that is rounded down by up to this much. */
const ROUNDING_MS = 4;

export type ArchiveEvent =
  | { readonly type: 'started'; readonly isNew: boolean }
  | { readonly type: 'base-started' }
  | { readonly type: 'base-finished'; readonly entries: number; readonly bytes: number }
  /** The restore point is stored. */
  | { readonly type: 'point'; readonly fromMs: number; readonly untilMs: number }
  /** Changes were lost. There is no restore point until a new base is complete. */
  | { readonly type: 'hole'; readonly reason: string }
  /** The cluster or the object store has failed, and the archive keeps trying. */
  | { readonly type: 'retrying'; readonly error: Error };

export interface ArchiveSettings {
  readonly keepMs: number;
  readonly baseEveryMs: number;
  readonly intervalMs: number;
  readonly bytesPerSecond: number;
  /** The interval of restore points while nothing changes. */
  readonly idleMs: number;
  /** The interval in which documents are read, and PD is told of the newest point. */
  readonly pollMs: number;
  readonly batchBytes: number;
  readonly log: LogShape;
}

/** The changes after the last restore point cannot be trusted to be complete. */
export class ChainBrokenError extends Error {}

export const isTemporary = (error: unknown): error is AppError =>
  error instanceof ObjectWriteError ||
  error instanceof ObjectReadError ||
  (error instanceof AppError && (error.retryable || error.outcome === 'unknown'));

export class ArchiveJob {
  readonly cluster: Cluster;
  readonly writer: ArchiveWriter;
  readonly settings: ArchiveSettings;
  readonly clock: Clock;
  readonly range: KeyRange;
  /** Aborts when any task has failed, or the caller stops the archive. */
  readonly signal: AbortSignal;
  readonly onEvent: (event: ArchiveEvent) => void | Promise<void>;
  readonly #waiters = new Set<() => void>();

  constructor(parts: Pick<ArchiveJob, 'cluster' | 'writer' | 'settings' | 'signal' | 'onEvent'>) {
    this.cluster = parts.cluster;
    this.writer = parts.writer;
    this.settings = parts.settings;
    this.signal = parts.signal;
    this.onEvent = parts.onEvent;
    this.clock = parts.cluster.admin.clock;
    this.range = keyRangeOf(parts.writer.draft.range);
    onAbort(this.signal, () => this.wake());
  }

  /** Makes every waiting task check its condition again. */
  wake(): void {
    [...this.#waiters].forEach((waiter) => waiter());
  }

  /** Resolves when the condition holds, or after the time. */
  async until(condition: () => boolean, limitMs: number): Promise<void> {
    const dueMs = this.clock.monoMs() + limitMs;
    while (!this.signal.aborted && !condition() && this.clock.monoMs() < dueMs) {
      await new Promise<void>((resolve) => {
        const waiter = (): void => {
          this.clock.clearTimer(timer);
          this.#waiters.delete(waiter);
          resolve();
        };
        const timer = this.clock.setTimer(
          Math.ceil(Math.min(dueMs - this.clock.monoMs(), this.settings.idleMs)),
          waiter,
          'archive',
        );
        this.#waiters.add(waiter);
      });
    }
    this.signal.throwIfAborted();
  }

  sleep(ms: number): Promise<void> {
    return sleep(this.clock, Math.max(0, ms), 'archive', this.signal);
  }

  /** Repeats a call for as long as its failure is temporary. */
  async persist<T>(call: () => Promise<T>): Promise<T> {
    for (let failures = 0; ; failures++) {
      this.signal.throwIfAborted();
      try {
        return await call();
      } catch (error) {
        if (!isTemporary(error) || this.signal.aborted) {
          throw error;
        }
        await this.onEvent({ type: 'retrying', error });
        await this.sleep(exponentialMs(BACKOFF_MS_MIN, failures, BACKOFF_MS_MAX));
      }
    }
  }

  /** Returns a new timestamp, a cluster time that is not before it, and the timeline with which earlier timestamps are converted. */
  now(): Promise<{ readonly ts: bigint; readonly ms: number; readonly jumps: readonly Jump[] }> {
    const { admin, limits } = this.cluster;
    const { core } = admin;
    return this.persist(async () => {
      const ts = await core.timestamps.take(limitsOf(core, core.options.timeoutMs, this.signal));
      const { jumps = [] } = await admin.transactions.status(limits);
      if (jumps.at(-1)?.untilMs === ESTIMATE_UNTIL_MS) {
        throw new UnavailableError(
          'PD does not know the cluster time, because too few processes have reported their clocks',
        );
      }
      return { ts, ms: timeOfTs(jumps, ts) + ROUNDING_MS, jumps };
    });
  }
}
