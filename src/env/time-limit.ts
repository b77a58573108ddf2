/** Work with a foreign system that ends in time, whether or not that system answers. */
import { onAbort } from '../base/abort.ts';
import { formatDurationMs } from '../base/units.ts';
import type { Clock } from './clock.ts';

export class TimeLimitError extends Error {}

/** Rejects after `limitMs` or when one of `signals` aborts, and then aborts the signal that `work` was given. */
export async function withinTime<T>(
  clock: Clock,
  limitMs: number,
  signals: readonly (AbortSignal | undefined)[],
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const given = signals.filter((signal) => signal !== undefined);
  given.forEach((signal) => signal.throwIfAborted());
  const end = new AbortController();
  const ended = new Promise<never>((_, reject) => onAbort(end.signal, () => reject(end.signal.reason as Error)));
  const forgets = given.map((signal) => onAbort(signal, () => end.abort(signal.reason)));
  const timer = clock.setTimer(
    limitMs,
    () => end.abort(new TimeLimitError(`no response within ${formatDurationMs(limitMs)}`)),
    'time-limit',
  );
  try {
    return await Promise.race([ended, work(end.signal)]);
  } finally {
    clock.clearTimer(timer);
    forgets.forEach((forget) => forget());
  }
}
