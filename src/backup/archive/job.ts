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
import { isDenial } from '../../objectstore/s3-failure.ts';
import type { Cluster } from '../cluster.ts';
import { keyRangeOf } from './manifest.ts';
import type { LogShape } from './upkeep.ts';
import { ArchiveMissingError, type ArchiveWriter } from './writer.ts';

/** A supervised archiver exits after its credentials were refused for this long, because a restart may bring new ones. */
const DENIED_MS_MAX = 60_000;
const BACKOFF_MS_MIN = 100;
const BACKOFF_MS_MAX = 5_000;
/** A timestamp stands for a time that is rounded down by up to this much. */
export const ROUNDING_MS = 4;

export type ArchiveEvent =
  | { readonly type: 'started'; readonly isNew: boolean }
  | { readonly type: 'base-started' }
  | { readonly type: 'base-finished'; readonly entries: number; readonly bytes: number }
  /** The restore point is stored. */
  | { readonly type: 'point'; readonly fromMs: number; readonly untilMs: number }
  /** Changes were lost. There is no restore point until a new base is complete. */
  | { readonly type: 'hole'; readonly reason: string }
  /** The operator should know of this, but the archiver does not fail. */
  | { readonly type: 'warning'; readonly message: string }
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
  /** The interval in which the objects are checked. The default is an hour. */
  readonly auditMs?: number;
  readonly isSupervised?: boolean;
  readonly batchBytes: number;
  readonly log: LogShape;
}

/** The changes after the last restore point cannot be trusted to be complete. */
export class ChainBrokenError extends Error {}

export const isTemporary = (error: unknown): error is AppError =>
  error instanceof ObjectWriteError ||
  error instanceof ObjectReadError ||
  (error instanceof AppError && (error.retryable || error.outcome === 'unknown'));

/** What an archiver has found wrong with its storage. It outlives the jobs. */
export interface Findings {
  /** The missing or corrupt objects that were already reported. */
  objects: ReadonlySet<string>;
  latest?: { readonly message: string; readonly untilMonoMs: number };
}

export type JobParts = Pick<ArchiveJob, 'cluster' | 'writer' | 'settings' | 'findings' | 'onEvent'>;

export class ArchiveJob {
  /** The archiver only takes its last restore point. */
  isEnding = false;
  /** See `Base.keyId`. */
  keyId: string | undefined;
  /** How often `keyId` has changed. A key can return, so equal ids do not show that no other key was used meanwhile. */
  keyChanges = 0;
  readonly findings: Findings;
  readonly cluster: Cluster;
  readonly writer: ArchiveWriter;
  readonly settings: ArchiveSettings;
  readonly clock: Clock;
  readonly range: KeyRange;
  /** Aborts when any task has failed, or the caller stops the archive. */
  readonly signal: AbortSignal;
  readonly onEvent: (event: ArchiveEvent) => void | Promise<void>;
  /** The calls that wait for the archive to return, with their messages. */
  readonly #absences = new Map<unknown, string>();
  readonly #waiters = new Set<() => void>();

  constructor(parts: JobParts & Pick<ArchiveJob, 'signal'>) {
    this.findings = parts.findings;
    this.cluster = parts.cluster;
    this.writer = parts.writer;
    this.settings = parts.settings;
    this.signal = parts.signal;
    this.onEvent = parts.onEvent;
    this.clock = parts.cluster.admin.clock;
    this.range = keyRangeOf(parts.writer.draft.range);
    onAbort(this.signal, () => this.wake());
  }

  /** What PD must be told of the storage. */
  get damage(): string | undefined {
    const { latest } = this.findings;
    const [absence] = this.#absences.values();
    return absence ?? (latest !== undefined && this.clock.monoMs() < latest.untilMonoMs ? latest.message : undefined);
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
    const startMs = this.clock.monoMs();
    for (let failures = 0; ; failures++) {
      this.signal.throwIfAborted();
      try {
        const result = await call();
        if (this.#absences.delete(call)) {
          this.wake();
        }
        return result;
      } catch (error) {
        if (!isTemporary(error) || this.signal.aborted) {
          this.#absences.delete(call);
          throw error;
        }
        if (
          this.settings.isSupervised === true &&
          isDenial(error.cause) &&
          this.clock.monoMs() > startMs + DENIED_MS_MAX
        ) {
          throw new AppError(error.code, error.message, { hint: 'renew the credentials for S3', cause: error });
        }
        if (error instanceof ArchiveMissingError) {
          this.#absences.set(call, error.message);
          this.wake();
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
