/** Follows operators that ended early. PD cannot recall a command, so the stores may complete the change afterwards. */
import type { RegionId } from '../../../base/ids.ts';
import { epochsEqual } from '../../../meta/region.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { type RegionInfo, votersOf } from '../../cluster/region-info.ts';
import { readSourceReport } from '../operator/merge-pair.ts';
import type { Operator, Times } from '../operator/operator.ts';
import type { Outcome } from '../operator/status.ts';
import { type Goal, goalOf, judgeGoal } from './goal.ts';

/** How long a command that was sent may take to show in a report. It spans two store heartbeats. */
const GRACE_MS = 10_000;
/** How long an unknown outcome can still be corrected. */
const FOLLOW_MS = 10 * 60_000;

interface Followed {
  readonly goal: Goal;
  readonly endedMs: number;
}

export class LateOutcomes {
  readonly #cluster: Cluster;
  readonly #now: () => Times;
  readonly #followed = new Map<Operator, Followed>();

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

  /** Whether it still follows a merge of this source. */
  followsMerge(source: RegionId): boolean {
    return [...this.#followed.keys()].some(({ regionId, isMergeSource }) => isMergeSource && regionId === source);
  }

  /** Call regularly, and after a region has changed. Returns the operators that have succeeded after all. */
  update(): Operator[] {
    const succeeded: Operator[] = [];
    for (const [operator, followed] of this.#followed) {
      const now = this.#now();
      const outcome = this.#outcomeOf(operator, followed);
      if (outcome === 'applied') {
        operator.succeedLate(now);
        operator.related?.succeedLate(now);
        succeeded.push(operator);
      }
      operator.outcome = outcome;
      if (!isOpen(outcome) || (outcome === 'unknown' && now.monoMs - followed.endedMs > FOLLOW_MS)) {
        this.#followed.delete(operator);
      }
    }
    return succeeded;
  }

  #outcomeOf(operator: Operator, { goal, endedMs }: Followed): Outcome {
    const { tree } = this.#cluster;
    const { monoMs, wallMs } = this.#now();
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
      operator.noteMerge(report, wallMs);
      const target = tree.get(step.target.id);
      const hasTargetChanged = target !== undefined && !epochsEqual(target.region.epoch, step.target.epoch);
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
