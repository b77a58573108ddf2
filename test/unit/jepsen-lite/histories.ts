/** Builds histories for the tests of the checkers. */
import { type AnyRequest, type HistoryEvent, HistoryRecorder, type Response } from '../../../jepsen-lite/history.ts';

export type Step = readonly [fromMs: number, toMs: number, request: AnyRequest, answer: Response | 'fail' | 'info'];

/** A history from operations with their intervals, each by a process of its own. */
export function record(steps: readonly Step[]): HistoryEvent[] {
  let now = 0;
  const recorder = new HistoryRecorder(() => now);
  const marks = steps.flatMap((step, process) => [
    { atMs: step[0], process, isCall: true, step },
    { atMs: step[1], process, isCall: false, step },
  ]);
  marks.sort((a, b) => a.atMs - b.atMs || Number(b.isCall) - Number(a.isCall) || a.process - b.process);
  for (const { atMs, process, isCall, step } of marks) {
    now = Math.max(now, atMs * 1e6);
    const answer = step[3];
    if (isCall) {
      recorder.invoke(process, step[2]);
    } else if (answer === 'fail') {
      recorder.fail(process, 'refused');
    } else if (answer === 'info') {
      recorder.info(process, 'timeout');
    } else {
      recorder.ok(process, answer);
    }
  }
  return recorder.events;
}
