/** What task groups need from placement. A region is one partition of a stream, so only one task of a group can read it. */
import { type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import { sumOf } from '../../base/sum.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import type { RegionInfo } from './region-info.ts';

/** A merge may keep a task busy for this much of its time. */
export const FITS_PERCENT = 70;
/** The tasks of a group that lags this much are saturated, so their time does not show what a partition needs. */
export const BEHIND_MS = 30_000;
/** Another merge would lose the estimate of a new partition, so one of this size must be measured first. */
const NOTABLE_PERCENT = 5;

const TASKS_HINT = 'speed up the sink of the group, or leave the regions separate';

/** A partition that gives work to a group with several tasks. */
export interface BusyPartition {
  readonly group: string;
  readonly tasks: number;
  readonly range: KeyRange;
  /** The share of one task's time that it takes. */
  readonly busyPercent: number;
  /** The partition is too new to be measured, and has the share of its parents. */
  readonly isEstimate?: boolean;
  /** A sample of the keys of its changes, which is empty if no key divides them. Older tasks report none. */
  readonly keys?: readonly Uint8Array[] | undefined;
  /** It delivers its initial entries, so its lag grows however fast its task is. */
  readonly isScanning?: boolean;
  readonly lagMs: number;
}

/** Returns why a task could not keep up with these neighbors as one region now. */
export function checkTasks(
  busyPartitions: readonly BusyPartition[],
  regions: readonly RegionInfo[],
): Refusal | undefined {
  const inside = busyPartitions.filter(({ range }) => regions.some(({ region }) => rangesOverlap(range, region.range)));
  const behind = inside.find(({ lagMs }) => lagMs >= BEHIND_MS);
  if (behind !== undefined) {
    return refuse('WouldSplitAgain', `group ${behind.group} has not caught up with their changes`, TASKS_HINT);
  }
  for (const [group, partitions] of Map.groupBy(inside, (partition) => partition.group)) {
    const percent = sumOf(partitions, ({ busyPercent }) => busyPercent);
    if (percent > FITS_PERCENT) {
      const text = `one task of group ${group} would need about ${Math.round(percent)} % of its time for their changes`;
      return refuse('WouldSplitAgain', text, TASKS_HINT);
    }
  }
  const unmeasured = inside.find(
    ({ isEstimate, busyPercent }) => isEstimate === true && busyPercent >= NOTABLE_PERCENT,
  );
  return (
    unmeasured &&
    refuse('RecentlySplit', `group ${unmeasured.group} has only begun to read their changes`, 'wait for a minute')
  );
}
