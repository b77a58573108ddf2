/**
 * Routes each call to its region and retries it until a store answers or the deadline passes. The router is responsible for
 * routing, for handling every region error (by the wire-protocol rules of errorpb.Error) and for the lifecycle of calls. It keeps
 * two main rules: a call ends exactly once, no later than its deadline, and a write whose outcome is unknown is never sent again
 * unless its kind says that this is harmless. `lost-write.ts` finds the outcome of a write that got no answer.
 *
 *   start ─► routing ─► connecting/queued ─► in-flight ─► answered
 *              ▲                 │ unsent        │ refused, lost and not a write, or proven not applied
 *              └──── backoff ◄───┴───────────────┘
 */
import { onAbort } from '../../base/abort.ts';
import { brandClasses } from '../../base/brand.ts';
import { assert, unreachable } from '../../base/assert.ts';
import type { StoreId } from '../../base/ids.ts';
import { type Peer, type Region, isVoterRole } from '../../meta/region.ts';
import { type RegionError, formatRegionError, isOtherClusterError } from '../../codec/region-error.ts';
import { backoffMs, crowdDelayMs } from './backoff.ts';
import type { CallKind, Reply } from './call-kind.ts';
import { Call } from './call.ts';
import { ChannelPool } from './channel-pool.ts';
import {
  IMMEDIATE_RETRIES_MAX,
  IN_FLIGHT_PER_STORE_DEFAULT,
  KEEP_ALIVES_MAX,
  PROBE_TIMEOUT_MS,
  REGION_BACKOFF_CAP_MS,
  STALL_MS,
} from './defaults.ts';
import {
  AbortError,
  ClientClosedError,
  ClusterMismatchError,
  DeadlineExceededError,
  DiskFullError,
  EntryTooLargeError,
  MaintenanceError,
  QueueFullError,
  REPLACED_CLUSTER_HINT,
  RegionRefusalError,
  type TlsError,
  UnavailableError,
  UndeterminedResultError,
  UnsupportedError,
  briefOf,
  regionErrorCode,
  serverRefusal,
  tlsErrorOf,
  withoutStack,
  lastingTlsError,
} from './errors.ts';
import { FailureQueue } from './failure-queue.ts';
import { LEADER_WAIT, LeaderWaits } from './leader-waits.ts';
import { Locator, type LocatorOptions } from './locator.ts';
import { findOutcome } from './lost-write.ts';
import type { PdClient } from './pd-client.ts';
import type { CachedRegion, RegionCache } from './region-cache.ts';
import { SHARED_RETRY_MS, SharedRetries } from './shared-retries.ts';
import type { ClientEnv, StoreConnOwner } from './store-conn.ts';
import { TimerWheel } from './timer-wheel.ts';
import { type Tracer, outcomeOf } from './trace.ts';
import { givesUp, type MaintenanceHook, MaintenanceNotices } from './maintenance-policy.ts';
import { ReplicaRanking } from './replica-ranking.ts';
import { NO_ITEMS } from '../../base/short-list.ts';

/** Asks stores for the region of a call. It never rejects. */
export type RegionSearch = (pool: ChannelPool, stores: readonly StoreId[], call: Call) => Promise<Region | undefined>;

export interface RequestRouterOptions extends LocatorOptions {
  /** A small call that is routed like its argument, and that only a leader answers. */
  readonly leaderSearch: CallKind<Call, undefined>;
  readonly regionSearch?: RegionSearch | undefined;
  readonly clientId: string;
  readonly queueMax: number;
  readonly maxInFlightPerStore: number;
  readonly onMaintenance?: MaintenanceHook | undefined;
}

/** The region a batch was grouped by has changed: the caller must group its keys again. */
export class RegroupSignal extends Error {
  /** @param cause the reason why the last attempt failed, if there was one */
  constructor(cause: unknown) {
    super('the regions of a batch have changed', { cause });
  }
}

/** The maximum delay that a busy server may ask for, in ms. */
const BUSY_HINT_MS_MAX = 1000;
const SHARED_ERROR_MS = 100;
/** The time in which a call gives up on a silent leader, and tries a replica again. */
const LEADER_DETOUR_MS = STALL_MS + PROBE_TIMEOUT_MS + 2 * REGION_BACKOFF_CAP_MS;
/** The refusals of a store that does not have the replica as the client knows it. */
const ROUTE_ERRORS: ReadonlySet<RegionError['type']> = new Set([
  'epoch-not-match',
  'region-not-found',
  'region-not-initialized',
  'mismatch-peer-id',
  'key-not-in-region',
  'store-not-match',
]);

export class RequestRouter implements StoreConnOwner {
  readonly locator: Locator;
  readonly cache: RegionCache;
  readonly #env: ClientEnv;
  readonly #pd: PdClient;
  readonly #tracer: Tracer | undefined;
  readonly #notices: MaintenanceNotices | undefined;
  readonly #pool: ChannelPool;
  readonly #keepAlivePool: ChannelPool;
  readonly #queueMax: number;
  readonly #deadlines: TimerWheel<Call>;
  readonly #leaderSearch: CallKind<Call, undefined>;
  readonly #failures: FailureQueue;
  readonly #sharedRetries: SharedRetries;
  readonly #leaderWaits: LeaderWaits;
  readonly #ranking: ReplicaRanking;
  #active = 0;
  /** How many of the active calls are keep-alives. */
  #keepAlives = 0;
  /** How many of the other active calls are writes. */
  #writes = 0;
  /** How many of the active calls have had to wait for a retry. */
  #retrying = 0;
  /** The calls that find no store for a region at about the same time share one error. */
  readonly #noStoreErrors = new WeakMap<CachedRegion, { readonly error: UnavailableError; readonly atMs: number }>();
  readonly #onWritesEnded: (() => void)[] = [];
  #closed: ClientClosedError | undefined;
  #isDestroyed = false;
  readonly #onIdle: (() => void)[] = [];

  /** The stores whose address last answered as a member of another cluster. */
  readonly #foreignStores = new Set<StoreId>();

  constructor(options: RequestRouterOptions) {
    this.#env = options.env;
    this.#pd = options.pd;
    this.#tracer = options.tracer;
    this.#notices = options.onMaintenance && new MaintenanceNotices(options.env, options.onMaintenance);
    this.#queueMax = options.queueMax;
    this.locator = new Locator(options, {
      dispatch: (call) => this.#dispatch(call),
      retryLater: (call, cause) => this.#retryLater(call, cause),
      fail: (call, error) => this.#fail(call, error),
      askStores: (stores, call) => options.regionSearch?.(this.#pool, stores, call) ?? Promise.resolve(undefined),
      isFinished: () => this.#closed !== undefined && this.#active === 0,
    });
    this.cache = this.locator.cache;
    this.#leaderSearch = options.leaderSearch;
    this.#failures = new FailureQueue(options.env.clock);
    this.#sharedRetries = new SharedRetries(options.env.clock, (call) => this.#dispatch(call));
    this.#deadlines = new TimerWheel(options.env.clock, 'client-deadline', (call) => this.#onDeadline(call));
    const { env, pd } = options;
    const createPool = (maxInFlight: number, queueMax: number): ChannelPool =>
      new ChannelPool({ ...options, maxInFlight, queueMax, clusterId: () => String(pd.clusterId), owner: this });
    this.#pool = createPool(options.maxInFlightPerStore, options.queueMax);
    this.#keepAlivePool = createPool(IN_FLIGHT_PER_STORE_DEFAULT, KEEP_ALIVES_MAX);
    this.#ranking = new ReplicaRanking(env, options.zone, this.#pool, this.locator);
    // These requests do not count as active, so they neither fill the queue nor delay `close`.
    this.#leaderWaits = new LeaderWaits(env.clock, this.#pool, (call) => {
      this.#deadlines.add(call, env.clock.monoMs());
      this.#dispatch(call);
    });
  }

  /** The number of calls that were accepted and have not ended yet. */
  get active(): number {
    return this.#active;
  }

  start(call: Call): void {
    if (this.#closed !== undefined && (this.#isDestroyed || !call.isStep)) {
      call.phase = 'done';
      call.onError(this.#closed);
      return;
    }
    if (call.signal?.aborted === true) {
      call.phase = 'done';
      call.onError(new AbortError(`${call.describe()} was aborted before it started`, { cause: call.signal.reason }));
      return;
    }
    const accepted = call.isKeepAlive ? this.#keepAlives : this.#active - this.#keepAlives;
    if (accepted >= (call.isKeepAlive ? KEEP_ALIVES_MAX : this.#queueMax)) {
      call.phase = 'done';
      const error = new QueueFullError(`${call.describe()} was not accepted: ${accepted} calls are already in flight`);
      this.#failures.add(() => call.onError(error));
      return;
    }
    this.#begin(call);
  }

  #begin(call: Call): void {
    this.#active++;
    this.#writes += call.isWrite && !call.isKeepAlive ? 1 : 0;
    this.#keepAlives += call.isKeepAlive ? 1 : 0;
    if (this.#tracer?.isHeard === true || this.#notices !== undefined) {
      call.scope = this.#env.telemetry?.scope();
    }
    this.#deadlines.add(call, this.#env.clock.monoMs());
    if (call.signal !== undefined) {
      call.forgetSignal = onAbort(call.signal, () => this.#onAbort(call));
    }
    this.#dispatch(call);
  }

  /** Resolves when no call is active. */
  idle(): Promise<void> {
    return this.#active === 0 ? Promise.resolve() : new Promise((resolve) => this.#onIdle.push(resolve));
  }

  /** Resolves when no write is active, apart from keep-alives. */
  writesEnded(): Promise<void> {
    return this.#writes === 0 ? Promise.resolve() : new Promise((resolve) => this.#onWritesEnded.push(resolve));
  }

  /** Refuses new calls from now on. */
  stopAccepting(): void {
    this.#closed ??= new ClientClosedError('the client is closed');
  }

  /** Cancels all calls immediately. */
  destroy(): void {
    this.stopAccepting();
    this.#isDestroyed = true;
    this.#failures.flush();
    this.locator.stop();
    this.#sharedRetries.stop();
    this.#leaderWaits.stop();
    this.#pool.close(this.#closed);
    this.#keepAlivePool.close(this.#closed);
    // The calls that the connections did not hand back are waiting for a route, for a backoff delay or only for their deadline.
    this.#deadlines.drain().forEach((call) => this.#fail(call, this.#closedError(call, false)));
  }

  // ------------------------------------------------------------------------------------------------------- dispatch

  #poolOf(call: Call): ChannelPool {
    return call.isKeepAlive ? this.#keepAlivePool : this.#pool;
  }

  #dispatch(call: Call): void {
    const { kind, args } = call;
    const entry = this.locator.cached(call);
    if (entry === undefined) {
      this.locator.lookUp(call);
      return;
    }
    if (kind.transport.type === 'none') {
      call.entry = entry;
      this.#answer(call, entry, undefined);
      return;
    }
    if (kind.lastKey !== undefined && !entry.contains(kind.lastKey(args))) {
      this.#fail(call, new RegroupSignal(call.cause));
      return;
    }
    if (entry.needsReload) {
      this.locator.reload(entry);
    }
    const peer = this.#choosePeer(entry, call);
    call.entry = entry;
    call.rotation = entry.rotation;
    call.peer = peer;
    if (peer === undefined) {
      entry.needsReload = true;
      const finalError = this.#tlsErrorOfVoters(entry, call) ?? this.#pd.mismatch;
      if (finalError !== undefined) {
        this.#fail(call, finalError);
        return;
      }
      this.#retryLater(call, this.#noStoreError(entry, call));
      return;
    }
    if (call.read === 'nearest') {
      call.mayAskLeader = this.#mayAskLeader(entry, call);
    }
    this.#poolOf(call).conn(peer.storeId).enqueue(call);
  }

  /** A read that accepts any age must succeed without the leader, so it needs the time to return from a leader that is silent. */
  #mayAskLeader({ leader }: CachedRegion, call: Call): boolean {
    return (
      !call.hasTriedLeader &&
      leader !== undefined &&
      this.#poolOf(call).isAvailable(leader.storeId) &&
      call.dueMs - this.#env.clock.monoMs() >= LEADER_DETOUR_MS
    );
  }

  /** Chooses the peer to send a call to. Returns undefined if no store of the region is reachable. */
  #choosePeer(entry: CachedRegion, call: Call): Peer | undefined {
    const { leader } = entry;
    if (call.read !== 'leader') {
      const replica = this.#ranking.choose(entry, call);
      if (replica !== undefined) {
        return replica;
      }
      call.read = call.refusedBy.length > 0 ? 'leader' : call.read;
    }
    if (leader !== undefined) {
      const conn = this.#poolOf(call).conn(leader.storeId);
      if (conn.isAvailable) {
        return leader;
      }
      conn.probeIfDue();
      entry.needsReload = true;
    }
    const { peers } = entry.region;
    for (let i = 0; i < peers.length; i++) {
      const peer = peers[(entry.rotation + i) % peers.length] as Peer;
      // Without PD, a cached learner may be the only remaining replica that can name the leader.
      if (peer === leader || (!isVoterRole(peer.role) && !this.locator.isPdDown)) {
        continue;
      }
      const conn = this.#poolOf(call).conn(peer.storeId);
      if (conn.isAvailable) {
        return peer;
      }
      conn.probeIfDue();
    }
    return undefined;
  }

  #tlsErrorOfVoters(entry: CachedRegion, call: Call): TlsError | undefined {
    const errors = entry.region.peers
      .filter(({ role }) => isVoterRole(role))
      .map(({ storeId }) => tlsErrorOf(this.#poolOf(call).conn(storeId).downCause));
    return lastingTlsError(errors);
  }

  #noStoreError(entry: CachedRegion, call: Call): UnavailableError {
    const atMs = this.#env.clock.monoMs();
    let shared = this.#noStoreErrors.get(entry);
    if (shared === undefined || atMs - shared.atMs > SHARED_ERROR_MS) {
      shared = { error: withoutStack(() => this.#describeStores(entry, call)), atMs };
      this.#noStoreErrors.set(entry, shared);
    }
    return shared.error;
  }

  #describeStores(entry: CachedRegion, call: Call): UnavailableError {
    const tried = entry.region.peers.map(({ storeId }) => {
      const conn = this.#poolOf(call).conn(storeId);
      return {
        store: storeId,
        address: conn.address,
        failure: briefOf(conn.downCause ?? (conn.isOpen ? 'not the leader' : 'not tried')),
      };
    });
    const list = tried.map(
      ({ store, address, failure }) => `store ${store} at ${address ?? 'unknown address'} (${failure})`,
    );
    const missing = tried.some(({ store }) => this.#poolOf(call).conn(store).isOpen) ? 'leader' : 'store';
    return new UnavailableError(`no ${missing} of region ${entry.region.id} can be reached; tried ${list.join(', ')}`, {
      details: { regionId: entry.region.id, tried },
    });
  }

  // -------------------------------------------------------------------------------------------------------- answers

  onReply(call: Call, reply: Reply): void {
    const { entry } = call;
    assert(entry !== undefined, 'a reply belongs to a routed call');
    if (this.#tracer?.isHeard === true) {
      this.#traceReply(call, reply);
    }
    switch (reply.type) {
      case 'refused':
        if (call.kind === LEADER_WAIT) {
          this.#answer(call, entry, reply.error);
          return;
        }
        this.#onRefusal(call, entry, reply.error);
        return;
      case 'failed':
        this.#fail(call, serverRefusal(`${call.describe()} was refused by ${call.where()}`, reply.message));
        return;
      case 'unsupported':
        this.#fail(
          call,
          new UnsupportedError(`${call.describe()}: ${call.where()} runs a version that does not support this call`),
        );
        return;
      default: {
        const { peer } = call;
        if (this.#foreignStores.size > 0 && peer !== undefined) {
          this.#foreignStores.delete(peer.storeId);
        }
        // An answer proves that this peer is the leader, unless any replica was allowed to serve the call.
        if (call.read === 'leader' && peer !== undefined && entry.leader?.id !== peer.id && entry.inCache) {
          this.cache.setLeader(entry, peer);
        }
        this.#answer(call, entry, reply.answer);
      }
    }
  }

  #answer(call: Call, entry: CachedRegion, answer: unknown): void {
    this.#end(call);
    try {
      call.onAnswer(answer, entry);
    } catch (error) {
      call.onError(error);
    }
  }

  /** Fails the call now instead of at its deadline, so that the caller can do something else and the call's memory is freed. */
  onTooLate(call: Call): void {
    const { phase, attempts, timeoutMs, cause } = call;
    this.#failLate(call, () => {
      const text = `${call.describe()} would take longer than ${Math.round(timeoutMs)} ms and was not sent: ${call.where()} is overloaded`;
      const details = { phase, attempts, timeoutMs, regionId: call.entry?.region.id };
      const hint = 'wait before you retry, or keep fewer calls in flight';
      return new DeadlineExceededError(text, { cause, details, hint });
    });
  }

  onLost(call: Call, cause: unknown): void {
    this.#traceRpc(call, outcomeOf(cause), briefOf(cause));
    call.kind.onLost?.(call.args);
    if (this.#closed !== undefined && cause === this.#closed) {
      this.#fail(call, this.#closedError(call, true));
    } else if (!call.isRepeatable) {
      this.#recover(call, ` was sent to ${call.where()}, then the connection broke: ${briefOf(cause)}`, cause);
    } else {
      // A call that may be repeated is retried as if it had not been sent.
      this.onUnsent(call, cause);
    }
  }

  onSilent(call: Call, cause: unknown): void {
    if (call.phase === 'in-flight') {
      this.#traceRpc(call, outcomeOf(cause), briefOf(cause));
    }
    this.#ranking.noteRefusal(call.entry as CachedRegion, call, call.peer as Peer);
    this.#retryNow(call, cause);
  }

  /**
   * Ends a write whose answer is lost with its true result, or sends it again. Meanwhile it stays in flight, but on no connection.
   * @param loss continues the description of the call in an error
   */
  #recover(call: Call, loss: string, cause: unknown): void {
    const entry = call.entry as CachedRegion;
    const giveUp = (reason: string): void =>
      this.#failLate(call, () => new UndeterminedResultError(`${call.describe()}${loss}${reason}`, { cause }));
    if (call.writeId === undefined) {
      this.#fail(call, new UndeterminedResultError(`${call.describe()}${loss}`, { cause }));
      return;
    }
    entry.needsReload = true;
    // The query has the same deadline and signal, and always reports.
    this.#deadlines.remove(call);
    findOutcome(
      call,
      this.#env.clock,
      (query) => this.#begin(query),
      (verdict) => {
        if (call.phase === 'done') {
          return;
        }
        const reply =
          verdict.type === 'applied' ? call.kind.recover?.(call.args, verdict.write, entry.region.range) : undefined;
        if (reply?.type === 'answer') {
          this.#answer(call, entry, reply.answer);
        } else if (verdict.type === 'applied') {
          giveUp('; it was applied, but the stores have forgotten a part of its result');
        } else if (verdict.type === 'not-applied') {
          this.#deadlines.add(call, this.#env.clock.monoMs());
          this.#retryNow(call, cause);
        } else if (verdict.cause instanceof ClientClosedError) {
          this.#fail(call, this.#closedError(call, true));
        } else if (verdict.cause instanceof AbortError) {
          this.#onAbort(call);
        } else {
          giveUp(`; ${briefOf(verdict.cause)}`);
        }
      },
    );
  }

  #traceReply(call: Call, reply: Reply): void {
    switch (reply.type) {
      case 'refused':
        this.#traceRpc(call, regionErrorCode(reply.error), formatRegionError(reply.error));
        return;
      case 'failed':
        this.#traceRpc(call, 'ServerRefused', reply.message);
        return;
      case 'unsupported':
        this.#traceRpc(call, 'Unsupported', 'the store does not support this call');
        return;
      default:
        this.#traceRpc(call, 'ok', '');
    }
  }

  /** Emits the trace event for a command that was sent. */
  #traceRpc(call: Call, outcome: string, message: string): void {
    if (this.#tracer?.isHeard !== true) {
      return;
    }
    const storeId = call.peer?.storeId;
    this.#tracer.emit(
      {
        type: 'rpc',
        method: call.kind.method,
        endpoint: (storeId === undefined ? undefined : this.locator.knownAddress(storeId)) ?? 'unknown',
        durationMs: this.#env.clock.monoMs() - call.sentMs,
        outcome,
        message,
        storeId,
        regionId: call.entry?.region.id,
        retries: call.attempts,
      },
      call.scope,
    );
  }

  #traceRetry(call: Call, cause: unknown, delayMs: number): void {
    if (this.#tracer?.isHeard === true) {
      const { attempts, scope } = call;
      this.#tracer.emit({ type: 'retry', what: call.describe(), attempts, delayMs, reason: briefOf(cause) }, scope);
    }
  }

  onUnsent(call: Call, cause: unknown): void {
    if (this.#closed !== undefined && cause === this.#closed) {
      this.#fail(call, this.#closedError(call, false));
      return;
    }
    if (call.entry !== undefined) {
      call.entry.needsReload = true;
    }
    const text = `${call.where()} cannot be reached: ${briefOf(cause)}`;
    const unreachableStore = withoutStack(() => new UnavailableError(text, { cause }));
    this.#retryLater(call, unreachableStore);
  }

  findLeader(call: Call, signal: AbortSignal): Promise<unknown> {
    const { dueMs, timeoutMs, isKeepAlive, policy } = call;
    const limits = { dueMs, timeoutMs, isKeepAlive, signal, policy, read: 'leader', isStep: true } as const;
    return new Promise((resolve) => this.start(new Call(this.#leaderSearch, call, limits, resolve, resolve)));
  }

  awaitSuccessor(entry: CachedRegion, silent: StoreId, onElected: () => void): void {
    this.#leaderWaits.add(entry, silent, onElected, ({ storeId }) => storeId === silent || onElected());
  }

  addressOf(store: StoreId, refresh: boolean): Promise<string> {
    return this.locator.addressOf(store, refresh);
  }

  #onRefusal(call: Call, entry: CachedRegion, error: RegionError): void {
    // A replica that is cut off may show a pause that has ended, so it is believed only after the leader has been tried.
    const isDoubtful = call.read !== 'leader' && !call.hasTriedLeader;
    this.#onRefused(call, entry, error, isDoubtful);
    if (error.type === 'maintenance' && !isDoubtful) {
      // This comes last because the listener may abort the call.
      this.#notices?.tell(error, call.scope);
    }
  }

  #onRefused(call: Call, entry: CachedRegion, error: RegionError, isDoubtful: boolean): void {
    const peer = call.peer as Peer;
    const cause = withoutStack(() => new RegionRefusalError(error, call.where()));
    if (error.type === 'raft-entry-too-large') {
      this.#fail(
        call,
        new EntryTooLargeError(`${call.describe()}: ${cause.message}`, {
          cause,
          details: { sizeBytes: error.entrySizeBytes },
        }),
      );
      return;
    }
    if (error.type === 'undetermined-result') {
      if (!call.isRepeatable) {
        this.#recover(call, `: ${cause.message}`, cause);
        return;
      }
      call.kind.onLost?.(call.args);
    }
    if (error.type === 'stale-command' && error.writeToken !== undefined) {
      this.#poolOf(call).conn(peer.storeId).noteWriteToken(error.writeToken);
      this.#retryNow(call, cause);
      return;
    }
    if (error.type === 'maintenance' && !isDoubtful && isFinalFor(call, error.code)) {
      this.#fail(call, new MaintenanceError(error.code, `${call.describe()}: ${cause.message}`, { cause }));
      return;
    }
    if (isOtherClusterError(error)) {
      this.#onOtherCluster(call, entry, peer, cause);
      return;
    }
    if (call.read !== 'leader' && call.kind.avoids === undefined) {
      this.#onReplicaRefused(call, entry, error, cause);
      return;
    }
    call.read = 'leader';
    if (!entry.inCache) {
      // The entry has been replaced or dropped in the meantime, so the call needs a new route.
      if (error.type === 'epoch-not-match' && this.locator.cached(call) === undefined) {
        this.cache.learnEpochs(entry, error.currentRegions, peer.storeId);
      }
      this.#retryNow(call, cause);
      return;
    }
    switch (error.type) {
      case 'not-leader':
        this.#onNotLeader(call, entry, peer, error.leader, cause);
        return;
      case 'epoch-not-match':
        if (this.cache.learnEpochs(entry, error.currentRegions, peer.storeId) === 'updated') {
          this.#retryNow(call, cause);
          return;
        }
        this.locator.keepAsFallback(entry, peer);
        break;
      case 'mismatch-peer-id':
        this.#distrustRoute(call, entry, peer);
        if (entry.inCache && entry.leader === undefined && error.storePeerId > peer.id) {
          // The region has left the store and returned. Without PD, the new replica may be the only one that can name the leader.
          entry.leader = { ...peer, id: error.storePeerId };
        }
        break;
      case 'region-not-found':
      case 'key-not-in-region':
        this.#distrustRoute(call, entry, peer);
        break;
      case 'store-not-match':
        this.#distrustRoute(call, entry, peer);
        this.locator.forgetAddress(peer.storeId);
        this.#poolOf(call).conn(peer.storeId).distrustAddress(cause);
        break;
      case 'maintenance':
        if (error.code === 'StorageError') {
          this.#tryNextReplica(call, entry, peer);
        }
        break;
      case 'stale-command':
      case 'region-not-initialized':
      case 'message':
        this.#tryNextReplica(call, entry, peer);
        break;
      case 'server-is-busy':
        this.#retryLater(call, cause, Math.min(error.backoffMs, BUSY_HINT_MS_MAX));
        return;
      case 'disk-full':
        // A retry that is in flight at the deadline would turn this clear refusal into an unknown outcome.
        this.#retryLater(call, cause, call.dueMs - this.#env.clock.monoMs() < call.timeoutMs / 2 ? Infinity : 0);
        return;
      case 'read-index-not-ready':
      case 'proposal-in-merging-mode':
      case 'recovery-in-progress':
      case 'undetermined-result':
        break;
      default:
        unreachable(error);
    }
    this.#retryLater(call, cause);
  }

  /** A replica that names newer regions is asked again. After any other refusal the call goes to the next replica without a delay. */
  #onReplicaRefused(call: Call, entry: CachedRegion, error: RegionError, cause: RegionRefusalError): void {
    const asked = call.peer as Peer;
    const leaderStore = (entry.leader ?? asked).storeId;
    const isRerouted =
      error.type === 'epoch-not-match' &&
      error.currentRegions.length > 0 &&
      (entry.inCache ? this.cache.learnEpochs(entry, error.currentRegions, leaderStore) === 'updated' : true);
    if (!isRerouted) {
      if (error.type === 'stale-command' && call.read === 'nearest') {
        // Only the leader knows whether a value that has just expired was renewed.
        call.read = 'leader';
      } else {
        this.#ranking.noteRefusal(entry, call, asked);
      }
      call.nearestRefusal = call.firstRead === 'nearest' ? cause : undefined;
      if (ROUTE_ERRORS.has(error.type)) {
        entry.needsReload = true;
        this.locator.askStores(call);
      }
    }
    this.#retryNow(call, cause);
  }

  /** One store's address may have been reused by another cluster, so a single refusal does not end the call. */
  #onOtherCluster(call: Call, entry: CachedRegion, peer: Peer, cause: RegionRefusalError): void {
    this.#foreignStores.add(peer.storeId);
    this.#poolOf(call).conn(peer.storeId).distrustAddress(cause);
    const voters = entry.region.peers.filter(({ role }) => isVoterRole(role));
    if (this.#pd.mismatch !== undefined || voters.every(({ storeId }) => this.#foreignStores.has(storeId))) {
      this.#fail(
        call,
        new ClusterMismatchError(`${call.describe()}: ${cause.message}`, { cause, hint: REPLACED_CLUSTER_HINT }),
      );
      return;
    }
    entry.needsReload = true;
    this.#tryNextReplica(call, entry, peer);
    this.#retryLater(call, cause);
  }

  /**
   * Handles a store that does not have the replica. While PD is down the entry is kept, because only the other replicas can supply
   * a route.
   */
  #distrustRoute(call: Call, entry: CachedRegion, peer: Peer): void {
    if (!this.locator.isPdDown) {
      this.cache.drop(entry);
      this.locator.keepAsFallback(entry, peer);
    } else {
      entry.needsReload = true;
      this.#tryNextReplica(call, entry, peer);
    }
  }

  #onNotLeader(call: Call, entry: CachedRegion, asked: Peer, leader: Peer | undefined, cause: unknown): void {
    if (leader === undefined || leader.id === asked.id) {
      this.#tryNextReplica(call, entry, asked);
      this.#retryAfterElection(call, entry, cause);
      return;
    }
    const { rotation } = entry;
    if (!this.cache.setLeader(entry, leader)) {
      // The leader joined after the region was cached. The call need not wait for PD, because a store checks only the version of the epoch.
      entry.leader = leader;
    } else if (this.locator.isPdDown) {
      // An isolated learner names an outdated leader forever, so a hint must not restart the search through the replicas.
      entry.rotation = rotation;
    }
    if (this.#poolOf(call).isAvailable(leader.storeId)) {
      this.#retryNow(call, cause);
      return;
    }
    // The named leader is down, and other replicas may know more.
    if (call.rotation === entry.rotation) {
      entry.rotation++;
    }
    entry.needsReload = true;
    this.#retryAfterElection(call, entry, cause, leader.storeId);
  }

  /** Moves on to the next replica. Many calls fail together when a leader is lost, so only the first of them advances the rotation. */
  #tryNextReplica(call: Call, entry: CachedRegion, asked: Peer): void {
    const { leader } = entry;
    const isStillBelieved =
      leader !== undefined && leader.id !== asked.id && this.#poolOf(call).isAvailable(leader.storeId);
    if (call.rotation === entry.rotation && !isStillBelieved) {
      this.cache.forgetLeader(entry);
    }
  }

  // -------------------------------------------------------------------------------------------------------- retries

  /** Retries without a delay. This is for refusals that named a better route. */
  #retryNow(call: Call, cause: unknown): void {
    if (call.immediate >= IMMEDIATE_RETRIES_MAX) {
      this.#retryLater(call, cause);
      return;
    }
    call.cause = cause;
    call.attempts++;
    call.immediate++;
    this.#traceRetry(call, cause, 0);
    this.#dispatch(call);
  }

  /** Retries after the backoff delay, or as soon as a follower reports a new leader. */
  #retryAfterElection(call: Call, entry: CachedRegion, cause: unknown, lost?: StoreId): void {
    this.#retryLater(call, cause);
    const { attempts } = call;
    const resume = (): void => {
      if (call.phase !== 'backoff' || call.attempts !== attempts) {
        return;
      }
      if (call.backoffTimer === undefined && call.kind.waitsTogether === true) {
        this.#sharedRetries.resume(outageOf(call) as string);
      } else {
        this.#cancelBackoff(call);
        this.#dispatch(call);
      }
    };
    this.#leaderWaits.add(entry, lost, call, resume);
  }

  #cancelBackoff(call: Call): void {
    if (call.backoffTimer !== undefined) {
      this.#env.clock.clearTimer(call.backoffTimer);
      call.backoffTimer = undefined;
    }
  }

  #retryLater(call: Call, cause: unknown, atLeastMs: number = 0): void {
    if (call.kind === LEADER_WAIT) {
      // The next retry of a waiting call sends a new one.
      this.#fail(call, cause);
      return;
    }
    call.cause = cause;
    call.attempts++;
    call.immediate = 0;
    call.phase = 'backoff';
    call.hasTriedLeader ||= call.read === 'leader';
    if (call.kind.avoids === undefined) {
      call.read = call.firstRead;
      call.refusedBy = NO_ITEMS;
    }
    call.kind.onRetry?.(call.args, cause);
    this.#retrying += call.backoffs === 0 ? 1 : 0;
    const crowdMs = call.isKeepAlive ? 0 : crowdDelayMs(this.#env.rng, this.#retrying, call.timeoutMs);
    const delayMs = Math.max(atLeastMs, crowdMs, backoffMs(this.#env.rng, call.backoffs, REGION_BACKOFF_CAP_MS));
    call.backoffs++;
    const outage = call.kind.waitsTogether === true ? outageOf(call) : undefined;
    if (outage !== undefined && this.#sharedRetries.tryJoin(outage, call)) {
      this.#traceRetry(call, cause, SHARED_RETRY_MS);
      return;
    }
    if (this.#env.clock.monoMs() + delayMs >= call.dueMs) {
      // The deadline comes first and ends the call.
      return;
    }
    this.#traceRetry(call, cause, delayMs);
    call.backoffTimer = this.#env.clock.setTimer(
      delayMs,
      () => {
        call.backoffTimer = undefined;
        this.#dispatch(call);
      },
      'client-backoff',
    );
  }

  // --------------------------------------------------------------------------------------------------------- completion

  #onDeadline(call: Call): void {
    const { phase } = call;
    if (phase === 'in-flight') {
      this.#traceRpc(call, 'DEADLINE_EXCEEDED', `no response within ${Math.round(call.timeoutMs)} ms`);
    }
    const isStalled = phase === 'in-flight' && call.isRepeatable && call.conn?.isAvailable === false;
    if (isStalled) {
      call.cause = this.#noStoreError(call.entry as CachedRegion, call);
      call.kind.onLost?.(call.args);
    }
    this.#failLate(call, () => this.#deadlineError(call, phase, isStalled));
  }

  /** Ends a call that has run out of time, which may happen to very many calls together. */
  #failLate(call: Call, createError: () => Error): void {
    this.#end(call);
    const report = (isOneOfMany: boolean): void =>
      call.onError(isOneOfMany ? withoutStack(createError) : createError());
    if (call.isKeepAlive) {
      report(false);
    } else {
      this.#failures.add(report);
    }
  }

  #deadlineError(call: Call, phase: Call['phase'], isStalled: boolean): Error {
    const wasSent = phase === 'in-flight';
    const tries = `${call.attempts + (wasSent ? 1 : 0)} ${call.attempts + (wasSent ? 1 : 0) === 1 ? 'try' : 'tries'}`;
    const last = call.cause === undefined ? '' : `; last failure: ${briefOf(call.cause)}`;
    const nearest =
      call.nearestRefusal === undefined || call.nearestRefusal === call.cause
        ? ''
        : `; the nearest replica: ${briefOf(call.nearestRefusal)}`;
    const text = `${call.describe()} took longer than ${Math.round(call.timeoutMs)} ms (${phase}, ${tries}, ${call.where()})${last}${nearest}`;
    const details = { phase, attempts: call.attempts, timeoutMs: call.timeoutMs, regionId: call.entry?.region.id };
    const options = { cause: call.cause, details };
    if (wasSent && !isStalled) {
      const hint = 'the write may or may not have been applied: read the key before you write again';
      return new DeadlineExceededError(text, call.isWrite ? { ...options, outcome: 'unknown', hint } : options);
    }
    if (call.cause instanceof RegionRefusalError && call.cause.code === 'DiskFull') {
      return new DiskFullError(text, options);
    }
    const unavailable =
      call.cause instanceof UnavailableError
        ? new UnavailableError(text, { ...options, details: { ...details, ...call.cause.details } })
        : phase === 'routing'
          ? this.#pd.unavailableError(call.describe())
          : undefined;
    return unavailable ?? new DeadlineExceededError(text, options);
  }

  #onAbort(call: Call): void {
    const wasSent = call.phase === 'in-flight';
    if (wasSent) {
      this.#traceRpc(call, 'CANCELLED', 'aborted by the caller');
    }
    this.#fail(
      call,
      new AbortError(`${call.describe()} was aborted (${call.phase}, ${call.where()})`, {
        cause: call.signal?.reason,
        outcome: wasSent && call.isWrite ? 'unknown' : 'not-applied',
      }),
    );
  }

  #closedError(call: Call, wasSent: boolean): ClientClosedError {
    return new ClientClosedError(`${call.describe()} was canceled because the client was closed`, {
      outcome: wasSent && call.isWrite ? 'unknown' : 'not-applied',
    });
  }

  #fail(call: Call, error: unknown): void {
    this.#end(call);
    call.onError(error);
  }

  #end(call: Call): void {
    assert(call.phase !== 'done', 'a call ends once');
    call.conn?.release(call);
    call.phase = 'done';
    call.conn = undefined;
    this.#deadlines.remove(call);
    if (call.kind === LEADER_WAIT) {
      return;
    }
    if (call.backoffs > 0) {
      this.#retrying--;
      this.#cancelBackoff(call);
    }
    call.forgetSignal?.();
    call.forgetSignal = undefined;
    this.#active--;
    this.#keepAlives -= call.isKeepAlive ? 1 : 0;
    if (call.isWrite && !call.isKeepAlive && --this.#writes === 0 && this.#onWritesEnded.length > 0) {
      this.#onWritesEnded.splice(0).forEach((resolve) => resolve());
    }
    if (this.#active === 0 && this.#onIdle.length > 0) {
      this.#onIdle.splice(0).forEach((resolve) => resolve());
    }
  }
}

/** Names what a call waits for: any store of its region, or the region itself. A busy store may refuse one call and serve the next. */
function outageOf({ kind, entry, peer, cause }: Call): string | undefined {
  if (entry === undefined || (cause instanceof RegionRefusalError && cause.code === 'ServerIsBusy')) {
    return undefined;
  }
  const { id, peers } = entry.region;
  const stores = peers.map(({ storeId }) => storeId).sort((a, b) => a - b);
  return `${kind.method} ${peer === undefined ? `stores ${stores.join()}` : `region ${id}`}`;
}

const isFinalFor = ({ kind, args, policy }: Call, code: MaintenanceError['code']): boolean =>
  givesUp(policy, code) || (code === 'MaintenancePaused' && kind.endsAtPause?.(args) === true);

brandClasses({ RegroupSignal });
