/** The figures of a run, as `summary.json` holds them. */
import { type LatencySummary, summarize } from '../../src/cli/bench/driver.ts';
import { Histogram } from '../../src/cli/bench/histogram.ts';
import { groupBy } from '../checker/problem.ts';
import { affinityChangesOf } from '../workloads/transactions/affinity.ts';
import { assignmentsOf } from '../faults/assignments.ts';
import { CHANGES, isChange } from '../faults/churn.ts';
import type { Operation } from '../history.ts';
import { type MergeCoverage, mergeCoverage } from '../merge/coverage.ts';
import { isRead } from '../perform.ts';
import type { Judgement } from './judge.ts';
import { type NemesisEvent, type RunRecord, startOf } from './record.ts';
import { answeredOf, contended, effectsOf } from './vacuity.ts';
import type { Verdict } from './verdict.ts';

/** Effects of an outage on latency end some time after it. */
const AFTER_OUTAGE_MS = 8000;

export interface LatencyRow {
  readonly when: string;
  readonly kind: string;
  readonly answered: number;
  readonly failed: number;
  readonly latency: LatencySummary;
}

export interface FaultRow {
  readonly name: string;
  readonly strikes: number;
  readonly withEffect: number;
  readonly firstSuccessP50Ms: number | undefined;
  readonly firstSuccessP99Ms: number | undefined;
}

export interface RunSummary {
  readonly verdict: Verdict;
  readonly problems: readonly string[];
  readonly seed: number;
  readonly seconds: number;
  readonly operations: number;
  readonly unknown: number;
  readonly failed: number;
  readonly errors: Readonly<Record<string, number>>;
  readonly keys: number;
  readonly undecided: number;
  readonly outages: number;
  readonly changes: readonly { readonly kind: string; readonly done: number; readonly other: number }[];
  readonly latencies: readonly LatencyRow[];
  readonly faults: readonly FaultRow[];
  readonly merges?: MergeCoverage | undefined;
  readonly workloads: readonly { readonly name: string; readonly answered: number; readonly contended: number }[];
}

/** By nearest rank; undefined of nothing. */
export const quantile = (values: readonly number[], share: number): number | undefined =>
  values.toSorted((a, b) => a - b)[Math.ceil(values.length * share) - 1];

const meets = ({ atMs, tookMs }: NemesisEvent, fromMs: number, toMs: number): boolean =>
  atMs <= toMs && atMs + tookMs >= fromMs;

function latencyRows(operations: readonly Operation[], nemesis: readonly NemesisEvent[]): LatencyRow[] {
  const outage = nemesis.filter(({ what }) => !isChange(what));
  const merge = nemesis.filter(({ what, hadEffect }) => what === 'merge' && hadEffect);
  const calm = merge.filter(
    ({ atMs, tookMs }) => !outage.some((one) => meets(one, atMs - AFTER_OUTAGE_MS, atMs + tookMs)),
  );
  return Object.entries({ all: undefined, merge, 'merge-without-outage': calm, outage }).flatMap(([when, windows]) =>
    ['read', 'write'].map((kind) => {
      const histogram = new Histogram();
      let failed = 0;
      for (const { request, outcome, callNs, returnNs } of operations) {
        const endNs = outcome.type === 'info' ? callNs : returnNs;
        if (
          isRead(request) === (kind === 'read') &&
          (windows?.some((one) => meets(one, callNs / 1e6, endNs / 1e6)) ?? true)
        ) {
          if (outcome.type === 'ok') {
            histogram.record((returnNs - callNs) / 1000);
          } else {
            failed++;
          }
        }
      }
      return { when, kind, answered: histogram.count, failed, latency: summarize(histogram) };
    }),
  );
}

export function summaryOf(
  record: RunRecord,
  { verdict, findings, operations, keys, undecided }: Judgement,
): RunSummary {
  const { plan, events, nemesis, notes } = record;
  const named = (name: string): NemesisEvent[] => nemesis.filter(({ what }) => what === name);
  const errors = groupBy(
    events.flatMap((event) => ('error' in event ? [event.error] : [])),
    (code) => code,
  );
  const readingNs = startOf(record, 'reading') * 1e6;
  return {
    verdict,
    problems: findings.map(({ text }) => text),
    seed: plan?.seed ?? 0,
    seconds: Math.ceil(Math.max((events.at(-1)?.t ?? 0) / 1e9, (notes.at(-1)?.atMs ?? 0) / 1000)),
    operations: operations.length,
    unknown: operations.filter(({ outcome }) => outcome.type === 'info').length,
    failed: operations.filter(({ outcome }) => outcome.type === 'fail').length,
    errors: Object.fromEntries([...errors].map(([code, all]) => [code, all.length])),
    keys,
    undecided,
    outages: nemesis.filter(({ what }) => !isChange(what)).length,
    changes: [
      ...CHANGES,
      'maintenance',
      ...(plan === undefined ? [] : [...assignmentsOf(plan), ...affinityChangesOf(plan)]),
    ].map((kind) => ({
      kind,
      done: effectsOf(record, kind),
      other: named(kind).length - effectsOf(record, kind),
    })),
    latencies: latencyRows(
      operations.filter(({ callNs }) => callNs < readingNs),
      nemesis,
    ),
    faults: (plan?.faults ?? []).map(({ name }) => {
      const times = named(name).flatMap(({ hadEffect, firstSuccessMs }) => (hadEffect ? (firstSuccessMs ?? []) : []));
      return {
        name,
        strikes: named(name).length,
        withEffect: effectsOf(record, name),
        firstSuccessP50Ms: quantile(times, 0.5),
        firstSuccessP99Ms: quantile(times, 0.99),
      };
    }),
    merges: mergeCoverage(record),
    workloads: (plan?.workloads ?? []).map((name) => {
      const answered = answeredOf(operations, name);
      return { name, answered: answered.length, contended: contended(answered) };
    }),
  };
}
