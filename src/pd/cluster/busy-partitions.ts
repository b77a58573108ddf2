/** What task groups need from placement. A region is one partition of a stream, so only one task of a group can read it. */
import { type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import type { RegionInfo } from './region-info.ts';

/** A merge may keep a task busy for this much of its time. */
const FITS_PERCENT = 70;
/** The tasks of a group that lags this much are saturated, so their time does not show what a partition needs. */
const BEHIND_MS = 30_000;

export const TASKS_HINT = 'speed up the sink of the group, or leave the regions separate';

/** A partition that gives work to a group with several tasks. */
export interface BusyPartition {
  readonly group: string;
  readonly tasks: number;
  readonly range: KeyRange;
  /** The share of one task's time that it takes. It is undefined until a new partition has been measured. */
  readonly busyPercent: number | undefined;
  readonly lagMs: number;
}

export interface TaskNeeds {
  readonly busyPartitions: readonly BusyPartition[];
  readonly splitForTasks: readonly KeyRange[];
}

/** Returns why a task could not keep up with these neighbors as one region. */
export function checkTasks(
  { busyPartitions, splitForTasks }: TaskNeeds,
  regions: readonly RegionInfo[],
): Refusal | undefined {
  // A merge in a quiet moment would last, because a paused affinity splits nothing.
  if (splitForTasks.some((range) => regions.every(({ region }) => rangesOverlap(range, region.range)))) {
    return refuse('WouldSplitAgain', 'they were recently split for the tasks of a group', TASKS_HINT);
  }
  const percents = new Map<string, number>();
  for (const { group, range, busyPercent, lagMs } of busyPartitions) {
    if (regions.some(({ region }) => rangesOverlap(range, region.range))) {
      if (lagMs >= BEHIND_MS) {
        return refuse('WouldSplitAgain', `group ${group} has not caught up with their changes`, TASKS_HINT);
      }
      if (busyPercent === undefined) {
        return refuse('WouldSplitAgain', `group ${group} has only begun to read their changes`, 'wait for a minute');
      }
      percents.set(group, (percents.get(group) ?? 0) + busyPercent);
    }
  }
  const [group, percent = 0] = [...percents].find(([, sum]) => sum > FITS_PERCENT) ?? [];
  return group === undefined
    ? undefined
    : refuse(
        'WouldSplitAgain',
        `one task of group ${group} would need about ${Math.round(percent)} % of its time for their changes`,
        TASKS_HINT,
      );
}
