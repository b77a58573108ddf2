/** Estimates what the load of an affinity would cost in one region, and what it would cost in many. It changes nothing. */
import { sumOf } from '../../base/sum.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { busyPercentOf, costOf, SATURATED_PERCENT } from '../cluster/load.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import { KEY_BYTES, type Rates, workOf } from '../cluster/work.ts';
import type { Samples } from './samples.ts';

/** A transaction of the SDK within one region costs about this share of one across regions. */
const ONE_REGION_COST = 1 / 6;

/** Returns the rates of a share of a region's keys. Large values are left out, because they cost the same on every path. */
function partOf(info: RegionInfo, share: number): Rates {
  const { keysPerSecond, keysWrittenPerSecond } = info;
  return {
    keysPerSecond: share * keysPerSecond,
    keysWrittenPerSecond: share * keysWrittenPerSecond,
    bytesReadPerSecond: share * Math.min(info.bytesReadPerSecond, KEY_BYTES * (keysPerSecond - keysWrittenPerSecond)),
    bytesWrittenPerSecond: share * Math.min(info.bytesWrittenPerSecond, KEY_BYTES * keysWrittenPerSecond),
  };
}

/** A store that is busy with so little work spends its time on something else, such as a compaction. */
const isSlight = ({ config }: Cluster, work: number): boolean => work <= KEY_BYTES * config.mergeQpsMax;

/** Returns the percentage of its time that the leader of the merged regions would need. */
export function mergedPercent(cluster: Cluster, samples: Samples, regions: readonly RegionInfo[]): number {
  const remaining = (measure: (rates: Rates, info: RegionInfo) => number): number =>
    sumOf(regions, (info) => {
      const { all, transactions } = samples.workOf(info);
      return measure(info, info) - (1 - ONE_REGION_COST) * measure(partOf(info, transactions / Math.max(1, all)), info);
    });
  const work = remaining((rates) => workOf(rates).leader);
  return isSlight(cluster, work) ? 0 : remaining((rates, info) => costOf(cluster, info, rates).leader);
}

/** Whether the leader's store is saturated by work in this region that its parts could do on several stores. */
export function needsSpreading(cluster: Cluster, samples: Samples, info: RegionInfo): boolean {
  const busyPercent = info.leader === undefined ? 0 : busyPercentOf(cluster, info.leader.storeId);
  if (
    busyPercent < SATURATED_PERCENT ||
    info.loadSplitObstacle !== undefined ||
    isSlight(cluster, workOf(info).leader)
  ) {
    return false;
  }
  const { all, transactions } = samples.workOf(info);
  const cheap = costOf(cluster, info, partOf(info, transactions / Math.max(1, all)));
  return costOf(cluster, info).leader - cheap.leader > busyPercent / 2;
}
