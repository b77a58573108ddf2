/** The figures of a run as tables, for the terminal and for the page. */
import { formatUs } from '../../src/cli/bench/shapes.ts';
import { formatTable } from '../../src/cli/output/table.ts';
import type { FaultRow, RunSummary } from '../run/summary.ts';
import { VERDICTS } from '../run/verdict.ts';

/** Cells by the heads of their columns. */
export type Row = Readonly<Record<string, string | number | undefined>>;
export type Table = readonly Row[];

const PROBLEMS_SHOWN = 3;

export const textTable = (rows: Table): string =>
  rows.length === 0
    ? ''
    : formatTable(
        Object.keys(rows[0] ?? {}).map((head) => ({ head, cell: (row: Row) => row[head] ?? '' })),
        rows,
        true,
      );

export const faultCells = (fault: FaultRow | undefined): Row => ({
  strikes: fault?.strikes,
  'with-effect': fault?.withEffect,
  'first-success-p50-ms': fault?.firstSuccessP50Ms,
  'p99-ms': fault?.firstSuccessP99Ms,
});

export const tablesOf = ({
  faults,
  workloads,
  changes,
  latencies,
  errors,
  merges,
}: RunSummary): Readonly<Record<string, Table>> => ({
  Faults: faults.map((fault) => ({ fault: fault.name, ...faultCells(fault) })),
  Workloads: workloads.map(({ name, answered, contended }) => ({ workload: name, answered, contended })),
  'Changes of regions': changes
    .filter(({ done, other }) => done + other > 0)
    .map(({ kind, done, other }) => ({ change: kind, done, 'ended-otherwise': other })),
  Latency: latencies
    .filter(({ answered }) => answered > 0)
    .map(({ when, kind, answered, failed, latency }) => ({
      when,
      kind,
      answers: answered,
      failed,
      'p50-ms': formatUs(latency.p50Us),
      'p99-ms': formatUs(latency.p99Us),
      'max-ms': formatUs(latency.maxUs),
    })),
  Errors: Object.entries(errors).map(([error, count]) => ({ error, count })),
  'Phases of a merge against faults': merges?.phases ?? [],
  'Paths of the stores through those merges': merges?.paths ?? [],
});

export const headline = ({ operations, keys, seconds, unknown, failed, undecided, outages }: RunSummary): string =>
  `${operations} operations on ${keys} keys in ${seconds} s (${unknown} with unknown outcome, ${failed} refused, ${undecided} keys undecided); ${outages} outages`;

export const summaryText = (summary: RunSummary): string =>
  [
    headline(summary),
    ...Object.values(tablesOf(summary)).map((table) => textTable(table).trimEnd()),
    ...summary.problems.slice(0, PROBLEMS_SHOWN),
    summary.problems.length > PROBLEMS_SHOWN ? `and ${summary.problems.length - PROBLEMS_SHOWN} more problems` : '',
    `verdict: ${VERDICTS[summary.verdict].word}`,
  ]
    .filter((part) => part !== '')
    .join('\n\n');
