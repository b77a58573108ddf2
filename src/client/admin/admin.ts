/**
 * The client for cluster administration (braid.admin.v1), which the command line and the dashboard use. If the cluster refuses a request,
 * the call throws `RefusedError` and nothing has changed. A request that changes something is sent only once. If its response is lost, the
 * error says that the outcome is unknown.
 */
import type { KeyRange } from '../../base/key-range.ts';
import { brandClasses } from '../../base/brand.ts';
import { encodeRawKey, type RawKey } from '../kv/array-key.ts';
import type { Optional } from '../../base/optional.ts';
import type { Clock } from '../../env/clock.ts';
import type { UnaryMethod } from '../../rpc/method.ts';
import { RpcError, RpcStatus } from '../../env/net.ts';
import { unaryCall } from '../../rpc/call.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { dataMethods } from '../../rpc/services/data.ts';
import { processMethods } from '../../rpc/services/process.ts';
import {
  type ClusterStatus,
  type MergeExplanation,
  type OperatorInfo,
  type KeptRange,
  keptRangeFromWire,
  type PauseAnswer,
  type PlacementMember,
  type ProcessSettings,
  type RegionDetails,
  type RegionFilter,
  type RegionList,
  type RegionNeighbourhood,
  type StoreInfo,
  type StoreTarget,
  type SwitchInfo,
  type AuditPage,
  type ClusterEvents,
  type WireSubmission,
  type Finding,
  type StoreSettingsChange,
  auditFromWire,
  eventsFromWire,
  explanationFromWire,
  filterToWire,
  findingFromWire,
  memberFromWire,
  pauseAnswerFromWire,
  processSettingsFromWire,
  operatorFromWire,
  regionDetailsFromWire,
  regionListFromWire,
  statusFromWire,
  storeInfoFromWire,
  switchFromWire,
  targetToWire,
  present,
  checkFromWire,
  type CheckReport,
} from './admin-wire.ts';
import type { CallerUsage } from './callers.ts';
import type { ClientCore } from '../core/client-core.ts';
import { AdminCalls } from './calls.ts';
import { Documents } from './documents.ts';
import { Maintenance } from './maintenance.ts';
import {
  type MergeRangeOptions,
  type MergeRangeResult,
  type MergeRangeTarget,
  RangeMerge,
  rangeOf,
} from './merge-range.ts';
import { rememberRequest, waitForOperator, type WaitOperatorOptions, type OperatorRead } from './operator-wait.ts';
import { RegionData, type RegionDataLimits } from '../kv/region-data.ts';
import { Rules } from './rules.ts';
import { Transactions } from './transactions.ts';
import { Streams } from './streams.ts';
import { Schedulers } from './schedulers.ts';
import { Waits } from './wait.ts';
import { LEADER_PRIORITY_MAX } from '../../meta/leader-priority.ts';
import { ACTOR_CHARS_MAX } from '../core/defaults.ts';
import {
  RefusedError,
  ServerRefusedError,
  InvalidArgumentError,
  UnavailableError,
  tlsErrorOf,
} from '../core/errors.ts';
import { Groups } from '../group/groups.ts';
import {
  type CallOptions,
  parseEndpoint,
  requireKnownOptions,
  requireTimeoutMs,
  CALL_OPTIONS,
} from '../core/options.ts';
import { refuseAmbiguity, refuseStrayFields } from '../core/stray-fields.ts';

export interface OperatorRequestOptions extends CallOptions {
  /** Plans the change without starting it. The returned operator has id 0. */
  readonly dryRun?: boolean | undefined;
  /** The request is refused unless the region (for a merge, the source region) has exactly this epoch. */
  readonly expectEpoch?: { readonly confVer: number; readonly version: number } | undefined;
  /** A note that is stored with the operator. */
  readonly reason?: string | undefined;
}

/** The result of a request to start an operator. Its `warnings` say what a move or merge costs, such as less isolation or another split. */
export type Submission =
  | { readonly type: 'started'; readonly operator: OperatorInfo; readonly warnings?: readonly string[] }
  /** The result of a dry run. */
  | { readonly type: 'planned'; readonly operator: OperatorInfo; readonly warnings?: readonly string[] }
  | { readonly type: 'nothing-to-do' };

export interface ListRegionsOptions<Key = Uint8Array> extends CallOptions {
  /** The list starts with the region that contains this key. */
  readonly start?: Key | undefined;
  /** The exclusive end of the key range to list. */
  readonly end?: Key | undefined;
  readonly storeId?: number | undefined;
  readonly filter?: RegionFilter | undefined;
  /** The maximum total number of regions. Default: no limit. */
  readonly limit?: number | undefined;
}

/** The change is refused with `Conflict` unless its target has this version. This prevents overwriting a concurrent change. */
export interface ExpectVersion {
  readonly expectVersion?: number | undefined;
}

/** A change is refused with `EpochChanged` unless the region has exactly this epoch. */
export interface ExpectEpoch {
  readonly expectEpoch?: { readonly confVer: number; readonly version: number } | undefined;
}

const SETTINGS: readonly (keyof StoreSettingsChange)[] = [
  'leadersEvicted',
  'leaderWeight',
  'regionWeight',
  'limitPerMinute',
  'labels',
  'replaceLabels',
];
const OPERATOR_OPTIONS = ['dryRun', 'expectEpoch', 'reason'] as const;

/** The number of regions requested in one message. */
const REGION_PAGE = 512;
/** The extra time allowed for a long-poll response, beyond the time that PD was asked to wait. */
const HOLD_MARGIN_MS = 2000;

/** braid.admin.v1.SplitPolicy */
const SPLIT_USE_KEYS = 0;
const SPLIT_APPROXIMATE = 1;

/** Returns a copy, because the request may be encoded after the call has returned. */
const expectedEpoch = ({ expectEpoch }: ExpectEpoch): ExpectEpoch['expectEpoch'] => expectEpoch && { ...expectEpoch };

const requireTarget = (call: string, target: object, fields: readonly string[]): void =>
  refuseStrayFields(`the target of ${call}`, target, { fields, misplaced: [...CALL_OPTIONS, ...OPERATOR_OPTIONS] });

type WhichOperator = { $case: 'id'; value: number } | { $case: 'regionId'; value: number };

const whichOperator = (which: number | { readonly regionId: number }): WhichOperator =>
  typeof which === 'number' ? { $case: 'id', value: which } : { $case: 'regionId', value: which.regionId };

function directFailure(endpoint: string, subject: string, cause: unknown): unknown {
  if (!(cause instanceof RpcError)) {
    return cause;
  }
  return (
    tlsErrorOf(cause) ??
    (cause.status === RpcStatus.UNAVAILABLE || cause.status === RpcStatus.DEADLINE_EXCEEDED
      ? new UnavailableError(`${endpoint} is unreachable: ${cause.message}`, {
          cause,
          hint: 'check that this server is running',
        })
      : new ServerRefusedError(`${endpoint} did not report its ${subject}: ${cause.message}`, { cause }))
  );
}

/** The maximum length of the reason for a change, in characters. */
export const REASON_CHARS_MAX = 512;

export class AdminClient implements AsyncDisposable {
  readonly #core: ClientCore;
  readonly #ownsCore: boolean;
  readonly #calls: AdminCalls;
  /** Partition and Assignment documents. */
  readonly documents: Documents;
  /** Placement rules. */
  readonly rules: Rules;
  /** Consumer groups of streams. */
  readonly groups: Groups;
  /** Streams: key ranges whose changes are retained even while no consumer is connected. */
  readonly streams: Streams;
  /** Checkers and schedulers. */
  readonly schedulers: Schedulers;
  /** Maintenance states of regions and stores. */
  readonly maintenance: Maintenance;
  /** Waits until a pause, a resumption, a drain or a reload has taken effect. */
  readonly wait: Waits;
  /** The locks, waits and safe points of transactions. */
  readonly transactions: Transactions;

  /** If `owns` is true, `close` also closes the connection. */
  constructor(
    core: ClientCore,
    options: { readonly owns: boolean; readonly actor?: string | undefined; readonly reason?: string | undefined },
  ) {
    this.#core = core;
    this.#ownsCore = options.owns;
    const calls = new AdminCalls(core, options.actor ?? core.options.name, options.reason ?? '');
    this.#calls = calls;
    this.documents = new Documents(calls);
    this.rules = new Rules(calls);
    this.groups = new Groups(calls, () => this.streams.source());
    this.streams = new Streams(calls);
    this.schedulers = new Schedulers(calls);
    this.maintenance = new Maintenance(calls);
    this.wait = new Waits(core, this);
    this.transactions = new Transactions(calls);
  }

  /**
   * Returns a client whose changes are recorded with this reason, both in the event list and in the changed documents. It shares this
   * client's connection and does not close it.
   * @throws InvalidArgumentError if the reason is longer than {@link REASON_CHARS_MAX} characters
   */
  withReason(reason: string): AdminClient {
    if (reason.length > REASON_CHARS_MAX) {
      throw new InvalidArgumentError(
        `the reason has ${reason.length} characters, but the limit is ${REASON_CHARS_MAX}`,
        {
          hint: 'give a shorter reason',
        },
      );
    }
    return new AdminClient(this.#core, { owns: false, actor: this.#calls.actor, reason });
  }

  /**
   * Returns a client whose changes are attributed to `actor` in the event list, the audit log and the changed documents. It shares this
   * client's connection and does not close it.
   * @throws InvalidArgumentError if the name is empty or longer than {@link ACTOR_CHARS_MAX} characters
   */
  withActor(actor: string): AdminClient {
    if (actor === '' || actor.length > ACTOR_CHARS_MAX) {
      throw new InvalidArgumentError(`an actor name of ${actor.length} characters is invalid`, {
        hint: `give 1 to ${ACTOR_CHARS_MAX} characters`,
      });
    }
    return new AdminClient(this.#core, { owns: false, actor, reason: this.#calls.reason });
  }

  /**
   * Returns an interface for tools that copy data. It reads and writes complete entries, including expiry and revision. It shares this
   * client's connection and, by default, its timeout.
   */
  regionData(limits: Optional<RegionDataLimits> = {}): RegionData {
    return new RegionData(this.#core, { ...limits, timeoutMs: limits.timeoutMs ?? this.#core.options.timeoutMs });
  }

  /** @internal The clock of the connection, which is virtual in the simulator. */
  get clock(): Clock {
    return this.#core.env.clock;
  }

  /** @internal An archive takes marks and timestamps itself. */
  get core(): ClientCore {
    return this.#core;
  }

  /** The `host:port` of the PD leader, if the client knows it. */
  get leader(): string | undefined {
    return this.#core.pd.leader;
  }

  get clusterId(): bigint {
    return this.#core.pd.clusterId;
  }

  async status(options?: CallOptions): Promise<ClusterStatus> {
    return statusFromWire(await this.#calls.read(adminMethods.getStatus, {}, options));
  }

  /** @internal Returns PD's findings for a subcommand of `braid ctl check`. */
  async check(
    request: { readonly check: string; readonly staleAfterMs: number; readonly certificateNoticeMs: number },
    options?: CallOptions,
  ): Promise<CheckReport> {
    return checkFromWire(await this.#calls.read(adminMethods.getStatus, request, options));
  }

  /** Returns the PD members as the PD leader sees them. */
  async placementMembers(options?: CallOptions): Promise<readonly PlacementMember[]> {
    return (await this.placementMembership(options)).members;
  }

  /** Returns the PD members and the membership version, which increases with every membership change. */
  async placementMembership(
    options?: CallOptions,
  ): Promise<{ readonly members: readonly PlacementMember[]; readonly version: number }> {
    const { members, version } = await this.#calls.read(adminMethods.listMembers, {}, options);
    return { members: members.map(memberFromWire), version };
  }

  /**
   * Returns the effective settings of the store or PD member at `address`. The request goes directly to that process.
   * @param address `host:port` or a URL
   * @throws UnavailableError, TlsError, or ServerRefusedError if the server is not a braid process
   */
  async settings(address: string, options: CallOptions = {}): Promise<ProcessSettings> {
    return processSettingsFromWire(
      await this.#askDirectly(address, processMethods.getSettings, {}, 'settings', options),
    );
  }

  /**
   * Returns the callers that use a store, busiest first. The request goes directly to the store.
   * @throws UnavailableError, TlsError, or RefusedError `StoreRemoved`
   */
  async callers(storeId: number, options: CallOptions = {}): Promise<readonly CallerUsage[]> {
    const { address, state } = await this.store(storeId, options);
    if (state === 'removed') {
      throw new RefusedError('StoreRemoved', `store ${storeId} was removed`, { hint: 'choose another store' });
    }
    return (await this.#askDirectly(address, processMethods.getCallers, {}, 'callers', options)).callers;
  }

  /**
   * Returns those of `regions` whose replica on the store has not yet applied the region's latest split, merge or state change. The
   * request goes directly to the store.
   * @throws UnavailableError, TlsError
   */
  async behindOn(
    { id: storeId, address }: Pick<StoreInfo, 'id' | 'address'>,
    regions: readonly RegionDetails[],
    options: CallOptions = {},
  ): Promise<readonly RegionDetails[]> {
    if (regions.length === 0) {
      return [];
    }
    const request = { storeId, regionIds: regions.map(({ id }) => id) };
    const { versions } = await this.#askDirectly(address, dataMethods.versions, request, 'regions', options);
    return regions.filter(({ epoch }, i) => (versions[i] ?? 0) < epoch.version);
  }

  async #askDirectly<Request, Reply>(
    address: string,
    method: UnaryMethod<Request, Reply>,
    request: Request,
    subject: string,
    options: CallOptions,
  ): Promise<Reply> {
    requireKnownOptions(method.path, options, CALL_OPTIONS);
    this.#core.requireOpen(method.path, options.signal);
    const timeoutMs = requireTimeoutMs(options.timeoutMs, 'timeoutMs') ?? this.#core.options.timeoutMs;
    const endpoint = parseEndpoint(address);
    const channel = this.#core.env.net.dial(endpoint);
    const limits = { timeoutMs, ...(options.signal === undefined ? {} : { signal: options.signal }) };
    const ask = (): Promise<Reply> => unaryCall(channel, method, request, limits);
    const { tracer } = this.#core;
    try {
      const what = { method: method.path, endpoint };
      return await (tracer === undefined ? ask() : tracer.call(what, ask));
    } catch (cause) {
      throw directFailure(endpoint, subject, cause);
    } finally {
      channel.close();
    }
  }

  /**
   * Removes a member from PD permanently.
   * @param member the member's name or id
   * @param options `expectVersion` is the expected membership version
   * @throws RefusedError, for example `WouldLoseQuorum` or `MemberIsLeader`
   */
  async removePlacementMember(
    member: string,
    options: CallOptions & ExpectVersion & { readonly dryRun?: boolean | undefined } = {},
  ): Promise<PlacementMember> {
    const request = { member, dryRun: options.dryRun ?? false, expectVersion: options.expectVersion };
    const reply = await this.#calls.change(adminMethods.removeMember, request, options, ['dryRun', 'expectVersion']);
    return memberFromWire(present(reply.member, 'member'));
  }

  /**
   * Transfers PD leadership to another member. Resolves when the transfer has started.
   * @param member the name or id of the new leader; if it is omitted, PD chooses one
   * @param options `expectVersion` is the expected membership version
   */
  async transferPlacementLeader(member?: string, options: CallOptions & ExpectVersion = {}): Promise<PlacementMember> {
    const request = { member: member ?? '', expectVersion: options.expectVersion };
    const reply = await this.#calls.change(adminMethods.transferMemberLeader, request, options, ['expectVersion']);
    return memberFromWire(present(reply.member, 'member'));
  }

  /**
   * Sets the leader priority of a PD member. Leadership moves to the healthy member with the highest priority.
   * @param member the name or id of the member
   * @param priority from 0, the default, to 100
   * @param options `expectVersion` is the expected membership version
   */
  async setPlacementLeaderPriority(
    member: string,
    priority: number,
    options: CallOptions & ExpectVersion = {},
  ): Promise<PlacementMember> {
    if (!Number.isInteger(priority) || priority < 0 || priority > LEADER_PRIORITY_MAX) {
      throw new InvalidArgumentError(`priority must be an integer from 0 to ${LEADER_PRIORITY_MAX}`);
    }
    const request = { member, priority, expectVersion: options.expectVersion };
    const reply = await this.#calls.change(adminMethods.setMemberPriority, request, options, ['expectVersion']);
    return memberFromWire(present(reply.member, 'member'));
  }

  async stores(
    options: CallOptions & { readonly includeRemoved?: boolean | undefined } = {},
  ): Promise<readonly StoreInfo[]> {
    const request = { includeRemoved: options.includeRemoved ?? false };
    return (await this.#calls.read(adminMethods.listStores, request, options, ['includeRemoved'])).stores.map(
      storeInfoFromWire,
    );
  }

  async store(id: number, options?: CallOptions): Promise<StoreInfo> {
    const reply = await this.#calls.read(adminMethods.getStore, { storeId: id }, options);
    return storeInfoFromWire(present(reply.store, 'store'));
  }

  /**
   * Drains a store (`removing`), cancels its drain (`up`), or removes a store that is down and empty. See `wait.storeRemoved`.
   * @throws RefusedError, for example `StoreNotDown` if `physicallyDestroyed` is given for a running store
   */
  async setStoreState(
    id: number,
    target: StoreTarget,
    options: CallOptions &
      ExpectVersion & {
        readonly physicallyDestroyed?: boolean | undefined;
        readonly dryRun?: boolean | undefined;
      } = {},
  ): Promise<StoreInfo> {
    const request = {
      storeId: id,
      target: targetToWire(target),
      physicallyDestroyed: options.physicallyDestroyed ?? false,
      dryRun: options.dryRun ?? false,
      expectVersion: options.expectVersion,
    };
    const reply = await this.#calls.change(adminMethods.setStoreState, request, options, [
      'physicallyDestroyed',
      'dryRun',
      'expectVersion',
    ]);
    return storeInfoFromWire(present(reply.store, 'store'));
  }

  /** Changes a store's labels, weights, limit and leader eviction. The settings survive restarts. */
  async setStoreSettings(
    id: number,
    change: StoreSettingsChange,
    options: CallOptions & ExpectVersion = {},
  ): Promise<StoreInfo> {
    requireKnownOptions('setStoreSettings', change, SETTINGS);
    const request = {
      storeId: id,
      leadersEvicted: change.leadersEvicted,
      leaderWeight: change.leaderWeight,
      regionWeight: change.regionWeight,
      limitPerMinute: typeof change.limitPerMinute === 'number' ? change.limitPerMinute : undefined,
      clearLimit: change.limitPerMinute === null,
      labels: Object.entries(change.labels ?? {}).map(([key, value]) => ({ key, value })),
      replaceLabels: change.replaceLabels ?? false,
      expectVersion: options.expectVersion,
    };
    const reply = await this.#calls.change(adminMethods.setStoreSettings, request, options, ['expectVersion']);
    return storeInfoFromWire(present(reply.store, 'store'));
  }

  /** Explains what PD is or is not doing about a region, a store, a checker or a scheduler, and why. It changes nothing. */
  async explain(
    what: { readonly regionId: number } | { readonly storeId: number } | { readonly scheduler: string },
    options: CallOptions = {},
  ): Promise<readonly Finding[]> {
    const which =
      'regionId' in what
        ? ({ $case: 'regionId', value: what.regionId } as const)
        : 'storeId' in what
          ? ({ $case: 'storeId', value: what.storeId } as const)
          : ({ $case: 'scheduler', value: what.scheduler } as const);
    const reply = await this.#calls.read(adminMethods.explain, { which }, options);
    return reply.findings.map(findingFromWire);
  }

  /** Moves a region's replicas and its leader to the least used stores. With `within`, only the regions of that range count as use. */
  scatterRegion(
    regionId: number,
    options: OperatorRequestOptions & { readonly within?: KeyRange | undefined } = {},
  ): Promise<Submission> {
    const { start, end } = options.within ?? {};
    return this.#submit(adminMethods.scatterRegion, { regionId, start, end }, options, ['within']);
  }

  /** Returns regions in key order, and the gaps between them. */
  async regions(options: ListRegionsOptions<RawKey> = {}): Promise<RegionList> {
    requireKnownOptions('regions', options, [...CALL_OPTIONS, 'start', 'end', 'storeId', 'filter', 'limit']);
    const regions: RegionDetails[] = [];
    const holes: RegionList['holes'][number][] = [];
    const limit = options.limit ?? Infinity;
    let start = encodeRawKey(options.start ?? '');
    for (let isStep = false; ; isStep = true) {
      const reply = await this.#calls.call(
        adminMethods.listRegions,
        {
          limit: Math.min(REGION_PAGE, limit - regions.length),
          start,
          end: encodeRawKey(options.end ?? ''),
          storeId: options.storeId ?? 0,
          filter: filterToWire(options.filter ?? 'all'),
        },
        options,
        { known: ['start', 'end', 'storeId', 'filter', 'limit'], isStep },
      );
      const page = regionListFromWire(reply);
      regions.push(...page.regions);
      holes.push(...page.holes);
      if (!reply.more || regions.length >= limit) {
        return { regions, holes, more: reply.more };
      }
      start = new Uint8Array(reply.nextStart);
    }
  }

  /** Returns one region and its neighbours. The region is selected by its id or by a key that it contains. */
  async region(which: number | { readonly key: RawKey }, options?: CallOptions): Promise<RegionNeighbourhood> {
    const selected =
      typeof which === 'number'
        ? { $case: 'id' as const, value: which }
        : { $case: 'key' as const, value: encodeRawKey(which.key) };
    const reply = await this.#calls.read(adminMethods.getRegion, { which: selected }, options);
    return {
      region: regionDetailsFromWire(present(reply.region, 'region')),
      previous: reply.previous && regionDetailsFromWire(reply.previous),
      next: reply.next && regionDetailsFromWire(reply.next),
    };
  }

  /** Moves a region's replica from one store to another. */
  async moveRegion(
    regionId: number,
    move: { readonly fromStore: number; readonly toStore: number },
    options: OperatorRequestOptions = {},
  ): Promise<Submission> {
    requireTarget('moveRegion', move, ['fromStore', 'toStore']);
    return this.#submit(
      adminMethods.moveRegion,
      { regionId, fromStore: move.fromStore, toStore: move.toStore },
      options,
    );
  }

  /**
   * Moves the next replica of a region to a given store, or to a store that uses a given storage engine. After that move has finished,
   * call this method again until the result is `nothing-to-do`.
   */
  async migrateRegion(
    regionId: number,
    to: { readonly toStore: number; readonly fromStore?: number | undefined } | { readonly toEngine: string },
    options: OperatorRequestOptions = {},
  ): Promise<Submission> {
    requireTarget('migrateRegion', to, ['fromStore', 'toStore', 'toEngine']);
    refuseAmbiguity('migrateRegion', to, ['toStore', 'toEngine']);
    refuseAmbiguity('migrateRegion', to, ['fromStore', 'toEngine']);
    const request = {
      regionId,
      to:
        'toEngine' in to
          ? { $case: 'engine' as const, value: to.toEngine }
          : { $case: 'store' as const, value: to.toStore },
      fromStore: 'toStore' in to ? (to.fromStore ?? 0) : 0,
    };
    return this.#submit(adminMethods.migrateRegion, request, options);
  }

  /**
   * Merges the source region into the adjacent target region, which keeps its id. PD waits up to three seconds for brief obstacles, such
   * as the election after a split, before it refuses.
   */
  async mergeRegions(
    merge: { readonly source: number; readonly target: number },
    options: OperatorRequestOptions = {},
  ): Promise<Submission> {
    requireTarget('mergeRegions', merge, ['source', 'target']);
    return this.#submit(
      adminMethods.mergeRegion,
      { sourceId: merge.source, targetId: merge.target },
      // PD waits for brief obstacles for a part of the attempt's time, so the one attempt gets all of the call's time.
      { ...options, timeoutMs: options.timeoutMs ?? this.#core.options.timeoutMs },
    );
  }

  /**
   * Reduces a key range to the fewest regions that its size and rules allow, and copies as little as possible. Pinned and paused
   * regions and Partitions stay. There is no default timeout. After an interruption, the same call continues.
   * @throws OperatorFailedError if no merge has succeeded for a minute, or if an administrator cancels one
   */
  async mergeRange(target: MergeRangeTarget, options: MergeRangeOptions = {}): Promise<MergeRangeResult> {
    const admin = this.withReason(options.reason ?? this.#calls.reason);
    return new RangeMerge(admin, admin.#calls, target).run(options);
  }

  /** Splits a region at the given keys, or in the middle if no keys are given. */
  async splitRegion(
    regionId: number,
    keys: readonly RawKey[] = [],
    options: OperatorRequestOptions & {
      /** Splits the region even if it is paused for maintenance. */
      readonly force?: boolean | undefined;
    } = {},
  ): Promise<Submission> {
    if (!Array.isArray(keys)) {
      throw new InvalidArgumentError('splitRegion takes a list of keys', {
        hint: "for example splitRegion(id, ['m'])",
      });
    }
    return this.#submit(
      adminMethods.splitRegion,
      {
        regionId,
        policy: keys.length > 0 ? SPLIT_USE_KEYS : SPLIT_APPROXIMATE,
        keys: Array.from(keys, encodeRawKey),
        force: options.force ?? false,
      },
      options,
      ['force'],
    );
  }

  transferLeader(regionId: number, toStore: number, options: OperatorRequestOptions = {}): Promise<Submission> {
    return this.#submit(adminMethods.transferLeader, { regionId, toStore }, options);
  }

  addPeer(
    regionId: number,
    storeId: number,
    options: OperatorRequestOptions & { readonly learner?: boolean | undefined } = {},
  ): Promise<Submission> {
    const request = { regionId, storeId, learner: options.learner ?? false };
    return this.#submit(adminMethods.addPeer, request, options, ['learner']);
  }

  removePeer(regionId: number, storeId: number, options: OperatorRequestOptions = {}): Promise<Submission> {
    return this.#submit(adminMethods.removePeer, { regionId, storeId }, options);
  }

  /** Returns the running operators. */
  async operators(
    options: CallOptions & { readonly kind?: string | undefined; readonly includeWaiting?: boolean | undefined } = {},
  ): Promise<readonly OperatorInfo[]> {
    const request = { kind: options.kind ?? '', includeWaiting: options.includeWaiting ?? true };
    const reply = await this.#calls.read(adminMethods.listOperators, request, options, ['kind', 'includeWaiting']);
    return reply.operators.map(operatorFromWire);
  }

  /** Returns one operator that is running or has finished recently. For a merge, `merge` says where each store is. */
  operator(
    which: number | { readonly regionId: number },
    options: CallOptions & {
      /** With `false`, PD does not ask the stores of a merge for their progress, and the result has no `merge`. */
      readonly askStores?: boolean | undefined;
    } = {},
  ): Promise<OperatorInfo> {
    const { askStores = true, ...limits } = options;
    return this.#operator(which, { waitMs: 0, asksStores: askStores }, limits);
  }

  /** Returns finished operators, newest first. */
  async finishedOperators(
    options: CallOptions & {
      readonly limit?: number | undefined;
      readonly regionId?: number | undefined;
      readonly sinceUnixMs?: number | undefined;
    } = {},
  ): Promise<readonly OperatorInfo[]> {
    const request = {
      limit: options.limit ?? 0,
      regionId: options.regionId ?? 0,
      sinceUnixMs: options.sinceUnixMs ?? 0,
    };
    const reply = await this.#calls.read(adminMethods.finishedOperators, request, options, [
      'limit',
      'regionId',
      'sinceUnixMs',
    ]);
    return reply.operators.map(operatorFromWire);
  }

  /**
   * Cancels an operator and returns it. If its `outcome` is `pending`, the stores have a command that PD cannot recall, and
   * `waitOperator` tells what becomes of it.
   */
  async cancelOperator(which: number | { readonly regionId: number }, options?: CallOptions): Promise<OperatorInfo> {
    const reply = await this.#calls.change(adminMethods.cancelOperator, { which: whichOperator(which) }, options);
    return operatorFromWire(present(reply.operator, 'operator'));
  }

  /**
   * Waits until an operator has finished and returns it. Throws `OperatorFailedError` if the operator did not succeed, and
   * `DeadlineExceededError` if it is still running at the deadline. Ending the wait early never stops the operator. If PD's
   * leader changes, the wait resumes an operator that was started through this connection.
   */
  waitOperator(id: number, options: WaitOperatorOptions = {}): Promise<OperatorInfo> {
    return waitForOperator(this.#core, (how, limits) => this.#operator(id, how, limits), options);
  }

  /** Returns the outcome of every check that a merge must pass. It changes nothing. */
  async explainMerge(
    merge: { readonly source: number; readonly target: number },
    options: CallOptions & { readonly automatic?: boolean | undefined } = {},
  ): Promise<MergeExplanation> {
    const request = { sourceId: merge.source, targetId: merge.target, automatic: options.automatic ?? false };
    return explanationFromWire(await this.#calls.read(adminMethods.explainMerge, request, options, ['automatic']));
  }

  /** Returns the checkers and schedulers that can be switched off. */
  async switches(options?: CallOptions): Promise<readonly SwitchInfo[]> {
    return (await this.#calls.read(adminMethods.listSwitches, {}, options)).switches.map(switchFromWire);
  }

  /**
   * Switches a checker or scheduler on or off.
   * @param options `offMs` is how long it stays off; by default, it stays off until it is switched on
   */
  async setSwitch(
    name: string,
    enabled: boolean,
    options: CallOptions & ExpectVersion & { readonly offMs?: number | undefined } = {},
  ): Promise<SwitchInfo> {
    const request = { name, enabled, offMs: options.offMs ?? 0, expectVersion: options.expectVersion };
    const reply = await this.#calls.change(adminMethods.setSwitch, request, options, ['offMs', 'expectVersion']);
    return switchFromWire(present(reply.switch, 'switch'));
  }

  /**
   * Pins or unpins a region. A pinned region is not split or merged automatically.
   * @returns whether the call changed anything
   */
  async pinRegion(regionId: number, pinned: boolean, options: CallOptions & ExpectEpoch = {}): Promise<boolean> {
    const request = { regionId, pinned, expectEpoch: expectedEpoch(options) };
    return (await this.#calls.change(adminMethods.pinRegion, request, options, ['expectEpoch'])).changed;
  }

  /**
   * Stops all PD operations on a region, including those that administrators request. The region continues to serve its data. The pause
   * applies to the region's key range and survives restarts.
   */
  async pauseRegion(
    regionId: number,
    options: CallOptions &
      ExpectEpoch & { readonly reason?: string | undefined; readonly forMs?: number | undefined } = {},
  ): Promise<PauseAnswer> {
    const request = {
      regionId,
      reason: options.reason ?? '',
      forMs: options.forMs ?? 0,
      expectEpoch: expectedEpoch(options),
    };
    const known = ['reason', 'forMs', 'expectEpoch'];
    return pauseAnswerFromWire(await this.#calls.change(adminMethods.pauseRegion, request, options, known));
  }

  /** Removes all of the region's keys from any pause that covers them. */
  async resumeRegion(regionId: number, options: CallOptions & ExpectEpoch = {}): Promise<PauseAnswer> {
    const request = { regionId, expectEpoch: expectedEpoch(options) };
    return pauseAnswerFromWire(await this.#calls.change(adminMethods.resumeRegion, request, options, ['expectEpoch']));
  }

  /**
   * Keeps the region boundaries inside a key range and at its ends for `forMs`, at most 366 days. Only a Partition merges across them.
   * Splits, repairs and balancing continue. A call with the same name replaces the range and its end time.
   */
  async keepRange(
    name: string,
    target: MergeRangeTarget,
    options: CallOptions & { readonly forMs: number; readonly reason?: string | undefined },
  ): Promise<KeptRange> {
    if (!Number.isSafeInteger(options?.forMs) || options.forMs < 1) {
      throw new InvalidArgumentError('keepRange needs forMs, a positive whole number');
    }
    const calls = this.withReason(options.reason ?? this.#calls.reason).#calls;
    const request = { name, ...rangeOf('keepRange', target), forMs: options.forMs };
    const { kept } = await calls.change(adminMethods.keepRange, request, options, ['forMs', 'reason']);
    return keptRangeFromWire(present(kept, 'kept range'));
  }

  /** Returns the ranges that are kept now. The one that ends last comes first. */
  async keptRanges(options?: CallOptions): Promise<readonly KeptRange[]> {
    const { ranges } = await this.#calls.read(adminMethods.listKeptRanges, {}, options);
    return ranges.map(keptRangeFromWire);
  }

  /** Ends a kept range early, and returns whether one of this name was kept. Ranges that overlap it stay. */
  async releaseRange(name: string, options?: CallOptions): Promise<boolean> {
    return (await this.#calls.change(adminMethods.releaseRange, { name }, options)).changed;
  }

  /**
   * Returns cluster events, oldest first. `afterTerm` is the PD leader term that `afterSequence` belongs to, as returned by an earlier
   * call. Sequence numbers restart under a new leader, so every event counts as new if the term differs.
   */
  async events(
    options: CallOptions & {
      readonly afterSequence?: number | undefined;
      readonly afterTerm?: number | undefined;
      readonly limit?: number | undefined;
    } = {},
  ): Promise<ClusterEvents> {
    const request = {
      afterSequence: options.afterSequence ?? 0,
      afterTerm: options.afterTerm ?? 0,
      limit: options.limit ?? 0,
    };
    const known = ['afterSequence', 'afterTerm', 'limit'];
    return eventsFromWire(await this.#calls.read(adminMethods.listEvents, request, options, known));
  }

  /** Records in the audit log that a restore begins. */
  async auditRestore(
    description: string,
    options?: CallOptions & { readonly isArchive?: boolean | undefined },
  ): Promise<void> {
    const request = { description, isArchive: options?.isArchive === true };
    await this.#calls.read(adminMethods.auditRestore, request, options, ['isArchive']);
  }

  /**
   * Returns the audit log, oldest first: what administrators changed and what was removed. The log is stored with PD's state, so it
   * survives restarts and leader changes. One response holds at most 1000 entries. To get more, pass the sequence number of the last entry
   * as `afterSequence`.
   */
  async audit(
    options: CallOptions & { readonly afterSequence?: number | undefined; readonly limit?: number | undefined } = {},
  ): Promise<AuditPage> {
    const request = { afterSequence: options.afterSequence ?? 0, limit: options.limit ?? 0 };
    return auditFromWire(await this.#calls.read(adminMethods.listAudit, request, options, ['afterSequence', 'limit']));
  }

  /** Waits up to `drainMs` (default 0) for running calls. A client made by `Braid.admin` leaves the connection open. */
  close(options: { readonly drainMs?: number | undefined } = {}): Promise<void> {
    requireKnownOptions('close', options, ['drainMs']);
    return this.#ownsCore ? this.#core.close(options.drainMs ?? 0) : Promise.resolve();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #operator(
    which: number | { readonly regionId: number },
    { waitMs, asksStores }: OperatorRead,
    options: CallOptions,
  ): Promise<OperatorInfo> {
    const request = { which: whichOperator(which), waitMs, ...(asksStores && { asksStores }) };
    const reply = await this.#calls.call(adminMethods.getOperator, request, options, {
      tryTimeoutMs: waitMs + Math.min(HOLD_MARGIN_MS, options.timeoutMs ?? Infinity),
    });
    return operatorFromWire(present(reply.operator, 'operator'));
  }

  async #submit<Request>(
    method: UnaryMethod<Request, WireSubmission>,
    subject: NoInfer<Request>,
    options: OperatorRequestOptions,
    more: readonly string[] = [],
  ): Promise<Submission> {
    const how = { dryRun: options.dryRun ?? false, expectEpoch: expectedEpoch(options), reason: options.reason ?? '' };
    const request = { ...subject, options: how };
    const reply = await this.#calls.change(method, request, options, [...OPERATOR_OPTIONS, ...more]);
    if (reply.nothingToDo) {
      return { type: 'nothing-to-do' };
    }
    const operator = operatorFromWire(present(reply.operator, 'operator'));
    if (options.dryRun !== true) {
      // The operator's own steps change the epoch. PD starts an id only once, so this request may be retried.
      const again = { ...subject, options: { ...how, expectEpoch: undefined, resumes: operator.id } };
      rememberRequest(this.#core, operator.id, (limits) => this.#calls.read(method, again, limits));
    }
    return {
      type: options.dryRun === true ? 'planned' : 'started',
      operator,
      ...(reply.warnings && { warnings: reply.warnings.texts }),
    };
  }
}

brandClasses({ AdminClient });
