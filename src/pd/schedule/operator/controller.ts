/**
 * Runs operators: admission, at most one per region, sending and sending again, progress on reports, deadlines,
 * cancellation, history. The two operators of a merge are installed, ended and replaced together, each of these in one
 * synchronous call. Synchronous; commands leave through the outbox.
 */
import { assert } from '../../../base/assert.ts';
import type { RegionId, StoreId } from '../../../base/ids.ts';
import { rangesEqual } from '../../../base/key-range.ts';
import type { Clock } from '../../../env/clock.ts';
import type { Rng } from '../../../env/rng.ts';
import type { RegionHeartbeatReply, RegionStep } from '../../../meta/heartbeat.ts';
import { epochsEqual } from '../../../meta/region.ts';
import type { StepRefusal } from '../../../meta/step-refusal.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { absentMs, scatterSilentMs, isFenced, isPaused, settingsOf } from '../../cluster/store-info.ts';
import { type RegionInfo, peerOn, votersOf } from '../../cluster/region-info.ts';
import type { PlacementConfig } from '../../defaults.ts';
import { dropOldest } from '../../drop-oldest.ts';
import type { RuleSet } from '../placement/rule-set.ts';
import { operatorExists } from '../region-refusals.ts';
import { type Refusal, refuse, regionNotFound } from '../verdict.ts';
import { checkDetour } from './detour.ts';
import { awaitedCopy, checkCanCatchUp, copyProgress } from './copy-progress.ts';
import { checkPairHealth, checkReadiness, readSourceReport, rolledBack, targetChanged } from './merge-pair.ts';
import { Operator, type OperatorKind, type OperatorPlan, PRIORITY_ORDER, type Times } from './operator.ts';
import type { EndReason, EndStatus } from './status.ts';
import { checkMajorityConnected, quorumRisk } from './quorum-guard.ts';
import { RunningCounts, storesOfMerge } from './running-counts.ts';
import { type Step, type StepView, checkStep, commandOf, isQuick } from './step.ts';
import { type LimitDirection, type LimitUse, StoreLimits, limitUses, peerUse } from './store-limit.ts';
import { type OperatorGroup, WaitingQueue } from './waiting-queue.ts';

/** A command for the leader of a region, addressed to the store it is on. */
export interface OutgoingCommand {
  readonly storeId: StoreId;
  readonly reply: RegionHeartbeatReply;
}

export interface ControllerOptions {
  readonly cluster: Cluster;
  readonly clock: Pick<Clock, 'monoMs' | 'wallMs'>;
  readonly rng: Rng;
  /** Why an operator may not run on its region, which somebody else holds. Asked when it is admitted. */
  readonly guard?: (operator: Operator, info: RegionInfo) => Refusal | undefined;
  /** Called once for every operator that ended. */
  readonly onEnd: (operator: Operator) => void;
  /** A store refused a step of the operator for a new reason, see `lastRefusal`. */
  readonly onRefused: (operator: Operator) => void;
}

/** Waiting operators looked at per promotion round. */
const PROMOTIONS_MAX = 64;
/** Time until a step that its store refused for a passing reason is sent again; what passes mostly passes soon. */
const REFUSED_RETRY_MS = 500;

export class OperatorController {
  readonly #cluster: Cluster;
  readonly #clock: ControllerOptions['clock'];
  readonly #onEnd: (operator: Operator) => void;
  readonly #onRefused: (operator: Operator) => void;
  readonly #guard: NonNullable<ControllerOptions['guard']>;
  readonly #limits: StoreLimits;
  /** The same limits without what merges have taken. A repair needs only these, and later merges wait until its debt is paid. */
  readonly #repairLimits: StoreLimits;
  readonly #counts: RunningCounts;
  readonly #waiting: WaitingQueue;
  readonly #running = new Map<RegionId, Operator>();
  readonly #nextPushMs = new Map<Operator, number>();
  readonly #plannedRules = new WeakMap<Operator, RuleSet>();
  /** Ended operators by id, oldest first. */
  readonly #history = new Map<number, Operator>();
  #outbox: OutgoingCommand[] = [];

  constructor(options: ControllerOptions) {
    this.#cluster = options.cluster;
    this.#counts = new RunningCounts(options.cluster);
    this.#clock = options.clock;
    this.#onEnd = options.onEnd;
    this.#onRefused = options.onRefused;
    this.#guard = options.guard ?? (() => undefined);
    const perMinuteOf = (store: StoreId): number =>
      settingsOf(this.#cluster.store(store)).limitPerMinute ?? this.#config.storeLimitPerMinute;
    this.#limits = new StoreLimits(perMinuteOf);
    this.#repairLimits = new StoreLimits(perMinuteOf);
    this.#waiting = new WaitingQueue(options.rng);
  }

  #viewOf(operator: Operator): StepView {
    const cluster = this.#cluster;
    const { config } = cluster;
    // PD can plan its own operators again without a disconnected store.
    const waits = operator.kinds.includes('admin') || this.#isOnlyWayOut(operator);
    const silentMaxMs = waits ? config.stepStoreSilentMs : config.storeDisconnectedMs;
    return {
      config,
      silentMaxMs: operator.maker === 'scatter-region' ? scatterSilentMs(config) : silentMaxMs,
      silentMs: (id) => {
        const store = cluster.store(id);
        if (store === undefined) {
          return undefined;
        }
        const nowMs = this.#clock.monoMs();
        const isLost =
          isFenced(store) ||
          store.record.physicallyDestroyed ||
          (cluster.liveness(id, nowMs) === 'down' && !isPaused(store));
        // A step that waited for such a store would hold up the repair of its region.
        const isGivenUp = isLost || cluster.health.get(id)?.state === 'unreachable';
        return Math.max(absentMs(store, nowMs), isGivenUp ? config.stepStoreSilentMs + 1 : 0);
      },
      health: cluster.health,
    };
  }

  /** A joint state has only one way out, except that any connected voter can take the leadership on that way. */
  #isOnlyWayOut({ maker, currentStep, regionId }: Operator): boolean {
    const info = maker === 'joint-state-checker' ? this.#cluster.tree.get(regionId) : undefined;
    return (
      info !== undefined &&
      (currentStep?.type === 'leave-joint' ||
        votersOf(info.region).every(({ storeId }) => this.#cluster.liveness(storeId, this.#clock.monoMs()) !== 'up'))
    );
  }

  /** Commands to send, in order; empties the outbox. */
  takeOutbox(): OutgoingCommand[] {
    const out = this.#outbox;
    this.#outbox = [];
    return out;
  }

  runningOn(region: RegionId): Operator | undefined {
    return this.#running.get(region);
  }

  /** Running operators in the order they were started. */
  running(): Operator[] {
    return [...this.#running.values()];
  }

  waiting(): Operator[] {
    return this.#waiting.groups().flat();
  }

  /** Ended operators, latest first. */
  history(): Operator[] {
    return [...this.#history.values()].reverse();
  }

  /** A running, waiting or remembered operator. */
  find(id: number): Operator | undefined {
    return (
      this.#history.get(id) ??
      this.running().find((operator) => operator.id === id) ??
      this.waiting().find((operator) => operator.id === id)
    );
  }

  /** Running operators that count against the limit of a kind. */
  countOf(kind: OperatorKind): number {
    return this.#counts.ofKind(kind);
  }

  hasRoomFor(kind: OperatorKind, count: number): boolean {
    const limit: Readonly<Partial<Record<OperatorKind, number>>> = {
      leader: this.#config.leaderScheduleLimit,
      region: this.#config.regionScheduleLimit,
      replica: this.#config.replicaScheduleLimit,
      merge: this.#config.mergeScheduleLimit,
    };
    return this.countOf(kind) + count <= (limit[kind] ?? this.#config.runningOperatorsMax);
  }

  /** Returns the limit of the whole cluster that keeps this maker from starting an operator now. */
  limitRefusal(maker: string, kind: OperatorKind): Refusal | undefined {
    const count = kind === 'merge' ? 2 : 1;
    if (!this.hasRoomFor(kind, count)) {
      return refuse(
        'TooManyOperators',
        `${this.countOf(kind)} operators of kind ${kind} are running, which is the limit`,
        'wait until some have finished',
        { kind },
      );
    }
    // Further merges leave a part of the total to repairs.
    const { replicaScheduleLimit, runningOperatorsMax } = this.#config;
    const reserved =
      kind === 'merge' && this.countOf(kind) > 0 ? Math.min(replicaScheduleLimit, runningOperatorsMax / 2) : 0;
    return this.#admitTotal(count + reserved) ?? this.#admitWaiting(maker);
  }

  /** Returns the limit of a store for which `offer` would refuse this merge. */
  storeRefusalOfMerge(source: RegionInfo, target: RegionInfo): Refusal | undefined {
    const stores = [...source.region.peers, ...target.region.peers].map(({ storeId }) => storeId);
    const uses = (lacking: RegionInfo, direction: LimitDirection): LimitUse[] =>
      stores
        .filter((store) => peerOn(lacking, store) === undefined)
        .map((store) => peerUse(store, direction, source.sizeBytes));
    return (
      this.mergeLimitRefusal(stores) ??
      this.#admitUses(this.#charged([...uses(source, 'add'), ...uses(target, 'remove')]), 'merge')
    );
  }

  make(id: number, plan: OperatorPlan): Operator {
    const operator = new Operator(id, plan, this.#config, this.#now());
    this.#plannedRules.set(operator, this.#cluster.rules);
    return operator;
  }

  /** Ties the two halves of a merge together. Both get the source's time: the target waits while it is aligned. */
  pair(source: Operator, target: Operator): OperatorGroup {
    assert(source.isMergeSource && target.isMergeTarget, 'a merge pair is a source and a target');
    source.related = target;
    target.related = source;
    target.timeoutMs = source.timeoutMs;
    return [source, target];
  }

  /** Why `submit` would refuse the group now; changes nothing. */
  refusalOf(group: OperatorGroup): Refusal | undefined {
    return this.#admit(group) ?? this.#admitTotal(group.length);
  }

  /** Starts operators at once, as administrators ask. Either all of the group run afterwards or nothing changed. */
  submit(group: OperatorGroup): Refusal | undefined {
    const refusal = this.refusalOf(group);
    if (refusal === undefined) {
      this.#install(group);
    }
    return refusal;
  }

  /** Starts operators of checkers and schedulers, now or when the limits allow it. */
  offer(group: OperatorGroup): Refusal | undefined {
    const refusal =
      this.#admit(group) ??
      this.#admitTotal(group.length) ??
      this.#admitStores(group) ??
      this.#admitConnected(group[0]) ??
      this.#admitWaiting(group[0].maker);
    if (refusal === undefined) {
      this.#waiting.push(group);
      this.#promote();
    }
    return refusal;
  }

  /**
   * A leader's report was accepted. `info` is what the map says now. A report that brings a refusal left the store in the
   * moment of refusing: the same command at once would be refused at once, and so on as fast as the network is.
   */
  onRegion(info: RegionInfo, bringsRefusal = false): void {
    const operator = this.#running.get(info.region.id);
    if (operator !== undefined) {
      this.#dispatch(operator, info, bringsRefusal);
    }
  }

  /**
   * The region's leader refused a step since its report before. A passing reason is kept for people and the step sent
   * again; a lasting one ends the operator, provided the region still is as it was when the store refused.
   */
  onRefusal(info: RegionInfo, refusal: StepRefusal): void {
    const operator = this.#running.get(info.region.id);
    const subject = refusal.step === 'commit-merge' ? operator?.related : operator;
    // A changed epoch is no obstacle to show. Usually a repeated command meets the effect of the first, and the report tells either way.
    if (
      operator === undefined ||
      subject === undefined ||
      info.leader === undefined ||
      refusal.code === 'EpochNotMatch'
    ) {
      return;
    }
    const step = subject.currentStep;
    const times = subject.stepTimes[subject.currentIndex];
    if (step === undefined || times === undefined || times.sends === 0 || !isRefusalOf(refusal, step)) {
      return;
    }
    const before = subject.lastRefusal;
    const repeats = before?.code === refusal.code && before.step === refusal.step;
    const { storeId } = info.leader;
    subject.lastRefusal = {
      ...refusal,
      regionId: info.region.id,
      storeId,
      wallMs: this.#clock.wallMs(),
      count: repeats ? before.count + 1 : 1,
    };
    times.detail = `store ${storeId} refused (${refusal.code}): ${refusal.message}`;
    if (!repeats) {
      this.#onRefused(subject);
    }
    if (refusal.outlook === 'passing') {
      const soonMs = this.#clock.monoMs() + REFUSED_RETRY_MS;
      this.#nextPushMs.set(subject, Math.min(soonMs, this.#nextPushMs.get(subject) ?? soonMs));
    }
    const isPlan = epochsEqual(refusal.epoch, info.region.epoch) && refusal.step !== 'commit-merge';
    if (refusal.outlook === 'lasting' && isPlan && subject.mergeProgress.type !== 'prepared') {
      this.#endGroup(subject, 'canceled', {
        code: 'StoreRefused',
        text: `store ${storeId} refused (${refusal.code}): ${refusal.message}`,
        hint: refusal.hint,
      });
    }
  }

  /** Whether the new replica makes progress, or waits for the other snapshots of its store. A transfer that stalls ends automatically. */
  #isCopying(operator: Operator, nowMs: number): boolean {
    if ((awaitedCopy(operator, this.#cluster.tree.get(operator.regionId))?.bytesPerSecond ?? 0) > 0) {
      return true;
    }
    const step = operator.currentStep;
    const store = step?.type === 'add-learner' ? this.#cluster.store(step.storeId) : undefined;
    return (
      store?.stats !== undefined &&
      store.stats.receivingSnapshots + store.stats.applyingSnapshots > 0 &&
      this.#cluster.liveness(store.record.store.id, nowMs) === 'up'
    );
  }

  /** Deadlines, lost regions, sending again, waiting operators. Call it every `pushIntervalMs`. */
  tick(): void {
    const now = this.#now();
    for (const operator of [...this.#running.values()]) {
      if (operator.hasEnded) {
        continue;
      }
      operator.noteProgress(
        now.monoMs,
        this.#isCopying(operator.related ?? operator, now.monoMs) || this.#isCopying(operator, now.monoMs),
      );
      const info = this.#cluster.tree.get(operator.regionId);
      if (info === undefined) {
        this.#onRegionGone(operator);
      } else if (operator.isOverdue(now.monoMs)) {
        this.#endOverdue(operator);
      } else if (now.monoMs >= (this.#nextPushMs.get(operator) ?? 0)) {
        this.#dispatch(operator, info);
      }
    }
    for (const group of this.#waiting.groups()) {
      if (group[0].isExpired(now.monoMs, this.#config.operatorExpiryMs)) {
        this.#waiting.remove(group);
        this.#endGroup(group[0], 'expired', {
          code: 'Expired',
          text: 'it expired before it could start',
          hint: 'raise the schedule limits if this happens often',
        });
      }
    }
    this.#promote();
  }

  /** Stops an operator and its partner. False if it has ended already. */
  cancel(operator: Operator, reason: EndReason): boolean {
    if (operator.hasEnded) {
      return false;
    }
    for (const group of this.#waiting.groups()) {
      if (group.some((member) => member === operator)) {
        this.#waiting.remove(group);
      }
    }
    this.#endGroup(operator, 'canceled', reason);
    this.#promote();
    return true;
  }

  /** Administrators change some of it at run time. */
  get #config(): PlacementConfig {
    return this.#cluster.config;
  }

  #now(): Times {
    return { monoMs: this.#clock.monoMs(), wallMs: this.#clock.wallMs() };
  }

  // ------------------------------------------------------------------------------------------------ admission

  /** All conditions that hold or fail at this very moment; none of them waits. */
  #admit(group: OperatorGroup): Refusal | undefined {
    const [first, second] = group;
    if (first.isMergeSource !== (second?.isMergeTarget ?? false) || first.isMergeTarget) {
      return refuse('LonelyMerge', 'a merge needs operators on both regions', 'report this: it is a bug');
    }
    return this.#admitOne(first) ?? (second && this.#admitOne(second));
  }

  #admitOne(operator: Operator): Refusal | undefined {
    const info = this.#cluster.tree.get(operator.regionId);
    if (info === undefined) {
      return regionNotFound(operator.regionId);
    }
    if (!epochsEqual(info.region.epoch, operator.epoch)) {
      return refuse('EpochChanged', `region ${operator.regionId} changed while the plan was made`, 'try again', {
        region_id: operator.regionId,
      });
    }
    const running = this.#running.get(operator.regionId);
    if (running !== undefined && !this.#mayReplace(running, operator)) {
      return operatorExists(running);
    }
    if (operator.isExpired(this.#clock.monoMs(), this.#config.operatorExpiryMs)) {
      return refuse('Expired', 'the plan is too old', 'try again');
    }
    assert(operator.status === 'created', 'an operator is admitted once', { operator: operator.id });
    return this.#guard(operator, info);
  }

  /** A merge that may have been prepared is never replaced: the stores go on with it anyway. */
  #mayReplace(running: Operator, operator: Operator): boolean {
    return PRIORITY_ORDER[running.priority] < PRIORITY_ORDER[operator.priority] && running.isCancelable;
  }

  /** A checker would otherwise start an operator in every round, only for it to be canceled. */
  #admitConnected(operator: Operator): Refusal | undefined {
    const info = this.#cluster.tree.get(operator.regionId);
    const reason = info && this.#staleReason(operator, info);
    return reason?.code === 'StoreDisconnected' || reason?.code === 'RegionUnhealthy'
      ? refuse('StoreDisconnected', reason.text, reason.hint, { region_id: operator.regionId })
      : undefined;
  }

  #admitTotal(count: number): Refusal | undefined {
    return this.#running.size + count <= this.#config.runningOperatorsMax
      ? undefined
      : refuse(
          'TooManyOperators',
          `${this.#running.size} operators are running`,
          'wait until some of them have finished',
          {
            limit: this.#config.runningOperatorsMax,
          },
        );
  }

  #admitStores(group: OperatorGroup): Refusal | undefined {
    return this.mergeLimitRefusal(storesOfMerge(group[0])) ?? this.#admitUses(this.#uses(group), group[0].limitKind);
  }

  mergeLimitRefusal(stores: readonly StoreId[]): Refusal | undefined {
    const full = stores.find((store) => this.#counts.mergesOn(store) >= this.#config.storeMergeLimit);
    return full === undefined
      ? undefined
      : refuse(
          'MergeLimit',
          `store ${full} has reached its limit of running merges`,
          'wait, or allow more: braid ctl scheduler config merge-checker store-merge-limit=N',
          { store_id: full },
        );
  }

  #limitsOf(kind: OperatorKind): StoreLimits {
    return kind === 'replica' ? this.#repairLimits : this.#limits;
  }

  /** This limit lets each store work at the rate that it really has. A limit of 0 per minute lifts it too. */
  #isReceivingEnough(use: LimitUse, kind: OperatorKind): boolean {
    const { storeId, direction } = use;
    const perMinute = settingsOf(this.#cluster.store(storeId)).limitPerMinute ?? this.#config.storeLimitPerMinute;
    return direction === 'add' && perMinute > 0 && this.#counts.copiesTo(use, kind) >= this.#config.storeMoveLimit;
  }

  #admitUses(uses: readonly LimitUse[], kind: OperatorKind): Refusal | undefined {
    const busy = uses.find((use) => this.#isReceivingEnough(use, kind));
    if (busy !== undefined) {
      return refuse(
        'StoreLimit',
        `store ${busy.storeId} has reached its limit of simultaneous copies`,
        'wait until one has finished, or raise placement.store-move-limit',
        { store_id: busy.storeId },
      );
    }
    const lacking = this.#limitsOf(kind).lacking(uses, this.#clock.monoMs());
    return lacking === undefined
      ? undefined
      : refuse(
          'StoreLimit',
          `store ${lacking.storeId} has reached its limit of peers to ${lacking.direction} per minute`,
          'wait a minute, or raise the limit: braid ctl store limit ID COUNT',
          { store_id: lacking.storeId },
        );
  }

  #admitWaiting(maker: string): Refusal | undefined {
    return this.#waiting.countOf(maker) < this.#config.waitingPerMakerMax
      ? undefined
      : refuse(
          'TooManyWaiting',
          `${maker} has reached its limit of waiting operators`,
          'raise the schedule limits if this happens often',
        );
  }

  /** Whether the limits of a store let it add or remove another replica of this size now. */
  isWithinLimit(
    storeId: StoreId,
    direction: LimitDirection,
    sizeBytes: number,
    kind: OperatorKind = 'region',
  ): boolean {
    const use = peerUse(storeId, direction, sizeBytes);
    return (
      !this.#isReceivingEnough(use, kind) && this.#limitsOf(kind).lacking([use], this.#clock.monoMs()) === undefined
    );
  }

  /** Nothing is spared by leaving a store slowly that is lost or being emptied: the stores that take its replicas set the pace. */
  #isBeingLeft(id: StoreId): boolean {
    const store = this.#cluster.store(id);
    return (
      store === undefined ||
      store.record.store.state !== 'up' ||
      this.#cluster.liveness(id, this.#clock.monoMs()) === 'down'
    );
  }

  #uses(group: OperatorGroup): LimitUse[] {
    return this.#charged(group.flatMap((operator) => limitUses(operator.steps, operator.sizeBytes)));
  }

  #charged(uses: readonly LimitUse[]): LimitUse[] {
    return uses.filter((use) => use.direction === 'add' || !this.#isBeingLeft(use.storeId));
  }

  /** Puts all operators of an admitted group into their slots. Nothing in here can fail half way. */
  #install(group: OperatorGroup): void {
    const now = this.#now();
    for (const operator of group) {
      const replaced = this.#running.get(operator.regionId);
      if (replaced !== undefined) {
        this.#endGroup(replaced, 'replaced', {
          code: 'Replaced',
          text: `replaced by operator ${operator.id} (${operator.brief})`,
          hint: '',
        });
      }
    }
    for (const operator of group) {
      assert(!this.#running.has(operator.regionId), 'a region slot is taken', { region: operator.regionId });
      assert(operator.start(now), 'an admitted operator must start', { operator: operator.id });
      this.#running.set(operator.regionId, operator);
      this.#counts.add(operator, 1);
    }
    const uses = this.#uses(group);
    this.#limits.take(uses, now.monoMs);
    if (group[0].limitKind !== 'merge') {
      this.#repairLimits.take(uses, now.monoMs);
    }
    for (const operator of group) {
      const info = this.#cluster.tree.get(operator.regionId);
      if (info !== undefined && !operator.hasEnded) {
        this.#dispatch(operator, info);
      }
    }
  }

  #promote(): void {
    for (let i = 0; i < PROMOTIONS_MAX; i++) {
      const group = this.#waiting.take(([first, second]) =>
        this.hasRoomFor(first.limitKind, second === undefined ? 1 : 2),
      );
      if (group === undefined) {
        return;
      }
      const refusal = this.#admit(group) ?? this.#admitStores(group);
      if (refusal === undefined) {
        this.#install(group);
      } else {
        this.#endGroup(group[0], 'canceled', {
          code: refusal.code === 'StoreLimit' ? 'StoreLimit' : 'NotAdmitted',
          text: refusal.message,
          hint: refusal.hint,
        });
      }
    }
  }

  // ------------------------------------------------------------------------------------------------- progress

  #dispatch(operator: Operator, info: RegionInfo, waitsForPush = false): void {
    if (operator.isMergeTarget && this.#watchTarget(operator, info)) {
      return;
    }
    if (operator.mergeProgress.type === 'sent' || operator.mergeProgress.type === 'prepared') {
      this.#watchSource(operator, info);
      return;
    }
    const now = this.#now();
    if (operator.advance(info, now)) {
      this.#endGroup(operator, 'success', undefined);
      return;
    }
    if (operator.isOverdue(now.monoMs)) {
      this.#endOverdue(operator);
      return;
    }
    const reason = this.#staleReason(operator, info) ?? checkDetour(operator, info, this.#cluster, now.monoMs);
    if (reason !== undefined) {
      this.#endGroup(operator, 'canceled', reason);
      return;
    }
    const wasSent = (operator.stepTimes[operator.currentIndex]?.sends ?? 0) > 0;
    if (waitsForPush && wasSent && now.monoMs < (this.#nextPushMs.get(operator) ?? 0)) {
      return;
    }
    this.#sendCurrent(operator, info);
  }

  #staleReason(operator: Operator, info: RegionInfo): EndReason | undefined {
    const step = operator.currentStep;
    assert(step !== undefined, 'an unfinished operator has a current step', { operator: operator.id });
    const tooSlow = step.type === 'add-learner' ? checkCanCatchUp(info, step.storeId) : undefined;
    if (tooSlow !== undefined) {
      return { code: 'CannotCatchUp', text: tooSlow.message, hint: tooSlow.hint };
    }
    const removesVoter =
      step.type === 'enter-joint'
        ? step.demotes.length > step.promotes.length
        : step.type === 'remove-peer' && peerOn(info, step.storeId)?.role === 'voter';
    if (
      removesVoter &&
      operator.maker === 'replica-checker' &&
      this.#plannedRules.get(operator) !== this.#cluster.rules
    ) {
      // The new rules may need this voter, or let a dead one leave instead.
      return { code: 'StepStale', text: 'the placement rules or the number of replicas changed', hint: '' };
    }
    const view = this.#viewOf(operator);
    // A store that has lost only its link to PD still votes, so the leader decides about an administrator's change.
    const isUpToLeader = operator.kinds.includes('admin') && operator.lastRefusal?.code !== 'WouldLoseQuorum';
    const reason = checkStep(step, info, view) ?? (isUpToLeader ? undefined : checkMajorityConnected(step, info, view));
    if (reason !== undefined) {
      return reason;
    }
    const changed = info.region.epoch.confVer - operator.epoch.confVer;
    if (changed > operator.confVerChanged(info)) {
      return {
        code: 'EpochNotMatch',
        text: `the membership of region ${operator.regionId} was changed concurrently`,
        hint: 'check the region, and retry if you still need the change',
      };
    }
    const source = operator.isMergeSource ? operator : operator.isMergeTarget ? operator.related : undefined;
    if (source === undefined || source.mergeProgress.type !== 'aligning') {
      return undefined;
    }
    if (operator.isMergeSource && info.region.epoch.version !== operator.epoch.version) {
      return {
        code: 'EpochNotMatch',
        text: `region ${operator.regionId} was split or merged`,
        hint: 'retry the request',
      };
    }
    const sourceInfo = this.#cluster.tree.get(source.regionId);
    const target = source.related;
    assert(target !== undefined, 'half a merge', { operator: operator.id });
    return sourceInfo === undefined
      ? undefined
      : checkPairHealth(sourceInfo, this.#cluster.tree.get(target.regionId), this.#plannedTarget(source), view);
  }

  #plannedTarget(source: Operator): Extract<Step, { type: 'merge-region' }>['target'] {
    const step = source.steps.at(-1);
    assert(step?.type === 'merge-region', 'a merge source ends in its merge step', { operator: source.id });
    return step.target;
  }

  #sendCurrent(operator: Operator, info: RegionInfo): void {
    const step = operator.currentStep;
    const times = operator.stepTimes[operator.currentIndex];
    assert(step !== undefined && times !== undefined, 'an unfinished operator has a current step');
    this.#nextPushMs.set(
      operator,
      this.#clock.monoMs() + (isQuick(step) ? this.#config.pushQuickMs : this.#config.pushSlowMs),
    );
    if (step.type === 'merge-region') {
      this.#sendMerge(operator, step, info);
      return;
    }
    const risk = operator.kinds.includes('admin') ? undefined : quorumRisk(step, info, this.#viewOf(operator));
    if (risk !== undefined) {
      times.detail = risk;
      return;
    }
    const command = commandOf(step, info);
    times.detail = copyProgress(operator, info) ?? detailOf(operator, step, info, command);
    if (command !== undefined && this.#send(info, command)) {
      times.sends++;
    }
  }

  #sendMerge(operator: Operator, step: Extract<Step, { type: 'merge-region' }>, info: RegionInfo): void {
    const times = operator.stepTimes[operator.currentIndex];
    assert(times !== undefined, 'the merge step exists');
    const target = this.#cluster.tree.get(step.target.id);
    const readiness = checkReadiness(info, target, step.target, this.#viewOf(operator));
    if (readiness.type === 'give-up') {
      this.#endGroup(operator, 'canceled', readiness.reason);
      return;
    }
    if (readiness.type === 'wait') {
      times.detail = readiness.why;
      return;
    }
    if (this.#send(info, { type: 'merge', target: step.target })) {
      times.sends++;
      times.detail = resendDetail(operator, step) ?? 'sent; waiting until the source has prepared the merge';
      operator.mergeProgress = { type: 'sent', epoch: info.region.epoch };
    }
  }

  /** Transfers a leader while the region's operator waits for a snapshot. That operator continues with the new leader. */
  transferDuringCopy(info: RegionInfo, toStore: StoreId): void {
    const running = this.#running.get(info.region.id);
    const isCopying = [running, running?.related].some((one) => one?.currentStep?.type === 'add-learner');
    const command = commandOf({ type: 'transfer-leader', toStore, candidates: [] }, info);
    if (isCopying && command !== undefined) {
      this.#send(info, command);
    }
  }

  #send(info: RegionInfo, step: RegionStep): boolean {
    if (info.leader === undefined) {
      return false;
    }
    this.#outbox.push({
      storeId: info.leader.storeId,
      reply: { regionId: info.region.id, epoch: info.region.epoch, targetPeer: info.leader, step },
    });
    return true;
  }

  // --------------------------------------------------------------------------------------------------- merges

  /** Looks at a report of a source whose merge command was sent. */
  #watchSource(operator: Operator, info: RegionInfo): void {
    const progress = operator.mergeProgress;
    assert(progress.type === 'sent' || progress.type === 'prepared', 'only a sent merge is watched');
    const times = operator.stepTimes[operator.currentIndex];
    const step = operator.currentStep;
    assert(times !== undefined && step?.type === 'merge-region', 'a sent merge is in its merge step');
    const now = this.#now();
    if (operator.isOverdue(now.monoMs)) {
      this.#endOverdue(operator);
      return;
    }
    const report = readSourceReport(progress.epoch, step.source.range, info);
    operator.noteMerge(report, now.wallMs);
    switch (report) {
      case 'unchanged':
        if (progress.type === 'sent') {
          this.#resendMerge(operator, step, info);
        }
        return;
      case 'prepared':
        times.detail = 'the source is frozen, and the stores decide the outcome';
        this.#nextPushMs.set(operator, now.monoMs + this.#config.pushSlowMs);
        return;
      case 'rolled-back':
        this.#endGroup(operator, 'canceled', rolledBack(step.target));
        return;
      case 'changed':
        this.#endGroup(operator, 'canceled', {
          code: 'EpochNotMatch',
          text: `region ${operator.regionId} was changed concurrently`,
          hint: 'check the region, and retry if you still need the change',
        });
    }
  }

  /** Repeats the command: the first one may have been lost or refused because replicas lagged. */
  #resendMerge(operator: Operator, step: Extract<Step, { type: 'merge-region' }>, info: RegionInfo): void {
    const now = this.#clock.monoMs();
    if (now < (this.#nextPushMs.get(operator) ?? 0)) {
      return;
    }
    const unhealthy = checkPairHealth(
      info,
      this.#cluster.tree.get(step.target.id),
      step.target,
      this.#viewOf(operator),
    );
    if (unhealthy !== undefined) {
      const hint = `check both regions, because the stores finish a merge that they have just prepared; otherwise ${unhealthy.hint}`;
      this.#endGroup(operator, 'canceled', { ...unhealthy, hint });
      return;
    }
    this.#nextPushMs.set(operator, now + this.#config.pushQuickMs);
    const times = operator.stepTimes[operator.currentIndex];
    if (times !== undefined && this.#send(info, { type: 'merge', target: step.target })) {
      times.sends++;
    }
  }

  /** Looks at a report of a target. True when that settled the pair or the target has to wait for the source. */
  #watchTarget(operator: Operator, info: RegionInfo): boolean {
    const source = operator.related;
    const step = operator.currentStep;
    assert(
      source !== undefined && step?.type === 'merge-region-passive',
      'a target operator has one step and a source',
    );
    const now = this.#now();
    if (operator.advance(info, now)) {
      source.noteMerge('committed', now.wallMs);
      this.#endGroup(operator, 'success', undefined);
      return true;
    }
    const changed =
      !rangesEqual(info.region.range, step.target.range) || info.region.epoch.confVer !== operator.epoch.confVer;
    if (!changed) {
      return false;
    }
    if (source.mergeProgress.type === 'prepared') {
      // The stores will roll back; the source's report will say so.
      source.noteMerge('target-changed', now.wallMs);
      return true;
    }
    this.#endGroup(operator, 'canceled', targetChanged(step.target));
    return true;
  }

  /** The region left the map: merged into another one, or never reported after a restart. */
  #onRegionGone(operator: Operator): void {
    const step = operator.steps.at(-1);
    if (step?.type === 'merge-region') {
      const target = this.#cluster.tree.get(step.target.id);
      if (target !== undefined && operator.related !== undefined) {
        this.#dispatch(operator.related, target);
      }
    }
    if (!operator.hasEnded) {
      this.#endGroup(operator, 'canceled', {
        code: 'RegionNotFound',
        text: `region ${operator.regionId} no longer exists`,
        hint: 'it was probably merged into a neighbor: locate its keys',
      });
    }
  }

  // ------------------------------------------------------------------------------------------------------ ends

  #endOverdue(operator: Operator): void {
    const step = operator.currentStep;
    this.#endGroup(operator, 'timeout', {
      code: 'Timeout',
      text: `it did not finish in ${Math.round(operator.timeoutMs / 1000)} s`,
      hint:
        step?.type === 'merge-region'
          ? 'the stores may still commit or roll back the merge: check both regions'
          : 'check the region and its stores, then retry',
    });
  }

  /** Ends an operator and its partner in one go. */
  #endGroup(operator: Operator, status: EndStatus, reason: EndReason | undefined): void {
    const partner = operator.related;
    const now = this.#now();
    if (status === 'success' && partner?.isMergeSource === true && partner.status === 'started') {
      if (partner.currentStep?.type === 'merge-region') {
        partner.finishMerge(now);
      }
    }
    this.#endOne(operator, status, reason, now);
    if (partner !== undefined && !partner.hasEnded) {
      // Success is success for both; any other end of one half says so in the other one and keeps the cause's words.
      this.#endOne(partner, status, reason === undefined ? undefined : partnerReason(reason), now);
    }
  }

  #endOne(operator: Operator, status: EndStatus, reason: EndReason | undefined, now: Times): void {
    const final = operator.status === 'created' && status !== 'expired' ? 'canceled' : status;
    assert(operator.end(final, reason, now), 'an operator ends once', {
      operator: operator.id,
      from: operator.status,
      to: final,
    });
    if (this.#running.get(operator.regionId) === operator) {
      this.#running.delete(operator.regionId);
      this.#counts.add(operator, -1);
    }
    this.#nextPushMs.delete(operator);
    this.#history.delete(operator.id);
    this.#history.set(operator.id, operator);
    dropOldest(this.#history, this.#config.operatorHistoryMax);
    this.#onEnd(operator);
  }
}

/** Whether the refused command is the one of this step. */
function isRefusalOf(refusal: StepRefusal, step: Step): boolean {
  switch (step.type) {
    case 'add-learner':
    case 'promote-learner':
    case 'remove-peer':
    case 'enter-joint':
    case 'leave-joint':
      return refusal.step === 'change-peer' || refusal.step === 'change-peer-joint';
    case 'transfer-leader':
      return refusal.step === 'transfer-leader';
    case 'split-region':
      return refusal.step === 'split';
    case 'merge-region':
      return refusal.step === 'merge' || refusal.step === 'commit-merge';
    case 'merge-region-passive':
      return false;
    case 'set-maintenance':
      return refusal.step === 'set-maintenance';
  }
}

function partnerReason({ text, hint }: EndReason): EndReason {
  return { code: 'RelatedMergeRegion', text: `the paired operator of the merge ended: ${text}`, hint };
}

function detailOf(operator: Operator, step: Step, info: RegionInfo, command: RegionStep | undefined): string {
  if (info.leader === undefined) {
    return `waiting for a leader of region ${info.region.id}`;
  }
  if (step.type === 'add-learner' && command === undefined) {
    return `sending a snapshot or log entries to store ${step.storeId}`;
  }
  if (command === undefined) {
    return step.type === 'promote-learner' || step.type === 'enter-joint'
      ? 'waiting until the new replica has caught up'
      : '';
  }
  return resendDetail(operator, step) ?? `sent to store ${info.leader.storeId}`;
}

function resendDetail({ lastRefusal }: Operator, step: Step): string | undefined {
  return lastRefusal !== undefined && isRefusalOf(lastRefusal, step)
    ? `sent again; store ${lastRefusal.storeId} refused (${lastRefusal.code}): ${lastRefusal.message}`
    : undefined;
}
