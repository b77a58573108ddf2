/** Runs inside the test runner. It activates the mutant of the plan, skips the tests outside the plan, and records the results. */
import { appendFileSync, readFileSync } from 'node:fs';
import { beforeEach } from 'vitest';
import { cpuMs, type Plan, PLAN_FILE, RESULTS_FILE, type TestResult } from './plan.ts';

const { mutant, mutantCount, files } = JSON.parse(readFileSync(PLAN_FILE, 'utf8')) as Plan;
const hits = new Uint8Array(mutantCount);

function record(id: number): boolean {
  hits[id] = 1;
  return false;
}
Object.assign(globalThis, { isMutantOn: mutant === undefined ? record : (id: number): boolean => id === mutant });

function takeHits(): number[] {
  const ids: number[] = [];
  for (let id = hits.indexOf(1); id >= 0; id = hits.indexOf(1, id + 1)) {
    ids.push(id);
  }
  hits.fill(0);
  return ids;
}

/** Call before the tests of a file are declared. */
export function probe(file: string): void {
  beforeEach(({ task, skip, onTestFinished }) => {
    const title = task.fullTestName;
    skip(files[file]?.includes(title) === false, 'not in the plan');
    const reachedBefore = takeHits();
    const startMs = cpuMs();
    onTestFinished(() => {
      const failure = task.result?.errors?.[0]?.message;
      const result: TestResult = { file, title, cpuMs: cpuMs() - startMs, reached: takeHits(), reachedBefore, failure };
      appendFileSync(RESULTS_FILE, `${JSON.stringify(result)}\n`);
    });
  });
}
