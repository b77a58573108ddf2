/** A gap is a time in which keys changed but no restore point was made. A restore to such a time would return an older state. */
import { AppError } from '../../base/app-error.ts';
import { isoTime } from '../../base/iso-time.ts';
import { type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import { formatNumberOf } from '../../base/units.ts';
import { asRevision, revisionMs } from '../../meta/revision.ts';
import { Cut, keysOf } from './cut.ts';
import type { RestorePoint, TimeSpan } from './manifest.ts';
import { type ArchiveReader, ignoringDamage } from './reader.ts';

/** Every manifest lists the gaps, so their number is limited. */
const GAPS_MAX = 128;
/** A point that is this close to the requested time needs no warning. */
const CLOSE_MS = 5_000;

/** Adds a gap. If there are too many, the two that are closest become one. */
export function withGap(gaps: readonly TimeSpan[], gap: TimeSpan): readonly TimeSpan[] {
  const all = [...gaps, gap];
  if (all.length <= GAPS_MAX) {
    return all;
  }
  const distances = gaps.map(({ untilMs }, i) => (all[i + 1] as TimeSpan).fromMs - untilMs);
  const at = distances.indexOf(Math.min(...distances));
  return all.toSpliced(at, 2, { fromMs: (all[at] as TimeSpan).fromMs, untilMs: (all[at + 1] as TimeSpan).untilMs });
}

/** Counts the archived changes up to a time that a point lacks. */
async function countOmitted(
  archive: ArchiveReader,
  point: RestorePoint,
  timeMs: number,
  range: KeyRange,
): Promise<number> {
  const cut = new Cut(point);
  const first = Math.max(
    (await archive.segmentAt(point.fromMs - 1))?.firstSequence ?? 0,
    archive.manifest.bases.find(({ name }) => name === point.base)?.firstSequence ?? 0,
  );
  let count = 0;
  for await (const { changes, points } of archive.batches(first, Infinity)) {
    count += changes.filter(
      (change) =>
        !cut.keeps(change) &&
        change.type !== 'expire' &&
        revisionMs(asRevision(change.revision)) <= timeMs &&
        rangesOverlap(keysOf(change), range),
    ).length;
    if (points.some(({ fromMs }) => fromMs > timeMs)) {
      break;
    }
  }
  return count;
}

/**
 * Returns a warning if the point lacks changes that the caller has asked for.
 * @throws AppError `NotRestorable` if it lacks them because the time is in a gap
 */
export async function checkOmissions(
  archive: ArchiveReader,
  point: RestorePoint,
  {
    time,
    range,
    allowOlder,
  }: { readonly time: number | 'latest'; readonly range: KeyRange; readonly allowOlder: boolean },
): Promise<string | undefined> {
  const timeMs = time === 'latest' ? Infinity : time;
  const gap = archive.manifest.gaps?.find(({ fromMs, untilMs }) => timeMs > fromMs && timeMs < untilMs);
  if (timeMs - point.untilMs <= (gap === undefined ? CLOSE_MS : 0)) {
    return undefined;
  }
  const count = await countOmitted(archive, point, timeMs, range).catch(ignoringDamage);
  if (count === 0) {
    return undefined;
  }
  const changes = count === undefined ? 'changes that cannot be read' : formatNumberOf(count, 'archived change');
  const lack = `the restore point ${isoTime(point.untilMs)} lacks ${changes}`;
  if (gap !== undefined && !allowOlder) {
    throw new AppError(
      'NotRestorable',
      `${isoTime(timeMs)} is in a gap of the archive: ${lack} from before that time`,
      {
        hint: `restore to ${isoTime(point.untilMs)} or to ${isoTime(gap.untilMs)}; the option allowOlder takes the former`,
      },
    );
  }
  return time === 'latest'
    ? `${lack}, which no restore point covers; "braid archive changes --since ${isoTime(point.fromMs)}" lists them`
    : `${lack} from before ${isoTime(timeMs)}`;
}
