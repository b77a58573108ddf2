/** The process that executes one plan. The tests run in a thread, so that this thread can end an endless loop. */
import { readFileSync, writeSync } from 'node:fs';
import { resolve } from 'node:path';
import { BaseSequencer, startVitest, type TestSpecification } from 'vitest/node';
import { cpuMs, ENDLESS, type Plan, PLAN_FILE } from './plan.ts';

const { files, mutant, cpuMsMax = Infinity } = JSON.parse(readFileSync(PLAN_FILE, 'utf8')) as Plan;
const include = Object.keys(files).map((file) => `${file}.mjs`);
const rankOf = ({ moduleId }: TestSpecification): number =>
  include.findIndex((file) => resolve(file) === resolve(moduleId));

class PlanOrder extends BaseSequencer {
  override sort(specifications: TestSpecification[]): Promise<TestSpecification[]> {
    return Promise.resolve(specifications.toSorted((a, b) => rankOf(a) - rankOf(b)));
  }
}

// CPU time, unlike elapsed time, hardly grows on a busy machine.
setInterval(() => {
  if (cpuMs() > cpuMsMax) {
    writeSync(2, ENDLESS);
    process.kill(process.pid, 'SIGKILL');
  }
}, 500).unref();

const vitest = await startVitest('test', [], {
  config: false,
  watch: false,
  cache: false,
  include,
  pool: 'threads',
  isolate: false,
  maxWorkers: 1,
  maxConcurrency: 1,
  bail: mutant === undefined ? 0 : 1,
  testTimeout: mutant === undefined ? 600_000 : 20_000,
  reporters: ['dot'],
  silent: true,
  sequence: { sequencer: PlanOrder },
  server: { deps: { external: [/\/bundled\//] } },
  onUnhandledError: (error) => error.name !== 'FailStop',
});
await vitest.close();
