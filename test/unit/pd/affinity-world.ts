/** Stores with data and load around the placement logic. They split as real ones do, and a step takes twenty seconds. */
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { sumOf } from '../../../src/base/sum.ts';
import { MIB } from '../../../src/base/units.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import type { RegionHeartbeat, RegionHeartbeatReply, StoreHeartbeat } from '../../../src/meta/heartbeat.ts';
import { type Boundary, chooseBoundaries } from '../../../src/meta/split-boundaries.ts';
import type { UsedSpan } from '../../../src/meta/transaction-sample.ts';
import type { PlacementConfig } from '../../../src/pd/defaults.ts';
import { numbered } from '../../support/stubs.ts';
import { type TrueRegion, World } from './world.ts';
import { decodeAffinities, encodeAffinities } from '../../../src/pd/state/affinity-record.ts';

export const MINUTE = 60_000;
export const HOUR: number = 60 * MINUTE;
export const STEP_MS = 20_000;
const PLACES = 1_000_000;
/** The leaders report at most this many transactions of each load in one step. */
const DRAWN = 48;
/** The percentage of a leader's core for one key per second, and for one byte. These differ from PD's measure on purpose. */
const CPU = { get: 0.002, put: 0.007, within: 0.003, withTimestamps: 0.016, across: 0.018, byte: 0.5 / MIB };
/** A follower spends this share of its leader's time on a load that writes. */
const FOLLOWER_SHARE = 0.5;
/** A region stays versioned for this long after a transaction with timestamps. */
const VERSIONED_MS = 10 * MINUTE;

export type Area = readonly [from: number, to: number];

export interface Load {
  /** A transaction uses one key of each area, and a plain call has only one area. */
  readonly areas: readonly [Area, Area?];
  readonly keysPerSecond: number;
  /** Plain calls are gets unless they are puts, and transactions come from the SDK unless they are TiKV's. */
  readonly kind?: 'put' | 'tikv';
  readonly valueBytes?: number;
  /** So many of its transactions are sampled in one step. */
  readonly drawn?: number;
}

/** What a part of the key space serves per second, and the percentages of a core that this takes. */
const NO_TRAFFIC = {
  all: 0,
  written: 0,
  prewritten: 0,
  bytesRead: 0,
  bytesWritten: 0,
  transactions: 0,
  crossing: 0,
  tikv: 0,
  leaderCpu: 0,
  followerCpu: 0,
};

type Traffic = typeof NO_TRAFFIC;

const keyAt = (place: number): Uint8Array => utf8(String(place).padStart(6, '0'));
/** A store splits at the shortest key that separates two places. */
const boundaryAt = (place: number): Uint8Array => utf8(fromUtf8(keyAt(place)).replace(/0+$/, ''));
const placeOf = (key: Uint8Array): number =>
  Number(
    fromUtf8(key)
      .padEnd(6, '0')
      .replace(/:.*/, (rest) => '9'.repeat(rest.length)),
  );
const knownAreas = new WeakMap<object, Area>();
function areaOf({ region: { range } }: TrueRegion): Area {
  const area = knownAreas.get(range) ?? [placeOf(range.start), range.end.length === 0 ? PLACES : placeOf(range.end)];
  knownAreas.set(range, area);
  return area;
}
const shareOf = ([from, to]: Area, [start, end]: Area): number =>
  Math.max(0, Math.min(to, end) - Math.max(from, start)) / (to - from);
const draw = ([from, to]: Area, rng: Rng): number => from + rng.below(to - from);

/** Returns the place with the shortest boundary among those after `from` and up to `to`. */
const roundestIn = ([from, to]: Area): number =>
  [100_000, 10_000, 1_000, 100, 10].map((unit) => to - (to % unit)).find((place) => place > from) ?? to;

export class AffinityWorld extends World {
  readonly data: { readonly area: Area; bytes: number; oldBytes?: number }[] = [];
  /** The stores split a region above one and a half times this size. */
  splitBytes: number = 64 * MIB;
  /** A backup makes every region versioned. */
  isBackingUp = false;
  copiedBytes = 0;
  loads: readonly Load[] = [];
  /** Every region reports this as the reason why no key divides its load. */
  loadSplitObstacle: string | undefined;
  stats: Partial<StoreHeartbeat> = {};
  readonly statsOf: Map<number, Partial<StoreHeartbeat>> = new Map();
  /** The boundaries that merges have removed and splits have made. */
  readonly changes: {
    readonly type: 'merge' | 'split';
    readonly place: number;
    readonly atMs: number;
    cause?: 'load' | 'size';
  }[] = [];
  /** A task group reads all changes. Each of its tasks handles so many of them in a second. */
  group: { readonly tasks: number; readonly changesPerTask: number } | undefined;
  /** By region, how far the group is behind. */
  lagsMs: Map<number, number> = new Map();
  /** So many rounds of operators finish in one step. Copies of large regions allow only one. */
  roundsPerStep = 20;
  /** The percentage of a core that each store would need, which can exceed 100. */
  readonly demand: Map<number, number> = new Map();
  readonly #stores: readonly number[];
  readonly #rng: Rng;
  #spans = new Map<TrueRegion, UsedSpan[]>();
  #versioned: { readonly area: Area; readonly untilMs: number }[] = [];
  readonly #plans = new WeakMap<Area, { readonly keys: number; readonly places: number[] }>();
  /** The traffic of each region in this step. */
  readonly #traffic = new Map<Area, Traffic>();

  constructor(config: Partial<PlacementConfig> = {}, seed = 1, storeCount = 4) {
    const stores = numbered(storeCount, (i) => i + 1);
    super(config, stores);
    this.#stores = stores;
    this.#rng = createRng(seed);
    this.placement.switches.set('merge-checker', true);
    this.region({ id: 1, on: ['1', '2', '3'] });
  }

  /** Returns the number of regions that hold the data of an area. */
  regionsIn([from, to]: Area): number {
    return [...this.regions.values()].map(areaOf).filter(([start, end]) => start < to && from < end).length;
  }

  explanation(place: number): string {
    const { id } = this.placement.cluster.tree.find(keyAt(place))!.region;
    const finding = this.placement.explainRegion(id)!.find(({ name }) => name === 'affinity');
    return finding?.refusal?.message ?? finding?.detail ?? '';
  }

  override restart(): void {
    const saved = decodeAffinities(encodeAffinities(this.placement.affinities.toSave));
    super.restart();
    this.placement.switches.set('merge-checker', true);
    this.placement.affinities.load(saved);
  }

  override splitTruth(id: number, keys: readonly Uint8Array[]): ReturnType<World['splitTruth']> {
    keys.forEach((key) => this.changes.push({ type: 'split', place: placeOf(key), atMs: this.time.nowMs }));
    return super.splitTruth(id, keys);
  }

  override commitMerge(source: number, target: number): void {
    const place = Math.max(areaOf(this.truth(source))[0], areaOf(this.truth(target))[0]);
    this.changes.push({ type: 'merge', place, atMs: this.time.nowMs });
    super.commitMerge(source, target);
  }

  /** A split without keys cuts the data in half. */
  override execute(command: RegionHeartbeatReply): boolean {
    const { step, regionId } = command;
    const truth = this.regions.get(regionId);
    if (truth !== undefined && step.type === 'split' && step.keys.length === 0) {
      const area = areaOf(truth);
      const middle = this.#placeAfter(area, this.#bytesIn(area) / 2, (part) => this.#bytesIn(part));
      return (
        area[0] < middle &&
        middle < area[1] &&
        super.execute({ ...command, step: { ...step, keys: [boundaryAt(middle)] } })
      );
    }
    const before = truth?.region.peers.length ?? 0;
    const isDone = super.execute(command);
    this.copiedBytes += truth === undefined ? 0 : truth.sizeBytes * Math.max(0, truth.region.peers.length - before);
    return isDone;
  }

  /** Returns the keys per second of all transactions, and of those that are plain commits. */
  commits(): { readonly all: number; readonly plain: number } {
    const plain = [...this.regions.values()].map(areaOf).filter((area) => !this.#isVersioned(area));
    return {
      all: sumOf(this.loads, ({ areas, keysPerSecond }) => (areas.length === 2 ? keysPerSecond : 0)),
      plain: sumOf(plain, (area) => this.#trafficOf(area).transactions),
    };
  }

  #isVersioned(part: Area): boolean {
    return this.isBackingUp || this.#versioned.some(({ area }) => shareOf(area, part) > 0);
  }

  /** @param stepMs a longer step suits only a time without transactions */
  run(ms: number, beforeStep?: () => void, stepMs: number = STEP_MS): void {
    for (let left = ms; left > 0; left -= stepMs) {
      beforeStep?.();
      this.advance(stepMs);
      this.#traffic.clear();
      this.#serve();
      this.#deliver(stepMs);
      this.#reportAll(true);
      this.placement.affinities.tick();
      [...this.regions.values()].forEach((truth) => this.#splitIfDue(truth));
      this.#reconcile();
      this.placement.tickSchedulers();
      this.placement.tickPatrol();
      for (let rounds = 0; rounds < this.roundsPerStep && this.#carryOut(); rounds++) {
        this.#reportAll(false);
        this.placement.affinities.tick();
        this.placement.tickSchedulers();
      }
    }
  }

  #reconcile(): void {
    const change = this.placement.reconcile();
    if (change !== undefined) {
      this.placement.resources.store.apply(change);
    }
  }

  #carryOut(): boolean {
    const { controller, cluster } = this.placement;
    const isBusy = controller.running().length > 0 || cluster.tree.size !== this.regions.size;
    this.placement.tickOperators();
    this.settle();
    [...this.regions.values()].filter(({ merging }) => merging).forEach(({ region }) => this.finishMerge(region.id));
    return isBusy;
  }

  #bytesIn(part: Area, field: 'bytes' | 'oldBytes' = 'bytes'): number {
    return Math.round(this.data.reduce((sum, one) => sum + (one[field] ?? 0) * shareOf(one.area, part), 0));
  }

  #trafficOf(region: Area): Traffic {
    return this.#traffic.getOrInsertComputed(region, () => this.#trafficIn(region));
  }

  #trafficIn(part: Area): Traffic {
    const traffic = { ...NO_TRAFFIC };
    for (const { areas, keysPerSecond, kind, valueBytes = 0 } of this.loads) {
      const first = shareOf(areas[0], part);
      const second = shareOf(areas[1] ?? areas[0], part);
      if (first + second === 0) {
        continue;
      }
      const rate = (keysPerSecond * (first + second)) / 2;
      let [written, cpu] = kind === 'put' ? [rate, rate * CPU.put] : [0, rate * CPU.get];
      if (areas.length === 2) {
        const within = keysPerSecond * first * second;
        written = rate / 2;
        cpu = within * (kind === 'tikv' ? CPU.withTimestamps : CPU.within) + (rate - within) * CPU.across;
        // With timestamps, a key is written twice: by the prewrite and by the commit.
        const timestamped = kind === 'tikv' ? rate : rate - within;
        traffic.prewritten += timestamped / 2;
        traffic.all += timestamped / 2;
        traffic.transactions += rate + timestamped / 2;
        traffic[kind === 'tikv' ? 'tikv' : 'crossing'] += 1.5 * timestamped;
      }
      cpu += (rate + 2 * written) * valueBytes * CPU.byte;
      traffic.all += rate;
      traffic.written += written;
      traffic.bytesRead += (rate - written) * valueBytes;
      traffic.bytesWritten += written * valueBytes;
      traffic.leaderCpu += cpu;
      traffic.followerCpu += written === 0 ? 0 : FOLLOWER_SHARE * cpu;
    }
    return traffic;
  }

  /** Returns the highest demand of a store if the key space had many regions, which all stores shared evenly. */
  evenDemand(): number {
    const parts = numbered(1_000, (i) => this.#trafficIn([1_000 * i, 1_000 * (i + 1)]));
    return sumOf(parts, ({ leaderCpu, followerCpu }) => leaderCpu + 2 * followerCpu) / this.#stores.length;
  }

  changesPerSecond(): number {
    return this.#trafficIn([0, PLACES]).written;
  }

  #serve(): void {
    const regions = [...this.regions.values()].map((truth) => [truth, areaOf(truth)] as const);
    this.#spans = new Map(regions.map(([truth]) => [truth, []]));
    for (const { areas, keysPerSecond, drawn = DRAWN } of this.loads) {
      for (let n = 0; n < drawn && areas.length === 2; n++) {
        const [first, last] = areas.map((area) => draw(area!, this.#rng)).sort((a, b) => a - b) as [number, number];
        const place = this.#rng.pick([first, last]);
        const [truth] = regions.find(([, [from, to]]) => from <= place && place < to)!;
        this.#spans.get(truth)!.push({ first: keyAt(first), last: keyAt(last), keysPerSecond: keysPerSecond / drawn });
      }
    }
    const { nowMs } = this.time;
    const timestamped = regions.map(([, area]) => area).filter((area) => this.#trafficOf(area).prewritten > 1e-9);
    this.#versioned = [
      ...this.#versioned.filter(({ area, untilMs }) => nowMs < untilMs && !timestamped.includes(area)),
      ...timestamped.map((area) => ({ area, untilMs: nowMs + VERSIONED_MS })),
    ];
    this.#stores.forEach((store) => this.demand.set(store, 0));
    for (const [{ region, leader }, area] of regions) {
      const { leaderCpu, followerCpu } = this.#trafficOf(area);
      for (const { storeId } of region.peers) {
        this.demand.set(storeId, this.demand.get(storeId)! + (storeId === leader.storeId ? leaderCpu : followerCpu));
      }
    }
    for (const [store, cpu] of this.demand) {
      const busyPercent = Math.round(Math.min(100, cpu));
      const health = { incarnation: 1, cpuPercent: busyPercent, busyPercent, observations: [], wasStarved: false };
      const regionMaxSizeBytes = 1.5 * this.splitBytes;
      const splitSettings = {
        regionInitialSizeBytes: 0,
        regionMaxSizeBytes,
        regionMaxKeys: (10_000 * regionMaxSizeBytes) / MIB,
      };
      this.beat(store, { health, splitSettings, ...this.stats, ...this.statsOf.get(store) });
    }
  }

  #deliver(stepMs: number): void {
    const { tasks = 0, changesPerTask = 1 } = this.group ?? {};
    const regions = tasks === 0 ? [] : [...this.regions.values()];
    const needs = regions.map((truth) => this.#trafficOf(areaOf(truth)).written / changesPerTask);
    const total = sumOf(needs, (need) => need);
    const partitions = regions.map((truth, i) => {
      const { id, range } = truth.region;
      const need = needs[i]!;
      const available = Math.min(1, (tasks * need) / total);
      const lagMs = need === 0 ? 0 : Math.max(0, (this.lagsMs.get(id) ?? 0) + stepMs * (1 - available / need));
      const keys = lagMs > MINUTE / 2 && available >= 0.5 ? this.#changedKeys(areaOf(truth)) : undefined;
      return { id, group: 'billing', tasks, range, lagMs, keys, busyPercent: 100 * (lagMs > 0 ? available : need) };
    });
    this.lagsMs = new Map(partitions.map(({ id, lagMs }) => [id, lagMs]));
    this.placement.cluster.busyPartitions = partitions.filter(({ busyPercent }) => tasks > 1 && busyPercent > 0);
  }

  /** Returns the sample of keys that a busy task reports. */
  #changedKeys(area: Area): Uint8Array[] {
    const writtenIn = (part: Area): number => this.#trafficIn(part).written;
    const { written } = this.#trafficOf(area);
    return numbered(32, (i) => keyAt(this.#placeAfter(area, (written * (i + this.#rng.float())) / 32, writtenIn) - 1));
  }

  override heartbeatOf(id: number): RegionHeartbeat {
    const area = areaOf(this.truth(id));
    const { all, written, prewritten, bytesRead, bytesWritten } = this.#trafficOf(area);
    const [bytes, oldBytes] = [
      Math.max(1, this.#bytesIn(area)),
      this.isBackingUp ? this.#bytesIn(area, 'oldBytes') : 0,
    ];
    Object.assign(this.truth(id), { sizeBytes: bytes + oldBytes, keys: Math.floor(bytes / 1024) });
    return {
      ...super.heartbeatOf(id),
      oldBytes,
      ...(this.#isVersioned(area) && { versionedFor: this.isBackingUp ? 'backup' : 'transaction' }),
      keysRead: Math.round(all - written - prewritten),
      keysWritten: Math.round(written + prewritten),
      bytesRead: Math.round(bytesRead),
      bytesWritten: Math.round(bytesWritten),
      loadSplitObstacle: this.loadSplitObstacle,
    };
  }

  #reportAll(hasSamples: boolean): void {
    for (const truth of this.regions.values()) {
      const traffic = hasSamples ? this.#trafficOf(areaOf(truth)) : NO_TRAFFIC;
      const sample = {
        keysPerSecond: traffic.all,
        transactionKeysPerSecond: traffic.transactions,
        crossingKeysPerSecond: traffic.crossing,
        timestampKeysPerSecond: traffic.tikv,
        spans: this.#spans.get(truth) ?? [],
      };
      this.placement.onRegionHeartbeat({
        ...this.heartbeatOf(truth.region.id),
        transactions: traffic.transactions > 0 ? sample : undefined,
      });
    }
  }

  #placeAfter([from, to]: Area, amount: number, amountIn: (part: Area) => number): number {
    let [low, high] = [from, to];
    while (low < high) {
      const middle = (low + high) >> 1;
      [low, high] = amountIn([from, middle]) < amount ? [middle + 1, high] : [low, middle];
    }
    return low;
  }

  /** Like a store, it samples the shortest boundary of each step through the live data. */
  #placesBySize(area: Area): number[] {
    const bytesIn = (part: Area): number => this.#bytesIn(part);
    const [sizeBytes, step] = [bytesIn(area), this.splitBytes / 32];
    if (sizeBytes <= 1.5 * this.splitBytes) {
      return [];
    }
    const ends = numbered(Math.floor(sizeBytes / step), (i) => this.#placeAfter(area, i * step, bytesIn));
    const candidates = [...new Set(ends.slice(1).map((end, i) => roundestIn([ends[i]!, end])))].map(
      (place): Boundary => ({ key: boundaryAt(place), sizeBytes: bytesIn([area[0], place]), keys: 0 }),
    );
    const [max, wanted] = [1.5, 1].map((factor) => ({ sizeBytes: factor * this.splitBytes, keys: 1 }));
    return chooseBoundaries(candidates, { sizeBytes, keys: 0 }, { max: max!, wanted: wanted! }).map(({ key }) =>
      placeOf(key),
    );
  }

  #splitIfDue(truth: TrueRegion): void {
    const { id } = truth.region;
    const area = areaOf(truth);
    const [from, to] = area;
    const known = this.#plans.get(area);
    const bySize = known?.keys === truth.keys ? known.places : this.#placesBySize(area);
    this.#plans.set(area, { keys: truth.keys, places: bySize });
    const loadOf = ({ all, bytesRead, bytesWritten }: Traffic): number =>
      Math.max(all / 10_000, (bytesRead + bytesWritten) / (30 * MIB));
    const loadIn = (part: Area): number => loadOf(this.#trafficIn(part));
    const load = loadOf(this.#trafficOf(area));
    const byLoad = load > 1 ? [this.#placeAfter(area, load * (0.4 + this.#rng.float() / 5), loadIn)] : [];
    for (const wanted of [byLoad, bySize]) {
      const cause = wanted === byLoad ? 'load' : 'size';
      const keys = [...new Set(wanted)].filter((place) => from < place && place < to).map(boundaryAt);
      const { cluster, controller, coordinator } = this.placement;
      if (
        keys.length > 0 &&
        controller.runningOn(id) === undefined &&
        cluster.claims.pinnedReason(cluster.tree.get(id)!) === undefined &&
        this.placement.reviewSplit(cluster.tree.get(id)!, keys, cause) === undefined
      ) {
        coordinator.noteSplit([id, ...this.splitTruth(id, keys)], cause);
        this.changes.slice(-keys.length).forEach((change) => (change.cause = cause));
        return;
      }
    }
  }
}
