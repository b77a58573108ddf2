/**
 * Sends routing queries to PD. The client tracks the PD members, follows the leader, and holds the cluster id that every response
 * must carry. It must never cache regions, which is the job of the region cache.
 */
import type { StoreId } from '../../base/ids.ts';
import { VERSION } from '../../base/version.ts';
import { type Clock, sleep } from '../../env/clock.ts';
import { type CallOptions as ChannelCallOptions, type Channel, RpcError, RpcStatus } from '../../env/net.ts';
import { TimeLimitError, withinTime } from '../../env/time-limit.ts';
import { fromWireStore } from '../../codec/meta-wire.ts';
import { fromWireRoute } from '../../codec/pd-wire.ts';
import type { RegionRoute } from '../../meta/heartbeat.ts';
import type { Store } from '../../meta/region.ts';
import { unaryCall } from '../../rpc/call.ts';
import { AWAIT_LEADER_METADATA } from '../../rpc/client-id.ts';
import type { ReplyOf, UnaryMethod } from '../../rpc/method.ts';
import { pdMethods } from '../../rpc/services/pd.ts';
import { backoffMs } from './backoff.ts';
import { LEADER_WAIT_TIMEOUT_MS, PD_TRY_TIMEOUT_MS, STORE_BACKOFF_CAP_MS } from './defaults.ts';
import {
  AbortError,
  type BraidError,
  ClientClosedError,
  ClusterMismatchError,
  DeadlineExceededError,
  REBUILD_PD_HINT,
  REPLACED_CLUSTER_HINT,
  ServerRefusedError,
  type TlsError,
  UnavailableError,
  UnsupportedError,
  briefOf,
  serverRefusal,
  tlsErrorOf,
  lastingTlsError,
} from './errors.ts';
import { parseEndpoint } from './options.ts';
import { type Members, PdWatch, type RoundTrip } from './pd-watch.ts';
import type { ClientEnv } from './store-conn.ts';
import type { Tracer } from './trace.ts';

export interface PdClientOptions {
  readonly env: ClientEnv;
  readonly endpoints: readonly string[];
  readonly name: string;
  readonly tracer?: Tracer | undefined;
  /** Servers leave this out, because they compare feature levels instead. */
  readonly refusesOldPd?: boolean;
}

export interface PdHeader {
  /** The cluster id as a decimal string. */
  readonly clusterId: string;
  readonly senderId: number;
  readonly callerId: string;
  readonly callerComponent: string;
}

interface PdError {
  readonly type: number;
  readonly message: string;
}

/** The pdpb.ErrorType of a cluster that has no store yet. */
const NOT_BOOTSTRAPPED = 2;

/** How long discovery waits for other endpoints if the first response names no leader, or one that recently failed. */
const DISCOVERY_GRACE_MS = 100;
const CONNECT_TRY_MAX_MS = 10_000;
/** For as long as an election can take, retries have a lower maximum delay, so that they find the new leader promptly. */
const ELECTION_MS = 2_500;
const ELECTION_BACKOFF_CAP_MS = 200;
/** A call that must not be repeated after it has arrived is retried only while this much of its time is left, or a tenth of it. */
const ONCE_RETRY_MIN_MS = 100;

/** How long `connect` waits for slow endpoints when it compares the cluster ids of all endpoints. */
const IDENTITY_GRACE_MS = 200;

export class PdClient {
  /** Called when the leader or the members have changed. */
  onChange: () => void = () => {};
  readonly #env: ClientEnv;
  readonly #name: string;
  readonly #tracer: Tracer | undefined;
  readonly #channels = new Map<string, Channel>();
  readonly #keepAliveChannels = new Map<string, Channel>();
  readonly #userEndpoints: ReadonlySet<string>;
  /** The endpoints in the order in which they are tried: the user's first, then the members that PD reported. */
  #endpoints: readonly string[];
  /** The addresses of the members, as PD last reported them. */
  #memberAddresses: readonly string[] = [];
  #remembered: Pick<Members, 'clusterId' | 'addresses'> | undefined;
  readonly #watch: PdWatch;
  #leader: string | undefined;
  #lastLeader: string | undefined;
  #clusterId = 0n;
  /** The latest failure of each endpoint since it last worked. */
  readonly #failures = new Map<string, string>();
  /** The failed endpoints that did not accept the connection. */
  readonly #refusing = new Set<string>();
  /** The endpoints that failed because of TLS, which no retry fixes. */
  readonly #tlsFailures = new Map<string, TlsError>();
  /** How long each endpoint took to answer its last discovery. A distant member needs more than the grace period. */
  readonly #discoveryMs = new Map<string, number>();
  #discovery: Promise<string> | undefined;
  readonly #refusesOldPd: boolean;
  #isClosed = false;
  #mismatch: ClusterMismatchError | undefined;

  constructor(options: PdClientOptions) {
    this.#env = options.env;
    this.#name = options.name;
    this.#tracer = options.tracer;
    this.#refusesOldPd = options.refusesOldPd === true;
    this.#endpoints = options.endpoints;
    this.#userEndpoints = new Set(options.endpoints);
    this.#watch = new PdWatch(options.env.clock, {
      members: () => this.#memberAddresses,
      lastLeader: () => this.#lastLeader,
      ask: (endpoint, awaitsElection) => this.#survey(endpoint, awaitsElection),
      onAnswer: (endpoint, members, isAgreed) => this.#onSurveyed(endpoint, members, isAgreed),
    });
  }

  get members(): readonly string[] {
    return this.#memberAddresses;
  }

  get roundTrips(): readonly RoundTrip[] {
    return this.#watch.roundTrips;
  }

  /** Keeps learning the members until `close`, even if no call needs PD. */
  followMembers(clock: Clock): void {
    this.#watch.follow(clock);
  }

  /** Gives `connect` the members of an earlier run. It ignores them if an endpoint belongs to another cluster. */
  remember(clusterId: bigint, addresses: readonly string[]): void {
    this.#remembered = { clusterId, addresses };
  }

  /** Adds members of this cluster. They stay until the leader lists the members without them. */
  addMembers(addresses: readonly string[]): void {
    this.#endpoints = [...new Set([...this.#endpoints, ...addresses])];
    if (addresses.some((address) => !this.#memberAddresses.includes(address))) {
      this.#memberAddresses = [...new Set([...this.#memberAddresses, ...addresses])];
      this.onChange();
    }
  }

  /** The cluster id, or 0 until an endpoint has answered. */
  get clusterId(): bigint {
    return this.#clusterId;
  }

  /** The `host:port` of the leader, if it is known. */
  get leader(): string | undefined {
    return this.#leader;
  }

  /** The error that is set while the latest response from PD says that it belongs to another cluster. */
  get mismatch(): ClusterMismatchError | undefined {
    return this.#mismatch;
  }

  /** Sets the cluster id without asking PD. A store that starts while PD is down takes the id from its data directory. */
  assumeCluster(clusterId: bigint): void {
    this.#clusterId = clusterId;
  }

  /** Returns the error to give the user when routing has failed, or undefined if no PD endpoint is failing. */
  unavailableError(what: string): UnavailableError | undefined {
    if (this.#failures.size === 0) {
      return undefined;
    }
    const tried = this.#endpoints.map((endpoint) => ({
      endpoint,
      failure: this.#failures.get(endpoint) ?? 'not tried',
    }));
    const list = tried.map(({ endpoint, failure }) => `${endpoint} (${failure})`).join(', ');
    return new UnavailableError(`${what}: PD is unreachable; tried ${list}`, {
      hint: 'check that PD is running and that the pd option has its host and port',
      details: { tried },
    });
  }

  /**
   * Finds the members and the leader, and records the cluster id. Rejects if the endpoints belong to different clusters. With
   * `failFast` it gives up as soon as no endpoint accepts a connection.
   */
  async connect(timeoutMs: number, failFast = false): Promise<void> {
    const deadlineMs = this.#env.clock.monoMs() + timeoutMs;
    const clusterId = await this.#compareIdentities(Math.min(timeoutMs, PD_TRY_TIMEOUT_MS));
    const remembered = this.#remembered;
    if (remembered !== undefined && (clusterId ?? remembered.clusterId) === remembered.clusterId) {
      this.#clusterId = remembered.clusterId;
      this.addMembers(remembered.addresses);
    }
    if (failFast && this.#endpoints.every((endpoint) => this.#refusing.has(endpoint))) {
      throw this.unavailableError('connect') as UnavailableError;
    }
    await this.#retrying('connect', deadlineMs, undefined, async (leftMs) => {
      // Each attempt opens new connections. With a fixed timeout, a client whose handshakes take longer would never connect.
      await this.#findLeader(Math.max(PD_TRY_TIMEOUT_MS, Math.min(timeoutMs - leftMs, leftMs, CONNECT_TRY_MAX_MS)));
    });
  }

  async getRegion(key: Uint8Array, timeoutMs: number, isProbe: boolean = false): Promise<RegionRoute | undefined> {
    const request = { regionKey: key, needBuckets: false };
    return fromWireRoute(await this.#ask(pdMethods.getRegion, request, timeoutMs, { isProbe }));
  }

  /** Returns the region immediately before the one that contains `key`. */
  async getPreviousRegion(key: Uint8Array, timeoutMs: number): Promise<RegionRoute | undefined> {
    return fromWireRoute(await this.#ask(pdMethods.getPrevRegion, { regionKey: key, needBuckets: false }, timeoutMs));
  }

  /** Returns at most `limit` regions in key order, beginning with the one that contains `start`. An empty `end` means no bound. */
  async scanRegions(
    start: Uint8Array,
    end: Uint8Array,
    limit: number,
    timeoutMs: number,
  ): Promise<readonly RegionRoute[]> {
    const request = { startKey: start, endKey: end, limit };
    const { regions } = await this.#ask(pdMethods.scanRegions, request, timeoutMs);
    return regions.map(fromWireRoute).filter((route) => route !== undefined);
  }

  /** Rejects if PD never allocated the id. */
  async getStore(id: StoreId, timeoutMs: number, metadata?: Record<string, string>): Promise<Store> {
    const { store } = await this.#ask(pdMethods.getStore, { storeId: id }, timeoutMs, { metadata });
    if (store === undefined) {
      throw new ServerRefusedError(`PD has no record of store ${id}`);
    }
    return fromWireStore(store);
  }

  async getAllStores(timeoutMs: number): Promise<readonly Store[]> {
    const request = { excludeTombstoneStores: false };
    return (await this.#ask(pdMethods.getAllStores, request, timeoutMs)).stores.map(fromWireStore);
  }

  /**
   * Calls the leader, follows leader changes and retries until the deadline. The call must be safe to repeat unless `once` is set,
   * in which case a request that may have arrived is not sent again.
   * @param request the request, or a function that builds it for each attempt if its content is valid only at the time of sending
   */
  async call<Request, Reply>(
    method: UnaryMethod<Request, Reply>,
    request: Request | (() => Request),
    options: {
      readonly timeoutMs: number;
      readonly signal?: AbortSignal | undefined;
      readonly once?: boolean;
      /** The call uses a connection that carries no large requests or replies. */
      readonly isKeepAlive?: boolean;
      /** The leader may hold the request, so a late response is no sign of a failure. */
      readonly isLongPoll?: boolean;
      /** The search for the leader counts toward the timeout. Background calls omit this, so that a slow search cannot starve them. */
      readonly hasStrictDeadline?: boolean;
      /** The call is not retried. */
      readonly isProbe?: boolean;
      readonly tryTimeoutMs?: number;
      readonly metadata?: Readonly<Record<string, string>> | undefined;
    },
  ): Promise<Reply> {
    const deadlineMs = this.#env.clock.monoMs() + options.timeoutMs;
    // An attempt without the time for a response would turn a clear refusal into an unknown outcome.
    const retryMinMs = options.once === true ? Math.min(ONCE_RETRY_MIN_MS, options.timeoutMs / 10) : 0;
    let refusal: { readonly address: string; readonly cause: RpcError } | undefined;
    const attempt = async (attemptMs: number): Promise<Reply> => {
      const isStrict = options.hasStrictDeadline === true;
      const address =
        this.#leader ??
        (await (isStrict ? this.#findLeaderBefore(deadlineMs, method.path, options.signal) : this.#findLeader()));
      const leftMs = isStrict ? Math.max(1, Math.round(deadlineMs - this.#env.clock.monoMs())) : attemptMs;
      if (refusal !== undefined && leftMs < retryMinMs) {
        this.#failures.set(refusal.address, briefOf(refusal.cause));
        throw refusal.cause;
      }
      try {
        const timeoutMs = Math.min(leftMs, options.tryTimeoutMs ?? PD_TRY_TIMEOUT_MS);
        const current = request instanceof Function ? request() : request;
        const response = this.#unary(address, method, current, {
          timeoutMs,
          isKeepAlive: options.isKeepAlive === true,
          ...(options.signal === undefined ? {} : { signal: options.signal }),
          ...(options.metadata === undefined ? {} : { metadata: options.metadata }),
        });
        const reply = await (options.isLongPoll === true ? response : this.#watched(response));
        this.#noteSuccess(address);
        return reply;
      } catch (cause) {
        if (options.signal?.aborted === true) {
          throw new AbortError(`${method.path} was aborted`, {
            cause: options.signal.reason,
            outcome: options.once === true ? 'unknown' : 'not-applied',
          });
        }
        if (isRoutingFailure(cause)) {
          this.#noteFailure(address, cause, options.isKeepAlive);
          if (cause instanceof RpcError && (!cause.sent || isRefusedByFollower(cause))) {
            refusal = { address, cause };
            throw cause;
          }
          const failure =
            briefOf(cause) + (refusal === undefined ? '' : `; an earlier attempt: ${briefOf(refusal.cause)}`);
          this.#failures.set(address, failure);
          if (options.once === true) {
            throw new UnavailableError(`${method.path} was sent to ${address}, then the call failed: ${failure}`, {
              cause,
              outcome: 'unknown',
              hint: 'the request may have been executed: check before you send it again',
            });
          }
          throw cause;
        }
        throw cause instanceof RpcError ? refusalOf(method.path, cause) : cause;
      }
    };
    return this.#retrying(method.path, deadlineMs, options.signal, attempt, options.isProbe);
  }

  /** Like `call`, for an exchange on a stream. `attempt` gets the leader's channel, has its own deadline and rejects with RpcError. */
  onLeader<R>(method: string, timeoutMs: number, attempt: (channel: Channel) => Promise<R>): Promise<R> {
    return this.#retrying(method, this.#env.clock.monoMs() + timeoutMs, undefined, async () => {
      this.#requireOpen(method);
      const endpoint = this.#leader ?? (await this.#findLeader());
      this.#requireOpen(method);
      try {
        const exchange = (): Promise<R> => attempt(this.#channel(endpoint));
        const result = await this.#watched(
          this.#tracer === undefined ? exchange() : this.#tracer.call({ method, endpoint }, exchange),
        );
        this.#noteSuccess(endpoint);
        return result;
      } catch (cause) {
        if (isRoutingFailure(cause)) {
          this.#noteFailure(endpoint, cause);
          throw cause;
        }
        throw cause instanceof RpcError ? refusalOf(method, cause) : cause;
      }
    });
  }

  #watched<R>(response: Promise<R>): Promise<R> {
    this.#watch.beginCall();
    response.then(
      () => this.#watch.endCall(true),
      () => this.#watch.endCall(false),
    );
    return response;
  }

  /** Asks for the members on behalf of the watch. This is no call of the user, so it is neither traced nor recorded as a failure. */
  async #survey(endpoint: string, awaitsElection: boolean = false): Promise<Members | undefined> {
    const request = { header: this.header() };
    try {
      const channel = this.#channel(endpoint);
      const options = awaitsElection
        ? { timeoutMs: LEADER_WAIT_TIMEOUT_MS, metadata: { [AWAIT_LEADER_METADATA]: 'true' } }
        : { timeoutMs: PD_TRY_TIMEOUT_MS };
      const members = membersOf(await unaryCall(channel, pdMethods.getMembers, request, options));
      return members.clusterId === this.#clusterId ? members : undefined;
    } catch {
      if (endpoint !== this.#leader && !awaitsElection) {
        this.#disconnect(endpoint, false);
      }
      return undefined;
    }
  }

  /** A single member may be outdated, so only a majority changes the leader, and only the leader removes members. */
  #onSurveyed(endpoint: string, members: Members, isAgreed: boolean): void {
    const { leader } = members;
    const before = this.#leader;
    if (leader === undefined) {
      return;
    }
    if (leader === before ? endpoint === leader : isAgreed) {
      this.#acceptMembers(members, leader);
      if (before !== undefined && before !== leader) {
        // This ends the calls that wait for the old leader, and they are retried.
        this.#disconnect(before, true);
      }
    } else {
      this.addMembers(members.addresses);
    }
  }

  #disconnect(address: string, includesKeepAlive: boolean): void {
    for (const channels of includesKeepAlive ? [this.#channels, this.#keepAliveChannels] : [this.#channels]) {
      channels.get(address)?.close();
      channels.delete(address);
    }
  }

  /** A channel that is opened after `close` would never be closed. */
  #requireOpen(what: string): void {
    if (this.#isClosed) {
      throw new ClientClosedError(`${what}: the client is closed`);
    }
  }

  /** Calls a method of pdpb.PD like `call` does, and throws if the response header contains an error. */
  async #ask<Request, Reply extends { readonly header?: { readonly error?: PdError | undefined } | undefined }>(
    method: UnaryMethod<Request, Reply>,
    request: NoInfer<Request>,
    timeoutMs: number,
    options?: { readonly metadata?: Record<string, string> | undefined; readonly isProbe?: boolean },
  ): Promise<Reply> {
    const reply = await this.call(method, { ...request, header: this.header() }, { timeoutMs, ...options });
    const error = reply.header?.error;
    if (error !== undefined && error.type === NOT_BOOTSTRAPPED) {
      throw new UnavailableError('the cluster has no store yet', {
        hint: `start a store, which creates the first region; ${REBUILD_PD_HINT}`,
      });
    }
    if (error !== undefined && error.type !== 0) {
      throw new ServerRefusedError(`${method.path}: ${error.message}`, { details: { type: error.type } });
    }
    return reply;
  }

  close(): void {
    this.#isClosed = true;
    this.#watch.close();
    for (const channel of [...this.#channels.values(), ...this.#keepAliveChannels.values()]) {
      channel.close();
    }
    this.#channels.clear();
    this.#keepAliveChannels.clear();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  header(): PdHeader {
    return { clusterId: String(this.#clusterId), senderId: 0, callerId: this.#name, callerComponent: 'braidkv' };
  }

  /** Asks one endpoint for the list of members. */
  async #members(endpoint: string, timeoutMs: number): Promise<Members> {
    const members = membersOf(
      await this.#unary(endpoint, pdMethods.getMembers, { header: this.header() }, { timeoutMs }),
    );
    if (members.clusterId !== this.#clusterId && !this.#userEndpoints.has(endpoint)) {
      // Another cluster may have taken the address of a former member.
      throw new RpcError(RpcStatus.UNAVAILABLE, `it now belongs to cluster ${members.clusterId}`);
    }
    return members;
  }

  #unary<Request, Reply>(
    address: string,
    method: UnaryMethod<Request, Reply>,
    request: Request,
    options: ChannelCallOptions & { readonly isKeepAlive?: boolean },
  ): Promise<Reply> {
    const call = (): Promise<Reply> => unaryCall(this.#channel(address, options.isKeepAlive), method, request, options);
    return this.#tracer === undefined ? call() : this.#tracer.call({ method: method.path, endpoint: address }, call);
  }

  #channel(address: string, isKeepAlive: boolean = false): Channel {
    const channels = isKeepAlive ? this.#keepAliveChannels : this.#channels;
    return channels.getOrInsertComputed(address, () => this.#env.net.dial(address));
  }

  #noteSuccess(address: string): void {
    this.#failures.delete(address);
    this.#refusing.delete(address);
    this.#tlsFailures.delete(address);
  }

  #noteFailure(address: string, cause: unknown, isKeepAlive: boolean = false): void {
    this.#failures.set(address, briefOf(cause));
    const tlsError = tlsErrorOf(cause);
    if (tlsError === undefined && cause instanceof RpcError && !cause.sent) {
      this.#refusing.add(address);
    } else {
      this.#refusing.delete(address);
    }
    if (tlsError === undefined) {
      this.#tlsFailures.delete(address);
    } else {
      this.#tlsFailures.set(address, tlsError);
    }
    if (this.#leader === address) {
      this.#leader = undefined;
    }
    if (
      cause instanceof RpcError &&
      (cause.status === RpcStatus.UNAVAILABLE || cause.status === RpcStatus.DEADLINE_EXCEEDED) &&
      // A refusal proves that the connection works, and closing it would leave the outcomes of other calls unknown.
      !isRefusedByFollower(cause)
    ) {
      // The next attempt uses a new channel, so that the transport's own reconnect delays do not add to ours.
      this.#disconnect(address, isKeepAlive);
    }
  }

  /** Runs `step` until it succeeds, fails permanently or the deadline passes. */
  async #retrying<R>(
    what: string,
    deadlineMs: number,
    signal: AbortSignal | undefined,
    step: (leftMs: number) => Promise<R>,
    isProbe: boolean = false,
  ): Promise<R> {
    const electionEndMs = this.#env.clock.monoMs() + ELECTION_MS;
    for (let attempt = 0; ; attempt++) {
      const { elected } = this.#watch;
      const leftMs = deadlineMs - this.#env.clock.monoMs();
      try {
        // The first attempt is made even if almost no time is left, so that the error can report its failure.
        const result = await step(Math.max(1, leftMs));
        this.#mismatch = undefined;
        return result;
      } catch (cause) {
        if (cause instanceof ClusterMismatchError) {
          this.#mismatch = cause;
          // Another endpoint may still belong to this cluster.
          this.#leader = undefined;
        }
        if (!isRoutingFailure(cause) || this.#isClosed || signal?.aborted === true) {
          throw cause;
        }
        const mayElect = this.#memberAddresses.length > 1 && this.#env.clock.monoMs() < electionEndMs;
        const capMs = mayElect ? ELECTION_BACKOFF_CAP_MS : STORE_BACKOFF_CAP_MS;
        const delayMs = attempt === 0 ? 0 : backoffMs(this.#env.rng, attempt, capMs);
        if (isProbe || this.#env.clock.monoMs() + delayMs >= deadlineMs) {
          throw (
            this.unavailableError(what) ??
            new DeadlineExceededError(`${what} got no response from PD in time: ${briefOf(cause)}`, {
              cause,
            })
          );
        }
        this.#tracer?.emit({ type: 'retry', what, attempts: attempt + 1, delayMs, reason: briefOf(cause) });
        if (mayElect && !this.#isClosed) {
          this.#watch.awaitElection();
        }
        if (delayMs > 0) {
          const backoff = (ended: AbortSignal) => sleep(this.#env.clock, delayMs, 'client-pd-backoff', ended);
          await withinTime(this.#env.clock, capMs, [signal, elected], backoff).catch(() => signal?.throwIfAborted());
        }
      }
    }
  }

  /** Stops waiting at the deadline or the abort of one call. The discovery continues for the others. */
  async #findLeaderBefore(deadlineMs: number, what: string, signal: AbortSignal | undefined): Promise<string> {
    const { clock } = this.#env;
    const leftMs = Math.max(1, Math.ceil(deadlineMs - clock.monoMs()));
    try {
      return await withinTime(clock, leftMs, [signal], () => this.#findLeader());
    } catch (cause) {
      if (signal?.aborted === true) {
        throw new AbortError(`${what} was aborted`, { cause: signal.reason });
      }
      throw cause instanceof TimeLimitError ? new RpcError(RpcStatus.DEADLINE_EXCEEDED, cause.message) : cause;
    }
  }

  /** Finds the leader. Concurrent callers share one discovery. */
  #findLeader(timeoutMs: number = PD_TRY_TIMEOUT_MS): Promise<string> {
    this.#discovery ??= this.#discover(timeoutMs).finally(() => {
      this.#discovery = undefined;
    });
    return this.#discovery;
  }

  /**
   * Asks all endpoints for the leader simultaneously, and takes the first response that names a member with no recent failure. A
   * member that did fail is accepted if no endpoint names another one soon: it may have recovered, or its followers may not have
   * noticed the failure yet.
   */
  async #discover(timeoutMs: number): Promise<string> {
    let last: unknown = new RpcError(RpcStatus.UNAVAILABLE, 'no PD member reports a leader');
    let doubtful: { readonly members: Members; readonly leader: string } | undefined;
    const endpoints = this.#endpoints;
    const startedMs = this.#env.clock.monoMs();
    const graceMs = DISCOVERY_GRACE_MS + Math.max(0, ...endpoints.map((one) => this.#discoveryMs.get(one) ?? 0));
    const grace = new AbortController();
    const found = await new Promise<{ readonly members: Members; readonly leader: string } | undefined>(
      (resolve, reject) => {
        let open = endpoints.length;
        const settle = (): void => {
          open--;
          if (open === 0) {
            resolve(doubtful);
          }
        };
        const answered = (endpoint: string, members: Members): void => {
          this.#acceptIdentity(endpoint, members.clusterId);
          const { leader } = members;
          if (leader === undefined) {
            this.#failures.set(endpoint, 'knows no leader');
          } else if (this.#failures.has(leader) && leader !== endpoint) {
            doubtful ??= { members, leader };
          } else {
            resolve({ members, leader });
          }
          // Stop waiting for endpoints that do not respond soon after the first one.
          sleep(this.#env.clock, graceMs, 'client-discovery', grace.signal).then(
            () => resolve(doubtful),
            () => undefined,
          );
        };
        for (const endpoint of endpoints) {
          this.#members(endpoint, timeoutMs)
            .then(
              (members) => {
                if (members.leader !== undefined) {
                  this.#noteSuccess(endpoint);
                }
                this.#discoveryMs.set(endpoint, this.#env.clock.monoMs() - startedMs);
                answered(endpoint, members);
              },
              (cause: unknown) => {
                this.#noteFailure(endpoint, cause);
                this.#discoveryMs.delete(endpoint);
                last = cause;
              },
            )
            .then(settle, reject);
        }
      },
    ).finally(() => grace.abort());
    if (found === undefined) {
      const tlsError = lastingTlsError(this.#endpoints.map((endpoint) => this.#tlsFailures.get(endpoint)));
      if (tlsError !== undefined) {
        throw tlsError;
      }
      if (last instanceof RpcError && last.status === RpcStatus.PERMISSION_DENIED) {
        throw refusalOf('connect', last);
      }
      // None of the endpoints is a member that knows the leader. That may change, so the error is retryable whatever they returned.
      throw new RpcError(RpcStatus.UNAVAILABLE, briefOf(last), { cause: last });
    }
    if (this.#refusesOldPd && !found.members.statesVersion) {
      throw new UnsupportedError(
        `PD at ${found.leader} runs a version before 0.15.0, which braid ${VERSION} does not support`,
        { hint: "upgrade the cluster first, and use the SDK and commands of the cluster's version until then" },
      );
    }
    this.#acceptMembers(found.members, found.leader);
    return found.leader;
  }

  #acceptIdentity(endpoint: string, clusterId: bigint): void {
    if (this.#clusterId === 0n) {
      this.#clusterId = clusterId;
    } else if (clusterId !== this.#clusterId) {
      throw new ClusterMismatchError(
        `${endpoint} belongs to cluster ${clusterId}, but this client is connected to cluster ${this.#clusterId}`,
        {
          hint: REPLACED_CLUSTER_HINT,
          details: { endpoint, clusterId: String(clusterId), expected: String(this.#clusterId) },
        },
      );
    }
  }

  #acceptMembers(members: Members, leader: string): void {
    if (leader !== this.#leader) {
      this.#env.log.info({ leader }, 'PD leader found');
      this.#tracer?.emit({ type: 'leader', endpoint: leader });
    }
    const hasChanged = leader !== this.#leader || members.addresses.join() !== this.#memberAddresses.join();
    this.#leader = leader;
    this.#lastLeader = leader;
    this.#memberAddresses = members.addresses;
    const known = [...new Set([...this.#endpoints, ...members.addresses])];
    // A member that has left the cluster stays in the list only if the user named it.
    this.#endpoints = known.filter(
      (address) => address === leader || members.addresses.includes(address) || this.#userEndpoints.has(address),
    );
    for (const address of known.filter((one) => !this.#endpoints.includes(one))) {
      this.#disconnect(address, true);
      this.#noteSuccess(address);
      this.#discoveryMs.delete(address);
    }
    if (hasChanged) {
      this.onChange();
    }
  }

  /** Returns the cluster id of the endpoints, if any responds. Does not wait for endpoints that do not respond soon after the first one. */
  async #compareIdentities(timeoutMs: number): Promise<bigint | undefined> {
    const seen = new Map<bigint, string>();
    const firstAnswer = Promise.withResolvers<void>();
    const asked = Promise.all(
      this.#endpoints.map(async (endpoint) => {
        try {
          const members = await this.#members(endpoint, timeoutMs);
          seen.set(members.clusterId, endpoint);
          this.#noteSuccess(endpoint);
          firstAnswer.resolve();
        } catch (cause) {
          this.#noteFailure(endpoint, cause);
        }
      }),
    );
    const grace = new AbortController();
    await Promise.race([
      asked,
      firstAnswer.promise.then(() => sleep(this.#env.clock, IDENTITY_GRACE_MS, 'client-identity', grace.signal)),
    ]);
    grace.abort();
    if (seen.size > 1) {
      const list = [...seen].map(([id, endpoint]) => `${endpoint} belongs to cluster ${id}`).join(', ');
      throw new ClusterMismatchError(`the PD endpoints belong to different clusters: ${list}`);
    }
    return [...seen.keys()][0];
  }
}

function membersOf(reply: ReplyOf<typeof pdMethods.getMembers>): Members {
  const clusterId = BigInt(reply.header?.clusterId ?? 0);
  if (clusterId === 0n) {
    throw new RpcError(RpcStatus.UNAVAILABLE, 'the endpoint did not report a cluster id');
  }
  const addressOf = (member: { readonly clientUrls: readonly string[] } | undefined): string | undefined =>
    member?.clientUrls[0] === undefined ? undefined : parseEndpoint(member.clientUrls[0]);
  return {
    clusterId,
    leader: addressOf(reply.leader),
    statesVersion: Boolean(reply.leader?.binaryVersion),
    addresses: reply.members.map(addressOf).filter((address) => address !== undefined),
  };
}

/** Whether the failure may not recur at another endpoint, or at the same endpoint a little later. */
function isRoutingFailure(cause: unknown): boolean {
  return (
    cause instanceof RpcError &&
    (cause.status === RpcStatus.UNAVAILABLE ||
      cause.status === RpcStatus.DEADLINE_EXCEEDED ||
      cause.status === RpcStatus.CANCELLED ||
      isRefusedByFollower(cause))
  );
}

/** A member that is not the leader reports this only in the text of its error message. */
const isRefusedByFollower = (cause: unknown): boolean =>
  cause instanceof RpcError && /not leader|no leader|not primary|is not served/.test(cause.message);

function refusalOf(what: string, cause: RpcError): BraidError {
  if (/mismatch cluster id/.test(cause.message)) {
    return new ClusterMismatchError(`${what}: ${cause.message}`, { cause, hint: REPLACED_CLUSTER_HINT });
  }
  return serverRefusal(what, cause.message, { cause, details: { status: cause.status } });
}
