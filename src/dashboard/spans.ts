/** Looking things up in parts of the key space that are in order and do not overlap. */
import type { Span } from './model.ts';

function firstWhere(spans: readonly Span[], holds: (span: Span) => boolean): number {
  let [low, high] = [0, spans.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (holds(spans[middle] as Span)) {
      high = middle;
    } else {
      low = middle + 1;
    }
  }
  return low;
}

/** The position of the first that overlaps `wanted`, and the one behind the last. */
export const overlapping = (spans: readonly Span[], wanted: Span): [from: number, to: number] => [
  firstWhere(spans, ({ end }) => end > wanted.start),
  firstWhere(spans, ({ start }) => start >= wanted.end),
];

export interface Run<T> extends Span {
  readonly first: T;
  readonly all: readonly T[];
}

/** Neighbours taken together, so that there are at most `max` runs. */
export function runsOf<T extends Span>(spans: readonly T[], max: number): Run<T>[] {
  const size = Math.max(1, Math.ceil(spans.length / max));
  return Array.from({ length: Math.ceil(spans.length / size) }, (_, i) => {
    const all = spans.slice(i * size, (i + 1) * size);
    const first = all[0] as T;
    return { start: first.start, end: (all.at(-1) as T).end, first, all };
  });
}
