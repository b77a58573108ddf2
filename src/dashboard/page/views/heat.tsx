/** Traffic by key and time, with splits and merges marked on it, and the hottest regions in words. */
import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { formatNumberOf } from '../../../base/units.ts';
import { type HeatAnswer, type HeatMap, heatOf } from '../../model.ts';
import { Card, Choice, Empty, KeyChoice, Period, percent } from '../parts/layout.tsx';
import { Table } from '../parts/table.tsx';
import { clockText, inOrder, keyShortener, rateText, TimeAxis } from '../parts/words.tsx';
import { useAnswer } from '../requests.ts';
import { chosenKeys, linkHere, linkTo, parameter, periodMs } from '../route.ts';
import { REGION_COLUMNS } from './regions.tsx';

const LABELS_MAX = 20;
const BURST_SHARE = 0.15;
const MARKS = { split: '◀', merge: '●' } as const;

/** From dark to bright, so that it reads without its hues. */
const colourOf = (share: number): string =>
  `oklch(${22 + 73 * share}% ${0.05 + 0.14 * Math.sqrt(share)} ${270 + 190 * share})`;
const SCALE = `linear-gradient(to right, ${[0, 0.25, 0.5, 0.75, 1].map(colourOf).join()})`;

function Picture({ map, measure }: { readonly map: HeatMap; readonly measure: string }): VNode {
  const { rows, columns, stepMs, marks } = map;
  const canvas = useRef<HTMLCanvasElement>(null);
  const [pointed, point] = useState<readonly [x: number, y: number]>();
  const fromMs = columns[0]?.unixMs ?? 0;
  const toMs = (columns.at(-1)?.unixMs ?? 0) + stepMs;
  const width = (toMs - fromMs) / stepMs;
  const grid = new Map(
    columns.map(({ unixMs, read, written }) => [
      (unixMs - fromMs) / stepMs,
      rows.map((_, y) => heatOf(measure, { read: read[y] ?? 0, written: written[y] ?? 0 })),
    ]),
  );
  const peaks = [...grid.values()]
    .map((values) => Math.max(...values))
    .filter((peak) => peak > 0)
    .sort((a, b) => b - a);
  // A short burst, such as an import, must not leave everything else in the dark.
  const max = peaks[Math.floor(peaks.length * BURST_SHARE)] ?? 1;
  useLayoutEffect(() => {
    const pen = canvas.current?.getContext('2d') as CanvasRenderingContext2D;
    pen.clearRect(0, 0, width, rows.length);
    for (const [x, values] of grid) {
      for (const [y, value] of values.entries()) {
        pen.fillStyle = colourOf(Math.sqrt(Math.min(1, value / max)));
        pen.fillRect(x, y, 1, 1);
      }
    }
  }, [map, location.hash]);

  const linkOf = ({ regions, regionId, start, end }: HeatMap['rows'][number]): string =>
    regions === 1 ? linkTo('region', { id: regionId }) : linkHere({ start, end });
  const cellAt = ({ offsetX, offsetY, target }: MouseEvent): readonly [number, number] => {
    const { clientWidth, clientHeight } = target as Element;
    return [Math.floor((offsetX / clientWidth) * width), Math.floor((offsetY / clientHeight) * rows.length)];
  };
  const open = (event: MouseEvent): void => {
    const clicked = rows[cellAt(event)[1]];
    location.hash = clicked ? linkOf(clicked) : location.hash;
  };
  const [x = -1, y = -1] = pointed ?? [];
  const [row, value] = [rows[y], grid.get(x)?.[y]];
  const shorten = keyShortener(rows);
  const placed = new Map(marks.map((mark) => [`${Math.floor(mark.unixMs / stepMs)} ${mark.row} ${mark.kind}`, mark]));
  return (
    <>
      <div class="chart heat">
        <div class="keys">
          {rows.map(
            (one, i) =>
              i % Math.ceil(rows.length / LABELS_MAX) === 0 && (
                <a key={one.start} href={linkOf(one)} style={{ top: percent(i / rows.length) }}>
                  {inOrder(shorten(one.label))}
                </a>
              ),
          )}
        </div>
        <div class="picture" role="img" aria-label={`Traffic by key and time, at most ${rateText(peaks[0] ?? 0)}`}>
          <canvas
            ref={canvas}
            width={width}
            height={rows.length}
            onMouseMove={(event) => point(cellAt(event))}
            onClick={open}
          />
          {[...placed].map(([key, mark]) => (
            <i
              key={key}
              style={{
                left: percent((mark.unixMs - fromMs) / (toMs - fromMs)),
                top: percent((mark.row + 0.5) / rows.length),
              }}
            >
              {MARKS[mark.kind]}
            </i>
          ))}
        </div>
        <TimeAxis fromMs={fromMs} toMs={toMs} />
      </div>
      <p class="readout">
        {row
          ? inOrder(
              `${formatNumberOf(row.regions, 'region')} from ${row.label} · ${clockText(fromMs + x * stepMs)} · ${value === undefined ? 'not measured' : rateText(value)}`,
            )
          : 'Keys run from top to bottom, and brighter means more traffic. Select a row to zoom in.'}
      </p>
      <p class="legend">
        <span>
          0 <i class="scale" style={{ background: SCALE }} /> {rateText(max)} and more
        </span>
        {Object.entries(MARKS).map(([kind, sign]) => (
          <span key={kind}>
            {sign} {kind}
          </span>
        ))}
      </p>
    </>
  );
}

export function Heat(): VNode {
  const measure = parameter('measure');
  const { value, error } = useAnswer<HeatAnswer>('heat', { ...chosenKeys(), periodMs: periodMs(), measure });
  return (
    <>
      <Card
        title="Traffic by key and time"
        tools={
          <>
            <KeyChoice />
            <Choice name="measure" words={['both', 'written', 'read']} />
            <Period />
          </>
        }
      >
        {value && value.columns.length * value.rows.length > 0 ? (
          <Picture map={value} measure={measure} />
        ) : (
          <Empty isBusy={!value && !error}>{error ?? 'No measurements yet.'}</Empty>
        )}
      </Card>
      <Card title="Hottest regions now">
        <Table
          name="Hottest regions"
          columns={REGION_COLUMNS}
          rows={value?.hottest ?? []}
          empty="No recent reads or writes."
        />
      </Card>
    </>
  );
}
