/** Compares this build with another one in the time of a restart. */
import { median } from '../../src/cli/bench/report.ts';
import type { BenchChild } from '../child-process.ts';
import { note } from '../report.ts';
import { type Cluster, mainSet, storesOf } from './braid.ts';
import { measure } from './compare.ts';
import { type Context, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { type Opened, openStored } from './stored.ts';

async function restartSeconds(context: Context, side: Opened<Cluster>, signal: NodeJS.Signals): Promise<number> {
  await measure({ ...context, rounds: 1, warmup: 0 }, { workload: 'put', clients: 256 }, [side]);
  // The other stores share the machine, so their compactions would otherwise decide the result.
  return side.target.cluster.restart(storesOf(side.target)[0] as BenchChild, signal, () => untilQuiet(context));
}

export async function* restartPart(context: Context): AsyncIterable<Row> {
  const { baseline: program } = context;
  if (program === undefined) {
    note('restart is skipped, because --baseline is not given');
    return;
  }
  await using theirs = await openStored(context, { ...mainSet({ ...context, program }), name: 'baseline' });
  await using ours = await openStored(context, mainSet(context));
  await untilQuiet(context);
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
