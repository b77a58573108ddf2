/** Decides which moves and splits relieve a store. The schedulers and the review of splits all ask here, so that none undoes another. */
import type { StoreId } from '../../../base/ids.ts';
import { sumOf } from '../../../base/sum.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { busyPercentOf, SATURATED_PERCENT } from '../../cluster/load.ts';
import { peakAt } from '../../cluster/peak-load.ts';
import { isHealthy, isPending, peerOn, type RegionInfo, trafficOf } from '../../cluster/region-info.ts';
import { isPaused, type StoreInfo } from '../../cluster/store-info.ts';
import { KEY_BYTES, workOf } from '../../cluster/work.ts';
import { checkOptionalLeaderTarget } from '../filter/store-filter.ts';
import { moveObstacle } from '../filter/move-obstacle.ts';
import { wantsLeadOn } from '../placement/fit.ts';
import { meetsConstraints } from '../placement/rule.ts';
import type { RuleSegment } from '../placement/rule-set.ts';
import { type Refusal, refuse } from '../verdict.ts';
import type { StoreLoad } from './load.ts';
import type { RecentMoves } from './recent-moves.ts';

/** Copies and splits cost more than a change of the leader, so a store must be this much further above the mean for them. */
const COSTLY_MARGIN = 1.1;
/** A store that works for less of its time needs neither copies nor splits. */
const BUSY_PERCENT = 50;
const BURST_RATIO = 1.5;

export type MoveKind = 'lead' | 'replica';

/** Returns the work that leaves a store with its replica of a region, or only with the leadership. */
export function movedWork(info: RegionInfo, kind: MoveKind, from: StoreId): number {
  const { leader, follower } = workOf(info);
  return info.leader?.storeId !== from ? follower : kind === 'lead' ? leader - follower : leader;
}

export class Relief {
  /** The stores that can take work, the busiest first. */
  readonly stores: readonly StoreLoad[];
  readonly #cluster: Cluster;
  readonly #nowMs: number;
  readonly #ratio: number;
  readonly #hotWork: number;
  readonly #means = new Map<string, number>();

  constructor(cluster: Cluster, loads: readonly StoreLoad[], nowMs: number) {
    this.#cluster = cluster;
    this.#nowMs = nowMs;
    this.#ratio = cluster.schedulers.value('hot-region', 'ratio');
    this.#hotWork = cluster.schedulers.value('hot-region', 'min-rate');
    this.stores = loads
      .filter(({ storeId }) => cluster.isUsable(storeId, nowMs) && !isPaused(cluster.store(storeId)))
      .sort((a, b) => this.timeOf(b) - this.timeOf(a) || a.storeId - b.storeId);
  }

  /** Returns the time that a store needs for its work and some more. The unit is work on a store of the usual speed. */
  timeOf({ storeId, work }: Pick<StoreLoad, 'storeId' | 'work'>, more: number = 0): number {
    return (work + more) * this.#cluster.slowness.of(storeId);
  }

  /** Returns the time that a store would need if it shared the work evenly with the stores that its regions may use. */
  meanFor(kind: MoveKind, store: StoreId): number {
    const { rules, tree } = this.#cluster;
    const segments = (): Iterable<RuleSegment> =>
      rules.segments.length === 1
        ? rules.segments
        : new Set([...tree.ofStore(store).working].map((id) => this.#cluster.rulesOf(tree.get(id) as RegionInfo)));
    const key = rules.segments.length === 1 ? kind : `${kind} ${store}`;
    const mean = this.#means.get(key) ?? Math.min(...[...segments()].map((segment) => this.#meanIn(kind, segment)));
    this.#means.set(key, mean);
    return mean;
  }

  #meanIn(kind: MoveKind, segment: RuleSegment): number {
    const pool = this.stores.filter(({ storeId }) => {
      const { store } = (this.#cluster.store(storeId) as StoreInfo).record;
      return kind === 'lead'
        ? wantsLeadOn(segment, store)
        : segment.rules.some(({ constraints }) => meetsConstraints(store, constraints));
    });
    const speed = sumOf(pool, ({ storeId }) => 1 / this.#cluster.slowness.of(storeId));
    return pool.length === 0 ? Infinity : sumOf(pool, ({ work }) => work) / speed;
  }

  isHot(info: RegionInfo): boolean {
    return workOf(info).leader >= this.#hotWork;
  }

  /** Whether balancing must leave the region where it is. Between two bursts, its move would look harmless and upset the next one. */
  isPlacedForLoad(info: RegionInfo, moves: RecentMoves): boolean {
    return moves.wasMovedForLoad(this.#isBetweenBursts(info) ? 'any' : info.region.id, this.#nowMs);
  }

  /** Whether a store leads a region whose load is about to return, which makes it look like a better target than it is. */
  expectsLoad(store: StoreId): boolean {
    const { tree } = this.#cluster;
    return tree
      .ofStore(store)
      .working.values()
      .map((id) => tree.get(id) as RegionInfo)
      .some((info) => info.leader?.storeId === store && this.#isBetweenBursts(info));
  }

  #isBetweenBursts(info: RegionInfo): boolean {
    const peak = peakAt(info.loadPeaks, this.#nowMs);
    const peakWork = KEY_BYTES * peak.keys + peak.bytes;
    return peakWork >= this.#hotWork && peakWork > BURST_RATIO * (KEY_BYTES * info.keysPerSecond + trafficOf(info));
  }

  /** A store that does not measure its time counts as busy. */
  isBusy(store: StoreId): boolean {
    return (this.#cluster.store(store)?.stats?.health?.busyPercent ?? BUSY_PERCENT) >= BUSY_PERCENT;
  }

  isSaturated({ storeId }: StoreLoad): boolean {
    return busyPercentOf(this.#cluster, storeId) >= SATURATED_PERCENT;
  }

  needs(kind: MoveKind, load: StoreLoad): boolean {
    const [time, limit] = [this.timeOf(load), this.#ratio * this.meanFor(kind, load.storeId)];
    // The measured time ends at 100 %, so a slow store that is saturated is slower than it seems.
    const margin = this.isSaturated(load) && this.#cluster.slowness.of(load.storeId) > 1 ? 1 : COSTLY_MARGIN;
    return time > 0 && (kind === 'lead' ? time >= limit : time >= margin * limit && this.isBusy(load.storeId));
  }

  /** The target must stay clearly below what the source has now, or the work would move back. A slow one may be saturated by less. */
  fits(source: StoreLoad, target: StoreLoad, work: number): boolean {
    return (
      this.timeOf(source) >= this.#ratio * this.timeOf(target, work) &&
      (this.isSaturated(source) || !this.isSaturated(target))
    );
  }

  /** Whether a move for the sake of counts or data would only give the hot-region scheduler work. */
  isUpsetBy(info: RegionInfo, kind: MoveKind, from: StoreId, to: StoreId): boolean {
    const work = this.isHot(info) ? movedWork(info, kind, from) : 0;
    const timeOn = (storeId: StoreId, more: number): number =>
      this.timeOf(this.stores.find((load) => load.storeId === storeId) ?? { storeId, work: 0 }, more);
    const limit = (): number =>
      this.#ratio * Math.min(this.meanFor(kind, to), this.#meanIn(kind, this.#cluster.rulesOf(info)));
    return work > 0 && timeOn(to, work) >= Math.min(timeOn(from, 0), limit());
  }

  /** Whether the rules and the state of the region and of the stores allow a move. A leader's replica takes the leadership along. */
  allows(info: RegionInfo, kind: MoveKind, from: StoreId, to: StoreId): boolean {
    const [cluster, nowMs] = [this.#cluster, this.#nowMs];
    const peer = peerOn(info, to);
    const leads = info.leader?.storeId === from;
    if (leads && (!cluster.rulesWantLeadOn(info, to) || checkOptionalLeaderTarget(cluster, to, nowMs) !== undefined)) {
      return false;
    }
    if (!isHealthy(info) || info.merging || (cluster.claims.pinnedReason(info) ?? cluster.claims.pausedReason(info))) {
      return false;
    }
    return kind === 'lead'
      ? leads && peer?.role === 'voter' && !isPending(info, peer)
      : peer === undefined && moveObstacle(cluster, info, from, to, nowMs) === undefined;
  }

  /** Every part of a region makes calls with many keys more expensive, so a split by load must be what lets work leave a busy store. */
  splitObstacle(info: RegionInfo): Refusal | undefined {
    const leader = info.leader?.storeId;
    const isLoaded = (store: StoreId): boolean =>
      store === leader || (peerOn(info, store) !== undefined && workOf(info).follower > 0);
    const sources = this.stores.filter(({ storeId }) => isLoaded(storeId));
    const why = (text: string): Refusal =>
      refuse('SplitNotNeeded', text, 'no action is needed', { region_id: info.region.id });
    if (leader !== undefined && !sources.some(({ storeId }) => this.isBusy(storeId))) {
      return why(`store ${leader} is busy for only ${busyPercentOf(this.#cluster, leader)} % of its time`);
    }
    const needy = sources.filter((source) => this.needs('replica', source) && this.#canShed(source, info, 0));
    if (needy.length === 0) {
      return why('no store with clearly less load could take a part of it');
    }
    return this.isHot(info) && needy.every((source) => this.#canShed(source, info, 1))
      ? why('the whole region can move to a store with less load')
      : undefined;
  }

  #canShed(source: StoreLoad, info: RegionInfo, share: number): boolean {
    const from = source.storeId;
    return this.stores.toReversed().some((target) => {
      const kind = peerOn(info, target.storeId) === undefined ? 'replica' : 'lead';
      const work = share * movedWork(info, kind, from);
      return this.fits(source, target, work) && this.allows(info, kind, from, target.storeId);
    });
  }
}
