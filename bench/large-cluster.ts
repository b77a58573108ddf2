/**
 * Runs PD's placement logic with its defaults on virtual time, through three events in a large cluster: a zone is lost, stores are added,
 * and most regions are emptied. Stores are simulated. They receive one replica after another, and report a region only when it changes; the
 * CPU time of periodic reports is measured separately. An event may last for days, so its end is projected from its first minutes.
 */
import { Argument, type Command, Option } from 'commander';
import type { RegionId, StoreId } from '../src/base/ids.ts';
import { formatBytes, GIB, MIB } from '../src/base/units.ts';
import { count } from '../src/cli/common-options.ts';
import { createRng } from '../src/env/rng.ts';
import type { RegionHeartbeatReply } from '../src/meta/heartbeat.ts';
import { DEFAULT_PLACEMENT_CONFIG } from '../src/pd/defaults.ts';
import { type TrueRegion, World } from '../test/unit/pd/world.ts';
import { note, print } from './report.ts';

interface Flags {
  readonly regions: number;
  readonly stores: number;
  readonly minutes: number;
  readonly limits: number;
  readonly rate: number;
}

const ZONES = 5;
const REGION_BYTES: number = 64 * MIB;
/** The time of any other step of an operator. */
const STEP_MS = 50;
/** A merge occupies six stores for three learners and their copies, a joint change with a transfer, three removals, and three steps of its own. */
const MERGE_STEPS = 15;
const STORE_REPORT_MS = 3_000;
const CHECK_MS = 10_000;
const MINUTE_MS = 60_000;

class LargeCluster {
  readonly world: World;
  readonly alive = new Set<number>();
  copiedBytes = 0;
  copiedForMergesBytes = 0;
  readonly #capacityBytes: number;
  readonly #bytesPerMs: number;
  readonly #receivingUntilMs = new Map<StoreId, number>();
  /** What the stores will have done, by the virtual time. */
  readonly #due = new Map<number, (() => void)[]>();

  constructor({ stores, regions, limits, rate }: Flags) {
    const { storeMoveLimit, storeMergeLimit } = DEFAULT_PLACEMENT_CONFIG;
    this.world = new World({ storeMoveLimit: limits * storeMoveLimit, storeMergeLimit: limits * storeMergeLimit }, []);
    this.#bytesPerMs = (rate * MIB) / 1000;
    this.#capacityBytes = Math.max(100 * GIB, (4 * 3 * regions * REGION_BYTES) / stores);
    for (let id = 1; id <= stores; id++) {
      this.addStore(id, id % ZONES);
    }
    const rng = createRng(7);
    const keyOf = (i: number): string => (i % regions === 0 ? '' : `k${String(i).padStart(8, '0')}`);
    // The stores start out evenly filled, so that all copies are caused by the event.
    const decks = Array.from({ length: ZONES }, (): number[] => []);
    for (let i = 0; i < regions; i++) {
      const on = [0, 1, 2].map((n) => {
        const zone = (i + n * (1 + (Math.floor(i / ZONES) % (ZONES - 1)))) % ZONES;
        const deck = decks[zone] as number[];
        if (deck.length === 0) {
          deck.push(...[...this.alive].filter((id) => id % ZONES === zone));
        }
        return deck.splice(rng.below(deck.length), 1)[0] as number;
      });
      const spec = { start: keyOf(i), end: keyOf(i + 1), on: on.map(String), sizeBytes: REGION_BYTES, keys: 60_000 };
      // The ids of new peers must differ from these, which are derived from that of the region.
      this.world.region({ id: 10 * (i + 10_000_000), ...spec });
    }
    this.world.placement.takeEffects();
  }

  addStore(id: number, zone: number): void {
    this.world.addStore(id, [
      { key: 'zone', value: `z${zone}` },
      { key: 'host', value: `h${id}` },
    ]);
    this.alive.add(id);
  }

  replicasOn(store: number): number {
    return this.world.placement.cluster.tree.ofStore(store as StoreId).peers.size;
  }

  /**
   * Runs until the work is done, or has progressed for `minutes`, and describes its duration and PD's share of a core.
   * @param left returns how much work is left
   * @param waitMs is a time in which PD does not begin the work. It counts, but is not simulated.
   */
  run(minutes: number, left: () => number, waitMs: number = 0): string {
    const { time } = this.world;
    const [total, startMs] = [left(), time.nowMs];
    this.world.advance(waitMs);
    this.alive.forEach((id) => this.#beat(id));
    while (left() >= total && time.nowMs - startMs < 6 * minutes * MINUTE_MS) {
      this.#advance(CHECK_MS);
    }
    const [first, firstMs, firstCpu] = [left(), time.nowMs, process.cpuUsage()];
    while (left() > 0 && time.nowMs - firstMs < minutes * MINUTE_MS) {
      this.#advance(CHECK_MS);
      note(`${((time.nowMs - startMs) / MINUTE_MS).toFixed(1)} min: ${left()} of ${total} left`);
    }
    const { user, system } = process.cpuUsage(firstCpu);
    const activeMs = time.nowMs - firstMs;
    const perMs = (first - left()) / activeMs;
    const hours = (time.nowMs - startMs + left() / perMs) / (60 * MINUTE_MS);
    const duration = hours < 1 ? `${(60 * hours).toFixed(1)} min` : `${hours.toFixed(1)} h`;
    const cpu = `${((user + system) / activeMs / 10).toFixed(0)} % of a core`;
    return `${(perMs * 1000).toFixed(1)} a second, ${left() > 0 ? 'projected ' : ''}${duration}, ${cpu}`;
  }

  #advance(ms: number): void {
    const { world } = this;
    const { placement, time } = world;
    const { patrolIntervalMs, pushIntervalMs, schedulerIntervalMs } = placement.cluster.config;
    const every = (intervalMs: number): boolean => time.nowMs % intervalMs === 0;
    for (let steps = ms / STEP_MS; steps > 0; steps--) {
      world.advance(STEP_MS);
      this.#due.get(time.nowMs)?.forEach((act) => act());
      this.#due.delete(time.nowMs);
      if (every(STORE_REPORT_MS)) {
        this.alive.forEach((id) => this.#beat(id));
      }
      if (every(patrolIntervalMs)) {
        placement.tickPatrol();
      }
      if (every(pushIntervalMs)) {
        placement.tickOperators();
      }
      if (every(schedulerIntervalMs)) {
        placement.tickSchedulers();
      }
      placement.takeEffects().commands.forEach(({ reply }) => this.#after(STEP_MS, () => this.#execute(reply)));
      world.ended.length = 0;
    }
  }

  #beat(id: number): void {
    const usedBytes = this.world.placement.cluster.tree.sizeOfStoreBytes(id as StoreId);
    this.world.beat(id, {
      capacityBytes: this.#capacityBytes,
      usedBytes,
      availableBytes: this.#capacityBytes - usedBytes,
    });
  }

  #after(ms: number, act: () => void): void {
    const atMs = this.world.time.nowMs + Math.max(1, Math.ceil(ms / STEP_MS)) * STEP_MS;
    const due = this.#due.get(atMs) ?? [];
    this.#due.set(atMs, due);
    due.push(act);
  }

  #report(id: RegionId): void {
    if (this.world.regions.has(id)) {
      this.world.report(id);
    }
  }

  #execute(command: RegionHeartbeatReply): void {
    const { world } = this;
    const { regionId, step } = command;
    const before = world.regions.get(regionId)?.region.peers ?? [];
    if (!world.execute(command)) {
      return;
    }
    const truth = world.truth(regionId);
    if (step.type === 'merge') {
      return this.#after(2 * STEP_MS, () => this.#finishMerge(truth, step.target.id));
    }
    for (const { storeId } of truth.region.peers.filter((peer) => before.every(({ id }) => id !== peer.id))) {
      truth.pending.add(storeId);
      this.copiedBytes += truth.sizeBytes;
      this.copiedForMergesBytes += world.placement.controller.runningOn(regionId)?.kinds.includes('merge')
        ? truth.sizeBytes
        : 0;
      // The chunks of simultaneous transfers take turns, so an empty replica does not wait.
      const { nowMs } = world.time;
      const untilMs = Math.max(nowMs, this.#receivingUntilMs.get(storeId) ?? 0) + truth.sizeBytes / this.#bytesPerMs;
      this.#receivingUntilMs.set(storeId, untilMs);
      this.#after(truth.sizeBytes > 1 ? untilMs - nowMs : 0, () => {
        truth.pending.delete(storeId);
        this.#report(regionId);
      });
    }
    this.#report(regionId);
  }

  #finishMerge(source: TrueRegion, targetId: RegionId): void {
    if (this.world.finishMerge(source.region.id) === 'committed') {
      const target = this.world.truth(targetId);
      // An empty region reports one byte.
      target.sizeBytes += source.sizeBytes - 1;
      target.keys += source.keys;
    }
    this.#report(source.region.id);
    this.#report(targetId);
  }
}

function heapBytes(): number {
  globalThis.gc?.();
  return process.memoryUsage().heapUsed;
}

const copied = ({ copiedBytes }: LargeCluster, replicas: number): string =>
  `${(copiedBytes / (replicas * REGION_BYTES)).toFixed(2)} times the minimum of bytes copied`;

/** The time in which these stores can receive the replicas. */
const allowed = (replicas: number, stores: number, rate: number): string =>
  `The rate of the stores allows ${((replicas * REGION_BYTES) / (stores * rate * MIB) / 60).toFixed(1)} min`;

function loseZone(cluster: LargeCluster, { minutes, rate }: Flags): string {
  const { world, alive } = cluster;
  const lost = [...alive].filter((id) => id % ZONES === 0);
  lost.forEach((id) => alive.delete(id));
  for (const truth of world.regions.values()) {
    const down = truth.region.peers.find(({ storeId }) => !alive.has(storeId));
    if (down !== undefined) {
      truth.down.add(down.storeId);
      truth.leader = truth.leader === down ? truth.region.peers.find((peer) => peer !== down)! : truth.leader;
      truth.term++;
      world.report(truth.region.id);
    }
  }
  const left = (): number => lost.reduce((sum, id) => sum + cluster.replicasOn(id), 0);
  const replicas = left();
  return `Repairing the ${replicas} replicas of a zone: ${cluster.run(minutes, left)}, ${copied(cluster, replicas - left())}. ${allowed(replicas, alive.size, rate)}, after PD has waited for the lost ones.`;
}

function addStores(cluster: LargeCluster, { stores, regions, minutes, rate }: Flags): string {
  const added = Array.from({ length: Math.round(stores / 4) }, (_, i) => stores + 1 + i);
  added.forEach((id) => cluster.addStore(id, id % ZONES));
  const share = Math.floor((3 * regions * added.length) / cluster.alive.size);
  const received = (): number => added.reduce((sum, id) => sum + cluster.replicasOn(id), 0);
  const text = cluster.run(minutes, () => Math.max(0, share - received()));
  return `Moving ${share} replicas to ${added.length} new stores: ${text}, ${copied(cluster, received())}. ${allowed(share, added.length, rate)}.`;
}

function emptyRegions(cluster: LargeCluster, { regions, minutes }: Flags): string {
  const { world } = cluster;
  world.placement.switches.set('merge-checker', true);
  const rng = createRng(8);
  const emptied = [...world.regions.values()].filter(() => rng.chance(0.9));
  for (const truth of emptied) {
    [truth.sizeBytes, truth.keys] = [1, 0];
    world.report(truth.region.id);
  }
  const text = cluster.run(
    minutes,
    () => world.regions.size - (regions - emptied.length),
    DEFAULT_PLACEMENT_CONFIG.splitMergeIntervalMs,
  );
  const [all, own] = [cluster.copiedBytes, cluster.copiedForMergesBytes];
  return `Merging ${emptied.length} empty regions: ${text}, ${formatBytes(own)} copied for merges and ${formatBytes(all - own)} for balance.`;
}

/** Nine tenths of the regions, in one range, keep 1 % of their data. */
function thinRegions(cluster: LargeCluster, { regions, stores, minutes }: Flags): string {
  const { world } = cluster;
  const { placement } = world;
  placement.switches.set('merge-checker', true);
  const thinned = [...world.regions.values()].slice(0, 0.9 * regions);
  for (const truth of thinned) {
    [truth.sizeBytes, truth.keys] = [Math.floor(truth.sizeBytes / 100), truth.keys / 100];
    world.report(truth.region.id);
  }
  const { splitMergeIntervalMs, storeMergeLimit, mergeSourceSizeMaxBytes } = placement.cluster.config;
  const left = (): number =>
    thinned.filter(({ region, sizeBytes }) => world.regions.has(region.id) && sizeBytes <= mergeSourceSizeMaxBytes)
      .length;
  const text = cluster.run(minutes, left, splitMergeIntervalMs);
  const perSecond = (stores * storeMergeLimit * 1000) / (6 * MERGE_STEPS * STEP_MS);
  return `Merging ${thinned.length} regions with 1 % of their data: ${text}, ${formatBytes(cluster.copiedForMergesBytes)} copied for merges. The limits of the stores allow ${perSecond.toFixed(0)} a second.`;
}

function measureReports({ world }: LargeCluster): string {
  const startCpu = process.cpuUsage();
  world.regions.forEach((_, id) => world.report(id));
  const { user, system } = process.cpuUsage(startCpu);
  const seconds = ((user + system) / 1e6).toFixed(1);
  return `A report of every region takes ${seconds} s of CPU time. With the simulated stores, the heap has ${formatBytes(heapBytes())}.`;
}

const PARTS = {
  reports: measureReports,
  zone: loseZone,
  stores: addStores,
  merges: emptyRegions,
  thinned: thinRegions,
} as const;
type Part = keyof typeof PARTS;

export function define(command: Command): void {
  command
    .addArgument(new Argument('[parts...]', 'default: all').choices(Object.keys(PARTS)))
    .addOption(new Option('--regions <count>', 'of 64 MiB').default(500_000).argParser(count(100, 1_000_000)))
    .addOption(new Option('--stores <count>', 'in five zones').default(200).argParser(count(10, 1000)))
    .addOption(new Option('--minutes <count>', 'of virtual time for each event').default(5).argParser(count(1, 1e6)))
    .addOption(
      new Option('--limits <factor>', 'multiplies the limits of repairs, moves and merges')
        .default(1)
        .argParser(count(1, 16)),
    )
    .addOption(
      new Option('--rate <MiB>', 'what a store receives in a second; see "moves"').default(29).argParser(count(1, 1e4)),
    )
    .action((parts: readonly Part[], flags: Flags) => {
      for (const part of parts.length > 0 ? parts : (Object.keys(PARTS) as Part[])) {
        print(PARTS[part](new LargeCluster(flags), flags));
      }
    });
}
