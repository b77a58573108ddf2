/** Finds the shortest runs of neighbors that are too busy for one store or for one task, and notes them as peaks. */
import { compareBytes } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { sumOf } from '../../base/sum.ts';
import { formatBytes } from '../../base/units.ts';
import type { Peak } from '../state/affinity-record.ts';
import { BEHIND_MS, type BusyPartition, FITS_PERCENT } from './busy-partitions.ts';
import type { Cluster } from './cluster.ts';
import { liveBytesOf, type RegionInfo, trafficOf } from './region-info.ts';

/** Regions report at least once in this time. */
const SURVEY_MS = 20_000;
/** A survey considers only so many of the busiest regions, and as many partitions of each group. */
const BUSIEST_MAX = 256;
/** A region with less than this share of the limits is ignored. */
const NOTABLE_SHARE = 1 / 32;
/** No merge is planned across more regions. */
const RUN_REGIONS_MAX = 256;
/** If the leaders of all busy regions work for less of their time together, no merged region would be split for its load. */
const BUSY_PERCENT = 50;

interface Busy<Item> {
  readonly item: Item;
  readonly range: KeyRange;
  /** The share of the limit that it takes. */
  readonly share: number;
}

/** Returns each run that exceeds the limit, and would not without its first or its last member. */
function overloadedRuns<Item>(all: readonly Busy<Item>[]): { range: KeyRange; items: Item[] }[] {
  const busiest = all.toSorted((a, b) => b.share - a.share).slice(0, BUSIEST_MAX);
  const run: Busy<Item>[] = [];
  let sum = 0;
  return busiest
    .sort((a, b) => compareBytes(a.range.start, b.range.start))
    .flatMap((last) => {
      let members: Busy<Item>[] = [];
      run.push(last);
      for (sum += last.share; sum > 1; sum -= (run.shift() as Busy<Item>).share) {
        members = [...run];
      }
      const items = members.map(({ item }) => item);
      return members[0] ? [{ range: { start: members[0].range.start, end: last.range.end }, items }] : [];
    });
}

export class PeakSurvey {
  readonly #cluster: Cluster;
  /** The notable regions, each with its share at the last survey. */
  readonly #shares = new Map<RegionId, number>();
  #lagsMs = new Map<string, number>();
  #atMs = -Infinity;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Call this with each accepted report. */
  note(info: RegionInfo): void {
    if (this.#shareOf(info) >= NOTABLE_SHARE) {
      this.#shares.getOrInsert(info.region.id, 0);
    }
  }

  tick(nowMs: number): void {
    if (nowMs - this.#atMs >= SURVEY_MS) {
      this.#atMs = nowMs;
      this.#surveyLoad();
      this.#surveyGroups();
    }
  }

  /** A load that no key divides, such as that of a backup's scan, gains nothing from a boundary. */
  #shareOf(info: RegionInfo): number {
    const { mergeQpsMax, mergeFlowMaxBytes } = this.#cluster.config;
    const share = Math.max(info.keysPerSecond / (mergeQpsMax || 1), trafficOf(info) / (mergeFlowMaxBytes || 1));
    return info.loadSplitObstacle === undefined ? share : 0;
  }

  #surveyLoad(): void {
    const cluster = this.#cluster;
    const busy: Busy<RegionInfo>[] = [];
    for (const [id, before] of this.#shares) {
      const item = cluster.tree.get(id);
      const share = item === undefined ? 0 : this.#shareOf(item);
      if (item === undefined || share < NOTABLE_SHARE) {
        this.#shares.delete(id);
      } else {
        this.#shares.set(id, share);
        // A load must be seen twice in a row.
        busy.push({ item, range: item.region.range, share: Math.min(share, before) });
      }
    }
    const stores = [...new Set(busy.flatMap(({ item }) => item.leader?.storeId ?? []))];
    const percent = sumOf(stores, (id) => cluster.store(id)?.stats?.health?.busyPercent ?? BUSY_PERCENT);
    for (const { range, items } of percent < BUSY_PERCENT ? [] : overloadedRuns(busy)) {
      const keys = sumOf(items, ({ keysPerSecond }) => keysPerSecond);
      const text = `the range served ${keys} keys and ${formatBytes(sumOf(items, trafficOf))} per second`;
      this.#notePeak({ cause: 'load', group: '', range, text });
    }
  }

  /** A task that works off a backlog is saturated, whatever its partition needs. */
  #surveyGroups(): void {
    const { busyPartitions } = this.#cluster;
    const nameOf = ({ group, range }: BusyPartition): string => `${group} ${range.start.join()}`;
    const measured = busyPartitions.filter(
      (one) =>
        one.isEstimate !== true &&
        one.isScanning !== true &&
        (one.lagMs < BEHIND_MS || one.lagMs > (this.#lagsMs.get(nameOf(one)) ?? Infinity)),
    );
    this.#lagsMs = new Map(busyPartitions.flatMap((one) => (one.lagMs < BEHIND_MS ? [] : [[nameOf(one), one.lagMs]])));
    for (const [group, partitions] of Map.groupBy(measured, (one) => one.group)) {
      const busy = partitions.map((item) => ({ item, range: item.range, share: item.busyPercent / FITS_PERCENT }));
      for (const { range, items } of overloadedRuns(busy)) {
        const percent = Math.round(sumOf(items, ({ busyPercent }) => busyPercent));
        const text = `one task of group ${group} would have needed ${percent} % of its time for their changes`;
        this.#notePeak({ cause: 'group', group, range, text });
      }
    }
  }

  #notePeak(peak: Omit<Peak, 'bytes' | 'sinceMs' | 'atMs'>): void {
    const regions = this.#cluster.tree.scan(peak.range, RUN_REGIONS_MAX);
    const bytes = sumOf(regions, liveBytesOf);
    // Only an affinity merges beyond the maximum size, and it has its own estimate of the load.
    if (regions.length < RUN_REGIONS_MAX && (peak.cause !== 'load' || bytes <= this.#cluster.regionMax.bytes)) {
      this.#cluster.peaks.note({ ...peak, bytes });
    }
  }
}
