/** The course of a run: load, faults, healing, reading everything back, the power of all machines, reading it again. */
import { setTimeout as wait } from 'node:timers/promises';
import { createRng } from '../../src/env/rng.ts';
import { cycleAffinities, mergeAndKeep, openBank, outgrow, watchAffinities } from '../faults/affinity.ts';
import { runAssignments } from '../faults/assignments.ts';
import { churn } from '../faults/churn.ts';
import { checkLargeRegion, loadLargeRegion, reshapeLargeRegion } from '../faults/large-region.ts';
import { Nemesis } from '../faults/nemesis.ts';
import { operationsOf } from '../history.ts';
import { aimsAtMerges } from '../merge/coverage.ts';
import { workloadNamed } from '../workloads/catalogue.ts';
import { Load } from '../workloads/load.ts';
import { hasAffinities } from '../workloads/transactions/affinity.ts';
import { judge } from './judge.ts';
import type { Phase } from './record.ts';
import type { Stage } from './stage.ts';
import { ANSWERS_MIN, unproven } from './vacuity.ts';
import { RunFailure } from './verdict.ts';
import { PATIENCE_MS } from './waiting.ts';

/** Without faults, before and after them: something to compare with in the report. */
const QUIET_MS = 2000;
/** While workloads or regions still owe something, faults leave them so much room: regions merge only with all replicas. */
const OVERTIME_GAP_MS = 12_000;
const OVERTIME_MS = 300_000;
const LOOK_MS = 1000;

export async function playPhases(stage: Stage): Promise<void> {
  const { plan, record, cluster, layout, say } = stage;
  const rng = createRng(plan.seed);
  const enter = (phase: Phase, line: string): void => {
    record.note({ type: 'phase', phase });
    say(line);
  };
  const workloads = plan.workloads.map(workloadNamed);
  await layout.calm();
  for (const workload of workloads) {
    await workload.prepare?.(stage);
  }
  const isLarge = plan.hasLargeRegion === true;
  if (isLarge) {
    await loadLargeRegion(stage, rng.fork('large'));
  }
  const hasBanks = hasAffinities(plan);
  if (hasBanks) {
    await openBank(stage);
  }

  enter('before', `${plan.stores} stores are up; load without faults`);
  const load = await Load.start(stage, workloads, rng.fork('load'));
  await Promise.all([load.answered(ANSWERS_MIN), wait(QUIET_MS)]);

  enter('during', 'faults begin');
  const healing = new AbortController();
  // Faults that aim at merges arrange the regions themselves.
  const isAimed = aimsAtMerges(plan);
  const churning = isAimed
    ? undefined
    : churn(stage, rng.fork('churn'), () => load.hotKey(), healing.signal).catch(stage.fail);
  const assigning =
    plan.hasAssignments === true
      ? runAssignments(stage, rng.fork('assignments'), () => load.hotKey(), healing.signal).catch(stage.fail)
      : undefined;
  const reshaping = isLarge
    ? reshapeLargeRegion(stage, rng.fork('reshaping'), healing.signal).catch(stage.fail)
    : undefined;
  const watching = hasBanks ? watchAffinities(stage, healing.signal).catch(stage.fail) : undefined;
  const cycling = hasBanks && !isAimed ? cycleAffinities(stage, healing.signal).catch(stage.fail) : undefined;
  if (hasBanks && isAimed && !(await mergeAndKeep(stage, AbortSignal.timeout(OVERTIME_MS)))) {
    throw new RunFailure('vacuous', 'PD did not merge the regions of txn-affinity, which needs 40 keys a second');
  }
  const nemesis = new Nemesis(stage, rng.fork('nemesis'));
  await nemesis.strikeFor(plan.faultsMs);
  // A planted defect that has shown needs no further proof.
  const hasShown = (): boolean => plan.defect !== undefined && judge(record).problems.length > 0;
  await nemesis.strikeWhatIsOwed(() => isAimed && hasShown());
  if (hasShown()) {
    return;
  }
  if (hasBanks && isAimed) {
    await outgrow(stage, AbortSignal.timeout(PATIENCE_MS));
  }
  const overtimeEndMs = record.nowMs() + OVERTIME_MS;
  for (
    let looks = 1;
    unproven(plan, record, operationsOf(record.events)).length > 0 && record.nowMs() < overtimeEndMs;
    looks++
  ) {
    await (looks % (OVERTIME_GAP_MS / LOOK_MS) === 0 ? nemesis.strikeOnceIfDue() : wait(LOOK_MS));
  }
  healing.abort();
  await Promise.all([churning, assigning, reshaping, watching, cycling]);

  enter('after', 'everything is healed');
  await layout.writable(plan.firstSuccessMs);
  await Promise.all([layout.calm(), load.answered(ANSWERS_MIN), wait(QUIET_MS)]);
  await load.stop();
  await load.readBack('leader');
  await load.catchUp();
  for (const workload of workloads) {
    await workload.checkHealed?.(stage);
  }

  enter('reading', 'everything is read back, before and after all machines go down simultaneously');
  await load.readBack('follower');
  await Promise.all([...cluster.all, ...stage.consumers].map((service) => service.kill()));
  cluster.all.forEach(({ disk }) => disk.losePower(rng));
  const restartUnixMs = Date.now();
  await cluster.start();
  await load.readBack('leader');
  if (isLarge) {
    await checkLargeRegion(stage);
  }
  await layout.compared(restartUnixMs);
  enter('done', `replicas are compared; judging ${record.events.length} events`);
}
