/**
 * The placement service as a store uses it: calls that follow the leader, and one stream that carries region reports
 * there and operator steps back. Loses nothing that matters when the service is away: reports are repeated on the next
 * connection, calls fail within their deadline and their callers try again.
 */
import { AppError } from '../base/app-error.ts';
import { exponentialMs } from '../base/backoff.ts';
import type { RegionId, StoreId } from '../base/ids.ts';
import type { KeyRange } from '../base/key-range.ts';
import { BadMessageError } from '../codec/bad-message-error.ts';
import { fromWireStore, toRegionId, toStoreId, toWireRegion, toWireStore } from '../codec/meta-wire.ts';
import {
  fromWireCluster,
  fromWireReply,
  fromWireRoute,
  fromWireSplitIds,
  toRequestHeader,
  toWireReport,
  toWireStoreReport,
} from '../codec/pd-wire.ts';
import {
  ClusterMismatchError,
  DeadlineExceededError,
  REBUILD_PD_HINT,
  UnavailableError,
} from '../client/core/errors.ts';
import { PdClient as RoutingClient } from '../client/core/pd-client.ts';
import { Timestamps } from '../client/core/timestamps.ts';
import { StoreRolledBackError } from '../store/bootstrap.ts';
import type { LeaderTargets } from '../meta/store-health.ts';
import { STORE_LEVEL, STORE_STARTS } from './transport/identity.ts';
import type { Clock, TimerId } from '../env/clock.ts';
import type { Logger } from '../env/log.ts';
import { type Channel, type Net, RpcError, RpcStatus } from '../env/net.ts';
import type { Rng } from '../env/rng.ts';
import type { RegionOrder, RegionReport, StoreReport, AccessReport } from '../gen/braid/placement/v1/placement.ts';
import { ErrorType, type RequestHeader, type ResponseHeader, SplitReason } from '../gen/pdpb.ts';
import { FEATURE_LEVEL } from '../meta/feature-level.ts';
import type {
  ClusterReport,
  CollectionOrder,
  RegionHeartbeat,
  RegionHeartbeatReply,
  StoreHeartbeat,
} from '../meta/heartbeat.ts';
import type { LockWait, TimestampReason, WalkReport } from '../meta/txn.ts';
import { waitFromWire, waitToWire } from '../codec/lock-wait-wire.ts';
import type { Region, Store } from '../meta/region.ts';
import type { PdClient } from '../region/context.ts';
import type { SplitIdsResult } from '../region/messages.ts';
import type { SplitCause } from '../region/counters.ts';
import type { RedirectOrders } from '../region/redirect/records.ts';
import { openStream, type TypedStream } from '../rpc/call.ts';
import type { UnaryMethod } from '../rpc/method.ts';
import { pdMethods } from '../rpc/services/pd.ts';
import { placementMethods } from '../rpc/services/placement.ts';
import type { StartPoints } from '../region/txn/services.ts';
import type { Timeline } from '../meta/timeline.ts';
import type { AccessEntry } from '../meta/access.ts';

/** The public protocol has one word for too many bytes and too many keys. */
const SPLIT_REASONS: Readonly<Record<SplitCause, SplitReason>> = {
  admin: SplitReason.ADMIN,
  size: SplitReason.SIZE,
  keys: SplitReason.SIZE,
  load: SplitReason.LOAD,
};
/** Deadline of one question to the placement service. */
const CALL_TIMEOUT_MS = 5_000;
/** How long one attempt of a starting store may take before the reason is logged. */
const CONNECT_ROUND_MS = 3_000;
/** Bounds of the pause before the report stream is opened again. */
const STREAM_PAUSE_MIN_MS = 100;
const STREAM_PAUSE_MAX_MS = 2_000;
/** Reports that a slow service has not taken yet; more wait here, the latest of each region. */
const STREAM_BUFFER_MAX_BYTES: number = 4 * 1024 * 1024;
/** Reports older than this are not repeated on a new connection: the region may have a leader elsewhere by now. */
const REPEAT_AGE_MAX_MS = 45_000;

export const isUnreachable = (cause: unknown): cause is UnavailableError | DeadlineExceededError =>
  cause instanceof UnavailableError || cause instanceof DeadlineExceededError;

/** The placement service answered, and the answer is no. */
export class PlacementRefusedError extends AppError {
  readonly type: ErrorType;

  constructor(call: string, type: ErrorType, message: string, hint: string) {
    super('PlacementRefused', `${call}: ${message}`, { hint, details: { type } });
    this.type = type;
  }
}

/** The store was removed from the cluster for good. */
export class StoreRemovedError extends AppError {
  readonly storeId: number;

  /** @param dataDir of this store alone */
  constructor(storeId: number, dataDir?: string) {
    super('StoreRemoved', `store ${storeId} was removed from the cluster and cannot rejoin`, {
      hint: `to run a store here again, start it with an empty --data-dir${dataDir === undefined ? '' : `; the cluster no longer uses ${dataDir}`}`,
      details: { storeId },
    });
    this.storeId = storeId;
  }
}

/** What PD says about the cluster in its reply to a report. */
export interface ClusterAnswer {
  readonly report: ClusterReport;
  readonly tookMs: number;
}

export interface StorePdOptions {
  readonly env: { readonly net: Net; readonly clock: Clock; readonly rng: Rng; readonly log: Logger };
  readonly endpoints: readonly string[];
  /** Of the program, for whoever asks the placement service. */
  readonly version?: string;
}

type StreamState =
  | { readonly type: 'closed' }
  | { readonly type: 'connecting' }
  | { readonly type: 'pausing'; readonly timer: TimerId }
  | {
      readonly type: 'open';
      readonly leader: string;
      readonly channel: Channel;
      readonly stream: TypedStream<RegionReport, RegionOrder>;
    };

interface Report {
  readonly timestampReason: TimestampReason | undefined;
  readonly heartbeat: RegionHeartbeat;
  readonly atMs: number;
}

export class StorePd implements PdClient {
  readonly #options: StorePdOptions;
  readonly #client: RoutingClient;
  readonly #timestamps: Timestamps;
  #storeId = 0;
  #starts: number | undefined;
  #stream: StreamState = { type: 'closed' };
  #isStarted = false;
  #patience: { readonly timeoutMs: number; readonly signal?: AbortSignal | undefined } = { timeoutMs: CALL_TIMEOUT_MS };
  #pauses = 0;
  /** Latest report of each region. */
  readonly #reports = new Map<RegionId, Report>();
  /** Regions whose latest report was not given to the stream yet. */
  readonly #unsent = new Set<RegionId>();
  #flushScheduled = false;
  readonly #memberListeners: ((members: readonly string[]) => void)[] = [];
  /** A step for a region of this store. Set before {@link start}. */
  onStep: (reply: RegionHeartbeatReply) => void = () => undefined;
  /** Cluster time and feature level. Set before the first report. */
  onCluster: (answer: ClusterAnswer) => void = () => undefined;
  /** PD wants this store to walk the key space. */
  onCollection: (order: CollectionOrder) => void = () => undefined;
  /** Reports go to another leader from now on, which knows nothing of this store yet. Set before {@link start}. */
  onConnected: () => void = () => undefined;
  unansweredSinceMs: number | undefined;
  /** This store is not a member any more. Set before {@link start}. */
  onRemoved: () => void = () => undefined;

  constructor(options: StorePdOptions) {
    this.#options = options;
    this.#client = new RoutingClient({ env: options.env, endpoints: options.endpoints, name: 'braid-store' });
    this.#timestamps = new Timestamps(options.env, this.#client);
    this.#client.onChange = () => {
      this.#followLeader();
      this.#memberListeners.forEach((listener) => listener(this.members));
    };
  }

  /** The addresses of the PD members, as far as they are known. */
  get members(): readonly string[] {
    return this.#client.members;
  }

  /** Calls the listener now, and whenever the members may have changed. */
  watchMembers(listener: (members: readonly string[]) => void): void {
    this.#memberListeners.push(listener);
    listener(this.members);
  }

  /** Gives {@link connect} the members that the store knew before its restart. */
  remember(clusterId: bigint, members: readonly string[]): void {
    this.#client.remember(clusterId, members);
  }

  /** 0 before {@link connect}. */
  get clusterId(): bigint {
    return this.#client.clusterId;
  }

  /** Whether reports reach the placement service at present. */
  get isStreaming(): boolean {
    return this.#stream.type === 'open';
  }

  // ------------------------------------------------------------------------------------------------- start and stop

  /**
   * Waits until the placement service answers; an aborted `signal` ends the wait at its next round. Until
   * {@link start} every question waits in the same way.
   * @throws UnavailableError naming every endpoint, ClusterMismatchError
   */
  async connect(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    this.#patience = { timeoutMs, signal };
    await this.#patiently((roundMs) => this.#client.connect(roundMs));
  }

  /** For a store that starts while the placement service is down. */
  assumeCluster(clusterId: bigint): void {
    this.#client.assumeCluster(clusterId);
  }

  /** A starting store has nobody who would ask again for it, so each of its questions outlasts an election. */
  async #patiently<Result>(ask: (timeoutMs: number) => Promise<Result>): Promise<Result> {
    const { clock, log } = this.#options.env;
    const { timeoutMs, signal } = this.#patience;
    const deadlineMs = clock.monoMs() + timeoutMs;
    for (;;) {
      try {
        return await ask(Math.max(1, Math.min(deadlineMs - clock.monoMs(), CONNECT_ROUND_MS)));
      } catch (cause) {
        if (!isUnreachable(cause)) {
          throw cause;
        }
        if (clock.monoMs() + CONNECT_ROUND_MS / 2 >= deadlineMs || signal?.aborted === true) {
          throw new UnavailableError(cause.message, {
            cause,
            details: cause.details,
            hint: 'check that "braid pd" is running and that --pd has its host and port',
          });
        }
        log.warn({ reason: cause.message }, 'waiting for PD');
      }
    }
  }

  /** Opens the report stream and keeps it open. */
  start(storeId: number): void {
    this.#storeId = storeId;
    this.#isStarted = true;
    this.#client.followMembers(this.#options.env.clock);
    this.#connectStream();
  }

  close(): void {
    const stream = this.#stream;
    this.#isStarted = false;
    this.#stream = { type: 'closed' };
    if (stream.type === 'open') {
      stream.channel.close();
    } else if (stream.type === 'pausing') {
      this.#options.env.clock.clearTimer(stream.timer);
    }
    this.#timestamps.close();
    this.#client.close();
  }

  // ------------------------------------------------------------------------------------------------- start-up calls

  async isBootstrapped(): Promise<boolean> {
    return (await this.#ask(pdMethods.isBootstrapped, { header: this.#header() })).bootstrapped;
  }

  /** Ids nobody else has. */
  async allocIds(count: number): Promise<readonly number[]> {
    const { id, count: given } = await this.#ask(pdMethods.allocID, { header: this.#header(), count });
    return Array.from({ length: given }, (_, i) => id - given + 1 + i);
  }

  /** False if another store was first. May be repeated: the service compares. */
  async bootstrap(store: Store, region: Region): Promise<boolean> {
    try {
      await this.#ask(pdMethods.bootstrap, {
        header: this.#header(),
        store: toWireStore(store),
        region: toWireRegion(region),
      });
      return true;
    } catch (cause) {
      if (cause instanceof PlacementRefusedError && cause.type === ErrorType.ALREADY_BOOTSTRAPPED) {
        return false;
      }
      throw cause;
    }
  }

  /**
   * @param starts how often the store has started, this time included; lets the service notice an old disk
   * @throws StoreRemovedError, StoreRolledBackError, PlacementRefusedError
   */
  async putStore(store: Store, starts?: number): Promise<void> {
    // PD may record the count even if its reply is lost.
    this.#starts = starts;
    try {
      await this.#ask(
        pdMethods.putStore,
        { header: this.#header(), store: toWireStore(store) },
        { [STORE_LEVEL]: String(FEATURE_LEVEL), ...(starts === undefined ? {} : { [STORE_STARTS]: String(starts) }) },
      );
    } catch (cause) {
      if (cause instanceof PlacementRefusedError && cause.type === ErrorType.STORE_TOMBSTONE) {
        throw new StoreRemovedError(store.id);
      }
      // A store with an id of its own has no other value in this call that could be refused.
      if (cause instanceof PlacementRefusedError && cause.type === ErrorType.INVALID_VALUE) {
        throw new StoreRolledBackError(store.id, cause.message);
      }
      throw cause;
    }
  }

  async getStore(id: StoreId): Promise<Store> {
    const { store } = await this.#ask(pdMethods.getStore, { header: this.#header(), storeId: id });
    if (store === undefined) {
      throw new RpcError(RpcStatus.NOT_FOUND, `PD has no record of store ${id}`);
    }
    return fromWireStore(store);
  }

  /** Like {@link getAllStores}, but a starting store waits for the answer through an election. */
  async listStores(): Promise<readonly Store[]> {
    const request = { header: this.#header(), excludeTombstoneStores: false };
    return (await this.#ask(pdMethods.getAllStores, request)).stores.map(fromWireStore);
  }

  getAllStores(): Promise<readonly Store[]> {
    return this.#client.getAllStores(CALL_TIMEOUT_MS);
  }

  // ------------------------------------------------------------------------------------------------- of a running store

  async getRegionById(region: RegionId): Promise<Region | undefined> {
    const reply = await this.#ask(pdMethods.getRegionByID, {
      header: this.#header(),
      regionId: region,
      needBuckets: false,
    });
    return fromWireRoute(reply)?.region;
  }

  /** Returns the first of `count` consecutive timestamps, which PD assigns after this call. `count` is at most `TIMESTAMPS_MAX`. */
  timestamps(count: number): Promise<bigint> {
    const dueMs = this.#options.env.clock.monoMs() + CALL_TIMEOUT_MS;
    return this.#watched(this.#timestamps.take({ dueMs, signal: undefined }, count));
  }

  get dropsOldValues(): boolean {
    return this.#timestamps.dropsOldValues;
  }

  get unreadThroughTs(): bigint {
    return this.#timestamps.unreadThroughTs;
  }

  claimOldValues(forMs: number): void {
    this.#timestamps.readers.open(this.#options.env.clock.monoMs() + forMs).needOldValues();
  }

  probe(): Promise<boolean> {
    return this.timestamps(1).then(
      () => true,
      () => false,
    );
  }

  async #watched<T>(call: Promise<T>): Promise<T> {
    this.unansweredSinceMs ??= this.#options.env.clock.monoMs();
    const reply = await call;
    this.unansweredSinceMs = undefined;
    return reply;
  }

  async scanRegions(range: KeyRange, limit: number): Promise<readonly Region[]> {
    const routes = await this.#client.scanRegions(range.start, range.end, limit, CALL_TIMEOUT_MS);
    return routes.map(({ region }) => region);
  }

  async askBatchSplit(
    region: Region,
    count: number,
    cause: SplitCause,
    keys: readonly Uint8Array[] = [],
  ): Promise<readonly SplitIdsResult[]> {
    const { ids } = await this.#ask(pdMethods.askBatchSplit, {
      header: this.#header(),
      region: toWireRegion(region),
      splitCount: count,
      reason: SPLIT_REASONS[cause],
      splitKeys: [...keys],
    });
    return ids.map(fromWireSplitIds);
  }

  /** A remark only: heartbeats are what changes the map. */
  reportBatchSplit(regions: readonly Region[]): void {
    this.#ask(pdMethods.reportBatchSplit, { header: this.#header(), regions: regions.map(toWireRegion) }).catch(
      (cause: unknown) => this.#options.env.log.debug({ cause }, 'a split could not be reported'),
    );
  }

  async storeHeartbeat(heartbeat: StoreHeartbeat): Promise<
    RedirectOrders & {
      readonly closeStorage: boolean;
      readonly eviction?: string | undefined;
      readonly isDraining?: boolean | undefined;
      readonly isLowOnSpace?: boolean | undefined;
      readonly awaitedReplicas: number;
      readonly fullStores: readonly StoreId[];
      readonly storesToProbe: readonly number[];
      readonly leaderTargets?: LeaderTargets | undefined;
      readonly allowances?: ReadonlyMap<StoreId, number>;
    }
  > {
    const { clock } = this.#options.env;
    this.#forgetOldReports();
    try {
      let sentMs = 0;
      // Read when the report leaves: while nobody leads the service, all stores try for long, and would then all be late.
      const report = (): StoreReport => {
        sentMs = clock.monoMs();
        const process = {
          wallMs: clock.wallMs(),
          featureLevel: FEATURE_LEVEL,
          version: this.#options.version ?? '',
          starts: this.#starts,
        };
        const memberRoundTrips = { members: [...this.#client.roundTrips] };
        return { ...toWireStoreReport(this.#header(), { ...heartbeat, process }), memberRoundTrips };
      };
      const reply = await this.#watched(
        this.#client.call(placementMethods.reportStore, report, { timeoutMs: CALL_TIMEOUT_MS }),
      );
      checkHeader(placementMethods.reportStore.path, reply.heartbeat?.header);
      if (reply.cluster !== undefined) {
        this.onCluster({ report: fromWireCluster(reply.cluster), tookMs: clock.monoMs() - sentMs });
      }
      if (reply.collection !== undefined) {
        const { safePoint, outcomeSafePoint, isQuick = false } = reply.collection;
        this.onCollection({ safePoint: BigInt(safePoint), outcomeSafePoint: BigInt(outcomeSafePoint), isQuick });
      }
      return {
        awaitedReplicas: reply.awaitedReplicas ?? 0,
        closeStorage: reply.closeStorage ?? false,
        eviction: reply.eviction,
        isDraining: reply.isDraining,
        isLowOnSpace: reply.isLowOnSpace,
        fullStores: reply.fullStores.map(toStoreId),
        storesToProbe: reply.storesToProbe,
        leaderTargets: reply.leaderTargets,
        allowances: new Map(reply.allowances.map((one) => [toStoreId(one.storeId), one.bytes])),
        retire: reply.retireRedirects.map(toRegionId),
        keep: reply.keepRedirects?.regionIds.map(toRegionId),
      };
    } catch (cause) {
      if (cause instanceof PlacementRefusedError && cause.type === ErrorType.STORE_TOMBSTONE) {
        this.onRemoved();
      }
      throw cause;
    }
  }

  /** Returns PD's users and revocations, unless the store has the same ones. */
  async reportAccess(
    report: Omit<AccessReport, 'header'>,
  ): Promise<{ readonly entries: readonly AccessEntry[] | undefined; readonly term: number }> {
    const { table, term } = await this.#ask(placementMethods.reportAccess, { ...report, header: this.#header() });
    return { entries: table?.entries, term };
  }

  /**
   * No walk that has started so far has larger safe points.
   * @param afterMonoMs the moment for which `floorTs` is wanted
   */
  async safePoints(afterMonoMs: number = -Infinity): Promise<StartPoints> {
    const ageMs = afterMonoMs === -Infinity ? undefined : this.#options.env.clock.monoMs() - afterMonoMs;
    const reply = await this.#ask(placementMethods.getSafePoints, { header: this.#header(), ageMs });
    return {
      safePoint: BigInt(reply.safePoint),
      outcomeSafePoint: BigInt(reply.outcomeSafePoint),
      ...(reply.floorTs !== undefined && { floorTs: BigInt(reply.floorTs) }),
    };
  }

  async timeline(): Promise<Timeline> {
    const { timeline } = await this.#ask(placementMethods.getTimeline, { header: this.#header() });
    if (timeline === undefined) {
      throw new RpcError(RpcStatus.UNAVAILABLE, 'PD has no timeline yet');
    }
    return timeline;
  }

  async finishCollection({ safePoint, skipped, oldestLock }: WalkReport): Promise<void> {
    await this.#ask(placementMethods.finishCollection, {
      header: this.#header(),
      safePoint: String(safePoint),
      skipped,
      oldestLock: oldestLock && { key: oldestLock.key, startTs: String(oldestLock.startTs) },
    });
  }

  /** Returns the deadlock that the wait would cause, if there is one. */
  async reportWait(wait: LockWait, isOver: boolean): Promise<readonly LockWait[]> {
    const request = { header: this.#header(), wait: waitToWire(wait), isOver };
    return (await this.#ask(placementMethods.reportWait, request)).cycle.map(waitFromWire);
  }

  /** The next reports of the region name this reason, until the region is plain. Only its first reason is reported immediately. */
  noteTimestampReason(region: RegionId, reason: TimestampReason): void {
    const report = this.#reports.get(region);
    if (report === undefined || report.timestampReason === reason) {
      return;
    }
    this.#reports.set(region, { ...report, timestampReason: reason });
    if (report.timestampReason === undefined && report.heartbeat.region.versioning && !this.#unsent.has(region)) {
      // PD has this report already, and must not count its events twice.
      const { refusal: _, transactions: __, ...state } = report.heartbeat;
      this.regionHeartbeat(state);
    }
  }

  regionHeartbeat(heartbeat: RegionHeartbeat): void {
    const { id, versioning } = heartbeat.region;
    const timestampReason = versioning && this.#reports.get(id)?.timestampReason;
    this.#reports.set(id, { heartbeat, timestampReason, atMs: this.#options.env.clock.monoMs() });
    this.#unsent.add(heartbeat.region.id);
    if (!this.#flushScheduled && this.#stream.type === 'open') {
      this.#flushScheduled = true;
      queueMicrotask(() => {
        this.#flushScheduled = false;
        this.#flushReports();
      });
    }
  }

  // ------------------------------------------------------------------------------------------------- report stream

  #flushReports(): void {
    if (this.#stream.type !== 'open') {
      return;
    }
    const { stream } = this.#stream;
    const header = this.#header();
    for (const region of this.#unsent) {
      if (stream.bufferedBytes > STREAM_BUFFER_MAX_BYTES) {
        return;
      }
      this.#unsent.delete(region);
      const report = this.#reports.get(region);
      if (report !== undefined) {
        const { heartbeat, timestampReason } = report;
        stream.send(toWireReport(header, timestampReason ? { ...heartbeat, timestampReason } : heartbeat));
      }
    }
  }

  #connectStream(): void {
    this.#stream = { type: 'connecting' };
    // Only the leader answers this, so it is there and serves.
    this.#client.call(pdMethods.isBootstrapped, { header: this.#header() }, { timeoutMs: CALL_TIMEOUT_MS }).then(
      () => {
        const { leader } = this.#client;
        if (this.#stream.type === 'connecting') {
          if (leader === undefined) {
            this.#pauseStream('no leader is known');
          } else {
            this.#openStream(leader);
          }
        }
      },
      (cause: unknown) => {
        if (this.#stream.type === 'connecting') {
          const reason = cause instanceof Error ? cause.message : String(cause);
          this.#pauseStream(cause instanceof ClusterMismatchError ? `${reason}; ${REBUILD_PD_HINT}` : reason);
        }
      },
    );
  }

  /** A leader that was stopped does not end its streams: the reports must not go on to it when another one leads. */
  #followLeader(): void {
    const { leader } = this.#client;
    if (this.#stream.type === 'open' && leader !== undefined && leader !== this.#stream.leader) {
      const { channel } = this.#stream;
      this.#openStream(leader);
      channel.close();
    }
  }

  #openStream(leader: string): void {
    const { net, log } = this.#options.env;
    const channel = net.dial(leader);
    const stream = openStream(channel, placementMethods.regionReports);
    this.#stream = { type: 'open', leader, channel, stream };
    stream.onMessage = (reply) => {
      this.#pauses = 0;
      this.#onReply(reply);
    };
    stream.onDrain = () => this.#flushReports();
    stream.onHalfClose = () => stream.cancel(RpcStatus.CANCELLED, 'PD ended the stream');
    stream.onEnd = (end) => {
      if (this.#stream.type === 'open' && this.#stream.stream === stream) {
        channel.close();
        this.#pauseStream(`${leader}: ${end.message}`);
      }
    };
    log.debug({ leader }, 'reporting regions to PD');
    this.onConnected();
    this.#forgetOldReports();
    for (const region of this.#reports.keys()) {
      this.#unsent.add(region);
    }
    this.#flushReports();
  }

  #forgetOldReports(): void {
    const nowMs = this.#options.env.clock.monoMs();
    for (const [region, { atMs }] of this.#reports) {
      if (nowMs - atMs > REPEAT_AGE_MAX_MS) {
        this.#reports.delete(region);
        this.#unsent.delete(region);
      }
    }
  }

  #pauseStream(reason: string): void {
    const { clock, rng, log } = this.#options.env;
    if (!this.#isStarted) {
      this.#stream = { type: 'closed' };
      return;
    }
    const limitMs = exponentialMs(STREAM_PAUSE_MIN_MS, this.#pauses, STREAM_PAUSE_MAX_MS);
    this.#pauses++;
    if (Number.isInteger(Math.log2(this.#pauses))) {
      log.warn({ reason, pauses: this.#pauses }, 'no connection to PD');
    }
    const timer = clock.setTimer(limitMs * (0.5 + rng.float() / 2), () => this.#connectStream(), 'pd-stream-pause');
    this.#stream = { type: 'pausing', timer };
  }

  #onReply(reply: RegionOrder): void {
    const { log } = this.#options.env;
    const error = reply.header?.error;
    if (error !== undefined && error.type !== ErrorType.OK) {
      log.warn({ region: reply.regionId, reason: error.message }, 'PD refused a region report');
      if (error.type === ErrorType.STORE_TOMBSTONE) {
        this.onRemoved();
      }
      return;
    }
    try {
      const step = fromWireReply(reply);
      if (step !== undefined) {
        this.onStep(step);
      }
    } catch (cause) {
      if (!(cause instanceof BadMessageError)) {
        throw cause;
      }
      log.warn({ region: reply.regionId, cause }, 'an operator step cannot be read');
    }
  }

  // ------------------------------------------------------------------------------------------------- calls

  #header(): RequestHeader {
    return toRequestHeader(this.clusterId, this.#storeId);
  }

  /** @throws PlacementRefusedError for an error in the answer's header */
  async #ask<Request, Reply extends { readonly header?: ResponseHeader | undefined }>(
    method: UnaryMethod<Request, Reply>,
    request: Request,
    metadata?: Readonly<Record<string, string>>,
  ): Promise<Reply> {
    const call = (timeoutMs: number): Promise<Reply> =>
      this.#client.call(method, request, { timeoutMs, ...(metadata === undefined ? {} : { metadata }) });
    const reply = await (this.#storeId === 0 ? this.#patiently(call) : call(CALL_TIMEOUT_MS));
    checkHeader(method.path, reply.header);
    return reply;
  }
}

/** @throws PlacementRefusedError for an error in the answer's header */
function checkHeader(path: string, header: ResponseHeader | undefined): void {
  const error = header?.error;
  if (error !== undefined && error.type !== ErrorType.OK) {
    throw new PlacementRefusedError(
      path,
      error.type,
      error.message,
      'see "braid ctl status" for the state of the cluster',
    );
  }
}
