/** Decides when a region does harm as a whole: a held one to its stores, and any one to a task group. */
import type { RegionId } from '../../base/ids.ts';
import { rangeCovers, rangesEqual } from '../../base/key-range.ts';
import { sumOf } from '../../base/sum.ts';
import { BUSY_TASK_PERCENT } from '../../meta/partition-record.ts';
import type { BusyPartition } from '../cluster/busy-partitions.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { liveBytesOf, peerOn, type RegionInfo } from '../cluster/region-info.ts';
import { isLowOnSpace, isUp, spareBytes } from '../cluster/store-info.ts';
import type { PeakCause } from '../state/affinity-record.ts';
import { isMostlyTransactions, needsSpreading } from './load.ts';
import type { Samples } from './samples.ts';

const MINUTE_MS = 60_000;
/** A store must have been saturated for this much longer than it was not. Moves of other regions may relieve it meanwhile. */
const SATURATED_MS = 2 * MINUTE_MS;
/** The lag of a group must have grown by this much. A lag that shrinks is an old backlog, which no split divides. */
const BEHIND_MS = MINUTE_MS;
/** If so many splits in a row have not helped a task, no key divides its changes. */
const NESTED_SPLITS_MAX = 10;

export interface Harm {
  readonly info: RegionInfo;
  readonly cause: PeakCause;
  /** It continues a sentence about the region. */
  readonly text: string;
  /** The harm counts like a peak of this length. */
  readonly lastedMs: number;
  /** The partition that has fallen behind. */
  readonly partition?: BusyPartition;
}

export class Releases {
  readonly #cluster: Cluster;
  readonly #samples: Samples;
  #saturatedMs = new Map<RegionId, number>();
  /** By task group and region, the least lag since its task became busy. */
  #lagsMs = new Map<string, number>();
  #atMs = 0;

  constructor(cluster: Cluster, samples: Samples) {
    this.#cluster = cluster;
    this.#samples = samples;
  }

  /** Returns the regions that must be split. */
  due(held: Iterable<RegionInfo>, limitBytes: number, nowMs: number): Harm[] {
    const [before, elapsedMs] = [this.#saturatedMs, nowMs - this.#atMs];
    this.#saturatedMs = new Map();
    this.#atMs = nowMs;
    const harms = [...held].flatMap((info): Harm[] => {
      const sign = needsSpreading(this.#cluster, this.#samples, info) ? 1 : -1;
      const saturatedMs = Math.max(0, (before.get(info.region.id) ?? -sign * elapsedMs) + sign * elapsedMs);
      this.#saturatedMs.set(info.region.id, saturatedMs);
      if (liveBytesOf(info) > limitBytes) {
        return [{ info, cause: 'size', text: 'outgrew placement.affinity-size-max', lastedMs: SATURATED_MS }];
      }
      if (this.#fillsDisk(info)) {
        return [{ info, cause: 'saturation', text: 'was too large to leave a full store', lastedMs: SATURATED_MS }];
      }
      if (saturatedMs < SATURATED_MS) {
        return [];
      }
      // A burst of other calls may pass, but saturating transactions show that the merge was a mistake.
      const [text, lastedMs] = isMostlyTransactions(this.#samples, info)
        ? ['saturated its store with transactions', 60 * MINUTE_MS]
        : ['saturated its store with other work than transactions', SATURATED_MS];
      return [{ info, cause: 'saturation', text, lastedMs }];
    });
    return [...harms, ...this.#lagging()];
  }

  /** Whether one of its stores is low on space, and other stores have room only for parts of it. */
  #fillsDisk(info: RegionInfo): boolean {
    const cluster = this.#cluster;
    const { config, regionMax } = cluster;
    const stores = liveBytesOf(info) > regionMax.bytes ? cluster.stores().filter(isUp) : [];
    const { own = [], other = [] } = Object.groupBy(stores, ({ record }) =>
      peerOn(info, record.store.id) ? 'own' : 'other',
    );
    const room = Math.max(...other.map((store) => spareBytes(store, config)));
    return own.some((store) => isLowOnSpace(store, config)) && room >= regionMax.bytes && room < info.sizeBytes;
  }

  /** Returns the regions whose task falls behind while others have time. */
  #lagging(): Harm[] {
    const { busyPartitions, tree, peaks } = this.#cluster;
    const before = this.#lagsMs;
    this.#lagsMs = new Map();
    const busy = busyPartitions.filter((one) => one.busyPercent >= BUSY_TASK_PERCENT && one.isScanning !== true);
    return busy.flatMap((partition): Harm[] => {
      const { group, range, lagMs, tasks } = partition;
      const info = tree.find(range.start);
      if (info === undefined || !rangesEqual(range, info.region.range)) {
        return [];
      }
      const name = `${group} ${info.region.id} ${info.region.epoch.version}`;
      const leastMs = Math.min(lagMs, before.get(name) ?? lagMs);
      this.#lagsMs.set(name, leastMs);
      const isDue =
        lagMs - leastMs >= BEHIND_MS &&
        info.keys > 1 &&
        sumOf(busyPartitions, (one) => (one.group === group ? one.busyPercent : 0)) <=
          100 * tasks - BUSY_TASK_PERCENT &&
        peaks.all.filter((one) => one.cause === 'lag' && rangeCovers(one.range, range)).length < NESTED_SPLITS_MAX;
      const text = `had more changes than one task of group ${group} could handle`;
      return isDue ? [{ info, cause: 'lag', text, lastedMs: 0, partition }] : [];
    });
  }
}
