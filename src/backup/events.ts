/** What backups, verifications and restores report while they run, and the options that all of them take. */

/**
 * `copy` belongs to a backup and `verify` to a verification. A restore runs `compare` or `check`, and then `restore`.
 * The restore of an archive first reads the changes in `replay`, and applies them to a base in `assemble`.
 */
export type Phase = 'copy' | 'verify' | 'replay' | 'assemble' | 'check' | 'compare' | 'restore';

export interface Progress {
  readonly type: 'progress';
  readonly phase: Phase;
  /** The entries that this phase has processed so far. */
  readonly entries: number;
  /** Their size, in the phases `copy`, `compare` and `restore`. */
  readonly bytes?: number;
  /** Known except in the phase `copy` and while a tar archive is verified. */
  readonly totalEntries?: number;
  /** An estimate for the phase `copy`, or 0 if there is none. */
  readonly totalBytes?: number;
  /** The number of requests that the phase `copy` has repeated. */
  readonly retries?: number;
}

export type BackupEvent =
  | Progress
  /** The phase has succeeded or failed. */
  | { readonly type: 'phase-ended'; readonly phase: Phase }
  /** The backup continues with the files of an interrupted one. */
  | { readonly type: 'resumed'; readonly startedAtMs: number; readonly entries: number; readonly files: number }
  /** The backup discards the files of an interrupted one, whose timestamp the cluster no longer holds. */
  | { readonly type: 'restarted'; readonly reason: string }
  /** The backup is about to fail. The same call resumes it, or else starts it again. */
  | { readonly type: 'unfinished'; readonly isResumable: boolean }
  /** The restore keeps documents of the cluster that differ from those of the backup. */
  | { readonly type: 'documents-skipped'; readonly reason: string }
  /** The restore continues, although some of its new regions could not be spread over the stores. */
  | { readonly type: 'not-spread'; readonly warning: string }
  /** The restore of an archive contains the writes that were acknowledged before `fromMs`, and none that began after `untilMs`. */
  | {
      readonly type: 'point-chosen';
      readonly fromMs: number;
      readonly untilMs: number;
      readonly warnings?: readonly string[];
    }
  /** An exact restore, or that of an archive, is about to write. If the listener throws, nothing is written. */
  | { readonly type: 'planned'; readonly added: number; readonly replaced: number; readonly deleted: number }
  /** The restore is about to fail. The same call writes the remaining entries. */
  | { readonly type: 'partly-restored'; readonly written: number };

/** The work waits for a returned promise, and fails if the listener throws. */
export type EventListener = (event: BackupEvent) => void | Promise<void>;

export interface RunOptions {
  readonly signal?: AbortSignal | undefined;
  readonly onEvent?: EventListener | undefined;
}

/** Runs one phase. `work` gets a function that reports its progress. */
export async function inPhase<T>(
  phase: Phase,
  { signal, onEvent }: RunOptions,
  work: (report: (progress: Omit<Progress, 'type' | 'phase'>) => Promise<void>) => Promise<T>,
): Promise<T> {
  try {
    return await work(async (progress) => {
      signal?.throwIfAborted();
      await onEvent?.({ type: 'progress', phase, ...progress });
    });
  } finally {
    await onEvent?.({ type: 'phase-ended', phase });
  }
}
