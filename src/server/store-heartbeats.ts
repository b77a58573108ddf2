/** What a store reports of itself again and again, and what it learns of its cluster with the answers. */
import { join } from 'node:path';
import { storeId as brandStoreId } from '../base/ids.ts';
import { engineOf } from '../engine/index.ts';
import type { TimerId } from '../env/clock.ts';
import type { Env } from '../env/env.ts';
import { FEATURE_LEVEL } from '../meta/feature-level.ts';
import type { StoreHeartbeat } from '../meta/heartbeat.ts';
import type { ClusterView } from '../region/cluster-view.ts';
import type { StoreLife } from '../store/life.ts';
import { DATABASE, fileSystemSpace } from './data-dir.ts';
import { FreeSpaceWatch } from './free-space.ts';
import type { StorePd } from './pd-client.ts';
import { RoomWatch } from './room-watch.ts';
import type { StoreProcessConfig } from './settings.ts';
import type { StorePart } from './store-part.ts';
import type { Ballast } from './ballast.ts';

/** Interval of reports while cluster time is not known: nothing expires here before it is. */
const TIME_UNKNOWN_MS = 250;

/** A new cluster gets its feature level when all its processes have reported. A store asks for it as often during this time. */
const NEW_CLUSTER_MS = 10_000;

/** Interval of checks for a stalled disk, and of reports while it is. */
const STALL_CHECK_MS = 500;

/** Of a store whose disk failed before it could be measured. */
export const NO_FIGURES = {
  capacityBytes: 0,
  availableBytes: 0,
  usedBytes: 0,
  regionCount: 0,
  sendingSnapshots: 0,
  receivingSnapshots: 0,
  applyingSnapshots: 0,
  isBusy: false,
};

export interface HeartbeatSource {
  readonly env: Env;
  readonly config: StoreProcessConfig;
  /** The store that serves, or served last. */
  readonly part: () => Pick<StorePart, 'engine' | 'store' | 'transport'>;
  /** Undefined until the first part serves. */
  readonly life: () => StoreLife<StorePart> | undefined;
  readonly cluster: ClusterView;
  readonly ballast?: Ballast;
  readonly pd: StorePd;
  readonly startSeconds: number;
  readonly isMaxSizeGiven?: boolean;
}

export class StoreHeartbeats {
  readonly #options: HeartbeatSource;
  isStopping = false;
  /** How many replicas of a lost store at this address PD has yet to rebuild. */
  awaitedReplicas = 0;
  #timer: TimerId | undefined;
  #stallTimer: TimerId | undefined;
  #isStopped = false;
  /** What was true before the disk failed. */
  #last: StoreHeartbeat | undefined;
  #engine: string | undefined;
  readonly #createdMs: number;
  readonly #room: RoomWatch;
  readonly #freeSpace: FreeSpaceWatch;

  constructor(options: HeartbeatSource) {
    this.#options = options;
    this.#createdMs = options.env.clock.monoMs();
    options.pd.onCluster = ({ report, tookMs }) => options.cluster.observe(report, tookMs);
    this.#room = new RoomWatch({
      env: options.env,
      cluster: options.cluster,
      engine: () => options.part().engine,
      capacityBytes: () => (options.life()?.isServing === false ? undefined : this.#last?.capacityBytes),
      report: () => this.send(),
    });
    this.#freeSpace = new FreeSpaceWatch({
      env: options.env,
      cluster: options.cluster,
      reserveBytes: () => options.config.storage.reserveBytes,
      capacityBytes: options.config.storage.capacityBytes,
      ballast: options.ballast,
      measureDisk: () => fileSystemSpace(options.config.server.dataDir),
      part: () => (options.life()?.isServing === false ? undefined : options.part()),
      report: () => this.send(),
    });
  }

  get last(): StoreHeartbeat | undefined {
    return this.#last;
  }

  start(): void {
    this.#room.start();
    this.#freeSpace.start();
    this.#repeat();
    this.#watchStall(false);
  }

  /** A regular report measures the disk first, and may hang with it. */
  #watchStall(wasStalled: boolean): void {
    const { env, part } = this.#options;
    const isStalled = part().store.diskStall !== undefined;
    if (isStalled || wasStalled) {
      void this.send();
    }
    this.#stallTimer = env.clock.setTimer(STALL_CHECK_MS, () => this.#watchStall(isStalled), 'disk-stall-check');
  }

  #repeat(): void {
    const { env, config, cluster } = this.#options;
    const { storeHeartbeatMs } = config.raftstore;
    void this.send().then(() => {
      if (!this.#isStopped) {
        const isNew = cluster.featureLevel < FEATURE_LEVEL && env.clock.monoMs() < this.#createdMs + NEW_CLUSTER_MS;
        const isWaiting = cluster.nowMs() === undefined || isNew;
        const pauseMs = isWaiting ? Math.min(TIME_UNKNOWN_MS, storeHeartbeatMs) : storeHeartbeatMs;
        this.#timer = env.clock.setTimer(pauseMs, () => this.#repeat(), 'store-heartbeat');
      }
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#room.stop();
    this.#freeSpace.stop();
    this.#options.env.clock.clearTimer(this.#timer);
    this.#options.env.clock.clearTimer(this.#stallTimer);
  }

  /** Reports once. Never rejects: the next report says the same. */
  async send(): Promise<void> {
    const { pd, part, life } = this.#options;
    try {
      const orders = await pd.storeHeartbeat(await this.#collect());
      this.#freeSpace.noteFullStores(orders.fullStores, orders.allowances);
      this.#freeSpace.isLow = orders.isLowOnSpace === true;
      this.awaitedReplicas = orders.awaitedReplicas;
      this.#options.cluster.isDraining = orders.isDraining === true;
      life()?.setAway(orders.closeStorage);
      if (life()?.isServing === false) {
        return;
      }
      part().store.orderRedirects(orders);
      part().store.fitness.links.watch(orders.storesToProbe);
      part().store.fitness.noteEviction(orders.eviction);
      part().store.fitness.onShedding = () => void this.send();
      this.#options.cluster.leaderTargets = orders.leaderTargets;
      if (orders.retire.length > 0) {
        // Whoever waits for it hears at once; what is answered now comes again with the next report.
        await pd.storeHeartbeat(await this.#collect());
      }
    } catch (cause) {
      this.#freeSpace.noteFullStores(undefined);
      this.#options.env.log.debug({ cause }, 'a store heartbeat could not be delivered');
    }
  }

  async #collect(): Promise<StoreHeartbeat> {
    const { env, part } = this.#options;
    const life = this.#options.life();
    if (life === undefined || life.isServing) {
      const figures = part().store.diskStall === undefined ? await this.#figures() : undefined;
      this.#last = figures ?? this.#last;
      // The stall may have begun while the disk was measured.
      if (figures !== undefined && part().store.diskStall === undefined) {
        return figures;
      }
    }
    const stall = part().store.diskStall;
    const fault = life?.fault ?? (stall && { ...stall, attempts: 0 });
    const isClosed = life?.isClosed === true;
    return {
      ...(this.#last ?? NO_FIGURES),
      storeId: brandStoreId(part().store.storeId),
      startTimeSeconds: this.#options.startSeconds,
      isStopping: this.isStopping,
      isClosed,
      ...(fault === undefined
        ? {}
        : {
            storageError: { reason: fault.reason, forMs: env.clock.monoMs() - fault.sinceMs, attempts: fault.attempts },
          }),
    };
  }

  async #figures(): Promise<StoreHeartbeat> {
    const { config, part, startSeconds, isMaxSizeGiven } = this.#options;
    const { engine, store, transport } = part();
    const [space, usedBytes, reclaimableBytes = 0] = await Promise.all([
      this.#freeSpace.measure(engine),
      engine.approximateSize({ start: Uint8Array.of(1), end: Uint8Array.of(0xff) }),
      engine.reclaimableBytes?.(),
    ]);
    const limit = config.storage.capacityBytes;
    const capacityBytes = limit === 0 ? space.capacityBytes : Math.min(limit, space.capacityBytes);
    const { isAmple, allowances } = this.#options.cluster.space.measured;
    const { receiving, installing } = store.load();
    const { regionInitialSizeBytes, regionMaxSizeBytes, regionMaxKeys } = config.raftstore;
    // It never changes while the process runs.
    this.#engine ??= await engineOf(join(config.server.dataDir, DATABASE));
    return {
      storeId: brandStoreId(store.storeId),
      capacityBytes,
      availableBytes: Math.min(space.availableBytes + space.reusableBytes, Math.max(0, capacityBytes - usedBytes)),
      usedBytes,
      ...(reclaimableBytes > 0 && { reclaimableBytes }),
      isFull: space.isFull,
      ...(isAmple ? {} : { allowanceBytes: Math.max(0, Math.floor(allowances.copy)) }),
      ...(this.#engine === undefined ? {} : { engine: this.#engine }),
      historyCutMs: this.#room.cutMs,
      regionCount: store.regionCount(),
      sendingSnapshots: transport.sendingSnapshots,
      receivingSnapshots: receiving,
      applyingSnapshots: installing,
      splitSettings: {
        regionInitialSizeBytes,
        regionMaxSizeBytes,
        regionMaxKeys,
        ...(isMaxSizeGiven === true && { isMaxSizeGiven }),
      },
      startTimeSeconds: startSeconds,
      isBusy: false,
      isStopping: this.isStopping,
      storesWithoutPd: store.fitness.storesWithoutPd,
      health: store.fitness.report(),
      damagedPeers: store.damagedPeers(),
      redirectedRegions: store.redirectedRegions(),
    };
  }
}
