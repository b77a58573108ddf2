/** The charts of the load of the cluster or of one store, with a remark for each store that they lack. */
import type { VNode } from 'preact';
import { formatBytes, formatCount } from '../../../base/units.ts';
import { LOAD_KEPT_MS, type LoadRow } from '../../model.ts';
import { periodMs } from '../route.ts';
import { Choice } from './layout.tsx';
import { type ChartForm, LineChart } from './line-chart.tsx';
import { Linked, rateText } from './words.tsx';

/** A short history is stretched over the chart, but not one that is shorter than this. */
const SPAN_MIN_MS = 60_000;

const numberText = (value: number): string => (value >= 10 ? formatCount(value) : String(Number(value.toPrecision(2))));

const RATE = { text: (value: number): string => `${numberText(value)}/s`, topMin: 1 };
const TIME = {
  text: (ms: number): string => (ms < 1000 ? `${numberText(ms)} ms` : `${numberText(ms / 1000)} s`),
  topMin: 1,
};
const SIZE = { text: formatBytes, topMin: 1 };

export const TRAFFIC_CHARTS: readonly ChartForm[] = [
  { title: 'Requests', lines: [['requests', 'reads and writes']], ...RATE },
  { title: 'Errors', lines: [['errors', 'including retried requests']], ...RATE },
  {
    title: 'Latency',
    lines: [
      ['p50Ms', 'p50'],
      ['p99Ms', 'p99'],
    ],
    ...TIME,
  },
  {
    title: 'Transactions',
    lines: [
      ['commits', 'commits'],
      ['conflicts', 'conflicts'],
    ],
    ...RATE,
  },
];

export const RESOURCE_CHARTS: readonly ChartForm[] = [
  { title: 'CPU', lines: [['cpuCores', 'of one core']], text: (cores) => `${numberText(100 * cores)}%`, topMin: 0.25 },
  { title: 'Memory', lines: [['memoryBytes', 'resident']], ...SIZE },
  { title: 'Event-loop delay', lines: [['delayP99Ms', 'p99']], ...TIME, topMin: 10 },
  { title: 'Disk usage', lines: [['usedBytes', 'estimated']], ...SIZE },
];

export const DISK_CHARTS: readonly ChartForm[] = [
  { title: 'Free disk space', lines: [['freeBytes', 'available']], ...SIZE },
  { title: 'Disk writes', lines: [['writtenBytes', 'keys and values']], text: rateText, topMin: 1024 },
];

/** A longer period that was chosen in another view is shown as an hour. */
export const LoadPeriod = (): VNode => (
  <Choice name="period" words={['5m', '15m', '1h']} current={periodMs() >= LOAD_KEPT_MS ? '1h' : undefined} />
);

/** Returns the rows of the chosen period. */
export const recentLoad = (load: readonly LoadRow[]): LoadRow[] =>
  load.filter(({ unixMs }) => unixMs >= (load.at(-1)?.unixMs ?? 0) - periodMs());

export function LoadCharts(props: {
  readonly load: readonly LoadRow[];
  readonly rows: readonly (readonly ChartForm[])[];
  readonly storeId?: number;
}): VNode {
  const { load, rows, storeId } = props;
  const points = recentLoad(load).map(({ unixMs, cluster, stores }) => ({
    unixMs,
    ...(storeId === undefined ? cluster : stores[storeId]),
  }));
  const { unixMs: toMs = Date.now(), missing = [] } = load.at(-1) ?? {};
  const series = { points, fromMs: Math.min(points[0]?.unixMs ?? toMs, toMs - SPAN_MIN_MS), toMs };
  const remarks = missing
    .filter((id) => storeId === undefined || id === storeId)
    .map((id) => `The latest load of store ${id} is missing, because this PD member could not read it.`);
  return (
    <div class="load-charts">
      {rows.map((forms) => (
        <div class="charts">
          {forms.map((form) => (
            <LineChart key={form.title} form={form} series={series} />
          ))}
        </div>
      ))}
      {remarks.length > 0 && (
        <small>
          <Linked text={remarks.join(' ')} />
        </small>
      )}
    </div>
  );
}
