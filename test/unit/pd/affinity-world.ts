/** Stores with data and load around the placement logic. They split as real ones do, and a step takes twenty seconds. */
import { compareBytes, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { MIB } from '../../../src/base/units.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import type { StoreHeartbeat } from '../../../src/meta/heartbeat.ts';
import type { UsedSpan } from '../../../src/meta/transaction-sample.ts';
import type { PlacementConfig } from '../../../src/pd/defaults.ts';
import { numbered } from '../../support/stubs.ts';
import { type TrueRegion, World } from './world.ts';
import { decodeAffinities, encodeAffinities } from '../../../src/pd/state/affinity-record.ts';

export const MINUTE = 60_000;
export const HOUR: number = 60 * MINUTE;
const STEP_MS = 20_000;
const PLACES = 1_000_000;
/** The leaders report this many transactions of each load in one step. */
const DRAWN = 48;
/** The percentage of a core for one key per second. */
const CPU = { plain: 0.002, within: 0.003, across: 0.018 };

export type Area = readonly [from: number, to: number];

export interface Load {
  /** A transaction uses one key of each area, and a plain call has only one area. */
  readonly areas: readonly [Area, Area?];
  readonly keysPerSecond: number;
}

interface Traffic {
  all: number;
  transactions: number;
  cpu: number;
  readonly spans: UsedSpan[];
}

const keyAt = (place: number): Uint8Array => utf8(String(place).padStart(6, '0'));
const placeOf = (key: Uint8Array): number =>
  Number(
    fromUtf8(key)
      .padEnd(6, '0')
      .replace(/:.*/, (rest) => '9'.repeat(rest.length)),
  );
const areaOf = ({ region: { range } }: TrueRegion): Area => [
  placeOf(range.start),
  range.end.length === 0 ? PLACES : placeOf(range.end),
];
const shareOf = ([from, to]: Area, [start, end]: Area): number =>
  Math.max(0, Math.min(to, end) - Math.max(from, start)) / (to - from);
const draw = ([from, to]: Area, rng: Rng): number => from + rng.below(to - from);

export class AffinityWorld extends World {
  readonly data: { readonly area: Area; bytes: number }[] = [];
  loads: readonly Load[] = [];
  /** Every region reports this as the reason why no key divides its load. */
  loadSplitObstacle: string | undefined;
  stats: Partial<StoreHeartbeat> = {};
  /** The boundaries that merges have removed and splits have made. */
  readonly changes: { readonly type: 'merge' | 'split'; readonly place: number; readonly atMs: number }[] = [];
  readonly #rng: Rng;
  #traffic = new Map<TrueRegion, Traffic>();

  constructor(config: Partial<PlacementConfig> = {}, seed = 1) {
    super(config, [1, 2, 3, 4]);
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

  run(ms: number, beforeStep?: () => void): void {
    for (let left = ms; left > 0; left -= STEP_MS) {
      beforeStep?.();
      this.advance(STEP_MS);
      this.#serve();
      this.#reportAll(true);
      this.placement.affinities.tick();
      [...this.regions.values()].forEach((truth) => this.#splitIfDue(truth));
      this.placement.tickSchedulers();
      this.placement.tickPatrol();
      for (let rounds = 0; rounds < 20 && this.#carryOut(); rounds++) {
        this.#reportAll(false);
        this.placement.affinities.tick();
      }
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

  #bytesIn(part: Area): number {
    return Math.round(this.data.reduce((sum, { area, bytes }) => sum + bytes * shareOf(area, part), 0));
  }

  #loadIn(part: Area): number {
    const rates = this.loads.flatMap(({ areas, keysPerSecond }) =>
      areas.map((area) => (keysPerSecond * shareOf(area!, part)) / areas.length),
    );
    return rates.reduce((sum, rate) => sum + rate, 0);
  }

  #serve(): void {
    const regions = [...this.regions.values()].map((truth) => [truth, areaOf(truth)] as const);
    this.#traffic = new Map(regions.map(([truth]) => [truth, { all: 0, transactions: 0, cpu: 0, spans: [] }]));
    const trafficAt = (place: number): Traffic =>
      this.#traffic.get(regions.find(([, [from, to]]) => from <= place && place < to)![0])!;
    for (const { areas, keysPerSecond } of this.loads) {
      for (const [truth, region] of regions) {
        const traffic = this.#traffic.get(truth)!;
        const rate = areas.reduce((sum, area) => sum + (keysPerSecond * shareOf(area!, region)) / areas.length, 0);
        const within = areas.reduce((product, area) => product * shareOf(area!, region), 1) * keysPerSecond;
        traffic.all += rate;
        traffic.transactions += areas.length === 1 ? 0 : rate;
        traffic.cpu += areas.length === 1 ? rate * CPU.plain : within * CPU.within + (rate - within) * CPU.across;
      }
      for (let n = 0; n < DRAWN && areas.length === 2; n++) {
        const [first, last] = areas.map((area) => draw(area!, this.#rng)).sort((a, b) => a - b) as [number, number];
        const span = { first: keyAt(first), last: keyAt(last), keysPerSecond: keysPerSecond / DRAWN };
        trafficAt(this.#rng.pick([first, last])).spans.push(span);
      }
    }
    for (const store of [1, 2, 3, 4]) {
      const cpu = [...this.#traffic].reduce(
        (sum, [{ leader }, one]) => sum + (leader.storeId === store ? one.cpu : 0),
        0,
      );
      const health = { incarnation: 1, cpuPercent: Math.min(100, cpu), observations: [], wasStarved: false };
      this.beat(store, { health, ...this.stats });
    }
  }

  #reportAll(hasSamples: boolean): void {
    for (const truth of this.regions.values()) {
      truth.sizeBytes = Math.max(1, this.#bytesIn(areaOf(truth)));
      truth.keys = Math.floor(truth.sizeBytes / 1024);
      const { all = 0, transactions = 0, spans = [] } = this.#traffic.get(truth) ?? {};
      const sample = { keysPerSecond: all, transactionKeysPerSecond: transactions, spans };
      this.placement.onRegionHeartbeat({
        ...this.heartbeatOf(truth.region.id),
        keysRead: Math.round(all),
        loadSplitObstacle: this.loadSplitObstacle,
        transactions: hasSamples && transactions > 0 ? sample : undefined,
      });
    }
  }

  #splitIfDue(truth: TrueRegion): void {
    const { id, range } = truth.region;
    const [from, to] = areaOf(truth);
    const placeAfter = (amount: number, amountIn: (part: Area) => number): number => {
      let [low, high] = [from, to];
      while (low < high) {
        const middle = (low + high) >> 1;
        [low, high] = amountIn([from, middle]) < amount ? [middle + 1, high] : [low, middle];
      }
      return low;
    };
    const parts = Math.max(1, Math.round(truth.sizeBytes / (64 * MIB)));
    const bySize = numbered(parts - 1, (i) => placeAfter((i + 1) * 64 * MIB, (part) => this.#bytesIn(part)));
    const load = this.#loadIn([from, to]);
    const byLoad =
      load > 10_000 ? [placeAfter(load * (0.4 + this.#rng.float() / 5), (part) => this.#loadIn(part))] : [];
    for (const wanted of [byLoad, bySize]) {
      const keys = [...new Set(wanted)]
        .filter((place) => place < to)
        .map(keyAt)
        .filter((key) => compareBytes(key, range.start) > 0);
      const { cluster, controller, affinities, coordinator } = this.placement;
      if (
        keys.length > 0 &&
        controller.runningOn(id) === undefined &&
        affinities.reviewSplit(cluster.tree.get(id)!, keys) === undefined
      ) {
        coordinator.noteSplit([id, ...this.splitTruth(id, keys)], wanted === byLoad ? 'load' : 'size');
        return;
      }
    }
  }
}
