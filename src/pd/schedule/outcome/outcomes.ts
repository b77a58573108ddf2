/**
 * Follows the operators that no controller runs. PD cannot recall a command, so the regions decide their outcome.
 *
 *   follow   canceled, replaced or timed out; the stores may still complete the change
 *   adopt    a merge that the stores execute without an operator; its new one sends nothing, and counts against no limit
 *   inherit  requested under an earlier PD leader; only its goal is known, and a waiting client resumes it
 */
import type { RegionId } from '../../../base/ids.ts';
import { isEpochStale, type Region, type RegionEpoch } from '../../../meta/region.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { type RegionInfo, votersOf } from '../../cluster/region-info.ts';
import type { AuditEntry } from '../../state/audit-log.ts';
import { readSourceReport, rolledBack } from '../operator/merge-pair.ts';
import { Operator, type OperatorPlan, type Times } from '../operator/operator.ts';
import type { Outcome } from '../operator/status.ts';
import { earlierRequests, type InheritedOperator } from './earlier-requests.ts';
import { type Goal, goalOf, hasMoved, judgeGoal } from './goal.ts';

/** How long a command that was sent may take to show in a report. It spans two store heartbeats. */
const GRACE_MS = 10_000;
/** How long an unknown outcome can still be corrected. */
const FOLLOW_MS = 10 * 60_000;

interface Followed {
  readonly goal: Goal;
  readonly endedMs: number;
}

export class Outcomes {
  /** The adopted merges that have ended. The latest one comes first. */
  readonly history: Operator[] = [];
  readonly #cluster: Cluster;
  readonly #now: () => Times;
  readonly #followed = new Map<Operator, Followed>();
  #inherited = new Map<number, InheritedOperator>();

  constructor(cluster: Cluster, now: () => Times) {
    this.#cluster = cluster;
    this.#now = now;
  }

  /** Call when an operator has ended. PD's own moves are not followed, because the next operator often has the same goal. */
  follow(operator: Operator): void {
    const isWatched = operator.status !== 'success' && (operator.isMergeSource || operator.maker.startsWith('admin-'));
    const goal = isWatched ? goalOf(operator.steps) : undefined;
    if (goal !== undefined) {
      const followed = { goal, endedMs: this.#now().monoMs };
      const outcome = this.#outcomeOf(operator, followed);
      // The other half of a merge may not have ended yet, so a success waits for the next update.
      operator.outcome = outcome === 'applied' ? 'pending' : outcome;
      if (isOpen(operator.outcome)) {
        this.#followed.set(operator, followed);
      }
    }
  }

  /** Gives the merge of a frozen source an operator, unless it is followed already. A requested merge keeps its id and its start. */
  adopt(frozen: RegionInfo, target: Region, takeId: () => number | undefined): void {
    const isSource = ({ regionId }: { readonly regionId: RegionId }): boolean => regionId === frozen.region.id;
    if (this.#followed.keys().some((operator) => operator.isMergeSource && isSource(operator))) {
      return;
    }
    const requested = this.#inherited
      .values()
      .find((one) => isSource(one) && one.goal.type === 'merge' && one.goal.targetId === target.id);
    const id = requested?.id ?? takeId();
    if (id === undefined) {
      return;
    }
    // PrepareMerge has added one to both counters.
    const epoch = { version: frozen.region.epoch.version - 1, confVer: frozen.region.epoch.confVer - 1 } as RegionEpoch;
    const source = { ...frozen.region, epoch };
    const plan: OperatorPlan = {
      region: { ...frozen, region: source },
      maker: requested === undefined ? 'adopted-merge' : 'admin-merge-region',
      brief: `merge region ${source.id} into region ${target.id}`,
      kinds: requested === undefined ? ['merge'] : ['admin', 'merge'],
      priority: requested === undefined ? 'medium' : 'urgent',
      steps: [{ type: 'merge-region', source, target }],
      note: requested?.started.reason ?? '',
    };
    const started = { ...this.#now(), ...(requested && { wallMs: requested.started.wallMs }) };
    const operator = new Operator(id, plan, this.#cluster.config, started);
    operator.start(started);
    // The time 0 says that the start of a step or a phase is not known.
    operator.stepTimes.forEach((times) => (times.startedWallMs = 0));
    operator.mergeProgress = { type: 'prepared', epoch, wallMs: 0 };
    const followed = { goal: goalOf(plan.steps) as Goal, endedMs: started.monoMs };
    this.#followed.set(operator, followed);
    this.#outcomeOf(operator, followed, { ...started, wallMs: 0 });
    this.forget(id);
  }

  inherit(entries: readonly AuditEntry[]): void {
    this.#inherited = earlierRequests(entries, this.#now().wallMs);
  }

  /** A goal that was reached stays reached, whatever happens to the regions afterwards. */
  inherited(id: number): InheritedOperator | undefined {
    const { tree } = this.#cluster;
    const operator = this.#inherited.get(id);
    if (operator !== undefined && operator.state !== 'reached') {
      operator.state = judgeGoal(tree, operator.regionId, operator.goal);
      operator.hasMoved = hasMoved(tree.get(operator.regionId), operator.goal);
    }
    return operator;
  }

  /** Returns the inherited operators whose change is missing, latest first. Leaders move all the time, so transfers are left out. */
  unfinished(): InheritedOperator[] {
    return [...this.#inherited.values()]
      .filter(({ id, goal }) => goal.type !== 'leader' && this.inherited(id)?.state === 'missed')
      .reverse();
  }

  /** Call when an inherited operator runs again. */
  forget(id: number): void {
    this.#inherited.delete(id);
  }

  /** Returns the merges that the stores are still executing, whether they were adopted or stopped too late. */
  openMerges(): Operator[] {
    return [...this.#followed.keys()].filter(
      (one) => !one.hasEnded || (one.outcome === 'pending' && one.mergeProgress.type === 'prepared'),
    );
  }

  /** Call regularly, and after a region has changed. Returns the operators that have succeeded after all, and the adopted ones that have ended. */
  update(): Readonly<Record<'succeeded' | 'ended', Operator[]>> {
    const [succeeded, ended]: [Operator[], Operator[]] = [[], []];
    for (const [operator, followed] of this.#followed) {
      const now = this.#now();
      const outcome = this.#outcomeOf(operator, followed, now);
      const isAdopted = !operator.hasEnded;
      // A split after a rollback also removes the source from PD's map, until the source reports again.
      if (isAdopted && (outcome === 'pending' || (outcome === 'unknown' && !operator.isOverdue(now.monoMs)))) {
        continue;
      }
      operator.outcome = outcome;
      if (outcome === 'applied') {
        operator.succeedLate(now);
        operator.related?.succeedLate(now);
        (isAdopted ? ended : succeeded).push(operator);
      } else if (isAdopted) {
        endAdopted(operator, now);
        ended.push(operator);
      }
      if (isAdopted || !isOpen(outcome) || (outcome === 'unknown' && now.monoMs - followed.endedMs > FOLLOW_MS)) {
        this.#followed.delete(operator);
      }
    }
    this.history.unshift(...ended);
    this.history.splice(this.#cluster.config.operatorHistoryMax);
    return { succeeded, ended };
  }

  #outcomeOf(operator: Operator, { goal, endedMs }: Followed, { monoMs, wallMs }: Times = this.#now()): Outcome {
    const { tree } = this.#cluster;
    const stopped = hasChangedVoters(operator) ? 'partial' : 'not-applied';
    if (!mayComplete(operator)) {
      return stopped;
    }
    const state = judgeGoal(tree, operator.regionId, goal);
    const info = tree.get(operator.regionId);
    if (state === 'reached' || info === undefined) {
      return state === 'reached' ? 'applied' : 'unknown';
    }
    const { mergeProgress: progress, currentStep: step } = operator;
    if (step?.type === 'merge-region' && 'epoch' in progress) {
      const report = readSourceReport(progress.epoch, step.source.range, info);
      // A frozen source can change only after a rollback.
      operator.noteMerge(report === 'changed' && progress.type === 'prepared' ? 'rolled-back' : report, wallMs);
      const target = tree.get(step.target.id);
      // PD's map may still have an older target than the one that PrepareMerge named.
      const hasTargetChanged = target !== undefined && isEpochStale(step.target.epoch, target.region.epoch);
      if (hasTargetChanged) {
        operator.noteMerge('target-changed', wallMs);
      }
      if (report === 'prepared') {
        return 'pending';
      }
      if (report !== 'unchanged' || hasTargetChanged) {
        return stopped;
      }
    }
    if (step?.type === 'split-region' && state === 'missed' && info.region.epoch.version !== operator.epoch.version) {
      return stopped;
    }
    if (monoMs - endedMs < GRACE_MS) {
      return 'pending';
    }
    // A leader gives up a transfer by itself. Any other command that it has not refused may be waiting in its log.
    const isDropped = goal.type === 'leader' || operator.lastRefusal !== undefined;
    return state === 'missed' && isDropped && this.#hasAnsweredSince(info, endedMs) ? stopped : 'unknown';
  }

  /** Whether the stores of the leader and of a majority have reported, so that the region would have executed a command. */
  #hasAnsweredSince({ region, leader }: RegionInfo, sinceMs: number): boolean {
    const voters = votersOf(region);
    const heard = voters.filter(({ storeId }) => (this.#cluster.store(storeId)?.seenAtMs ?? 0) > sinceMs);
    return heard.length * 2 > voters.length && heard.some(({ id }) => id === leader?.id);
  }
}

function endAdopted(operator: Operator, now: Times): void {
  const [step] = operator.steps;
  if (operator.outcome === 'not-applied' && step?.type === 'merge-region') {
    operator.end('canceled', rolledBack(step.target), now);
  } else {
    const text = `region ${operator.regionId} no longer reports, and the regions do not show whether it was merged`;
    operator.end('timeout', { code: 'Timeout', text, hint: 'check the regions of its range' }, now);
  }
}

const isOpen = (outcome: Outcome): boolean => outcome === 'pending' || outcome === 'unknown';

/** Whether a step before the last one was sent that lasts. The replica checker removes a learner that was left behind. */
const hasChangedVoters = ({ steps, stepTimes, currentIndex, reason }: Operator): boolean =>
  steps
    .slice(0, Math.min(steps.length - 1, reason?.code === 'StoreRefused' ? currentIndex : Infinity))
    .some((step, i) => step.type !== 'add-learner' && (stepTimes[i]?.sends ?? 0) > 0);

/** Whether the change can complete without the operator. PD's checkers finish a move that has changed the voters. */
function mayComplete(operator: Operator): boolean {
  if (operator.reason?.code === 'StoreRefused') {
    return false;
  }
  return operator.isMergeSource
    ? 'epoch' in operator.mergeProgress
    : hasChangedVoters(operator) || (operator.stepTimes.at(-1)?.sends ?? 0) > 0;
}
