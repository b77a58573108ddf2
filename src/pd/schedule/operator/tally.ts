/** How the operators of one leadership have ended, for metrics. A merge counts once, as its source. */
import { LatencyHistogram, oneEach } from '../../../base/histogram.ts';
import { MERGE_STEPS } from '../../../meta/merge-progress.ts';
import type { EventInput } from '../../cluster/events.ts';
import type { PlacementConfig } from '../../defaults.ts';
import type { Operator } from './operator.ts';
import { phaseProgress } from './progress.ts';
import { type EndStatus, isEnd } from './status.ts';

export const OPERATOR_TYPES = ['merge', 'split', 'replica', 'region', 'leader', 'other'] as const;
type OperatorType = (typeof OPERATOR_TYPES)[number];

export const MERGE_PHASES: readonly string[] = Object.keys(MERGE_STEPS);

const LAST_PHASES: Readonly<Record<string, string>> = { merge: 'commit', 'merge-rolled-back': 'rollback' };

/** What it does, whoever asked for it. */
export const typeOf = ({ kinds, isAlignment }: Operator): OperatorType =>
  isAlignment ? 'region' : (OPERATOR_TYPES.find((type) => kinds.some((kind) => kind === type)) ?? 'other');

/** From 10 ms to 22 minutes. */
const slow = (): LatencyHistogram => new LatencyHistogram(10);

const tookMs = (part: Pick<Operator, 'startedWallMs' | 'finishedWallMs'>): number =>
  Math.max(0, part.finishedWallMs - part.startedWallMs);

export class OperatorTally {
  readonly ended: Record<OperatorType, Record<EndStatus, number>> = oneEach(OPERATOR_TYPES, () => ({
    success: 0,
    canceled: 0,
    replaced: 0,
    expired: 0,
    timeout: 0,
  }));
  readonly durations: Record<OperatorType, LatencyHistogram> = oneEach(OPERATOR_TYPES, slow);
  readonly mergePhases: Record<string, Record<'done' | 'failed', number>> = oneEach(MERGE_PHASES, () => ({
    done: 0,
    failed: 0,
  }));
  readonly mergeDurations: Record<string, LatencyHistogram> = oneEach(MERGE_PHASES, slow);

  /** Commits and rollbacks are counted from the reports of the regions, because they also happen without an operator. */
  noteEvent({ type }: EventInput): void {
    const counts = this.mergePhases[LAST_PHASES[type] ?? ''];
    if (counts !== undefined) {
      counts.done++;
    }
  }

  add(operator: Operator, config: PlacementConfig): void {
    const { status } = operator;
    if (operator.isMergeTarget || !isEnd(status)) {
      return;
    }
    this.ended[typeOf(operator)][status]++;
    if (status === 'success') {
      this.durations[typeOf(operator)].observe(tookMs(operator));
    }
    for (const phase of operator.isMergeSource && operator.startedWallMs > 0 ? phaseProgress(operator, config) : []) {
      const counts = Object.values(LAST_PHASES).includes(phase.name) ? undefined : this.mergePhases[phase.name];
      if (counts !== undefined && (phase.state === 'done' || phase.state === 'failed')) {
        counts[phase.state]++;
      }
      if (phase.state === 'done' && phase.startedWallMs > 0) {
        this.mergeDurations[phase.name]?.observe(tookMs(phase));
      }
    }
  }
}
