/** Says which times an archive can restore, and finds the restore point for one of them. */
import { AppError } from '../../base/app-error.ts';
import { isoTime } from '../../base/iso-time.ts';
import type { Base, Manifest, RestorePoint, TimeSpan } from './manifest.ts';
import type { ArchiveReader } from './reader.ts';

export type { TimeSpan } from './manifest.ts';

/** Returns the spans between the holes, from the first restore point to the newest. */
export function restorableSpans({ bases, holes, newest }: Manifest): TimeSpan[] {
  const firstMs = bases.find(({ firstPointMs }) => firstPointMs !== null)?.firstPointMs ?? null;
  if (firstMs === null || newest === null) {
    return [];
  }
  const starts = [firstMs, ...holes.map(({ untilMs }) => untilMs ?? Infinity)];
  const ends = [...holes.map(({ fromMs }) => fromMs), newest.untilMs];
  return starts
    .map((fromMs, i) => ({ fromMs, untilMs: ends[i] as number }))
    .filter(({ fromMs, untilMs }) => fromMs <= untilMs);
}

/** Removes times from spans. The `untilMs` of a span is inclusive, and that of the removed times is exclusive. */
export const withoutTimes = (spans: readonly TimeSpan[], removed: readonly TimeSpan[]): readonly TimeSpan[] =>
  removed.reduce(
    (rest, times) =>
      rest
        .flatMap(({ fromMs, untilMs }) => [
          { fromMs, untilMs: Math.min(untilMs, times.fromMs - 1) },
          { fromMs: Math.max(fromMs, times.untilMs), untilMs },
        ])
        .filter(({ fromMs, untilMs }) => fromMs <= untilMs),
    spans,
  );

const outside = (message: string, hint: string): AppError => new AppError('NotRestorable', message, { hint });

function requireRestorable(manifest: Manifest, timeMs: number | 'latest'): number {
  const spans = restorableSpans(manifest);
  const [first, last] = [spans[0], spans.at(-1)];
  if (first === undefined || last === undefined) {
    throw outside(
      'the archive has no restore point yet',
      'keep "braid archive run" running until its first base is complete',
    );
  }
  if (timeMs === 'latest') {
    return last.untilMs;
  }
  const hole = manifest.holes.find(({ fromMs, untilMs }) => timeMs > fromMs && timeMs < (untilMs ?? Infinity));
  if (hole !== undefined) {
    throw outside(
      `${isoTime(timeMs)} is in a hole of the archive, because ${hole.reason}`,
      `restore to ${isoTime(hole.fromMs)}${hole.untilMs === null ? '' : ` or to ${isoTime(hole.untilMs)}`}`,
    );
  }
  if (timeMs < first.fromMs) {
    throw outside(
      `${isoTime(timeMs)} is before the oldest restore point`,
      `restore to ${isoTime(first.fromMs)} or later`,
    );
  }
  if (timeMs > last.untilMs) {
    throw outside(
      `${isoTime(timeMs)} is after the newest restore point, ${isoTime(last.untilMs)}`,
      'restore to "latest", or wait for the next point',
    );
  }
  return timeMs;
}

/**
 * Returns the newest restore point that contains no write which began after a time.
 * @throws AppError `NotRestorable` if the time is outside the archive or in a hole
 */
export async function findPoint(
  archive: ArchiveReader,
  time: number | 'latest',
): Promise<{ readonly point: RestorePoint; readonly base: Base }> {
  const { manifest } = archive;
  const timeMs = requireRestorable(manifest, time);
  const isEarly = ({ untilMs }: RestorePoint): boolean => untilMs <= timeMs;
  let point = manifest.points.findLast(isEarly);
  if (point === undefined) {
    const segment = await archive.segmentAt(timeMs);
    point = segment && (await archive.pointsIn(segment)).findLast(isEarly);
  }
  const base = manifest.bases.find(({ name }) => name === point?.base);
  if (point === undefined || base === undefined) {
    throw outside(`the archive has no restore point for ${isoTime(timeMs)}`, 'run "braid archive verify"');
  }
  return { point, base };
}
