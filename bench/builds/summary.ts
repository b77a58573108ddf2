/** Turns the counters of the sides into CPU time for each call, ratios to the first side, and the error of those ratios. */
import { type Column, formatTable } from '../../src/cli/output/table.ts';

const PROCESSES = ['stores', 'pd', 'archiver', 'client'] as const;

/** The totals since a side started. CPU time is in microseconds, and `readBytes` is what the stores read from the disk. */
export type Counters = Readonly<Record<(typeof PROCESSES)[number] | 'calls' | 'readBytes', number>> & {
  /** What the stores have allocated, if that is counted. */
  readonly heapBytes?: number;
};

export interface Series {
  readonly label: string;
  /** The counters before the first round, and after each round. */
  readonly samples: readonly Counters[];
}

export const CONTROL = 'control';

type Metric = (counters: Counters) => number;

const stores: Metric = (counters) => counters.stores;
const all: Metric = (counters) => PROCESSES.reduce((sum, name) => sum + counters[name], 0);
const calls: Metric = (counters) => counters.calls;

/** The growth of a metric in one round, or by default in all rounds. */
function growth({ samples }: Series, of: Metric, round?: number): number {
  const span = round === undefined ? samples : samples.slice(round, round + 2);
  return of(span.at(-1) as Counters) - of(span[0] as Counters);
}

const perCall = (side: Series, of: Metric, round?: number): number =>
  growth(side, of, round) / growth(side, calls, round);

export const formatRound = (sides: readonly Series[], round: number): string =>
  `the stores' µs for a call: ${sides.map((side) => `${perCall(side, stores, round).toFixed(1)} (${side.label})`).join(', ')}`;

export function formatSummary(sides: readonly Series[], seconds: number): string {
  const first = sides[0] as Series;
  const ratio = (side: Series, of: Metric, round?: number): number =>
    perCall(side, of, round) / perCall(first, of, round);
  const rounds = (side: Series, of: Metric): number[] =>
    side.samples.slice(1).map((_, round) => ratio(side, of, round));
  const column = (head: string, digits: number, value: (side: Series) => number): Column<Series> => ({
    head,
    cell: (side) => value(side).toFixed(digits),
    align: 'right',
  });
  const columns: Column<Series>[] = [
    { head: 'side', cell: (side) => side.label },
    column('calls/s', 0, (side) => growth(side, calls) / seconds),
    ...PROCESSES.map((name) => column(name, 1, (side) => perCall(side, (counters) => counters[name]))),
    column('stores-ratio', 3, (side) => ratio(side, stores)),
    column('all-ratio', 3, (side) => ratio(side, all)),
    column('read-bytes', 0, (side) => perCall(side, (counters) => counters.readBytes)),
  ];
  if (first.samples[0]?.heapBytes !== undefined) {
    columns.push(column('heap-bytes', 0, (side) => perCall(side, (counters) => counters.heapBytes ?? 0)));
  }
  const percent = (ratios: number[]): string =>
    `${(100 * Math.max(...ratios.map((one) => Math.abs(one - 1)))).toFixed(1)} %`;
  const error = (side: Series, of: Metric): string =>
    `${percent([ratio(side, of)])} (${percent(rounds(side, of))} in the worst round)`;
  const control = sides.findLast(({ label }) => label === CONTROL);
  const verdict =
    control === undefined
      ? 'The error is unknown without a control.'
      : `The error of the control is ${error(control, stores)} for the stores, and ${error(control, all)} for all processes.`;
  return `${formatTable(columns, sides, true).trimEnd()}\n${verdict}`;
}
