/** An operator as people see it: every step with its state, and coarser phases. Computed when asked. */
import { unreachable } from '../../../base/assert.ts';
import type { MergePhaseName, MergeProgress } from '../../../meta/merge-progress.ts';
import type { PlacementConfig } from '../../defaults.ts';
import type { StoreAnswer } from './merge-stores.ts';
import type { Operator } from './operator.ts';
import { describeStep, STEP_PHASES, timeoutMsOf } from './step.ts';

export type ProgressState = 'waiting' | 'running' | 'done' | 'failed' | 'skipped';

export interface StepProgress {
  readonly type: string;
  readonly text: string;
  readonly state: ProgressState;
  readonly startedWallMs: number;
  readonly finishedWallMs: number;
  readonly detail: string;
  readonly current: boolean;
  readonly sends: number;
  readonly phase: string;
  readonly timeoutMs: number;
}

export interface PhaseProgress {
  readonly name: string;
  readonly state: ProgressState;
  readonly startedWallMs: number;
  readonly finishedWallMs: number;
  readonly detail: string;
}

/** What the stores of a merge have answered, and what follows from it. */
export interface StoreReports {
  readonly merge: MergeProgress;
  readonly answers: readonly StoreAnswer[];
}

/** Says in one sentence what a running operator is waiting for. The target of a merge waits for its source. */
export function describeProgress(operator: Operator): string {
  const { currentStep, currentIndex, stepTimes } = operator.isMergeTarget ? (operator.related ?? operator) : operator;
  const detail = currentStep === undefined ? '' : `: ${stepTimes[currentIndex]?.detail || describeStep(currentStep)}`;
  return `operator ${operator.id} (${operator.brief}) is running${detail}`;
}

export function stepProgress(operator: Operator, config: PlacementConfig): StepProgress[] {
  return operator.steps.map((step, i) => {
    const times = operator.stepTimes[i];
    return {
      type: step.type,
      text: describeStep(step),
      state: stateOfStep(operator, i),
      startedWallMs: times?.startedWallMs ?? 0,
      finishedWallMs: times?.finishedWallMs ?? 0,
      detail: times?.detail ?? '',
      current: i === operator.currentIndex && operator.status === 'started',
      sends: times?.sends ?? 0,
      phase: operator.isMergeSource && step.type !== 'merge-region' ? 'align' : STEP_PHASES[step.type],
      timeoutMs: timeoutMsOf(step, operator.sizeBytes, config),
    };
  });
}

function stateOfStep(operator: Operator, index: number): ProgressState {
  if (index < operator.currentIndex) {
    return 'done';
  }
  if (operator.outcome === 'pending') {
    return index === operator.currentIndex ? 'running' : 'waiting';
  }
  if (operator.hasEnded) {
    return index === operator.currentIndex && operator.startedWallMs > 0 ? 'failed' : 'skipped';
  }
  return index === operator.currentIndex && operator.status === 'started' ? 'running' : 'waiting';
}

/** For merges align, prepare, catch-up and commit or rollback; for the others the distinct phases of their steps. */
export function phaseProgress(operator: Operator, config: PlacementConfig, reports?: StoreReports): PhaseProgress[] {
  return operator.isMergeSource ? mergePhases(operator, config, reports) : plainPhases(stepProgress(operator, config));
}

function plainPhases(steps: readonly StepProgress[]): PhaseProgress[] {
  return [...Map.groupBy(steps, (step) => step.phase)].map(([name, own]) => summarize(name, own));
}

function summarize(name: string, steps: readonly StepProgress[]): PhaseProgress {
  const states = steps.map((step) => step.state);
  const worst =
    (['failed', 'running', 'waiting', 'skipped'] as const).find((state) => states.includes(state)) ?? 'done';
  // A phase that has begun and whose next step waits for another phase's step is still running.
  const state = worst === 'waiting' && states.includes('done') ? 'running' : worst;
  const finished = steps.map((step) => step.finishedWallMs);
  return {
    name,
    state,
    startedWallMs: steps.find((step) => step.startedWallMs > 0)?.startedWallMs ?? 0,
    finishedWallMs: state === 'done' ? Math.max(0, ...finished) : 0,
    detail: steps.find((step) => step.current)?.detail ?? '',
  };
}

const phase = (name: MergePhaseName, state: ProgressState, from = 0, to = 0, detail = ''): PhaseProgress => ({
  name,
  state,
  startedWallMs: from,
  finishedWallMs: to,
  detail,
});

/** A phase ends when the leader of the source or the target reports its command as applied. */
function mergePhases(operator: Operator, config: PlacementConfig, reports: StoreReports | undefined): PhaseProgress[] {
  const steps = stepProgress(operator, config);
  const merge = steps.at(-1);
  const aligning = steps.slice(0, -1);
  const { mergeProgress: progress } = operator;
  const started = merge?.startedWallMs ?? 0;
  const align = aligning.length > 0 ? summarize('align', aligning) : phase('align', 'done', started, started);
  const ended = operator.hasEnded && operator.outcome !== 'pending';
  const open: ProgressState = ended ? 'failed' : 'running';
  const later: ProgressState = ended ? 'skipped' : 'waiting';
  const detail = merge?.detail ?? '';
  switch (progress.type) {
    case 'aligning':
    case 'sent': {
      const wait = reports?.merge.summary ?? detail;
      const prepare = align.state === 'done' ? phase('prepare', open, started, 0, wait) : phase('prepare', later);
      return [align, prepare, phase('catch-up', later), phase('commit', later)];
    }
    case 'prepared': {
      const { wallMs, targetChangedWallMs } = progress;
      const prepared = [align, phase('prepare', 'done', started, wallMs)];
      const wait = reports?.merge.summary ?? detail;
      return targetChangedWallMs === undefined
        ? [...prepared, catchUpPhase(later, reports), phase('commit', open, wallMs, 0, wait)]
        : [...prepared, phase('catch-up', 'skipped'), phase('rollback', open, targetChangedWallMs, 0, wait)];
    }
    case 'committed':
      return [
        align,
        phase('prepare', 'done', started, progress.preparedWallMs),
        catchUpPhase('done', reports, progress.wallMs),
        phase('commit', 'done', progress.preparedWallMs, progress.wallMs),
      ];
    case 'rolled-back':
      return [
        align,
        phase('prepare', 'done', started, progress.preparedWallMs),
        phase('catch-up', 'skipped'),
        phase('rollback', 'done', progress.targetChangedWallMs, progress.wallMs),
      ];
    default:
      return unreachable(progress);
  }
}

/**
 * CatchUpLogs runs inside CommitMerge, separately on each store, and can outlast the operator. The phase has the times of the store
 * that waited longest. Only the stores know them, so it has no times unless they were asked.
 */
function catchUpPhase(state: ProgressState, reports: StoreReports | undefined, committedWallMs = 0): PhaseProgress {
  const waits = (reports?.answers ?? []).flatMap((answer) =>
    typeof answer === 'string' || answer.catchUp === undefined
      ? []
      : [{ ...answer.catchUp, storeId: answer.storeId, isOpen: answer.path === '' }],
  );
  const [longest] = waits.sort((a, b) => Number(b.isOpen) - Number(a.isOpen) || b.durationMs - a.durationMs);
  if (longest === undefined) {
    const isKnown = state === 'done' && reports?.merge.stores.some(({ path }) => path !== undefined) === true;
    return isKnown
      ? phase('catch-up', state, committedWallMs, committedWallMs, 'no store has reported a lagging source')
      : phase('catch-up', state);
  }
  const { storeId, isOpen, startedUnixMs, durationMs } = longest;
  return isOpen
    ? phase('catch-up', 'running', startedUnixMs, 0, `the target on store ${storeId} waits for its source`)
    : phase('catch-up', 'done', startedUnixMs, startedUnixMs + durationMs, `store ${storeId} waited longest`);
}
