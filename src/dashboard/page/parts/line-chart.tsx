/** Draws one or two measures over time. The numbers above the lines are the latest values, or those under the pointer. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { LOAD_STEP_MS, type Load } from '../../model.ts';
import { clockText } from './words.tsx';

export interface ChartForm {
  readonly title: string;
  readonly lines: readonly (readonly [measure: keyof Load, name: string])[];
  readonly text: (value: number) => string;
  /** The scale reaches at least this value, so that noise does not fill the chart. */
  readonly topMin: number;
}

export interface Series {
  /** A point has only its time if no store reported. */
  readonly points: readonly (Partial<Load> & { readonly unixMs: number })[];
  readonly fromMs: number;
  readonly toMs: number;
}

const WIDTH = 1000;
const HEIGHT = 100;

const xOf = (unixMs: number, { fromMs, toMs }: Series): number => (WIDTH * (unixMs - fromMs)) / (toMs - fromMs);

/** A point without a value leaves a gap. `h0` makes a point between two gaps visible as a dot. */
function pathOf(series: Series, measure: keyof Load, top: number): string {
  const steps = series.points.map(({ unixMs, [measure]: value }, i) => {
    if (value === undefined) {
      return '';
    }
    const place = `${xOf(unixMs, series).toFixed(1)},${(HEIGHT * (1 - value / top)).toFixed(1)}`;
    return series.points[i - 1]?.[measure] === undefined ? `M${place}h0` : `L${place}`;
  });
  return steps.join('');
}

export function LineChart({ form, series }: { readonly form: ChartForm; readonly series: Series }): VNode {
  const { title, lines, text, topMin } = form;
  const { points, fromMs, toMs } = series;
  const [pointedMs, setPointedMs] = useState<number>();
  const pointed =
    pointedMs === undefined ? undefined : points.find(({ unixMs }) => unixMs >= pointedMs - LOAD_STEP_MS / 2);
  const shown = pointed ?? points.at(-1);
  const values = lines.flatMap(([measure]) => points.flatMap((point) => point[measure] ?? []));
  const peak = Math.max(0, ...values);
  const follow = (event: PointerEvent): void => {
    const { left, width } = (event.currentTarget as Element).getBoundingClientRect();
    setPointedMs(fromMs + ((event.clientX - left) / width) * (toMs - fromMs));
  };
  return (
    <figure class="lines" aria-label={title}>
      <figcaption>
        <small>{title}</small>
        <small>{pointed ? `at ${clockText(pointed.unixMs)}` : values.length > 0 && `peak ${text(peak)}`}</small>
      </figcaption>
      <p>
        {lines.map(([measure, name], i) => {
          const value = shown?.[measure];
          return (
            <span key={measure}>
              <b>{value === undefined ? '–' : text(value)}</b>{' '}
              <small class={lines.length > 1 ? `sample line-${i}` : undefined}>{name}</small>
            </span>
          );
        })}
      </p>
      <svg
        viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
        preserveAspectRatio="none"
        aria-hidden="true"
        onPointerMove={follow}
        onPointerLeave={() => setPointedMs(undefined)}
      >
        {lines.map(([measure], i) => (
          <path key={measure} class={`line-${i}`} d={pathOf(series, measure, Math.max(topMin, 1.1 * peak))} />
        ))}
        {pointed && <path d={`M${xOf(pointed.unixMs, series)},0v${HEIGHT}`} />}
      </svg>
      <div class="axis">
        <span>{clockText(fromMs)}</span>
        <span>{clockText(toMs)}</span>
      </div>
    </figure>
  );
}
