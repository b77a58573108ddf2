/** Compares this build with another one in pure puts and gets, and in the time of a restart. */
import type { RunResult } from '../../src/cli/bench/driver.ts';
import { median } from '../../src/cli/bench/report.ts';
import type { BenchChild } from '../child-process.ts';
import { note } from '../report.ts';
import { untilCalm } from '../turns.ts';
import { type Cluster, mainSet, storesOf } from './braid.ts';
import { type Series, type Side, type Workload, measure, ratioRow, textOf } from './compare.ts';
import { type Context, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { type Opened, openStored } from './stored.ts';

const QUIET_MS = 1_000;

async function restartSeconds(context: Context, side: Opened<Cluster>, signal: NodeJS.Signals): Promise<number> {
  await measure({ ...context, rounds: 1, warmup: 0 }, { workload: 'put', clients: 256 }, [side]);
  // The other stores share the machine, so their compactions would otherwise decide the result.
  return side.target.cluster.restart(storesOf(side.target)[0] as BenchChild, signal, () => untilQuiet(context));
}

/** Each round runs without a pause. In short turns, a build could leave its compactions to the pauses and to the turns of the other. */
async function measureWholeRounds(context: Context, load: Workload, sides: readonly Side[]): Promise<Series[]> {
  const series = sides.map((side) => ({ side, label: side.label, runs: [] as RunResult[] }));
  for (let round = 0; round < context.rounds; round++) {
    for (const { side, runs } of series) {
      await untilCalm(QUIET_MS, Math.ceil(context.settle / QUIET_MS));
      const [measured] = await measure({ ...context, rounds: 1, warmup: round === 0 ? context.warmup : 0 }, load, [
        side,
      ]);
      runs.push(...(measured?.runs ?? []));
    }
  }
  return series;
}

export async function* baselinePart(context: Context): AsyncIterable<Row> {
  const { baseline: program } = context;
  if (program === undefined) {
    note('baseline is skipped, because --baseline is not given');
    return;
  }
  await using theirs = await openStored(context, { ...mainSet({ ...context, program }), name: 'baseline' });
  await using ours = await openStored(context, mainSet(context));
  await untilQuiet(context);
  for (const workload of ['get', 'put'] as const) {
    for (const clients of [256, 1]) {
      const load = { workload, clients };
      // Gets leave no work for later, and short turns even out the changing speed of the machine.
      const series = await (workload === 'put' ? measureWholeRounds : measure)(context, load, [ours, theirs]);
      yield ratioRow(`${textOf(load)}, against the baseline`, series, undefined);
    }
  }
  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    const [now, before]: [number[], number[]] = [[], []];
    while (now.length < context.rounds) {
      now.push(await restartSeconds(context, ours, signal));
      before.push(await restartSeconds(context, theirs, signal));
    }
    yield {
      text: `time of a start after puts and ${signal}, against the baseline`,
      values: now.map((seconds, round) => seconds / (before[round] as number)),
      unit: 'x',
      detail: `${median(now).toFixed(2)} s against ${median(before).toFixed(2)} s`,
    };
  }
}
