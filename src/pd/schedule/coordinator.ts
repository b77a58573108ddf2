/**
 * Decides when anything automatic happens: warm-up after a start, the patrol that asks the checkers about region after
 * region, the rounds of the schedulers. Schedulers propose; the operator controller disposes.
 */
import type { RegionId, StoreId } from '../../base/ids.ts';
import { isInJointState } from '../../meta/region.ts';
import type { Rng } from '../../env/rng.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import type { Problem } from '../cluster/statistics.ts';
import { dropOldest } from '../drop-oldest.ts';
import { CHECKERS, type Checker, type CheckerContext } from './checker/checkers.ts';
import type { MergeCheckerContext } from './checker/merge-choice.ts';
import { MergeRuns } from './checker/merge-runs.ts';
import { checkHealthy } from './filter/store-filter.ts';
import type { OperatorController } from './operator/controller.ts';
import type { OperatorFactory } from './operator/create.ts';
import type { Operator } from './operator/operator.ts';
import type { OperatorGroup } from './operator/waiting-queue.ts';
import { type SchedulerContext, scheduleLeaderBalance } from './scheduler/balance-leader.ts';
import { explainRegionBalance, scheduleRegionBalance } from './scheduler/balance-region.ts';
import { leaveImpairedStores, leavePausedStores, scheduleLeaderEviction } from './scheduler/evict-leader.ts';
import { scheduleLeaderGrant } from './scheduler/grant-leader.ts';
import { overloadWarnings, scheduleHotRegion } from './scheduler/hot-region.ts';
import { projectedLoads } from './scheduler/load.ts';
import { LoadWindow } from './scheduler/load-window.ts';
import { scheduleRandomMerge } from './scheduler/random-merge.ts';
import { RecentMoves } from './scheduler/recent-moves.ts';
import { Relief } from './scheduler/relief.ts';
import { SearchCursors } from './scheduler/search-cursors.ts';
import { scheduleLeaderShuffle } from './scheduler/shuffle-leader.ts';
import { scheduleRegionShuffle } from './scheduler/shuffle-region.ts';
import type { BatchOwner, RoundOwner } from './parameters.ts';
import { notAdded } from './scheduler-plan.ts';
import { type SwitchName, type Switches, switchInfo } from './switches.ts';
import { type Refusal, refuse } from './verdict.ts';

export interface WarmupState {
  readonly done: boolean;
  readonly reportedRegions: number;
  readonly knownRegions: number;
  readonly elapsedMs: number;
}

export interface CoordinatorOptions {
  readonly cluster: Cluster;
  readonly controller: OperatorController;
  readonly factory: OperatorFactory;
  readonly switches: Switches;
  readonly nowMs: () => number;
  /** Chance of the schedulers that move things at random. */
  readonly rng: Rng;
}

/** Why a store splits a region: somebody asked for it, it is too large, it is too busy, or PD has chosen a quiet boundary. */
export type SplitCause = 'admin' | 'size' | 'load' | 'affinity';

/** Remembered splits; the oldest are forgotten beyond this. */
const SPLITS_MAX = 65_536;
/** Remembered reasons why a region was not repaired. */
const BLOCKED_MAX = 4_096;
/** A region whose repair was not admitted is not planned again before this. */
const BLOCKED_RETRY_MS = 1_000;
/** Planning a repair compares all stores. After so many have met a store's limit, a round of the patrol plans no more. */
const LIMITED_REPAIRS_MAX = 4;
/** Unless its batch is set, a round of balancing may start a move for every so many stores. */
const STORES_PER_MOVE = 2;

/** Schedulers that even something out; the others mean to disturb. */
const EVENING: ReadonlySet<string> = new Set(['balance-leader', 'balance-region']);
/** Their leader transfers are optional. */
const OPTIONAL_MAKERS: ReadonlySet<string> = new Set([
  'balance-leader',
  'hot-region',
  'grant-leader',
  'shuffle-leader',
  'replica-checker',
]);

interface Blocked {
  readonly refusal: Refusal;
  /** Who was kept from its work; undefined if everybody is. */
  readonly checker?: SwitchName;
  readonly retryAtMs: number;
}

export class Coordinator {
  readonly #cluster: Cluster;
  readonly #controller: OperatorController;
  readonly #factory: OperatorFactory;
  readonly #switches: Switches;
  readonly #nowMs: () => number;
  readonly #startedMs: number;
  readonly #splits = new Map<RegionId, { readonly atMs: number; readonly cause: SplitCause | undefined }>();
  readonly #blocked = new Map<RegionId, Blocked>();
  /** When a region was last moved because of its load. */
  readonly #movedForTraffic = new Map<RegionId, number>();
  readonly #window = new LoadWindow();
  readonly #moves = new RecentMoves();
  readonly #cursors = new SearchCursors();
  readonly #runs = new MergeRuns();
  /** The alignments and the source operators of the merges that the patrol has started. */
  readonly #merges = new Set<Operator>();
  readonly #rng: Rng;
  /** When a scheduler had its latest round. */
  readonly #roundAtMs = new Map<RoundOwner, number>();
  #cursor: Uint8Array = new Uint8Array(0);
  #warm = false;
  #limitedRepairs = 0;

  constructor(options: CoordinatorOptions) {
    this.#cluster = options.cluster;
    this.#controller = options.controller;
    this.#factory = options.factory;
    this.#switches = options.switches;
    this.#nowMs = options.nowMs;
    this.#startedMs = options.nowMs();
    this.#rng = options.rng;
  }

  /** Enough regions, of all stores, have reported, or enough time has passed. Stays done once it is. */
  warmup(): WarmupState {
    const { tree, config } = this.#cluster;
    const elapsedMs = this.#nowMs() - this.#startedMs;
    if (!this.#warm && this.#cluster.bootstrapped) {
      this.#warm = elapsedMs >= config.warmupMaxMs || this.#enoughReports();
    }
    return { done: this.#warm, reportedRegions: tree.reportedCount, knownRegions: tree.size, elapsedMs };
  }

  /** Ids for a split were handed out: parent and children are young, whether or not the split succeeds. */
  noteSplit(regions: readonly RegionId[], cause?: SplitCause): void {
    for (const id of regions) {
      this.#splits.delete(id);
      this.#splits.set(id, { atMs: this.#nowMs(), cause });
    }
    dropOldest(this.#splits, SPLITS_MAX);
  }

  /** Why the region was split lately, as its store said when it asked for ids. */
  splitCause(id: RegionId): SplitCause | undefined {
    return this.#splits.get(id)?.cause;
  }

  mergeContext(): MergeCheckerContext {
    return {
      cluster: this.#cluster,
      controller: this.#controller,
      nowMs: this.#nowMs(),
      startedMs: this.#startedMs,
      splitAtMs: (id) => this.#splits.get(id)?.atMs,
      runs: this.#runs,
      stopped: this.stoppedReason('merge-checker'),
      blockedRepair: (id) => (this.#blocked.get(id)?.checker === undefined ? undefined : this.misplacedReason(id)),
    };
  }

  /** Why a checker could not do what it wanted for a region; undefined if it could, or wanted nothing. */
  blockedReason(region: RegionId): Refusal | undefined {
    return this.#blocked.get(region)?.refusal;
  }

  /** The same of those checkers that bring replicas to their places: what keeps a region from merging holds nobody up. */
  misplacedReason(region: RegionId): Refusal | undefined {
    const blocked = this.#blocked.get(region);
    return blocked?.checker === 'merge-checker' ? undefined : blocked?.refusal;
  }

  /** Why a switched-on part does nothing now; undefined if it works. */
  idleReason(name: SwitchName): string | undefined {
    if (!this.#cluster.bootstrapped) {
      return 'the cluster is not bootstrapped';
    }
    if (name !== 'scheduling' && !this.#switches.isOn('scheduling')) {
      return 'scheduling is switched off';
    }
    if (!this.#cluster.schedulers.isPresent(name)) {
      return switchInfo(name).isOptional === true ? 'it was not added' : 'it was removed';
    }
    return this.warmup().done ? undefined : 'waiting for the regions to report';
  }

  /** Why a checker or scheduler does not run; undefined if it does. */
  stoppedReason(name: SwitchName): Refusal | undefined {
    const absent = notAdded(this.#cluster, name);
    if (absent !== undefined) {
      return absent;
    }
    if (!this.#switches.isOn(name)) {
      return refuse('SwitchedOff', `${name} is switched off`, `switch it on: braid ctl scheduler resume ${name}`, {
        name,
      });
    }
    const idle = this.idleReason(name);
    return idle === undefined
      ? undefined
      : refuse('Idle', `${name} is idle: ${idle}`, 'wait, or check the switches', { name });
  }

  #isActive(name: SwitchName): boolean {
    return this.stoppedReason(name) === undefined;
  }

  #enoughReports(): boolean {
    const { tree, config } = this.#cluster;
    if (tree.reportedCount < tree.size * config.warmupReportedRatio) {
      return false;
    }
    return this.#cluster.stores().every(({ record }) => {
      const { peers } = tree.ofStore(record.store.id);
      let reported = 0;
      for (const id of peers) {
        reported += tree.get(id)?.reportedAtMs === undefined ? 0 : 1;
      }
      return reported >= peers.size * config.warmupReportedRatio;
    });
  }

  /** Looks at the next regions in key order and starts repairs. Call it every `patrolIntervalMs`. */
  patrolRound(): void {
    const active = CHECKERS.filter((checker) => this.#isActive(checker.name));
    if (active.length === 0) {
      return;
    }
    const { config, tree } = this.#cluster;
    const batch = tree.scan({ start: this.#cursor, end: new Uint8Array(0) }, config.patrolBatchMax);
    const last = batch.at(-1);
    this.#cursor =
      batch.length < config.patrolBatchMax || last === undefined ? new Uint8Array(0) : last.region.range.end;
    const context: CheckerContext = {
      cluster: this.#cluster,
      factory: this.#factory,
      nowMs: this.#nowMs(),
      merge: this.mergeContext(),
    };
    this.#merges.forEach(({ regionId }) => this.#runs.noteMerge(regionId, context.nowMs));
    this.#limitedRepairs = 0;
    this.#runs.dropExpired(context.nowMs);
    for (const info of [...this.#aroundFinishedMerges(), ...batch]) {
      const isBusy =
        info.leader === undefined || info.merging || this.#controller.runningOn(info.region.id) !== undefined;
      if (isBusy) {
        continue;
      }
      const paused = this.#cluster.claims.pausedReason(info);
      if (paused !== undefined && !isInJointState(info.region)) {
        this.#remember(info.region.id, { refusal: paused, retryAtMs: context.nowMs });
      } else if (context.nowMs >= (this.#blocked.get(info.region.id)?.retryAtMs ?? 0)) {
        this.#checkRegion(info, active, context);
      }
    }
  }

  /** A run continues to merge immediately, because the patrol of a large cluster takes minutes to return. */
  #aroundFinishedMerges(): RegionInfo[] {
    const { tree } = this.#cluster;
    const regions: RegionInfo[] = [];
    for (const operator of this.#merges) {
      const merged = operator.status === 'success' ? tree.get((operator.related ?? operator).regionId) : undefined;
      if (merged !== undefined) {
        const { previous, next } = tree.neighbours(merged);
        const others = this.#runs.nextMembers(operator.regionId).map((id) => tree.get(id));
        regions.push(...[previous, next, merged, ...others].filter((info) => info !== undefined));
      }
      if (operator.hasEnded) {
        this.#merges.delete(operator);
      }
    }
    return regions;
  }

  #checkRegion(info: RegionInfo, active: readonly Checker[], context: CheckerContext): void {
    this.#blocked.delete(info.region.id);
    for (const checker of active) {
      const isRepair = checker.name === 'replica-checker';
      if (
        (isRepair && this.#limitedRepairs >= LIMITED_REPAIRS_MAX) ||
        this.#controller.limitRefusal(checker.name, checker.kind) !== undefined
      ) {
        continue;
      }
      const verdict = checker.check(info, context);
      switch (verdict.type) {
        case 'nothing':
          break;
        case 'blocked':
          this.#remember(info.region.id, {
            refusal: verdict.refusal,
            checker: checker.name,
            retryAtMs: context.nowMs,
          });
          return;
        case 'operator': {
          const [operator] = verdict.group;
          const refusal = this.#controller.offer(verdict.group);
          if (refusal !== undefined) {
            this.#limitedRepairs += isRepair && refusal.code === 'StoreLimit' ? 1 : 0;
            this.#remember(info.region.id, {
              refusal,
              checker: checker.name,
              retryAtMs: context.nowMs + BLOCKED_RETRY_MS,
            });
          } else if (checker.kind === 'merge') {
            this.#merges.add(operator);
            this.#runs.noteMerge(operator.regionId, context.nowMs);
            this.#runs.pace(context.merge, operator.sizeBytes);
            if (operator.isAlignment) {
              this.#runs.noteAlignment(info, context.nowMs);
            }
          }
          return;
        }
      }
    }
  }

  #remember(region: RegionId, blocked: Blocked): void {
    // Nearly every region has a reason not to merge. These reasons must not displace those of blocked repairs.
    if (blocked.checker === 'merge-checker' && this.#blocked.size >= BLOCKED_MAX / 2) {
      return;
    }
    this.#blocked.set(region, blocked);
    dropOldest(this.#blocked, BLOCKED_MAX);
  }

  #schedulerContext(): SchedulerContext {
    return {
      cluster: this.#cluster,
      controller: this.#controller,
      factory: this.#factory,
      nowMs: this.#nowMs(),
      keepsLeaders: this.#keepsLeaders(),
      window: this.#window,
      moves: this.#moves,
      cursors: this.#cursors,
      runs: this.#runs,
    };
  }

  /** Returns why a region should not be split for its load. */
  loadSplitObstacle(info: RegionInfo): Refusal | undefined {
    const loads = projectedLoads(this.#cluster, this.#controller);
    return new Relief(this.#cluster, loads, this.#nowMs()).splitObstacle(info);
  }

  explainBalance(info: RegionInfo): string {
    return explainRegionBalance(this.#schedulerContext(), info);
  }

  /** Returns what `hot-region` would do if this were its only candidate. */
  explainHotRegion(info: RegionInfo): string {
    const wait = this.#isResting(info) ? 'hot-region has just moved it, and waits before another move' : undefined;
    const obstacle = this.stoppedReason('hot-region')?.message ?? wait;
    const move = obstacle ? undefined : scheduleHotRegion(this.#schedulerContext(), (other) => other !== info)?.[0];
    return (
      obstacle ??
      `hot-region ${move ? `would ${move.brief}` : 'leaves it in place, because it finds no move that helps'}`
    );
  }

  overloadWarnings(): Problem[] {
    return overloadWarnings(this.#schedulerContext());
  }

  /** One round of all schedulers. Call it every `schedulerIntervalMs`. */
  schedulerRound(): void {
    const context = this.#schedulerContext();
    this.#window.note(projectedLoads(this.#cluster, this.#controller), context.nowMs);
    // Somebody waits for it, and schedulers may be off just because stores are restarted.
    for (const group of leavePausedStores(context)) {
      this.#controller.submit(group);
    }
    this.#cancelTransfersToImpaired();
    if (this.#isDue('evict-leader')) {
      this.#offerAll(scheduleLeaderEviction(context));
      // Clients wait for these leaders, so the limit on leader operators does not apply.
      for (const group of leaveImpairedStores(context)) {
        this.#controller.submit(group);
      }
    }
    if (this.#isDue('grant-leader')) {
      this.#offerAll(scheduleLeaderGrant(context));
    }
    if (this.#isDue('hot-region')) {
      this.#hotRound(context);
    }
    this.#round('balance-leader', () => scheduleLeaderBalance(context));
    this.#round('balance-region', () => scheduleRegionBalance(context));
    this.#round('shuffle-leader', () => scheduleLeaderShuffle(context, this.#rng));
    this.#round('shuffle-region', () => scheduleRegionShuffle(context, this.#rng));
    this.#round('random-merge', () => scheduleRandomMerge(context, this.mergeContext(), this.#rng));
    this.#cursors.endRound();
  }

  /** A transfer to an impaired store tends to fail, and would be retried long after the store's other leaders have left. */
  #cancelTransfersToImpaired(): void {
    for (const operator of [...this.#controller.waiting(), ...this.#controller.running()]) {
      const [step, next] = operator.steps;
      const isOptional = step?.type === 'transfer-leader' && next === undefined && OPTIONAL_MAKERS.has(operator.maker);
      const refusal = isOptional ? checkHealthy(this.#cluster, step.toStore) : undefined;
      if (refusal !== undefined) {
        this.#controller.cancel(operator, { code: 'StepStale', text: refusal.message, hint: refusal.hint });
      }
    }
  }

  /** Stores that leaders were granted to keep them while the scheduler that brings them works. */
  #keepsLeaders(): (store: StoreId) => boolean {
    const { stores } = this.#cluster.schedulers.record('grant-leader');
    return stores.length > 0 && this.#isActive('grant-leader') ? (store) => stores.includes(store) : () => false;
  }

  /** Whether the scheduler works and its next round has come; notes the round. */
  #isDue(name: RoundOwner): boolean {
    if (!this.#isActive(name)) {
      return false;
    }
    const nowMs = this.#nowMs();
    const { schedulerIntervalMs } = this.#cluster.config;
    const lastMs = this.#roundAtMs.get(name) ?? -Infinity;
    // The nearest round of the common clock: a timer that is a little early must not cost a whole round.
    const waitMs = this.#cluster.schedulers.value(name, 'interval') - schedulerIntervalMs / 2;
    if (waitMs > schedulerIntervalMs / 2 && nowMs - lastMs < waitMs) {
      return false;
    }
    this.#roundAtMs.set(name, nowMs);
    return true;
  }

  /** Up to a batch of operators of one scheduler. */
  #round(name: RoundOwner & BatchOwner, propose: () => OperatorGroup | undefined): void {
    if (this.#isDue(name)) {
      const { schedulers } = this.#cluster;
      const grows = name === 'balance-region' && !schedulers.record(name).parameters.some(([key]) => key === 'batch');
      const least = grows ? Math.floor(this.#cluster.stores().length / STORES_PER_MOVE) : 0;
      this.#offerUpTo(Math.max(least, schedulers.value(name, 'batch')), propose);
    }
  }

  #isResting(info: RegionInfo): boolean {
    const movedAtMs = this.#movedForTraffic.get(info.region.id) ?? -Infinity;
    return this.#nowMs() < movedAtMs + this.#cluster.schedulers.value('hot-region', 'rest');
  }

  #hotRound(context: SchedulerContext): void {
    const group = scheduleHotRegion(context, (info) => this.#isResting(info));
    if (group !== undefined && this.#controller.offer(group) === undefined) {
      this.noteMove(group[0]);
      this.#noteMoved(group[0].regionId, context.nowMs, this.#cluster.schedulers.value('hot-region', 'rest'));
    }
  }

  /** An operator that evens something out, or that an administrator asked for, is about to begin. */
  noteMove(operator: Operator): void {
    this.#moves.note(operator, this.#cluster.tree.get(operator.regionId), this.#nowMs());
  }

  #noteMoved(region: RegionId, nowMs: number, restMs: number): void {
    for (const [id, atMs] of this.#movedForTraffic) {
      if (atMs + restMs <= nowMs) {
        this.#movedForTraffic.delete(id);
      }
    }
    this.#movedForTraffic.set(region, nowMs);
  }

  #offerAll(groups: readonly OperatorGroup[]): void {
    for (const group of groups) {
      if (this.#controller.offer(group) !== undefined) {
        return;
      }
    }
  }

  #offerUpTo(max: number, propose: () => OperatorGroup | undefined): void {
    for (let i = 0; i < max; i++) {
      const group = propose();
      if (group === undefined || this.#controller.offer(group) !== undefined) {
        return;
      }
      if (EVENING.has(group[0].maker)) {
        this.noteMove(group[0]);
      }
    }
  }
}
