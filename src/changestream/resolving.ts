/** Moves the resolved timestamp of a watch for as long as the watch runs. */
import { sleep } from '../env/clock.ts';
import type { HistoryAccess } from './history.ts';
import { type Mark, pauseAfter, type ResolvedTs } from './resolved.ts';
import type { RawWatch } from './watch.ts';

const MARK_PAUSE_MS = 200;
const CHECK_MS_MIN = 10;

export type TakeMark = (signal: AbortSignal) => Promise<Mark>;

/** Rejects when the watch ends, or after an error that a retry cannot fix. */
export async function keepResolving(
  watch: RawWatch,
  access: HistoryAccess,
  takeMark: TakeMark,
  resolved: ResolvedTs,
): Promise<never> {
  const pause = (ms: number): Promise<void> => sleep(access.clock, ms, 'client-watch', watch.ended);
  for (let failures = 0; ;) {
    let mark: Mark;
    try {
      mark = await takeMark(watch.ended);
    } catch (cause) {
      const retryMs = access.retryMs(cause, failures++);
      if (retryMs === undefined) {
        throw cause;
      }
      await pause(retryMs);
      continue;
    }
    failures = 0;
    const pauseMs = pauseAfter(mark, MARK_PAUSE_MS);
    for (let checkMs = CHECK_MS_MIN; !watch.hasPassed(mark); checkMs = Math.min(2 * checkMs, pauseMs)) {
      await pause(checkMs);
    }
    if (resolved.pass(mark)) {
      watch.reportProgress();
    }
    await pause(pauseMs);
  }
}
