/** What the mutation script and the test runner that it starts tell each other. */
export type Verdict = 'caught' | 'survived' | 'unreached' | 'inconclusive';
export type Judgement = readonly [verdict: Verdict, reason?: string];

/** One run of the test runner. Both files are in its working directory. */
export interface Plan {
  readonly mutantCount: number;
  /** The active mutant. Without one, the run records which mutants each test reaches. */
  readonly mutant?: number;
  /** The test files in their order, each with the titles to run, or null for all. */
  readonly files: Readonly<Record<string, readonly string[] | null>>;
  readonly cpuMsMax?: number;
}
export const PLAN_FILE = 'mutation-plan.json';
export const RESULTS_FILE = 'mutation-results.jsonl';

export interface TestResult {
  readonly file: string;
  readonly title: string;
  readonly cpuMs: number;
  readonly reached: readonly number[];
  /** The mutants that were reached before the test, while modules were loaded or in `beforeAll`. */
  readonly reachedBefore: readonly number[];
  readonly failure: string | undefined;
}

export const ENDLESS = 'the tests used many times their usual CPU time';

/** A busy machine can cause a timeout or kill a worker, so such a failure proves nothing. */
export const isInconclusive = (failure: string): boolean => /(Test|Hook) timed out in|\[vitest-pool/.test(failure);

export function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}
