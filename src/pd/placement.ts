/**
 * The placement logic as a whole: reports in, commands and changed records out. Synchronous and deterministic; owns the
 * region map, the operators and the checkers. It never touches disk or network: the owner takes the effects after each
 * call and carries them out.
 */
import type { RegionId, StoreId } from '../base/ids.ts';
import type { KeyRange } from '../base/key-range.ts';
import { compareBytes, keyAfter } from '../base/bytes.ts';
import type { Clock } from '../env/clock.ts';
import type { Rng } from '../env/rng.ts';
import type { RegionHeartbeat, StoreHeartbeat } from '../meta/heartbeat.ts';
import { type Region, type RegionEpoch, epochsEqual, formatEpoch } from '../meta/region.ts';
import { Cluster, type ReportVerdict } from './cluster/cluster.ts';
import { checkPauseDuration, checkPauseReason, type RegionPause } from './cluster/pauses.ts';
import {
  type EventInput,
  EventList,
  type EventType,
  auditOf,
  drainedEvent,
  eventsOfReport,
  maintenanceEvent,
} from './cluster/events.ts';
import type { RegionInfo } from './cluster/region-info.ts';
import { isFenced, type StoreRecord } from './cluster/store-info.ts';
import { IMPAIRED_CODES } from './cluster/store-health.ts';
import type { PlacementConfig } from './defaults.ts';
import { type Check, firstRefusal, mergeChecks } from './schedule/checker/merge-checks.ts';
import { mergeCheckerChecks } from './schedule/checker/merge-choice.ts';
import { proposeMerge } from './documents/assigner.ts';
import { proposeEvacuation } from './documents/evacuation.ts';
import { ClusterRedirects } from './documents/redirects.ts';
import { Reconciler } from './documents/reconciler.ts';
import type { ResourceChange } from './documents/resource-store.ts';
import { Resources } from './documents/resources.ts';
import { Coordinator, type SplitCause } from './schedule/coordinator.ts';
import {
  type ExplainContext,
  type Finding,
  explainRegion,
  explainScheduler,
  explainStore,
} from './schedule/explain.ts';
import { relocationWarnings } from './schedule/filter/relocation.ts';
import type { WantedRole } from './schedule/operator/builder.ts';
import { OperatorController, type OutgoingCommand } from './schedule/operator/controller.ts';
import { type Made, type MaintenanceWish, type Maker, OperatorFactory } from './schedule/operator/create.ts';
import { type MigrationGoal, planMigration } from './schedule/operator/migrate.ts';
import type { Operator } from './schedule/operator/operator.ts';
import { refusedByPause } from './schedule/operator/store-guard.ts';
import type { OperatorGroup } from './schedule/operator/waiting-queue.ts';
import { type Goal, goalOf } from './schedule/outcome/goal.ts';
import type { InheritedOperator } from './schedule/outcome/earlier-requests.ts';
import { Outcomes } from './schedule/outcome/outcomes.ts';
import type { PlacementRule } from './schedule/placement/rule.ts';
import { planScatter } from './schedule/scatter.ts';
import { notAdded } from './schedule/scheduler-plan.ts';
import { type RulePlan, type RulePlanView, planDeleteRule, planSetRule } from './schedule/placement/rule-plan.ts';
import { type SwitchName, Switches, isSwitchName } from './schedule/switches.ts';
import {
  type Refusal,
  type Result,
  ok,
  refuse,
  refused,
  regionNotFound,
  storeNotFound,
  unknownSwitch,
} from './schedule/verdict.ts';
import { AUDIT_TEXT_CHARS_MAX, type AuditEntry, type AuditInput } from './state/audit-log.ts';
import { StorePlanner, storeRemoved } from './stores/store-planner.ts';
import { OperatorTally } from './schedule/operator/tally.ts';
import { DrainedRegions } from './schedule/drained-regions.ts';
import { refusedInError, refusedSplit } from './schedule/maintenance-rules.ts';
import { DRAINED } from '../meta/maintenance.ts';
import { ReturningRegions } from './schedule/returning-regions.ts';
import { Affinities } from './affinity/affinities.ts';
import { affinityFindings } from './affinity/explain.ts';

export interface PlacementOptions {
  readonly config: PlacementConfig;
  readonly clock: Pick<Clock, 'monoMs' | 'wallMs'>;
  readonly rng: Rng;
  /** A fresh cluster-wide id; undefined when none is reserved at the moment. */
  readonly takeId: () => number | undefined;
  /** Called once for every operator that ended. */
  readonly onOperatorEnd?: (operator: Operator) => void;
  /** Called for every report of a region that was accepted. */
  readonly onRegionReport?: (region: RegionId) => void;
}

/** What the owner has to do after a call, in no particular order. */
export interface PlacementEffects {
  readonly commands: readonly OutgoingCommand[];
  /** Descriptors to write; losing them in a crash is harmless. */
  readonly saves: readonly Region[];
  readonly deletes: readonly RegionId[];
  /** Pending events to be kept in the audit log: `events.settle` follows. */
  readonly audits: readonly PendingAudit[];
}

export interface PendingAudit {
  /** Of the event. */
  readonly sequence: number;
  readonly audit: AuditInput;
}

/** Common part of all requests of administrators. */
export interface RequestOptions {
  /** Only plan. */
  readonly dryRun?: boolean;
  /** Refuse unless the region has exactly this epoch. */
  readonly expectEpoch?: RegionEpoch;
  readonly note?: string;
  /** Who asks; what a person asks for is kept in the audit log. */
  readonly actor?: string;
  readonly certificate?: string | undefined;
  /** The request continues this operator, under the same id. */
  readonly resumes?: InheritedOperator | undefined;
}

/** Undefined operator: the wish is fulfilled already. */
export interface Submitted {
  readonly operator: Operator | undefined;
  readonly warnings?: readonly string[];
}

export class Placement {
  readonly cluster: Cluster;
  readonly controller: OperatorController;
  readonly coordinator: Coordinator;
  readonly switches: Switches;
  readonly events: EventList;
  readonly tally: OperatorTally = new OperatorTally();
  readonly returning: ReturningRegions = new ReturningRegions();
  readonly affinities: Affinities;
  readonly resources: Resources;
  readonly redirects: ClusterRedirects;
  readonly outcomes: Outcomes;
  readonly stores: StorePlanner;
  /** The operators whose goal is in the audit log. */
  readonly #audited = new WeakSet<Operator>();
  readonly #reconciler: Reconciler;
  readonly #drained: DrainedRegions = new DrainedRegions();
  readonly #factory: OperatorFactory;
  readonly #hooks: Pick<PlacementOptions, 'onRegionReport' | 'onOperatorEnd' | 'takeId'>;
  readonly #clock: PlacementOptions['clock'];
  #saves: Region[] = [];
  #deletes: RegionId[] = [];
  #audits: PendingAudit[] = [];

  constructor(options: PlacementOptions) {
    this.#hooks = options;
    const { clock } = options;
    this.#clock = clock;
    this.switches = new Switches(clock);
    this.cluster = new Cluster(options.config);
    this.events = new EventList(options.config.eventHistoryMax);
    this.outcomes = new Outcomes(this.cluster, () => ({ monoMs: clock.monoMs(), wallMs: clock.wallMs() }));
    this.controller = new OperatorController({
      cluster: this.cluster,
      clock,
      rng: options.rng.fork('waiting-queue'),
      guard: (operator, info) => refusedByPause(this.cluster, operator) ?? this.resources.guard(operator, info),
      onEnd: (operator) => {
        this.#onOperatorEnd(operator);
        options.onOperatorEnd?.(operator);
      },
      onRefused: (operator) => this.#onRefused(operator),
    });
    this.resources = new Resources({
      cluster: this.cluster,
      controller: this.controller,
      clock,
      rng: options.rng.fork('documents'),
    });
    this.cluster.claims = this.resources;
    const nowMs = (): number => clock.monoMs();
    this.#factory = new OperatorFactory({
      cluster: this.cluster,
      controller: this.controller,
      nowMs,
      takeId: options.takeId,
    });
    this.redirects = new ClusterRedirects({
      cluster: this.cluster,
      nowMs,
      isKept: (region) => this.#isInAssignment(region),
      proxiedOn: (store) => this.resources.proxiedOn(store),
    });
    this.#reconciler = new Reconciler({
      resources: this.resources,
      controller: this.controller,
      factory: this.#factory,
      clock,
      redirects: this.redirects,
    });
    this.coordinator = new Coordinator({
      cluster: this.cluster,
      controller: this.controller,
      factory: this.#factory,
      switches: this.switches,
      nowMs,
      rng: options.rng.fork('schedulers'),
    });
    this.affinities = new Affinities({
      cluster: this.cluster,
      controller: this.controller,
      coordinator: this.coordinator,
      factory: this.#factory,
      nowMs,
      wallMs: () => clock.wallMs(),
      event: (event) => this.event(event),
    });
    this.stores = new StorePlanner({
      cluster: this.cluster,
      clock,
      coordinator: this.coordinator,
      controller: this.controller,
    });
  }

  // ----------------------------------------------------------------------------------------------- messages in

  /** Takes over what an earlier process wrote. Descriptors that a newer one displaces are deleted. */
  load(stores: readonly StoreRecord[], regions: readonly Region[], bootstrapped: boolean): void {
    for (const record of stores) {
      this.cluster.applyStoreRecord(record, this.#clock.monoMs());
    }
    for (const region of regions) {
      const verdict = this.cluster.loadRegion(region);
      if (verdict.type === 'stale') {
        this.#deletes.push(region.id);
      } else {
        this.#deletes.push(...verdict.evicted.map((info) => info.region.id));
      }
    }
    if (bootstrapped) {
      this.cluster.markBootstrapped();
    }
  }

  /** The bootstrap is durable. */
  bootstrapped(store: StoreRecord, region: Region): void {
    this.cluster.applyStoreRecord(store, this.#clock.monoMs());
    this.cluster.loadRegion(region);
    this.cluster.markBootstrapped();
    this.event({
      type: 'bootstrap',
      message: `store ${store.store.id} bootstrapped the cluster`,
      storeId: store.store.id,
    });
  }

  /** A leader reports. Accepting a report and all that follows from it is one synchronous act. */
  onRegionHeartbeat(heartbeat: RegionHeartbeat): ReportVerdict {
    const verdict = this.cluster.heartbeatRegion(heartbeat, this.#clock.monoMs());
    if (verdict.type === 'accepted') {
      this.#accept(verdict);
      this.affinities.note(heartbeat, verdict.info);
      this.controller.onRegion(verdict.info, heartbeat.refusal !== undefined);
      if (heartbeat.refusal !== undefined) {
        this.controller.onRefusal(verdict.info, heartbeat.refusal);
      }
      if (heartbeat.mergeTarget !== undefined && !this.controller.runningOn(heartbeat.region.id)?.isMergeSource) {
        this.outcomes.adopt(verdict.info, heartbeat.mergeTarget, this.#hooks.takeId);
      }
    }
    return verdict;
  }

  /** A store names the parts of a split it applied. */
  onSplitReport(regions: readonly Region[]): void {
    for (const verdict of this.cluster.learnSplit(regions)) {
      if (verdict.type === 'accepted') {
        this.#accept(verdict);
      }
    }
  }

  /** Refused when the store is unknown or was removed. */
  onStoreHeartbeat(heartbeat: StoreHeartbeat): Refusal | undefined {
    const known = this.cluster.store(heartbeat.storeId);
    if (known === undefined) {
      return storeNotFound(heartbeat.storeId);
    }
    if (known.record.store.state === 'tombstone') {
      return storeRemoved(heartbeat.storeId);
    }
    if (isFenced(known) && heartbeat.startTimeSeconds === known.stats?.startTimeSeconds) {
      // The last word of that process has overtaken this report.
      return undefined;
    }
    const before = known.stats?.damagedPeers ?? [];
    const { storeId, storageError } = heartbeat;
    if ((storageError === undefined) !== (known.stats?.storageError === undefined) && heartbeat.isClosed !== true) {
      const message = `store ${storeId} ${storageError === undefined ? 'can use its disk again' : 'cannot use its disk'}`;
      this.event({ type: 'store-state', message, storeId, reason: storageError?.reason ?? '' });
    }
    const judged = this.cluster.health;
    this.cluster.heartbeatStore(heartbeat, this.#clock.monoMs());
    for (const [id, { state, code, evidence }] of this.cluster.health) {
      const old = judged.get(id);
      if (state !== old?.state && (IMPAIRED_CODES.has(code) || IMPAIRED_CODES.has(old?.code))) {
        this.event({ type: 'store-state', storeId: id, message: `store ${id} ${evidence}` });
      }
    }
    for (const { regionId, peerId, index } of heartbeat.damagedPeers ?? []) {
      if (!before.some((damaged) => damaged.regionId === regionId && damaged.peerId === peerId)) {
        this.event({
          type: 'replica-damaged',
          message: `peer ${peerId} of region ${regionId} differs from the others at log index ${index} and does not serve requests`,
          regionId,
          storeId: heartbeat.storeId,
        });
      }
    }
    return undefined;
  }

  #accept(verdict: Extract<ReportVerdict, { type: 'accepted' }>): void {
    this.#hooks.onRegionReport?.(verdict.info.region.id);
    if (verdict.save) {
      this.#saves.push(verdict.info.region);
    }
    this.#deletes.push(...verdict.evicted.map((info) => info.region.id));
    for (const event of eventsOfReport(verdict.info, verdict.previous, verdict.evicted)) {
      this.tally.noteEvent(event);
      const cause =
        event.type === 'split' ? this.coordinator.splitCause(event.regionId ?? verdict.info.region.id) : undefined;
      this.event(cause === undefined ? event : { ...event, reason: SPLIT_CAUSES[cause] });
    }
    const isTold = this.controller.runningOn(verdict.info.region.id)?.maker === MAINTENANCE_MAKER;
    const changed =
      maintenanceEvent(verdict.info, verdict.previous, isTold) ?? drainedEvent(verdict.info, verdict.previous);
    this.#drained.note(verdict.info);
    if (changed !== undefined) {
      this.auditedEvent(changed);
    }
    if (verdict.save) {
      this.#updateOutcomes();
    }
  }

  #updateOutcomes(): void {
    const { succeeded, ended } = this.outcomes.update();
    for (const operator of succeeded) {
      this.#reportEnd(operator, 'had been stopped too late, and ended with success');
    }
    for (const operator of ended) {
      this.#hooks.onOperatorEnd?.(operator);
    }
  }

  /** Sends again, times out, starts waiting operators. Call it every `pushIntervalMs`. */
  tickOperators(): void {
    this.controller.tick();
    this.#updateOutcomes();
  }

  /** Looks for regions to repair. Call it every `patrolIntervalMs`. */
  tickPatrol(): void {
    this.coordinator.patrolRound();
  }

  /** Balances. Call it every `schedulerIntervalMs`. */
  tickSchedulers(): void {
    this.#drained.offer(this.cluster, ({ region }, target) => {
      const options = { actor: region.maintenance?.by ?? '', note: DRAINED };
      return this.mergeRegions(region.id, target.region.id, options).type !== 'refused';
    });
    this.coordinator.schedulerRound();
  }

  /**
   * Looks at documents that are not as they should be. What is to be written comes back; nothing else of them happens
   * before it is. Call it every `reconcileIntervalMs`.
   */
  reconcile(): ResourceChange | undefined {
    return this.cluster.bootstrapped && !this.#reconciler.isIdle ? this.#reconciler.round() : undefined;
  }

  /** An Assignment that the service makes by itself, to be applied like one of a user. Call it every `schedulerIntervalMs`. */
  proposeAssignment(): unknown {
    const { store } = this.resources;
    if (store.version === 0) {
      return undefined;
    }
    const isRepairing =
      this.switches.isOn('replica-checker') && this.coordinator.idleReason('replica-checker') === undefined;
    const evacuation = isRepairing ? proposeEvacuation(this.resources.evacuationView()) : undefined;
    if (evacuation !== undefined) {
      return evacuation;
    }
    if (!this.switches.isOn('assigner') || this.coordinator.idleReason('assigner') !== undefined) {
      return undefined;
    }
    return proposeMerge(store, this.coordinator.mergeContext(), this.resources.facts());
  }

  /** Everything to be carried out since the last call. */
  takeEffects(): PlacementEffects {
    const effects = {
      commands: this.controller.takeOutbox(),
      saves: this.#saves,
      deletes: this.#deletes,
      audits: this.#audits,
    };
    this.#saves = [];
    this.#deletes = [];
    this.#audits = [];
    return effects;
  }

  /** @param audit its number in the audit log, if it is kept there */
  event(event: EventInput, audit?: number): void {
    this.events.add(event, this.#clock.wallMs(), audit);
  }

  /** Lists the event of an entry that is already in the audit log. */
  listAudited({ wallMs, type, message, actor, reason, certificate, sequence }: AuditEntry): void {
    this.events.add({ type: type as EventType, message, actor, reason, certificate }, wallMs, sequence);
  }

  /** An event that is to be kept in the audit log, although what it tells of changes nothing that is durable. */
  auditedEvent(event: EventInput, goal?: Goal): void {
    const wallMs = this.#clock.wallMs();
    const text = goal && JSON.stringify(goal);
    const audit = {
      ...auditOf(event, wallMs),
      ...(text !== undefined && text.length <= AUDIT_TEXT_CHARS_MAX && { goal: text }),
    };
    this.#audits.push({ sequence: this.events.add(event, wallMs, 'pending'), audit });
  }

  /** An Assignment that is under way says itself when the redirects of its regions end. */
  #isInAssignment(region: RegionId): boolean {
    return this.resources.store
      .activeAssignments()
      .some(({ status }) => status.merge?.regions.includes(region) === true);
  }

  #onRefused({ id, brief, lastRefusal, maker }: Operator): void {
    if (lastRefusal !== undefined) {
      const { code, message, regionId, storeId } = lastRefusal;
      this.event({
        type: 'step-refused',
        message: `store ${storeId} refused a step of operator ${id} (${brief}): ${code}: ${message}`,
        regionId,
        storeId,
        operatorId: id,
        actor: maker,
      });
    }
  }

  #onOperatorEnd(operator: Operator): void {
    this.outcomes.follow(operator);
    this.returning.note(this.cluster, operator, this.#clock.monoMs());
    this.tally.add(operator, this.cluster.config);
    const end = operator.reason === undefined ? operator.status : `${operator.status}: ${operator.reason.text}`;
    this.#reportEnd(operator, `ended with ${end}`);
  }

  /** The audit log keeps the end for later leaders, because the regions may no longer show it by then. A cancel has its own entry. */
  #reportEnd(operator: Operator, text: string): void {
    const event: EventInput = {
      type: 'operator-ended',
      ...(operator.status === 'success' && { subtype: 'success' }),
      message: `operator ${operator.id} (${operator.brief}) ${text}`,
      regionId: operator.regionId,
      operatorId: operator.id,
      actor: operator.maker,
    };
    if (operator.reason?.code !== 'AdminStop' && this.#audited.has(operator)) {
      this.auditedEvent(event);
    } else {
      this.event(event);
    }
  }

  // ---------------------------------------------------------------------------------------------------- rules

  /** What a changed or new placement rule means. */
  planSetRule(version: number, rule: PlacementRule, expectVersion: number | undefined): Result<RulePlan> {
    return planSetRule(this.ruleView(version), rule, expectVersion);
  }

  planDeleteRule(version: number, group: string, id: string, expectVersion: number | undefined): Result<RulePlan> {
    return planDeleteRule(this.ruleView(version), group, id, expectVersion);
  }

  /** What changes of rules are planned on; `version` is the largest one given to a rule so far. */
  ruleView(version: number): RulePlanView {
    return {
      cluster: this.cluster,
      version,
      partitionAround: (key) =>
        this.resources.store
          .servingIn({ start: key, end: keyAfter(key) })
          .find(({ spec }) => compareBytes(spec.range.start, key) < 0)?.meta.name,
    };
  }

  // ------------------------------------------------------------------------------------ requests of administrators

  moveRegion(id: RegionId, from: StoreId, to: StoreId, options: RequestOptions = {}): Result<Submitted> {
    return this.#request(id, options, (info) => this.#factory.move(info, from, to, admin('move-region', options)));
  }

  /** Starts the next move of a migration, unless any of its remaining moves is impossible. */
  migrateRegion(id: RegionId, goal: MigrationGoal, options: RequestOptions = {}): Result<Submitted> {
    return this.#request(id, options, (info) => {
      const moves = planMigration(this.cluster, info, goal, this.#clock.monoMs());
      if (moves.type === 'refused') {
        return moves;
      }
      const pinned = moves.value.map(({ from }) => this.resources.migrationRefusal(info, from)).find(Boolean);
      if (pinned !== undefined) {
        return refused(pinned);
      }
      const [next] = moves.value;
      return next === undefined
        ? ok(undefined)
        : this.#factory.move(info, next.from, next.to, admin('migrate-region', options));
    });
  }

  addPeer(id: RegionId, store: StoreId, role: WantedRole, options: RequestOptions = {}): Result<Submitted> {
    return this.#request(id, options, (info) => this.#factory.addPeer(info, store, role, admin('add-peer', options)));
  }

  removePeer(id: RegionId, store: StoreId, options: RequestOptions = {}): Result<Submitted> {
    return this.#request(id, options, (info) => this.#factory.removePeer(info, store, admin('remove-peer', options)));
  }

  transferLeader(id: RegionId, to: StoreId, options: RequestOptions = {}): Result<Submitted> {
    return this.#request(id, options, (info) =>
      this.#factory.transferLeader(info, to, admin('transfer-leader', options)),
    );
  }

  /** No keys: in the middle, as the store estimates it. */
  splitRegion(
    id: RegionId,
    keys: readonly Uint8Array[],
    options: RequestOptions & { readonly force?: boolean } = {},
  ): Result<Submitted> {
    return this.#request(id, options, (info) => {
      const paused = options.force === true ? undefined : refusedSplit(info);
      return paused === undefined ? this.#factory.split(info, keys, admin('split-region', options)) : refused(paused);
    });
  }

  mergeRegions(source: RegionId, target: RegionId, options: RequestOptions = {}): Result<Submitted> {
    const refusal = firstRefusal(this.explainMerge(source, target, false));
    if (refusal !== undefined) {
      return refused(refusal);
    }
    const targetInfo = this.cluster.tree.get(target);
    if (targetInfo === undefined) {
      return refused(regionNotFound(target));
    }
    return this.#request(source, options, (info) =>
      this.#factory.merge(info, targetInfo, admin('merge-region', options)),
    );
  }

  /** Moves a region to the stores of the anchor, for the merge of a range. */
  alignRegion(id: RegionId, anchor: RegionInfo, options: RequestOptions): Result<Submitted> {
    return this.#request(id, options, (info) => this.#factory.align(info, anchor, admin('merge-region', options)));
  }

  /**
   * Changes what clients may do with a region. That is no matter of who moves, splits and merges it, so it is also done
   * to regions that the service leaves alone otherwise.
   */
  maintain(id: RegionId, wish: MaintenanceWish, options: RequestOptions = {}): Result<Submitted> {
    const info = this.cluster.tree.get(id);
    if (info === undefined) {
      return refused(regionNotFound(id));
    }
    if (info.merging) {
      return refused(mergeInProgress(id));
    }
    const claimed =
      refusedInError(info, this.cluster) ??
      this.resources.maintenanceClaim(info, wish) ??
      (wish.afterDrain === 'merge' ? this.resources.heldReason(info) : undefined);
    if (claimed !== undefined) {
      return refused(claimed);
    }
    const made = this.#factory.maintain(info, wish, admin('maintenance', options));
    if (made.type === 'refused') {
      return made;
    }
    return made.value === undefined ? ok({ operator: undefined }) : this.#submit(made.value, options);
  }

  /** Returns why a store may not split a region at these keys on its own initiative. */
  reviewSplit(info: RegionInfo, keys: readonly Uint8Array[], cause: 'size' | 'load'): Refusal | undefined {
    const obstacle = cause === 'load' ? this.coordinator.loadSplitObstacle(info) : undefined;
    return obstacle ?? this.affinities.reviewSplit(info, keys);
  }

  /** All checks of a merge with their outcome. */
  explainMerge(source: RegionId, target: RegionId, automatic: boolean): readonly Check[] {
    const context = this.coordinator.mergeContext();
    return automatic ? mergeCheckerChecks(context, source, target) : mergeChecks(context, source, target, false);
  }

  explainRegion(id: RegionId): Finding[] | undefined {
    const info = this.cluster.tree.get(id);
    const context = this.#explainContext();
    return info && explainRegion(context, info, affinityFindings(this.affinities, this.cluster, info, context.nowMs));
  }

  explainStore(id: StoreId): Finding[] | undefined {
    return this.cluster.store(id) === undefined
      ? undefined
      : explainStore(this.#explainContext(), id, this.stores.removalBlockers(id));
  }

  /** Undefined for an unknown name. */
  explainScheduler(name: string): Finding[] | undefined {
    return explainScheduler(this.#explainContext(), name);
  }

  #explainContext(): ExplainContext {
    return {
      cluster: this.cluster,
      controller: this.controller,
      coordinator: this.coordinator,
      factory: this.#factory,
      switches: this.switches,
      nowMs: this.#clock.monoMs(),
      mergeRefusal: (source, target) => {
        const plan = this.mergeRegions(source, target, { dryRun: true });
        return plan.type === 'refused' ? plan.refusal : undefined;
      },
    };
  }

  /** Moves a region's replicas to the least used stores that separate them as well, and its leader to the one that leads least. */
  scatterRegion(id: RegionId, group: string, options: RequestOptions = {}, within?: KeyRange): Result<Submitted> {
    return this.#request(id, { note: group, ...options }, (info) => {
      const { roles, leader, purpose } = planScatter(this.cluster, this.controller, info, this.#clock.monoMs(), within);
      const note = options.note ?? group;
      const maker: Maker = { name: 'scatter-region', kind: 'region', priority: 'high', purpose, note, leader };
      return this.#factory.reshape(info, roles, `scatter region ${id}`, maker);
    });
  }

  /**
   * Stops a running or waiting operator and, for a merge, its partner.
   * @param reason given, if only as an empty text, when a person asks: that is kept in the audit log
   */
  cancelOperator(operator: Operator, actor: string, reason?: string, certificate?: string): Refusal | undefined {
    if (!operator.hasEnded && this.outcomes.openMerges().includes(operator)) {
      const message = `operator ${operator.id} only watches a merge that the stores have begun`;
      return refuse('MergeInProgress', message, 'wait until the stores commit it or roll it back');
    }
    if (reason !== undefined && !operator.hasEnded) {
      this.auditedEvent({
        type: 'operator-canceled',
        message: `operator ${operator.id} (${operator.brief}) was told to stop`,
        regionId: operator.regionId,
        operatorId: operator.id,
        actor,
        reason,
        certificate,
      });
    }
    const canceled = this.controller.cancel(operator, {
      code: 'AdminStop',
      text: `stopped by ${actor}`,
      hint: operator.isCancelable
        ? ''
        : 'the merge was already sent to the stores: they will commit it or roll it back automatically',
    });
    return canceled
      ? undefined
      : refuse('OperatorNotFound', `operator ${operator.id} has already ended`, 'show the operator to see its result', {
          operator_id: operator.id,
        });
  }

  /**
   * The pause to write for a region.
   * @param forMs how long; 0 = until it is resumed
   */
  planPause(
    id: RegionId,
    reason: string,
    forMs: number,
    actor: string,
    expectEpoch?: RegionEpoch,
  ): Result<RegionPause> {
    const found = this.findRegion(id, expectEpoch);
    if (found.type === 'refused') {
      return found;
    }
    const refusal = checkPauseReason(reason) ?? checkPauseDuration(forMs);
    if (refusal !== undefined) {
      return refused(refusal);
    }
    const sinceWallMs = Math.max(0, Math.floor(this.#clock.wallMs()));
    const untilWallMs = forMs === 0 ? undefined : sinceWallMs + forMs;
    return ok({ range: found.value.region.range, regionId: id, reason, actor, sinceWallMs, untilWallMs });
  }

  /**
   * A pause is durable: what runs on the regions of its range is stopped, except merges that the stores finish by
   * themselves. Answers the operators that were stopped and those that go on.
   */
  onPaused({ range, actor }: RegionPause): { readonly stopped: Operator[]; readonly going: Operator[] } {
    const out: { readonly stopped: Operator[]; readonly going: Operator[] } = { stopped: [], going: [] };
    for (const { region } of this.cluster.tree.scan(range, Number.POSITIVE_INFINITY)) {
      const running = this.controller.runningOn(region.id);
      if (running === undefined || running.maker === 'joint-state-checker') {
        continue;
      }
      if (running.isCancelable) {
        const text = `region ${region.id} was paused by ${actor}`;
        this.controller.cancel(running, {
          code: 'AdminStop',
          text,
          hint: `resume it with "ctl region resume ${region.id}"`,
        });
        out.stopped.push(running);
      } else {
        out.going.push(running);
      }
    }
    return out;
  }

  /** Checks a switch name from outside. A scheduler that takes no part is switched neither on nor off. */
  switchName(name: string): Result<SwitchName> {
    if (!isSwitchName(name)) {
      return refused(unknownSwitch(name));
    }
    const absent = notAdded(this.cluster, name);
    return absent === undefined ? ok(name) : refused(absent);
  }

  /** Why a change that was made for another epoch of the region is not carried out. */
  epochRefusal({ region }: RegionInfo, expected: RegionEpoch | undefined): Refusal | undefined {
    return expected === undefined || epochsEqual(expected, region.epoch)
      ? undefined
      : refuse(
          'EpochChanged',
          `region ${region.id} has epoch ${formatEpoch(region.epoch)}, not ${formatEpoch(expected)}`,
          'check the region and retry',
          { region_id: region.id, epoch: formatEpoch(region.epoch), expected_epoch: formatEpoch(expected) },
        );
  }

  /** Returns a region, unless it is unknown or has another epoch than the expected one. */
  findRegion(id: RegionId, expected: RegionEpoch | undefined): Result<RegionInfo> {
    const info = this.cluster.tree.get(id);
    if (info === undefined) {
      return refused(regionNotFound(id));
    }
    const changed = this.epochRefusal(info, expected);
    return changed === undefined ? ok(info) : refused(changed);
  }

  #request(id: RegionId, options: RequestOptions, make: (info: RegionInfo) => Result<Made>): Result<Submitted> {
    const found = this.findRegion(id, options.expectEpoch);
    if (found.type === 'refused') {
      return found;
    }
    const info = found.value;
    if (info.merging) {
      return refused(mergeInProgress(id));
    }
    const obstacle = this.resources.pausedReason(info) ?? refusedInError(info, this.cluster);
    if (obstacle !== undefined) {
      return refused(obstacle);
    }
    const { resumes } = options;
    // The original request no longer fits a region whose replicas have partly moved.
    const made =
      resumes?.goal.type === 'peers'
        ? this.#factory.changeRoles(info, resumes.goal.changes, resumes.brief, admin('move-region', options))
        : make(info);
    if (made.type === 'refused') {
      return made;
    }
    if (made.value === undefined) {
      return ok({ operator: undefined });
    }
    // Once the operator runs, its own bytes count as in flight.
    const { roles } = made.value[0];
    const warnings = roles === undefined ? [] : relocationWarnings(this.cluster, [[info, roles]], this.#clock.monoMs());
    const result = this.#submit(made.value, options);
    return result.type === 'ok' && warnings.length > 0 ? ok({ ...result.value, warnings }) : result;
  }

  #submit(group: OperatorGroup, options: RequestOptions): Result<Submitted> {
    const [operator] = group;
    if (options.dryRun === true) {
      const problem = this.controller.refusalOf(group);
      return problem === undefined ? ok({ operator }) : refused(problem);
    }
    const refusal = (options.resumes && this.#cleanupRefusal(group)) ?? this.controller.submit(group);
    if (refusal !== undefined) {
      return refused(refusal);
    }
    this.outcomes.forget(operator.id);
    this.coordinator.noteMove(operator);
    const event: EventInput = {
      type: 'operator-started',
      message: `operator ${operator.id}: ${operator.brief}`,
      regionId: operator.regionId,
      operatorId: operator.id,
      actor: options.actor ?? operator.maker,
      reason: options.note ?? '',
      certificate: options.certificate,
    };
    if (options.actor === undefined) {
      this.event(event);
    } else {
      const goal = goalOf(operator.steps);
      this.auditedEvent(event, goal);
      if (goal !== undefined) {
        this.#audited.add(operator);
      }
    }
    return ok({ operator });
  }

  /**
   * A new leader removes the replicas that an interrupted operator has left behind. The resumed operator must wait for that, because
   * replacing the cleanup would not recall its command.
   */
  #cleanupRefusal(group: OperatorGroup): Refusal | undefined {
    const [running] = group.flatMap(({ regionId }) => this.controller.runningOn(regionId) ?? []);
    return (
      running &&
      refuse(
        'OperatorExists',
        `region ${running.regionId} already has operator ${running.id} (${running.brief})`,
        'wait until it has finished, or cancel it',
      )
    );
  }
}

/** Of the operators with which people change what clients may do with a region. */
const MAINTENANCE_MAKER = 'admin-maintenance';

const mergeInProgress = (id: RegionId): Refusal =>
  refuse('MergeInProgress', `region ${id} is being merged`, 'wait until the merge has finished', { region_id: id });

const SPLIT_CAUSES: Readonly<Record<SplitCause, string>> = {
  admin: 'it was requested',
  size: 'it was too large or had too many keys',
  load: 'its load was too high',
  affinity: 'transactions do not cross that boundary, or a task group needs more partitions',
};

const admin = (what: string, options: RequestOptions): Maker => ({
  name: `admin-${what}`,
  kind: 'admin',
  priority: 'urgent',
  operatorId: options.resumes?.id,
  ...(options.note === undefined ? {} : { note: options.note }),
});
