/** The verdict and the report of a drill. */
import { MIB } from '../../src/base/units.ts';
import { formatUs } from '../../src/cli/bench/shapes.ts';
import { type Row, textTable } from '../report/tables.ts';
import { type Finding, gravest, VERDICTS, type Verdict } from '../run/verdict.ts';
import type { Journal, Sample, Usage } from './journal.ts';

const ROWS_MAX = 30;

type Observed = Pick<Journal, 'startMs' | 'steps' | 'failures' | 'samples' | 'findings'>;

function findingsOf({ findings, failures }: Observed): readonly Finding[] {
  const { length } = failures.filter(({ isInAccident }) => !isInAccident);
  const text = `requests that failed outside the two accidents: ${length}`;
  return length === 0 ? findings : [...findings, { verdict: 'no-progress', text }];
}

export const verdictOf = (journal: Observed): Verdict => gravest(findingsOf(journal).map(({ verdict }) => verdict));

function latencyCells(latenciesMs: readonly number[]): Row {
  const sorted = latenciesMs.toSorted((a, b) => a - b);
  const at = (share: number): string | undefined => {
    const ms = sorted[Math.ceil(share * sorted.length) - 1];
    return ms === undefined ? undefined : formatUs(ms * 1000);
  };
  return { orders: sorted.length, 'p50-ms': at(0.5), 'p99-ms': at(0.99), 'max-ms': at(1) };
}

/** Returns memory, descriptors and disk, each of the process of this kind that uses most. */
function usageCell({ processes }: Sample, wanted: string): string {
  const most = (field: keyof Usage & `${string}s`, unit: number): number | string => {
    const values = processes.flatMap((usage) => (usage.kind === wanted ? (usage[field] ?? []) : []));
    return values.length === 0 ? '-' : Math.round(Math.max(...values) / unit);
  };
  return [most('memoryBytes', MIB), most('descriptors', 1), most('diskBytes', MIB)].join(' / ');
}

export function reportOf(journal: Observed): string {
  const { startMs, steps, failures, samples } = journal;
  const second = (atMs: number): number => Math.round((atMs - startMs) / 1000);
  const stride = Math.ceil(samples.length / ROWS_MAX);
  const stepRows = steps.map((step) => ({
    second: second(step.startMs),
    step: step.name,
    ...latencyCells(step.latenciesMs),
    failed: failures.filter((failure) => failure.step === step.name).length,
    result: step.result ?? 'not finished',
  }));
  const sampleRows = samples
    .filter((_, i) => i % stride === 0 || i === samples.length - 1)
    .map((sample) => ({
      second: second(sample.atMs),
      step: sample.step,
      load: sample.load,
      ...Object.fromEntries(['store', 'pd', 'archive', 'shop'].map((kind) => [kind, usageCell(sample, kind)])),
    }));
  const failureRows = failures
    .filter(({ isInAccident }) => !isInAccident)
    .slice(0, ROWS_MAX)
    .map(({ atMs, step, load, request, error }) => ({
      time: new Date(atMs).toISOString(),
      step,
      load,
      request,
      error,
    }));
  const whole = { second: '', step: 'all', ...latencyCells(steps.flatMap(({ latenciesMs }) => latenciesMs)) };
  return [
    textTable([...stepRows, { ...whole, failed: failures.length }]),
    `Memory in MiB / descriptors / disk in MiB, the most of any process of a kind:\n${textTable(sampleRows)}`,
    failureRows.length === 0 ? '' : `The first failed requests outside the accidents:\n${textTable(failureRows)}`,
    ...findingsOf(journal).map(({ text }) => text),
    `verdict: ${VERDICTS[verdictOf(journal)].word}`,
  ]
    .filter((part) => part !== '')
    .map((part) => part.trimEnd())
    .join('\n\n');
}
