/** The process that runs a drill. Its arguments are the directory of the run and the plan, and its exit code is the verdict. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { logFindings } from '../cluster/logs.ts';
import { killServices } from '../cluster/service.ts';
import { dataOf } from '../run/record.ts';
import { findingOf, RunFailure, VERDICTS } from '../run/verdict.ts';
import type { DrillPlan } from './command.ts';
import { Drill } from './drill.ts';
import { Journal } from './journal.ts';
import { reportOf, verdictOf } from './report.ts';
import { setUp } from './set-up.ts';
import { Site } from './site.ts';
import { takeSample } from './vitals.ts';
import { yearOf } from './year.ts';

const directory = process.argv[2] as string;
const plan = JSON.parse(process.argv[3] as string) as DrillPlan;
const journal = new Journal((line) => void process.send?.(line, () => undefined));
let isEnding = false;

async function end(error?: unknown): Promise<void> {
  if (isEnding) {
    return;
  }
  isEnding = true;
  const observed = structuredClone({ ...journal });
  // The requests that are still in flight will fail when their servers are killed.
  journal.isInAccident = true;
  await killServices();
  observed.findings.push(...(error === undefined ? [] : [findingOf(error)]), ...logFindings(directory));
  const report = `${reportOf(observed)}\n`;
  writeFileSync(join(directory, 'journal.json'), JSON.stringify(observed));
  writeFileSync(join(directory, 'report.txt'), report);
  if (!process.connected) {
    rmSync(dataOf(directory), { recursive: true, force: true });
  }
  process.stdout.write(report, () => process.exit(VERDICTS[verdictOf(observed)].exitCode));
}

const fail = (error: unknown): void => void end(error);

async function conduct(): Promise<void> {
  const drill = new Drill(plan, await Site.prepare(directory, plan.old ?? plan.program, fail), journal);
  journal.finish(await setUp(drill));
  await takeSample(drill.site, journal);
  setInterval(() => void takeSample(drill.site, journal), drill.share(1 / 240, 5000, 15_000));
  const year = yearOf(plan);
  const weights = year.reduce((sum, { weight }) => sum + weight, 0);
  let dueMs = performance.now();
  for (const { name, weight, run } of year) {
    journal.begin(name);
    journal.finish(await run(drill));
    await drill.settle();
    await drill.awaitOrder();
    dueMs += (plan.duration * weight) / weights;
    await wait(Math.max(0, dueMs - performance.now()));
  }
  await drill.traffic.stop();
  if (drill.page.unused.length > 0) {
    throw new RunFailure('invalid', `the drill does not follow these sections: ${drill.page.unused.join(', ')}`);
  }
}

process.on('uncaughtException', fail).on('disconnect', () => fail(new RunFailure('invalid', 'interrupted')));
await conduct().then(() => end(), fail);
