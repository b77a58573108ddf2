/** How a run can end. */

export type Verdict = 'pass' | 'wrong-result' | 'no-progress' | 'crash' | 'vacuous' | 'invalid';

/** The gravest first: it decides a run with several findings. */
export const VERDICTS: Readonly<
  Record<Verdict, { readonly word: string; readonly exitCode: number; readonly meaning: string }>
> = {
  'wrong-result': { word: 'wrong result', exitCode: 1, meaning: 'an answer or a replica breaks a promise' },
  crash: { word: 'crashed', exitCode: 3, meaning: 'a process exited unexpectedly' },
  'no-progress': { word: 'stuck', exitCode: 2, meaning: 'the cluster did not recover from a fault that was over' },
  invalid: { word: 'invalid', exitCode: 5, meaning: 'the run could not be executed as requested' },
  vacuous: { word: 'inconclusive', exitCode: 4, meaning: 'a fault had no effect, or a workload no contention' },
  pass: { word: 'pass', exitCode: 0, meaning: 'every fault had an effect, and every promise was kept' },
};

export const gravest = (verdicts: readonly Verdict[]): Verdict =>
  (Object.keys(VERDICTS) as Verdict[]).find((verdict) => verdicts.includes(verdict)) ?? 'pass';

export const blamesProduct = (verdict: Verdict): boolean => ['wrong-result', 'crash', 'no-progress'].includes(verdict);

export interface Finding {
  readonly verdict: Verdict;
  readonly text: string;
}

/** Ends a run with a verdict. Any other error makes it invalid. */
export class RunFailure extends Error {
  readonly verdict: Verdict;

  constructor(verdict: Verdict, text: string) {
    super(text);
    this.verdict = verdict;
  }
}

export const findingOf = (error: unknown): Finding =>
  error instanceof RunFailure
    ? { verdict: error.verdict, text: error.message }
    : { verdict: 'invalid', text: (error instanceof Error ? error.stack : undefined) ?? String(error) };
