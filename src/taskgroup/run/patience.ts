/** Trying again, and waiting no longer than is sensible. */
import { AppError } from '../../base/app-error.ts';
import { exponentialMs } from '../../base/backoff.ts';
import { type Clock, sleep } from '../../env/clock.ts';
import { RpcStatus } from '../../env/net.ts';
import type { TaskOptions } from '../task-options.ts';

export type TaskEnv = TaskOptions['env'];

const RETRY_MIN_MS = 100;
const RETRY_MAX_MS = 2_000;
/** Of a row of failures, the first and every so many are logged. */
const LOGGED_EVERY = 20;

/** The reason of every orderly abort; the platform would make an error with a stack for each. */
export const STOPPED: Error = new Error('the task no longer needs this');

const REFUSALS: readonly string[] = [
  'Refused',
  'PermissionDenied',
  'Unsupported',
  'ClusterMismatch',
  'ClientClosed',
  'Tls',
  'Gap',
  'InvalidArgument',
];

/**
 * Whether asking the cluster or Kafka again would bring the same answer. `retryable` cannot tell that for the cluster: a
 * write with an unknown outcome is not retryable for a program, but the writes of a task are safe to repeat.
 */
export const isRefusal = (error: unknown): error is AppError =>
  error instanceof AppError &&
  (REFUSALS.includes(error.code) ||
    error.details['status'] === RpcStatus.PERMISSION_DENIED ||
    (['Kafka', 'InputFile'].includes(error.code) && !error.retryable));

export interface Attempts {
  readonly env: TaskEnv;
  readonly signal: AbortSignal;
  /** For the log. */
  readonly what: string;
  readonly isFinal?: (error: unknown, failingMs: number) => boolean;
}

/** Calls until it succeeds. Rejects with a final error, or with the reason of the signal. */
export async function persist<T>({ env, signal, what, isFinal }: Attempts, call: () => Promise<T>): Promise<T> {
  const sinceMs = env.clock.monoMs();
  for (let failures = 0; ; failures++) {
    signal.throwIfAborted();
    try {
      return await call();
    } catch (cause) {
      signal.throwIfAborted();
      if (isFinal?.(cause, env.clock.monoMs() - sinceMs) === true) {
        throw cause;
      }
      if (failures % LOGGED_EVERY === 0) {
        env.log.warn({ cause }, `cannot ${what}; retrying`);
      }
      const ceilingMs = exponentialMs(RETRY_MIN_MS, failures, RETRY_MAX_MS);
      await sleep(env.clock, (ceilingMs * (1 + env.rng.float())) / 2, 'group-retry', signal);
    }
  }
}

/** Waits until `work` has settled either way; false if the time was over first. */
export function settlesWithin(clock: Clock, limitMs: number, work: Promise<unknown>): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = clock.setTimer(limitMs, () => resolve(false), 'group-limit');
    const over = (): void => {
      clock.clearTimer(timer);
      resolve(true);
    };
    work.then(over, over);
  });
}
