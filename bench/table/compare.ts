/** Measures one workload on several systems in turns, and turns the rounds into ratios. */
import { type Operation, type BenchTarget, type DataSet, operationOf } from '../../src/cli/bench/workload.ts';
import type { RunResult } from '../../src/cli/bench/driver.ts';
import { median } from '../../src/cli/bench/report.ts';
import { formatUs } from '../../src/cli/bench/shapes.ts';
import { formatCount } from '../../src/cli/text-form.ts';
import { note } from '../report.ts';
import { popularPlace } from './zipf.ts';
import { measureInTurns } from '../turns.ts';
import { type Context } from './context.ts';
import type { Goal, Row } from './rows.ts';

export interface Side {
  readonly label: string;
  readonly target: BenchTarget;
  readonly data: DataSet;
  /** It replaces the operation of the workload. */
  readonly operation?: Operation;
  readonly recache?: (() => Promise<void>) | undefined;
}

export interface Workload {
  readonly workload: 'put' | 'get' | 'scan';
  readonly clients: number;
  /** Keys are chosen uniformly otherwise. */
  readonly isZipfian?: true;
}

/** The rounds of one side. */
export interface Series {
  readonly label: string;
  readonly runs: readonly RunResult[];
}

export const textOf = ({ workload, clients, isZipfian }: Workload): string =>
  `${isZipfian ? 'Zipfian ' : ''}${workload}s, ${clients} client${clients === 1 ? '' : 's'}`;

function operationFor({ workload, isZipfian }: Workload, { target, data }: Side): Operation {
  const { keys, keyPrefix } = data.settings;
  // etcd counts all keys up to the end of a range, whatever the limit. A tight end spares it that work.
  const scan: BenchTarget['scan'] = (start, _, limit) =>
    target.scan(start, data.key(Number(Buffer.from(start).toString('latin1', keyPrefix.length)) + limit), limit);
  const operation = operationOf(workload, workload === 'scan' ? { ...target, scan } : target, data);
  if (isZipfian === undefined) {
    return operation;
  }
  return (random) => {
    const place = popularPlace(random(), keys);
    return operation(() => place);
  };
}

/** Only the first round is preceded by a warm-up. */
export async function measure(context: Context, load: Workload, sides: readonly Side[]): Promise<Series[]> {
  const rounds: RunResult[][] = [];
  for (let round = 1; round <= context.rounds; round++) {
    for (const recache of new Set(sides.map((side) => side.recache))) {
      await recache?.();
    }
    // The round seeds the choice of keys. A later measurement must not read just the keys that an earlier one has cached.
    const subjects = sides.map((side) => ({
      ...side,
      ...load,
      operation: side.operation ?? operationFor(load, side),
      round: Math.floor(performance.now()),
    }));
    const times = { warmupMs: round === 1 ? context.warmup : 0, durationMs: context.duration };
    rounds.push(
      await measureInTurns(subjects, times, context.signal, (code, error) => note(`first ${code}: ${String(error)}`)),
    );
  }
  return sides.map(({ label }, i) => ({ label, runs: rounds.map((results) => results[i] as RunResult) }));
}

type Figure = 'throughput' | 'p50' | 'p99';

interface Reading {
  readonly of: (run: RunResult) => number;
  readonly best: (...values: number[]) => number;
}

const FIGURES: Readonly<Record<Figure, Reading>> = {
  throughput: { of: (run: RunResult) => run.perSecond, best: Math.max },
  p50: { of: (run: RunResult) => run.latency.p50Us, best: Math.min },
  p99: { of: (run: RunResult) => run.latency.p99Us, best: Math.min },
};

/** The ratio of the first series to the best of the others, round by round. */
export function ratioRow(
  text: string,
  series: readonly Series[],
  goal: Goal | undefined,
  figure: Figure = 'throughput',
): Row {
  const { of, best } = FIGURES[figure];
  const [mine, ...others] = series as readonly [Series, ...Series[]];
  const describe = ({ label, runs }: Series): string => {
    const middle = median(runs.map(of));
    const cpu = Math.round(100 * median(runs.map(({ clientCpu }) => clientCpu)));
    return figure === 'throughput'
      ? `${label} ${formatCount(Math.round(middle))}/s (client CPU ${cpu} %)`
      : `${label} ${formatUs(middle)} ms`;
  };
  return {
    text,
    values: mine.runs.map((run, i) => of(run) / best(...others.map(({ runs }) => of(runs[i] as RunResult)))),
    unit: 'x',
    goal,
    detail: series.map(describe).join(', '),
    errors: series
      .flatMap(({ runs }) => runs.flatMap(({ errors }) => Object.values(errors)))
      .reduce((a, b) => a + b, 0),
  };
}
