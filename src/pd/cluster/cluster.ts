/**
 * The cluster as the placement service serves it: stores and the region map. Synchronous; durable changes arrive
 * through `apply…` calls after they were written, volatile ones through heartbeats.
 */
import { assert } from '../../base/assert.ts';
import type { RegionId, StoreId } from '../../base/ids.ts';
import { isEmptyRange, rangeCovers } from '../../base/key-range.ts';
import type { DamagedPeer, RegionHeartbeat, StoreHeartbeat } from '../../meta/heartbeat.ts';
import { type Maintenance, maintenanceOf } from '../../meta/maintenance.ts';
import { type Peer, type Region, epochsEqual, findPeer, findPeerOnStore } from '../../meta/region.ts';
import { SMALL_REGION_MAX } from '../../meta/region-size.ts';
import type { PlacementConfig } from '../defaults.ts';
import { NO_SETTINGS, type RunTimeSettings, effectiveSettings } from '../settings.ts';
import { type Fit, type FitView, fitRegion, isMet, mayLeadBy, wantsLeadOn } from '../schedule/placement/fit.ts';
import type { PlacementRule } from '../schedule/placement/rule.ts';
import { RuleSet, type RuleSegment, wantedVoters } from '../schedule/placement/rule-set.ts';
import { type SchedulerRecord, SchedulerSettings } from '../schedule/scheduler-settings.ts';
import type { Refusal } from '../schedule/verdict.ts';
import {
  type RegionInfo,
  learnersOf,
  regionInfoFromHeartbeat,
  unreportedRegion,
  votersOf,
  withAbsorbed,
} from './region-info.ts';
import { type OfferVerdict, RegionTree, type StaleReason } from './region-tree.ts';
import { type StoreInfo, type StoreLiveness, type StoreRecord, isUp, isolationScore } from './store-info.ts';
import { judgedLiveness, judgeStores, type StoreHealth, withComplaint } from './store-health.ts';
import type { BusyPartition } from './busy-partitions.ts';
import { IncomingBytes } from './incoming-bytes.ts';
import { type Effort, Slowness } from './slowness.ts';
import { Peaks } from './peaks.ts';
import { VacatedRanges } from './vacated.ts';

/** A judgment visits every store, so a larger cluster is judged at intervals instead of at each heartbeat. */
const ALWAYS_JUDGED_STORES_MAX = 16;
const JUDGE_INTERVAL_MS = 250;

/** Why a region report was dropped without asking the map. */
export type MalformedReport =
  'no-peers' | 'no-leader' | 'leader-not-a-peer' | 'empty-range' | 'store-removed' | 'zero-id';

export type ReportVerdict =
  | {
      readonly type: 'accepted';
      readonly info: RegionInfo;
      readonly previous: RegionInfo | undefined;
      readonly evicted: readonly RegionInfo[];
      /** The descriptor differs from the one known before and must be written. */
      readonly save: boolean;
    }
  | { readonly type: 'stale'; readonly reason: StaleReason; readonly known: RegionInfo }
  | { readonly type: 'malformed'; readonly reason: MalformedReport };

/** What documents and administrators want left alone. */
export interface RegionClaims {
  /** Why nothing automatic may split, merge or balance a region; undefined if it may. */
  pinnedReason(info: RegionInfo): Refusal | undefined;
  /** Whether a replica on a living store must stay as it is. */
  protects(info: RegionInfo, store: StoreId): boolean;
  /** Whether a Partition asks for a replica on this store that does not vote. */
  wantsLearner(info: RegionInfo, store: StoreId): boolean;
  /** Whether the replica on a store that is being emptied leaves it in the steps of a move, and is not to be replaced. */
  isHandingOver(info: RegionInfo, store: StoreId): boolean;
  /** Why nothing at all may be done with a region but to bring it out of a joint state; undefined if it is not paused. */
  pausedReason(info: RegionInfo): Refusal | undefined;
  /** Why nobody but a document may split or merge a region, naming the document; undefined if none holds it. */
  heldReason(info: RegionInfo): Refusal | undefined;
  /** Why only a document may remove the boundary between two neighbors; undefined if it is not kept. */
  keptReason(a: Region, b: Region): Refusal | undefined;
}

export class Cluster {
  /** Set once by the owner of the documents. */
  claims: RegionClaims = {
    pinnedReason: () => undefined,
    protects: () => false,
    wantsLearner: () => false,
    isHandingOver: () => false,
    pausedReason: () => undefined,
    heldReason: () => undefined,
    keptReason: () => undefined,
  };
  readonly tree: RegionTree = new RegionTree();
  readonly incomingBytes: IncomingBytes = new IncomingBytes();
  readonly slowness: Slowness = new Slowness();
  /** The states of the stores, as of a recent heartbeat. */
  health: ReadonlyMap<StoreId, StoreHealth> = new Map();
  /** The leader refreshes them before each round of the schedulers. */
  busyPartitions: readonly BusyPartition[] = [];
  readonly peaks: Peaks = new Peaks();
  #judgedAtMs = -Infinity;
  /** What administrators have set for checkers and schedulers. */
  readonly schedulers: SchedulerSettings;
  /** Without what is set at run time. */
  #base: PlacementConfig;
  #settings: RunTimeSettings['values'] = NO_SETTINGS.values;
  #config: PlacementConfig;
  #rules: RuleSet;
  readonly #stores = new Map<StoreId, StoreInfo>();
  /** The rules that were in force at each store's last heartbeat. */
  readonly #rulesAtHeartbeat = new WeakMap<StoreHeartbeat, RuleSet>();
  readonly #vacated = new VacatedRanges();
  #bootstrapped = false;
  /** Undefined until asked for, and after stores changed. */
  #bestIsolation: number | undefined;
  #regionMax: typeof SMALL_REGION_MAX | undefined;

  constructor(config: PlacementConfig) {
    this.#base = config;
    this.#config = config;
    this.schedulers = new SchedulerSettings(config);
    this.#rules = new RuleSet([], config.maxReplicas);
  }

  /** The settings in force: those that administrators have changed at run time included. */
  get config(): PlacementConfig {
    return this.#config;
  }

  /** Takes over what administrators have set for checkers and schedulers. */
  setSchedulers(records: Iterable<SchedulerRecord>): void {
    this.schedulers.load(records);
    this.#reconfigure();
  }

  /** The wanted number of voters as administrators last set it. */
  setMaxReplicas(maxReplicas: number): void {
    assert(Number.isSafeInteger(maxReplicas) && maxReplicas >= 1, 'max replicas must be a positive integer');
    this.#base = { ...this.#base, maxReplicas };
    this.#reconfigure();
  }

  /** What this process and the cluster began with, without what is set at run time. */
  get baseConfig(): PlacementConfig {
    return this.#base;
  }

  /** Takes over what administrators have set at run time; answers why it has no effect, if so. */
  setSettings(values: RunTimeSettings['values']): string | undefined {
    this.#settings = values;
    return this.#reconfigure();
  }

  #reconfigure(): string | undefined {
    const { config, problem } = effectiveSettings(this.#base, this.#settings);
    this.schedulers.configure(config);
    if (config.maxReplicas !== this.#config.maxReplicas) {
      this.#rules = new RuleSet(this.#rules.rules, config.maxReplicas);
    }
    this.#config = { ...config, ...this.schedulers.overrides() };
    this.#regionMax = undefined;
    // It depends on the location labels.
    this.#bestIsolation = undefined;
    return problem;
  }

  /** Whether an administrator has set `affinity-size-max`, even if to its default. */
  get isAffinitySizeGiven(): boolean {
    const base = this.#base;
    return (
      ('isAffinitySizeGiven' in base && base.isAffinitySizeGiven === true) || this.#settings.has('affinity-size-max')
    );
  }

  get rules(): RuleSet {
    return this.#rules;
  }

  /** Takes over the placement rules that administrators have set. */
  setRules(rules: readonly PlacementRule[]): void {
    this.#rules = new RuleSet(rules, this.config.maxReplicas);
  }

  /** The rules of a region; of its first key while it lies across a border of rules. */
  rulesOf(info: RegionInfo): RuleSegment {
    return this.#rules.at(info.region.range.start);
  }

  /** How the region's peers meet its rules. */
  fit(info: RegionInfo): Fit {
    return fitRegion(info, this.rulesOf(info), this.fitView());
  }

  fitView(): FitView {
    return { store: (id) => this.#stores.get(id)?.record.store, locationLabels: this.config.locationLabels };
  }

  /** Voters that the rules of the region ask for. */
  wantedVotersOf(info: RegionInfo): number {
    return wantedVoters(this.rulesOf(info));
  }

  /** Exactly the replicas that the rules ask for. */
  isFullyReplicated(info: RegionInfo, rules: RuleSet = this.#rules): boolean {
    const segment = rules.at(info.region.range.start);
    return segment.isDefault
      ? votersOf(info.region).length === this.config.maxReplicas && learnersOf(info.region).length === 0
      : isMet(fitRegion(info, segment, this.fitView()));
  }

  /** Whether the rules let a replica of the region on this store lead. */
  rulesLetLead(info: RegionInfo, id: StoreId): boolean {
    const segment = this.rulesOf(info);
    const store = this.#stores.get(id)?.record.store;
    return segment.isDefault || (store !== undefined && mayLeadBy(segment, store));
  }

  /** Whether balancing may move the lead of the region to this store. */
  rulesWantLeadOn(info: RegionInfo, id: StoreId): boolean {
    const segment = this.rulesOf(info);
    const store = this.#stores.get(id)?.record.store;
    return segment.isDefault || (store !== undefined && wantsLeadOn(segment, store));
  }

  get bootstrapped(): boolean {
    return this.#bootstrapped;
  }

  markBootstrapped(): void {
    this.#bootstrapped = true;
  }

  /** Takes over a durable store record, keeping the volatile part of what is known about the store. */
  applyStoreRecord(record: StoreRecord, nowMs: number): void {
    const known = this.#stores.get(record.store.id);
    this.#bestIsolation = undefined;
    this.#regionMax = undefined;
    this.#stores.set(record.store.id, { ...known, record, stats: known?.stats, seenAtMs: known?.seenAtMs ?? nowMs });
  }

  /** The isolation score of a replica that is as far from one other replica as any two stores are. */
  get bestIsolation(): number {
    this.#bestIsolation ??= this.#farthest();
    return this.#bestIsolation;
  }

  /** The maximum size of a region for which PD plans. A store with a small disk or an older version lowers it, because any region may move there. */
  get regionMax(): typeof SMALL_REGION_MAX {
    if (this.#regionMax === undefined) {
      let { regionMaxSizeBytes: bytes, regionMaxKeys: keys } = this.config;
      for (const { record, stats } of this.#stores.values()) {
        if (stats?.splitSettings !== undefined && record.store.state !== 'tombstone') {
          bytes = Math.min(bytes, Math.max(SMALL_REGION_MAX.bytes, stats.splitSettings.regionMaxSizeBytes));
          keys = Math.min(keys, Math.max(SMALL_REGION_MAX.keys, stats.splitSettings.regionMaxKeys));
        }
      }
      this.#regionMax = { bytes, keys };
    }
    return this.#regionMax;
  }

  #farthest(): number {
    const stores = [...this.#stores.values()].map(({ record }) => record.store);
    const { locationLabels } = this.config;
    return stores.reduce(
      (best, a, i) =>
        stores.slice(i + 1).reduce((far, b) => Math.max(far, isolationScore(a, [b], locationLabels)), best),
      0,
    );
  }

  store(id: StoreId): StoreInfo | undefined {
    return this.#stores.get(id);
  }

  /** All stores in the order of their ids. */
  stores(): StoreInfo[] {
    return [...this.#stores.values()].sort((a, b) => a.record.store.id - b.record.store.id);
  }

  /** The judged state: only a store that is `up` can be relied on to vote. Undefined for an unknown store. */
  liveness(id: StoreId, nowMs: number): StoreLiveness | undefined {
    const info = this.#stores.get(id);
    return info === undefined ? undefined : judgedLiveness(info, this.health.get(id), this.config, nowMs);
  }

  /** Whether the store may be told to do something: up, heard from recently, and reachable. */
  isUsable(id: StoreId, nowMs: number): boolean {
    const info = this.#stores.get(id);
    return info !== undefined && isUp(info) && this.liveness(id, nowMs) === 'up';
  }

  noteComplaint(info: StoreInfo, client: string, nowMs: number): void {
    this.#stores.set(info.record.store.id, withComplaint(info, client, nowMs));
  }

  /** Takes a store's heartbeat. False if the store is unknown. */
  heartbeatStore(stats: StoreHeartbeat, nowMs: number): boolean {
    const known = this.#stores.get(stats.storeId);
    if (known === undefined) {
      return false;
    }
    this.#stores.set(stats.storeId, { ...known, stats, seenAtMs: nowMs });
    this.#regionMax = undefined;
    if (this.#stores.size <= ALWAYS_JUDGED_STORES_MAX || nowMs - this.#judgedAtMs >= JUDGE_INTERVAL_MS) {
      this.#judgedAtMs = nowMs;
      this.health = judgeStores(this.stores(), this.health, this.config, nowMs);
      this.slowness.note(this.#efforts(nowMs), nowMs);
    }
    this.incomingBytes.noteHeartbeat(stats.storeId, (id) => this.tree.get(id));
    this.#rulesAtHeartbeat.set(stats, this.#rules);
    return true;
  }

  #efforts(nowMs: number): Map<StoreId, Effort> {
    const efforts = new Map<StoreId, Effort>();
    for (const [id, { stats }] of this.#stores) {
      const busyPercent = stats?.health?.busyPercent;
      if (busyPercent !== undefined && this.isUsable(id, nowMs)) {
        efforts.set(id, { busyPercent, work: this.tree.workOn(id) });
      }
    }
    return efforts;
  }

  /** Whether the store has sent a heartbeat since the placement rules or the number of replicas last changed. */
  hasReportedSinceRules(id: StoreId): boolean {
    const stats = this.#stores.get(id)?.stats;
    return stats !== undefined && this.#rulesAtHeartbeat.get(stats) === this.#rules;
  }

  /** Takes a leader's report about its region. */
  heartbeatRegion(heartbeat: RegionHeartbeat, nowMs: number): ReportVerdict {
    const malformed = this.#malformed(heartbeat);
    if (malformed !== undefined) {
      return { type: 'malformed', reason: malformed };
    }
    const info = regionInfoFromHeartbeat(
      heartbeat,
      this.#knownOf(heartbeat.region),
      nowMs,
      this.config.splitMergeIntervalMs,
    );
    const verdict = this.tree.offer(info);
    if (verdict.type === 'accepted') {
      this.#vacated.note(info.region.range, [verdict.previous, ...verdict.evicted]);
    }
    return toReport(info, verdict);
  }

  /** Returns what is known of a region, including the regions that it has absorbed since its last report. */
  #knownOf({ id, epoch, range }: Region): RegionInfo | undefined {
    const known = this.tree.get(id);
    if (known === undefined || epoch.version <= known.region.epoch.version) {
      return known;
    }
    return this.tree
      .overlaps(range)
      .filter(({ region }) => region.id !== id && rangeCovers(range, region.range))
      .reduce(withAbsorbed, known);
  }

  /** Where to ask for a key: its region or, while it is in no known one, the region that had it last. */
  routeTo(key: Uint8Array): RegionInfo | undefined {
    return this.tree.find(key) ?? this.#vacated.find(key);
  }

  /**
   * Takes the descriptors that a store named after it applied a split. This closes the hole that the shrunken parent
   * leaves until every child has a leader; nothing older than what is known gets in, and a known leader is kept.
   * The parent is offered first: its children would otherwise evict it together with its leader. The parts are led from
   * the parent's store to begin with, so that is where clients are sent until their leaders have reported.
   */
  learnSplit(regions: readonly Region[]): ReportVerdict[] {
    const known = regions.filter((region) => this.tree.get(region.id) !== undefined);
    const fresh = regions.filter((region) => this.tree.get(region.id) === undefined);
    const leader = [
      ...known.map((region) => this.tree.get(region.id)),
      ...fresh.map(({ range }) => this.#vacated.find(range.start)),
    ].find((info) => info?.leader !== undefined)?.leader;
    // The report says nothing of maintenance; the parts of a split are in the state of the whole.
    const maintenance = known.map(({ id }) => this.tree.get(id)?.region.maintenance).find((one) => one !== undefined);
    return [...known, ...fresh].map((region) => this.#learnRegion(inState(region, maintenance), leader?.storeId));
  }

  #learnRegion(region: Region, leadStore: StoreId | undefined): ReportVerdict {
    if (region.id === 0 || region.peers.length === 0 || isEmptyRange(region.range)) {
      return { type: 'malformed', reason: region.peers.length === 0 ? 'no-peers' : 'empty-range' };
    }
    const known = this.tree.get(region.id);
    if (known === undefined) {
      const expectedLeader = leadStore === undefined ? undefined : findPeerOnStore(region, leadStore);
      const info: RegionInfo = { ...unreportedRegion(region), expectedLeader };
      return toReport(info, this.tree.offer(info));
    }
    if (region.epoch.version <= known.region.epoch.version || region.epoch.confVer < known.region.epoch.confVer) {
      return { type: 'stale', reason: 'own-version', known };
    }
    const leader = known.leader === undefined ? undefined : findPeer(region, known.leader.id);
    const info: RegionInfo = { ...known, region, leader };
    return toReport(info, this.tree.offer(info));
  }

  /** What the peer's own store says is wrong with its data; undefined for nothing. */
  damageOf(region: RegionId, peer: Peer): DamagedPeer | undefined {
    const found = this.store(peer.storeId)?.stats?.damagedPeers;
    return found?.find((damaged) => damaged.regionId === region && damaged.peerId === peer.id);
  }

  /** Takes a descriptor that was persisted by an earlier process. */
  loadRegion(region: Region): OfferVerdict {
    return this.tree.offer(unreportedRegion(region));
  }

  #malformed(heartbeat: RegionHeartbeat): MalformedReport | undefined {
    const { region, leader } = heartbeat;
    if (region.id === 0) {
      return 'zero-id';
    }
    if (region.peers.length === 0) {
      return 'no-peers';
    }
    if (leader.id === 0) {
      return 'no-leader';
    }
    if (findPeer(region, leader.id)?.storeId !== leader.storeId) {
      return 'leader-not-a-peer';
    }
    if (isEmptyRange(region.range)) {
      return 'empty-range';
    }
    return this.#stores.get(leader.storeId)?.record.store.state === 'tombstone' ? 'store-removed' : undefined;
  }
}

const inState = (region: Region, maintenance: Maintenance | undefined): Region =>
  region.maintenance === undefined && maintenance !== undefined
    ? { ...region, maintenance: { ...maintenance, keysAtStart: 0 } }
    : region;

function toReport(info: RegionInfo, verdict: OfferVerdict): ReportVerdict {
  if (verdict.type === 'stale') {
    return verdict;
  }
  const { previous, evicted } = verdict;
  const save =
    previous === undefined ||
    evicted.length > 0 ||
    !epochsEqual(previous.region.epoch, info.region.epoch) ||
    maintenanceOf(previous.region).version !== maintenanceOf(info.region).version ||
    previous.region.peers.length !== info.region.peers.length;
  return { type: 'accepted', info, previous, evicted, save };
}
