/** Limits how many denials are recorded in a period, so that one caller can neither flood a log nor hide the others. */
import type { Clock } from '../../env/clock.ts';

export const DENIALS_MAX = 60;
const DENIALS_PER_CALLER_MAX = 10;

/** Returns a function that says whether the next denial of a caller is recorded. */
export function denialLimit(clock: Pick<Clock, 'monoMs'>, periodMs: number): (caller: string) => boolean {
  let recorded: string[] = [];
  let untilMs = -Infinity;
  return (caller) => {
    if (clock.monoMs() >= untilMs) {
      untilMs = clock.monoMs() + periodMs;
      recorded = [];
    }
    const isRecorded =
      recorded.length < DENIALS_MAX && recorded.filter((one) => one === caller).length < DENIALS_PER_CALLER_MAX;
    if (isRecorded) {
      recorded.push(caller);
    }
    return isRecorded;
  };
}
