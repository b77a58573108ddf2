/**
 * Traffic by key and time, in bounded memory: fine for the last minutes, coarser for a day. It is kept by keys, not by
 * regions, and cut anew along the regions of the moment; sums stay what they were.
 */
import { sumOf } from '../../base/sum.ts';
import type { HeatMap, RegionRow, Span, Traffic } from '../model.ts';
import { overlapping, runsOf } from '../spans.ts';

export const SAMPLE_MS = 5_000;
/** Steps of the layers, each a multiple of the one before. */
const STEPS_MS = [SAMPLE_MS, 20_000, 120_000, 480_000] as const;
const SAMPLES_PER_LAYER = 180;
/** A sample has at most about three times as many cells. */
const CELL_SHARES = 64;
const MARKS_MAX = 2_000;

type Cell = Span & Traffic;

interface Sample {
  readonly unixMs: number;
  readonly cells: readonly Cell[];
}

/** The traffic of each cell in equal parts on the regions that it overlaps, added up by `size` regions from `offset` on. */
function spread(
  cells: readonly Cell[],
  regions: readonly Span[],
  [offset, end]: readonly [number, number],
  size: number,
): { read: number[]; written: number[] } {
  const read = new Array<number>(Math.max(0, Math.ceil((end - offset) / size))).fill(0);
  const written = [...read];
  for (const cell of cells) {
    const [from, to] = overlapping(regions, cell);
    for (let at = Math.max(from, offset); at < Math.min(to, end);) {
      const row = Math.floor((at - offset) / size);
      const next = Math.min(to, end, offset + (row + 1) * size);
      const share = (next - at) / (to - from);
      read[row] = (read[row] as number) + cell.read * share;
      written[row] = (written[row] as number) + cell.written * share;
      at = next;
    }
  }
  return { read, written };
}

/** Joins cool neighbours; a hot region keeps a cell of its own. */
function compact(cells: readonly Cell[]): Cell[] {
  const heat = ({ read, written }: Traffic): number => read + written;
  const heatMax = sumOf(cells, heat) / CELL_SHARES;
  const countMax = cells.length / CELL_SHARES;
  const joined: Cell[] = [];
  let count = 0;
  for (const { start, end, read, written } of cells) {
    const last = joined.at(-1);
    if (last === undefined || ++count >= countMax || heat(last) + read + written > heatMax) {
      joined.push({ start, end, read, written });
      count = 0;
    } else {
      joined[joined.length - 1] = { start: last.start, end, read: last.read + read, written: last.written + written };
    }
  }
  return joined.filter((cell) => heat(cell) > 0);
}

function average(samples: readonly Sample[], regions: readonly Span[]): Cell[] {
  const cells = samples.flatMap((sample) => sample.cells);
  const { read, written } = spread(cells, regions, [0, regions.length], 1);
  const mean = (sum = 0): number => sum / samples.length;
  return compact(regions.map(({ start, end }, i) => ({ start, end, read: mean(read[i]), written: mean(written[i]) })));
}

export class HeatHistory {
  readonly #layers = STEPS_MS.map((stepMs) => ({ stepMs, samples: [] as Sample[] }));
  readonly #marks: (Span & { readonly unixMs: number; readonly kind: 'split' | 'merge' })[] = [];

  /** May be called more often than samples are taken. */
  sample(regions: readonly RegionRow[], nowMs: number): void {
    for (const [i, { stepMs, samples }] of this.#layers.entries()) {
      const finer = this.#layers[i - 1]?.samples;
      // A coarse sample is of the step that has just ended.
      const unixMs = nowMs - (nowMs % stepMs) - (finer === undefined ? 0 : stepMs);
      const parts = finer?.filter((part) => part.unixMs >= unixMs && part.unixMs < unixMs + stepMs);
      if (samples.at(-1)?.unixMs === unixMs || parts?.length === 0) {
        return;
      }
      samples.push({ unixMs, cells: parts === undefined ? compact(regions) : average(parts, regions) });
      samples.splice(0, samples.length - SAMPLES_PER_LAYER);
    }
  }

  mark(kind: 'split' | 'merge', { start, end }: Span, unixMs: number): void {
    this.#marks.push({ kind, start, end, unixMs });
    this.#marks.splice(0, this.#marks.length - MARKS_MAX);
  }

  map(
    regions: readonly RegionRow[],
    wanted: Span & { readonly sinceUnixMs: number; readonly rowsMax: number },
  ): HeatMap {
    const isRecent = ({ unixMs }: { readonly unixMs: number }): boolean => unixMs >= wanted.sinceUnixMs;
    // The finest that has forgotten nothing of the time.
    const layer =
      this.#layers.find(
        ({ samples, stepMs }) =>
          samples.length < SAMPLES_PER_LAYER || (samples[0] as Sample).unixMs <= wanted.sinceUnixMs + stepMs,
      ) ?? this.#layers.at(-1);
    const shown = overlapping(regions, wanted);
    const runs = runsOf(regions.slice(...shown), wanted.rowsMax);
    return {
      rows: runs.map(({ start, end, first, all }) => ({
        start,
        end,
        label: first.label,
        regionId: first.id,
        regions: all.length,
      })),
      columns: (layer?.samples ?? []).filter(isRecent).map(({ unixMs, cells }) => {
        const { read, written } = spread(cells, regions, shown, runs[0]?.all.length ?? 1);
        return { unixMs, read: read.map(Math.round), written: written.map(Math.round) };
      }),
      stepMs: layer?.stepMs ?? SAMPLE_MS,
      marks: this.#marks.filter(isRecent).flatMap((mark) => {
        const [row, behind] = overlapping(runs, mark);
        return row < behind ? [{ unixMs: mark.unixMs, kind: mark.kind, row }] : [];
      }),
    };
  }
}
