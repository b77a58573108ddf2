/**
 * A store: all replicas of one process, as the servers and tools around it use them. What arrives becomes mail of a
 * replica (`mailboxes.ts`), which the rounds of the loop handle (`loop.ts`).
 */
import type { Coverages } from '../region/changes/coverage.ts';
import type { EndWait, Interest, Wake } from '../region/changes/feeds.ts';
import { RECENT_USE_MS } from '../meta/txn.ts';
import { CommitTimestamps } from './commit-timestamps.ts';
import type { Summaries } from '../region/changes/summaries.ts';
import { countBytesRead, countKeysRead } from '../region/report/heartbeat.ts';
import { LeaseClock } from '../raft/lease.ts';
import type { RegionId, StoreId } from '../base/ids.ts';
import type { PeerMessage } from '../codec/peer-message.ts';
import type { RegionError } from '../codec/region-error.ts';
import type { DiskStall } from '../engine/disk-watch.ts';
import type { Engine, WriteBatch } from '../env/engine.ts';
import type { Env } from '../env/env.ts';
import type { Failpoints } from '../env/failpoints.ts';
import type { DamagedPeer, RegionHeartbeatReply } from '../meta/heartbeat.ts';
import type { KeyRange } from '../base/key-range.ts';
import type { Region } from '../meta/region.ts';
import { WriteMemories } from '../region/conflicts/memories.ts';
import type { WriteMemory } from '../region/conflicts/write-memory.ts';
import { ClusterView } from '../region/cluster-view.ts';
import type { RaftstoreConfig } from '../region/config.ts';
import { isBiased } from '../region/bias.ts';
import type { PdClient, PeerTransport, StoreContext } from '../region/context.ts';
import type {
  AdminRequest,
  ReplicaMsg,
  OpenWrites,
  ReadRequest,
  RequestHeader,
  StagedSnapshot,
  StoreMsg,
  WriteRequest,
} from '../region/messages.ts';
import { abandonLead, evacuate } from '../region/membership/transfer-leader.ts';
import { intervalsToSkip, nextToCheck } from '../region/consistency/compare.ts';
import { raftSettingsOf } from '../region/log/settings.ts';
import { StoreLiveness } from '../region/hibernation/liveness.ts';
import { failEverything } from '../region/ending/fail-everything.ts';
import type { Replica } from '../region/replica.ts';
import { refusalOf, regionNotFound, storageError } from '../region/refusal.ts';
import type { SnapshotReceiver } from '../region/snapshot/receive.ts';
import { AbandonedLocks } from './jobs/abandoned-locks.ts';
import { ExpiryBacklog } from './jobs/expiry-backlog.ts';
import { type ExpiryHost, TTL_SWEEP_DEFAULTS, TtlSweeper } from './jobs/ttl-sweep.ts';
import { WatchedExpiry } from './jobs/watched-expiry.ts';
import { StoreWorkers } from './jobs/workers.ts';
import { loadRegions } from './load.ts';
import type { StoreCounters } from '../region/counters.ts';
import type { HistoryTail } from '../region/changes/read.ts';
import { quietThroughTs } from '../region/changes/watermark.ts';
import { decideRedirect } from '../region/redirect/decision.ts';
import {
  RETIRE_ALONE_THRESHOLDS,
  type RedirectDecision,
  type RedirectOrders,
  type RequestSpan,
} from '../region/redirect/records.ts';
import { StoreLoop } from './loop.ts';
import { Mailboxes } from './mailboxes.ts';
import { answerLost } from './answer-lost.ts';
import { accept, bodyOfStep, removalOf } from './requests.ts';
import { restoreReplica } from './restore.ts';
import { restoreSizes, saveSizes } from './saved-sizes.ts';
import type { MergeAttempt, StoreMergeReport } from '../meta/merge-progress.ts';
import { reportMerge } from './merge-report.ts';
import { regionStatus, type RegionStatus } from './region-status.ts';
import { onMessageForUnknown } from './unknown-region.ts';
import { StoreWriter } from './writer.ts';
import { StoreMeta } from '../region/region-map.ts';
import { Claims } from '../region/split/claims.ts';
import { LockWaits } from '../region/txn/lock-waits.ts';
import { NO_TXN_SERVICES, type TxnServices } from '../region/txn/services.ts';
import { isUnusedSince } from '../region/txn/use.ts';
import { rangeObstacle } from '../region/snapshot/precheck.ts';
import { LeaderWatch } from '../raft/leader-watch.ts';
import { asksForPromise, electionTimeoutMs } from '../raft/lease-length.ts';
import { awaitStorePromises } from '../storage/region-records.ts';
import { LeaderFitness } from './leader-fitness.ts';
import type { LoadWatch, ScannedRow } from '../region/split/load-watch.ts';
import type { FirstTurns } from './periodic-work.ts';
import { stopOnReadFailure } from '../region/jobs/engine-failure.ts';
import { RecentWrites } from '../region/write/recent-writes.ts';
import { WriteTokens } from '../region/write/write-tokens.ts';
import { WriteCharger } from '../region/write/charge.ts';
import { NearestReads } from './nearest-reads.ts';
import type { TransactionWatch } from '../region/split/transaction-watch.ts';
import { ReplicaLoad } from './replica-load.ts';
import { WriteHold } from './write-hold.ts';

export type { RegionStatus } from './region-status.ts';

/** Leaders that sleep hand over so many at a time, behind those that clients use. */
const HANDOVERS_MAX = 128;

export interface RaftStoreOptions {
  /** The memory for the expiry times of recorded regions. */
  readonly expiryQueueBytes?: number;
  /** The memory for the recent writes from which leaders decide conflicts. */
  readonly writeMemoryBytes?: number;
  readonly env: Env;
  readonly config: RaftstoreConfig;
  readonly storeId: number;
  readonly engine: Engine;
  readonly transport: PeerTransport;
  readonly pd: PdClient;
  /** A store without these cannot serve transactions. */
  readonly txn?: TxnServices;
  /** Shared with whoever hears from the placement service; the store makes its own if it is left out. */
  readonly cluster?: ClusterView;
}

/** Everything inside a store, for checkers: to be read between two rounds and never changed. */
export interface StoreInside {
  /** Replicas that have an FSM, dying ones included. */
  readonly replicas: ReadonlyMap<RegionId, { readonly fsm: { readonly replica: Replica } }>;
  readonly meta: StoreMeta;
  readonly claims: { readonly size: number };
  /** Generated snapshots that wait to be sent. */
  readonly waitingSnapshots: { readonly size: number };
}

export class RaftStore {
  readonly #env: Env;
  readonly #config: RaftstoreConfig;
  readonly #engine: Engine;
  readonly #ctx: StoreContext;
  readonly #loop: StoreLoop;
  readonly #writer: StoreWriter;
  readonly #workers: StoreWorkers;
  readonly #charger: WriteCharger;
  readonly #commits: CommitTimestamps;
  readonly fitness: LeaderFitness;
  readonly #backlog: ExpiryBacklog;
  readonly #abandoned: AbandonedLocks;
  readonly #sweepers: readonly (TtlSweeper | WatchedExpiry)[];
  #nearestReads: NearestReads | undefined;
  readonly #replicaLoad: ReplicaLoad;
  #hold: WriteHold | undefined;
  #isStopped = false;
  /** Why the store can use its disk no more. */
  #failure: string | undefined;
  /** The region checked last. */
  #checkedRegion = 0;
  #skippedChecks = 0;
  /** Public for tests that hold mail back. */
  readonly mailboxes: Mailboxes;
  readonly storeId: number;
  readonly cluster: ClusterView;
  readonly txn: TxnServices;
  readonly locks: LockWaits;
  readonly writeTokens: WriteTokens;
  readonly recentWrites: RecentWrites;

  private constructor(options: RaftStoreOptions) {
    const { env, config, storeId, engine, transport, pd } = options;
    this.#env = env;
    this.cluster = options.cluster ?? new ClusterView(env.clock);
    this.#config = config;
    this.#engine = engine;
    this.storeId = storeId;
    this.txn = options.txn ?? NO_TXN_SERVICES;
    this.locks = new LockWaits(env.clock, this.txn.resolver);
    this.mailboxes = new Mailboxes({
      ctx: () => this.#ctx,
      limit: config.mailboxLimit,
      onMail: () => this.#loop.schedule(),
    });
    const meta = new StoreMeta(options.expiryQueueBytes);
    this.#writer = new StoreWriter({
      engine,
      clock: env.clock,
      failpoints: env.failpoints,
      isStopped: () => this.#isStopped,
      run: (done) => this.#loop.guard(done),
      onFailure: (error) => this.#loop.abortWrite(error),
    });
    const biased = biasedTransport(transport, env.failpoints);
    const rng = env.rng.fork(`store-${storeId}`);
    this.writeTokens = new WriteTokens(rng.fork('write-tokens'), env.clock.monoMs());
    this.recentWrites = new RecentWrites(env.clock);
    const leaseClock = new LeaseClock(env.clock);
    const liveness = new StoreLiveness({
      storeId,
      // A store that reopens within its process draws the same random numbers again, so the time is added.
      incarnation: 1 + rng.fork('incarnation').below(2 ** 30) + Math.floor(env.clock.monoMs()),
      config,
      leaseClock,
      regions: () => meta.regions.size,
      send: (message) => biased.send(message),
    });
    this.#loop = new StoreLoop({
      env,
      ctx: () => this.#ctx,
      config,
      stages: meta.counters.stages,
      engine,
      transport: biased,
      mailboxes: this.mailboxes,
      writer: this.#writer,
      liveness,
      cluster: this.cluster,
      onStoreMsg: (msg) => this.#onStoreMsg(msg),
      onTick: (nowMs) => {
        this.fitness.tick(nowMs);
        this.#truncateOldLogs();
        this.#nearestReads?.tick();
        this.#replicaLoad.tick(nowMs);
        this.#ctx.leaderWatch.tick();
      },
      onMaintenance: (nowMs) => {
        this.#maintainRedirects(nowMs);
        this.#workers.completeIndex();
        this.locks.forgetOld();
        this.#ctx.memories.forgetIdle(nowMs);
        this.#abandoned.tick();
        this.#backlog.tick();
      },
      onConsistencyCheck: () => this.#checkNextRegion(),
    });
    const log = env.log.child({ store: storeId });
    this.#workers = new StoreWorkers({
      cluster: this.cluster,
      engine,
      config,
      clock: env.clock,
      log,
      meta,
      failpoints: env.failpoints,
      router: this.mailboxes,
      abort: (reason, cause) => this.#loop.abort(reason, cause),
    });
    this.#ctx = {
      storeId,
      config,
      clock: env.clock,
      leaseClock,
      cluster: this.cluster,
      rng,
      log,
      failpoints: env.failpoints,
      engine,
      meta,
      claims: new Claims(),
      raft: { ...raftSettingsOf(config, rng), toleratedQuorumMisses: () => this.fitness.toleratedQuorumMisses },
      sampling: rng.fork('sampling'),
      liveness,
      leaderWatch: new LeaderWatch(env.clock, config, (store) => this.#onStoreLost(store)),
      router: this.mailboxes,
      transport: biased,
      pd,
      txn: this.txn,
      locks: this.locks,
      writeTokens: this.writeTokens,
      recentWrites: this.recentWrites,
      memories: new WriteMemories(this.writeTokens.current, options.writeMemoryBytes),
      workers: this.#workers,
      snapshots: this.#workers.snapshots,
      write: (batch, done) => this.#writer.write(batch, done),
      writeLazily: (fill, done) => this.#writer.writeLazily(fill, done),
      hurryWrites: () => this.#writer.hurry(),
      flushWrites: () => this.#writer.flush(),
      abort: (reason, cause) => this.#loop.abort(reason, cause),
    };
    this.#charger = new WriteCharger(this.#ctx, {
      forward: (request) => this.#accept({ type: 'write', request }),
      leaderStoreOf: (region) => this.mailboxes.replicaOf(region)?.leaderPeer()?.storeId,
      onReadFailure: (cause) => this.#isStopped || stopOnReadFailure(this.#ctx, 'old values', cause),
    });
    this.#commits = new CommitTimestamps(this.#ctx, (request) => this.#submit(request));
    this.#replicaLoad = new ReplicaLoad(this.#ctx, this.mailboxes);
    this.fitness = new LeaderFitness(this.#ctx, {
      replicas: () => Array.from(this.mailboxes.replicas.values(), ({ fsm }) => fsm.replica),
      transfer: (mayLead) => this.transferAllLeaders(mayLead),
    });
    const host: ExpiryHost = {
      isLeader: (region) => this.mailboxes.replicaOf(region)?.isLeader === true,
      onExpired: (region, keys, done) => {
        const request = removalOf(keys, region, storeId, env.clock.monoMs(), ({ type }) => done?.(type === 'ok'));
        if (request === undefined) {
          done?.(false);
        } else {
          this.write(request);
        }
      },
    };
    this.#backlog = new ExpiryBacklog(this.#ctx, {
      ...host,
      bytesOf: (region) => this.mailboxes.replicaOf(region)?.size.storedBytes ?? 0,
    });
    this.#abandoned = new AbandonedLocks(this.#ctx, host.isLeader);
    this.#sweepers = [
      new TtlSweeper(this.#ctx, {
        ...TTL_SWEEP_DEFAULTS,
        passIntervalMs: options.config.expiryCheckMs,
        onBacklog: (region) => this.#backlog.offer(region),
        ...host,
      }),
      new WatchedExpiry(this.#ctx, host),
    ];
  }

  /** Loads every region of the store. Nothing moves before {@link start}. */
  static async open(options: RaftStoreOptions): Promise<RaftStore> {
    const env = { ...options.env, log: options.env.log.child({ store: options.storeId }) };
    await awaitStorePromises(env, options.engine, electionTimeoutMs(options.config));
    await options.engine.raiseFormat?.();
    const store = new RaftStore(options);
    const { failpoints } = options.env;
    failpoints.hit('boot::before-load');
    const loaded = await loadRegions(options.engine, options.storeId);
    failpoints.hit('boot::after-load');
    await store.#workers.loadTtlFreeRanges();
    await store.#ctx.meta.redirects.load(options.engine, store.#now());
    for (const [source, target] of loaded.merged) {
      store.#ctx.meta.mergedAway.set(source, target);
    }
    for (const peer of loaded.peers) {
      restoreReplica(store.#ctx, peer);
    }
    await restoreSizes(store.#ctx, store.mailboxes);
    await store.#workers.start();
    failpoints.hit('boot::after-workers');
    return store;
  }

  /** Starts ticking and taking rounds. */
  start(firstMs?: FirstTurns): void {
    this.#loop.start(firstMs);
    this.#sweepers.forEach((sweeper) => sweeper.start());
  }

  /** Stops at once, as far as promises to others go; requests still waiting are answered as undetermined or not found. */
  async stop(): Promise<void> {
    if (this.#isStopped) {
      return;
    }
    this.#isStopped = true;
    this.#loop.stop();
    this.#commits.stop();
    saveSizes(this.#ctx, this.mailboxes);
    this.#recallAll();
    this.#answerAll(regionNotFound);
    this.#writer.flush();
    await Promise.all(this.#sweepers.map((sweeper) => sweeper.stop()));
    await this.#workers.stop();
    await this.#workers.saveTtlFreeRanges();
  }

  /**
   * Ends the store because of its disk, in the turn of the call: from now on it promises and acknowledges nothing, writes
   * nothing, and says why to whoever asks. Other replicas are told to take the leads over. Jobs end with their next call of
   * the engine, which the caller closes.
   */
  abandon(reason: string): void {
    if (this.#isStopped) {
      return;
    }
    this.#isStopped = true;
    this.#failure = reason;
    this.#loop.stop();
    this.#commits.stop();
    this.#writer.drop();
    this.#recallAll();
    for (const { fsm } of this.mailboxes.replicas.values()) {
      abandonLead(fsm.replica);
    }
    this.#ctx.transport.flush();
    this.#answerAll((region) => storageError(region, reason));
    // A job that waits for a failed write never ends.
    void Promise.all(this.#sweepers.map((sweeper) => sweeper.stop()));
    void this.#workers.stop();
  }

  #recallAll(): void {
    for (const slot of this.mailboxes.replicas.values()) {
      this.mailboxes.recall(slot);
    }
  }

  #answerAll(errorOf: (region: RegionId) => RegionError): void {
    this.#hold?.end();
    this.locks.stop();
    this.#abandoned.stop();
    this.#backlog.stop();
    for (const slot of this.mailboxes.appliers.values()) {
      slot.fsm.abandon(slot.takeTasks());
    }
    for (const [region, { fsm, mailbox }] of this.mailboxes.replicas) {
      const error = errorOf(region);
      mailbox.drain().forEach((msg) => answerLost(msg, error));
      failEverything(fsm.replica, error);
      this.#ctx.meta.feeds.wake(region);
    }
  }

  /** What somebody hears who asks for a region of a store that has ended. */
  #refusalOf(region: RegionId): RegionError {
    return this.#failure === undefined ? this.mailboxes.unknownRegion(region) : storageError(region, this.#failure);
  }

  // -------------------------------------------------------------------------------------------- requests from outside

  write(request: WriteRequest): void {
    if (this.#isStopped) {
      this.#accept({ type: 'write', request });
    } else if (request.header.isCommit === true) {
      this.#commits.submit(request);
    } else {
      this.#submit(request);
    }
  }

  /** A commit is held after it has got its timestamp, so that no commit with a later timestamp than a barrier is within its positions. */
  #submit(request: WriteRequest): void {
    if (this.#hold?.holds(request) !== true) {
      this.#charger.submit(request);
    }
  }

  /** Prepares to hold the writes of a range, and ends any earlier hold. A store that has stopped returns undefined. */
  prepareHold(range: KeyRange): WriteHold | undefined {
    this.#hold?.end();
    this.#hold = this.#isStopped
      ? undefined
      : new WriteHold(this.#ctx, this.mailboxes, this.#commits, range, (request) => this.#submit(request));
    return this.#hold;
  }

  /** See {@link CommitTimestamps.whenAnswered}. */
  whenCommitsAnswered(region: RegionId): Promise<unknown> {
    return this.#commits.whenAnswered(region);
  }

  /** See {@link WriteMemories.use}. */
  rememberWrites(region: RegionId): WriteMemory | undefined {
    const replica = this.mailboxes.replicaOf(region);
    return replica && this.#ctx.memories.use(replica, this.#ctx.clock.monoMs());
  }

  writeMemory(region: RegionId): WriteMemory | undefined {
    const replica = this.mailboxes.replicaOf(region);
    return replica && this.#ctx.memories.of(replica);
  }

  /** Returns the revision of the region's last answered write. */
  newestRevision(region: RegionId): bigint {
    return this.mailboxes.appliers.get(region)?.pipeline.newestRevision ?? 0n;
  }

  openWrites(region: RegionId): OpenWrites | undefined {
    const replica = this.mailboxes.replicaOf(region);
    const nowMs = this.cluster.nowMs();
    if (replica?.isLeader !== true || nowMs === undefined) {
      return undefined;
    }
    const { term } = replica.node;
    const isSameTerm = (): boolean => this.mailboxes.replicaOf(region)?.node.term === term;
    return { ms: replica.writes.proposed[0]?.nowMs || nowMs, isSameTerm };
  }

  hasRecentCommit(region: RegionId): boolean {
    return (this.cluster.passedMs() ?? 0) - this.#ctx.meta.lastCommits.stampMs(region) < RECENT_USE_MS;
  }

  /** See {@link WriteCharger.lockedBytes}. */
  lockedBytes(): number {
    return this.#charger.lockedBytes();
  }

  read(request: ReadRequest): void {
    if (request.maxStaleMs === undefined || this.#isStopped) {
      this.#ctx.meta.lastCommits.noteOvertaking(request.header.regionId, this.#ctx.clock);
      this.#accept({ type: 'read', request });
    } else {
      const outcome = this.#nearest.admit(request, request.maxStaleMs);
      const { header, keys } = request;
      if (outcome.type === 'ok') {
        this.#countRead(header.regionId, keys.length, 0)?.noteBytes(0, keys, keys.length);
      }
      request.respond(outcome);
    }
  }

  /** See {@link NearestReads.lockError}. */
  staleLockError(region: RegionId, startTs: bigint, maxStaleMs: number): RegionError | undefined {
    return this.#nearest.lockError(region, startTs, maxStaleMs);
  }

  /** Whether the replica knows a leader whose store is not lost. */
  hasLeader(region: RegionId): boolean {
    const leader = this.mailboxes.replicaOf(region)?.leaderPeer();
    return leader !== undefined && !this.#ctx.leaderWatch.isLost(leader.storeId);
  }

  get #nearest(): NearestReads {
    return (this.#nearestReads ??= new NearestReads(this.#ctx, this.mailboxes, () => this.#isStopped));
  }

  /** With many regions, each log stays below its own limits while together they fill the store's log files. */
  #truncateOldLogs(): void {
    for (const region of this.#engine.takeOldLogs?.() ?? []) {
      if (this.mailboxes.replicas.get(region)?.fsm.replica.isLeader === true) {
        this.mailboxes.toReplica(region, { type: 'maintenance-tick', isLogOld: true });
      }
    }
  }

  #accept(msg: Extract<ReplicaMsg, { type: 'write' | 'read' }>): void {
    if (this.#isStopped) {
      answerLost(msg, this.#refusalOf(msg.request.header.regionId));
    } else {
      accept(this.mailboxes, msg);
    }
  }

  /** What a read that was allowed found. */
  noteBytesRead(region: RegionId, bytes: number, keys: readonly Uint8Array[]): void {
    if (this.#leads(region)) {
      this.#countRead(region, 0, bytes)?.noteBytes(bytes, keys);
    } else {
      const key = keys[keys.length > 1 ? this.#ctx.sampling.below(keys.length) : 0];
      this.#replicaLoad.note(region, keys.length, bytes, key);
    }
  }

  noteScanned(region: RegionId, rows: readonly ScannedRow[], bytes: number): void {
    if (this.#leads(region)) {
      this.#countRead(region, rows.length, bytes)?.noteScan(rows, bytes);
    } else {
      this.#replicaLoad.note(region, rows.length, bytes, rows[0]?.key);
    }
  }

  #leads(region: RegionId): boolean {
    return this.mailboxes.replicaOf(region)?.isLeader === true;
  }

  transactionsOf(region: RegionId): TransactionWatch | undefined {
    const slot = this.mailboxes.replicas.get(region);
    return (slot?.fastPath ?? slot?.fsm.replica)?.load?.watchTransactions(this.#ctx.clock);
  }

  /** Adds a read to the region's next heartbeat, and returns the statistics for its splits. */
  #countRead(region: RegionId, keys: number, bytes: number): LoadWatch | undefined {
    const slot = this.mailboxes.replicas.get(region);
    if (slot?.fsm.replica.isLeader !== true) {
      return undefined;
    }
    if (slot.fastPath !== undefined) {
      slot.fastPath.keysRead += keys;
      slot.fastPath.bytesRead += bytes;
      return slot.fastPath.load;
    }
    countKeysRead(slot.fsm.replica, keys);
    countBytesRead(slot.fsm.replica, bytes);
    return slot.fsm.replica.load;
  }

  regionById(region: RegionId): Region | undefined {
    return this.#ctx.meta.regions.get(region);
  }

  isUnusedSince(region: RegionId, monoMs: number): boolean {
    const replica = this.mailboxes.replicaOf(region);
    return replica !== undefined && isUnusedSince(replica, monoMs);
  }

  regionsIn(range: KeyRange): Iterable<Region> {
    return this.#ctx.meta.overlapping(range);
  }

  /** See {@link HistoryTail}; undefined while the region has no applier here, or is fenced. */
  historyTail(region: RegionId): HistoryTail | undefined {
    return this.mailboxes.replicaOf(region)?.fence === undefined ? this.mailboxes.historyTail(region) : undefined;
  }

  /** See {@link quietThroughTs}. */
  quietThroughTs(region: RegionId): bigint {
    this.mailboxes.inform(this.mailboxes.replicas.get(region));
    const replica = this.mailboxes.replicaOf(region);
    return replica === undefined ? 0n : quietThroughTs(replica);
  }

  /** See {@link Feeds.wait}. */
  awaitChange(region: RegionId, wake: Wake, interest?: Interest): EndWait {
    const { feeds, regions, expiries } = this.#ctx.meta;
    const known = regions.get(region);
    if (known !== undefined && interest !== undefined) {
      expiries.noteWatched(known, interest.range);
    }
    return feeds.wait(region, wake, interest);
  }

  get coverages(): Coverages {
    return this.#ctx.meta.coverages;
  }

  get summaries(): Summaries {
    return this.#ctx.meta.summaries;
  }

  admin(request: AdminRequest): void {
    if (this.#isStopped) {
      request.respond({ type: 'refused', error: this.#refusalOf(request.regionId) });
    } else {
      this.mailboxes.toReplica(request.regionId, { type: 'admin', request });
    }
  }

  /** A message from another store. Dropped when the region's mailbox is full, or the disk has no space for its entries. */
  receive(message: PeerMessage): void {
    if (this.#isStopped) {
      return;
    }
    const { liveness, leaderWatch } = this.#ctx;
    const { body } = message;
    liveness.noteMessage();
    if (body.type === 'pulse') {
      leaderWatch.promise(message.from.storeId, body.promiseMs ?? 0);
    } else if (body.type === 'raft' && asksForPromise(body.message)) {
      leaderWatch.promise(message.from.storeId, body.message.promiseMs);
    } else if (body.type === 'raft') {
      liveness.leaseLength.notePromise(body.message.promiseMs);
    } else if (body.type === 'freshness-request' || body.type === 'freshness-reply') {
      this.#nearest.hear(message.from.storeId, body);
      return;
    } else if (body.type === 'replica-reads') {
      for (const { regionId: id, keys, bytes, samples } of body.regions) {
        this.#countRead(id as RegionId, keys, bytes)?.noteBytes(bytes, samples, keys);
      }
      return;
    }
    if (this.fitness.hear(message.from.storeId, message.body)) {
      return;
    }
    const slot = this.mailboxes.replicas.get(message.regionId);
    if (slot === undefined || slot.fsm.isDead) {
      this.mailboxes.toStore({ type: 'peer-message', message });
    } else if (this.#charger.admitsEntries(slot.fsm.replica.region, message)) {
      this.mailboxes.offer(slot, { type: 'peer-message', message });
    }
  }

  /** Sizes of the notes about transitions; all zero at rest. For tests and diagnosis. */
  bookkeeping(): Readonly<Record<string, number>> {
    return { ...this.#ctx.meta.notes(), pendingCreatePeers: this.#ctx.claims.size };
  }

  /** Prepares to receive the chunks of a snapshot announced by `message`; throws if there are too many already. */
  receiveSnapshot(message: PeerMessage, sizeBytes?: number): SnapshotReceiver {
    return this.#workers.receiveSnapshot(message, sizeBytes);
  }

  /** Returns why a snapshot of this region is not worth transferring now. */
  snapshotObstacle(region: Region, peerId: number): string | undefined {
    return rangeObstacle(this.#ctx, region, peerId);
  }

  /** All chunks are staged. */
  snapshotReceived(message: PeerMessage, staged: StagedSnapshot): void {
    this.#nearestReads?.onSnapshot(message.regionId);
    if (!this.mailboxes.toReplica(message.regionId, { type: 'snapshot-received', message, staged })) {
      this.#workers.discardStaged(staged.stagingId);
    }
  }

  /** A step of an operator from the placement service. A refusal goes back with the next report of the region's leader. */
  onStep(reply: RegionHeartbeatReply): void {
    const { step, regionId, epoch } = reply;
    const body = bodyOfStep(step);
    this.admin({
      regionId,
      epoch,
      body,
      respond: (outcome) => {
        if (outcome.type !== 'ok') {
          const refusal = refusalOf(outcome);
          this.#ctx.log.info(
            { region: regionId, step: step.type, code: refusal.code, why: refusal.message },
            'operator step refused',
          );
          if (this.mailboxes.replicas.has(regionId)) {
            this.mailboxes.toReplica(regionId, { type: 'step-refused', step: step.type, refusal });
          }
        }
      },
    });
  }

  /** The connection to a store broke. */
  storeUnreachable(storeId: number): void {
    if (this.#isStopped) {
      return;
    }
    this.#ctx.leaderWatch.onClosed(storeId);
    for (const [region, slot] of this.mailboxes.replicas) {
      const { replica } = slot.fsm;
      if (
        replica.isLeader &&
        !replica.hibernation.isHibernating &&
        replica.region.peers.some((p) => p.storeId === storeId)
      ) {
        this.mailboxes.toReplica(region, { type: 'unreachable', storeId });
      }
    }
  }

  /** Gives the followers of a lost store a round. Those that hibernate wake in turns, or when a client asks for them. */
  #onStoreLost(storeId: number): void {
    if (this.#isStopped) {
      return;
    }
    this.#ctx.liveness.noteLost(storeId);
    let regions = 0;
    for (const [region, { fsm }] of this.mailboxes.replicas) {
      if (!fsm.replica.hibernation.isHibernating && fsm.replica.leaderPeer()?.storeId === storeId) {
        this.mailboxes.toReplica(region, { type: 'unreachable', storeId });
        regions++;
      }
    }
    // A store also falls silent when it no longer leads any region here.
    if (regions > 0) {
      this.#ctx.log.info({ lostStore: storeId, regions }, 'a store is unreachable, and its leases have ended');
    }
  }

  leaderCount(): number {
    if (this.#isStopped) {
      return 0;
    }
    let count = 0;
    for (const { fsm } of this.mailboxes.replicas.values()) {
      if (fsm.replica.isLeader && fsm.replica.isActive) {
        count++;
      }
    }
    return count;
  }

  /** Leaders of regions that have another voter to take over. */
  movableLeaderCount(): number {
    if (this.#isStopped) {
      return 0;
    }
    let count = 0;
    for (const { fsm } of this.mailboxes.replicas.values()) {
      const { replica: peer } = fsm;
      if (
        peer.isLeader &&
        peer.isActive &&
        peer.region.peers.some((p) => p.id !== peer.peer.id && p.role === 'voter')
      ) {
        count++;
      }
    }
    return count;
  }

  /** Set while a write or a read hangs, and for a moment after that. */
  get diskStall(): DiskStall | undefined {
    return this.#isStopped ? undefined : this.fitness.diskStall;
  }

  get counters(): StoreCounters {
    return this.#ctx.meta.counters;
  }

  regionCount(): number {
    return this.mailboxes.replicas.size;
  }

  /** Background work under way, for store reports. */
  load(): StoreWorkers['load'] {
    return this.#workers.load;
  }

  /** Where a refused request of an outdated client may be carried out instead. */
  redirect(header: Pick<RequestHeader, 'regionId' | 'epoch'>, span: RequestSpan): RedirectDecision {
    if (this.#isStopped) {
      return { type: 'none' };
    }
    return decideRedirect(this.#ctx, (region) => this.mailboxes.replicaOf(region), header, span);
  }

  /** Whether this store hears no other, although it shares a region with one and therefore expects heartbeats. */
  get isCutOff(): boolean {
    return this.#ctx.liveness.hearsNoPeer && this.regionsByKey().some(({ peers }) => peers.length > 1);
  }

  /** Regions whose earlier selves this store still answers for. */
  redirectedRegions(): readonly RegionId[] {
    return this.#ctx.meta.redirects.ids();
  }

  /** The placement service says whose redirects go and whose stay. */
  orderRedirects({ retire, keep }: RedirectOrders): void {
    const { redirects } = this.#ctx.meta;
    if (keep !== undefined) {
      redirects.keep(keep);
    }
    const batch = this.#engine.createBatch();
    redirects.retire(retire, batch);
    this.#writeIfAny(batch);
  }

  #writeIfAny(batch: WriteBatch): void {
    if (batch.count > 0) {
      this.#writer.write(batch, () => {});
    }
  }

  #now(): { readonly monoMs: number; readonly wallMs: number } {
    return { monoMs: this.#env.clock.monoMs(), wallMs: this.#env.clock.wallMs() };
  }

  /** Asks every leader here to hand over, and returns whether any does. Call it until {@link movableLeaderCount} is zero. */
  transferAllLeaders(mayLead: (replica: Replica, store: StoreId) => boolean = () => true): boolean {
    const slots = [...this.mailboxes.replicas.values()];
    const leaders = new Map<number, number>();
    for (const store of slots.flatMap(({ fsm }) => fsm.replica.leaderPeer()?.storeId ?? [])) {
      leaders.set(store, (leaders.get(store) ?? 0) + 1);
    }
    let isMoving = false;
    let awake = slots.filter(({ fsm: { replica } }) => replica.isLeader && !replica.hibernation.isHibernating).length;
    for (const slot of slots) {
      const { replica } = slot.fsm;
      const { peers } = replica.region;
      const unfit = replica.isLeader ? peers.filter(({ storeId }) => !mayLead(replica, storeId)) : peers;
      if (unfit.length < peers.length && (!replica.hibernation.isHibernating || awake++ < HANDOVERS_MAX)) {
        this.mailboxes.recall(slot);
        evacuate(replica, new Set([...replica.consistency.divergent, ...unfit.map(({ id }) => id)]), leaders);
        isMoving ||= replica.node.leadTransferee !== 0;
        this.mailboxes.schedule(slot);
      }
    }
    return isMoving;
  }

  /** See {@link StoreInside}. */
  inspect(): StoreInside {
    this.mailboxes.informAll();
    return {
      replicas: this.mailboxes.replicas,
      meta: this.#ctx.meta,
      claims: this.#ctx.claims,
      waitingSnapshots: this.#workers.snapshots,
    };
  }

  status(): RegionStatus[] {
    this.mailboxes.informAll();
    return Array.from(this.mailboxes.replicas.values(), ({ fsm }) => regionStatus(fsm.replica));
  }

  mergeReport(attempt: MergeAttempt): StoreMergeReport {
    return reportMerge(this.#ctx, this.mailboxes, attempt);
  }

  /** Replicas here whose data differ from the others', for store reports. */
  damagedPeers(): readonly DamagedPeer[] {
    const out: DamagedPeer[] = [];
    for (const { fsm } of this.mailboxes.replicas.values()) {
      const { fence, peer, regionId } = fsm.replica;
      if (fence !== undefined) {
        out.push({ regionId, peerId: peer.id, index: fence.index, reason: fence.reason });
      }
    }
    return out;
  }

  /** The live regions of this store; for checks and tools. */
  regionsByKey(): Region[] {
    return [...this.#ctx.meta.initialized()];
  }

  /** The region on this store that contains `key`. */
  regionOfKey(key: Uint8Array): Region | undefined {
    return this.#ctx.meta.regionOfKey(key);
  }

  // -------------------------------------------------------------------------------------------- the store's own work

  #onStoreMsg(msg: StoreMsg): void {
    switch (msg.type) {
      case 'peer-message':
        if (!this.mailboxes.hasReplica(msg.message.regionId)) {
          onMessageForUnknown(this.#ctx, msg.message);
          return;
        }
        this.mailboxes.toReplica(msg.message.regionId, msg);
        return;
      case 'range-cleaned':
        return;
    }
  }

  #maintainRedirects(nowMs: number): void {
    const { redirects } = this.#ctx.meta;
    const batch = this.#engine.createBatch();
    redirects.maintain(batch, this.#now());
    redirects.retireOld(RETIRE_ALONE_THRESHOLDS * this.#config.proxyThresholdMs, nowMs, batch);
    this.#writeIfAny(batch);
  }

  /**
   * Compares the replicas of one region led here, each in turn. A check under way is not joined by another. A large region waits
   * before its check and not after it, because all stores of a cluster that has just started would otherwise hash at once.
   */
  #checkNextRegion(): void {
    const chosen = nextToCheck(
      Array.from(this.mailboxes.replicas.values(), ({ fsm }) => fsm.replica),
      this.#checkedRegion,
    );
    const sizeBytes = (chosen && this.mailboxes.replicaOf(chosen)?.size.storedBytes) ?? 0;
    if (this.#skippedChecks < intervalsToSkip(sizeBytes)) {
      this.#skippedChecks++;
    } else if (chosen !== undefined) {
      this.#checkedRegion = chosen;
      this.#skippedChecks = 0;
      this.mailboxes.toReplica(chosen, {
        type: 'admin',
        request: { regionId: chosen, epoch: undefined, body: { type: 'compute-hash' }, respond: () => {} },
      });
    }
  }
}

/** A transport that sends a message twice when a test wants it. */
function biasedTransport(transport: PeerTransport, failpoints: Failpoints): PeerTransport {
  return {
    send: (message) => {
      transport.send(message);
      if (isBiased(failpoints, 'bias::send-twice', message.regionId)) {
        transport.send(message);
      }
    },
    sendSnapshot: (message, source, done) => transport.sendSnapshot(message, source, done),
    sentBytes: (storeId) => transport.sentBytes?.(storeId) ?? 0,
    flush: () => transport.flush(),
  };
}
