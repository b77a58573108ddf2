/** Estimates what the load of an affinity would cost in one region, and what it would cost in many. It changes nothing. */
import { sumOf } from '../../base/sum.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { busyPercentOf, costOf, SATURATED_PERCENT } from '../cluster/load.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import { type Cost, KEY_BYTES, type Rates, workOf } from '../cluster/work.ts';
import type { Samples } from './samples.ts';

/** A transaction of the SDK within one region costs about this share of one across regions. */
const ONE_REGION_COST = 1 / 6;
/** A merge or a split may load a store for this much of its time. */
const FITS_PERCENT = 70;
/** Transactions that keep their timestamps gain little from a merge, so it must leave room for a peak that PD has not seen yet. */
const FITS_WITH_TIMESTAMPS_PERCENT = 40;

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

/**
 * Returns the percentage of its time that the leader of the merged regions would need. Transactions that keep their timestamps
 * save some requests too, but no such saving is certain.
 */
export function mergedPercent(cluster: Cluster, samples: Samples, regions: readonly RegionInfo[]): number {
  const remaining = (measure: (rates: Rates, info: RegionInfo) => number): number =>
    sumOf(regions, (info) => {
      const crossing = partOf(info, samples.usageOf(info).crossing);
      return measure(info, info) - (1 - ONE_REGION_COST) * measure(crossing, info);
    });
  const work = remaining((rates) => workOf(rates).leader);
  return isSlight(cluster, work) ? 0 : remaining((rates, info) => costOf(cluster, info, rates).leader);
}

/** Returns the highest `mergedPercent` with which the regions are merged. */
export function mergedPercentMax(samples: Samples, regions: readonly RegionInfo[]): number {
  const gain = sumOf(regions, (info) => {
    const { keysPerSecond, crossing, timestamps } = samples.usageOf(info);
    return keysPerSecond * (crossing - timestamps);
  });
  return gain < 0 ? FITS_WITH_TIMESTAMPS_PERCENT : FITS_PERCENT;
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
  const { oneRegion, crossing } = samples.usageOf(info);
  const [whole, together] = [costOf(cluster, info), costOf(cluster, info, partOf(info, oneRegion + crossing))];
  // A split turns one-region commits into expensive ones, which only a large cluster can make up for.
  const onAllReplicas = ({ leader, follower }: Cost): number => leader + (info.region.peers.length - 1) * follower;
  const splitPercent = onAllReplicas(whole) + (1 / ONE_REGION_COST - 1) * onAllReplicas(together);
  const stores = cluster.stores().filter(({ record }) => record.store.state === 'up').length;
  return (
    whole.leader - together.leader > busyPercent / 2 ||
    (whole.leader > busyPercent / 2 && splitPercent / stores <= FITS_PERCENT)
  );
}

export const isMostlyTransactions = (samples: Samples, info: RegionInfo): boolean =>
  workOf(partOf(info, samples.usageOf(info).transactions)).leader > workOf(info).leader / 2;
