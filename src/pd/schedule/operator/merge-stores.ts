/** Derives the step of each store in a merge from what the store reports, and finds the stores that the merge waits for. */
import type { StoreId } from '../../../base/ids.ts';
import { MERGE_PATHS, type MergePath } from '../../../meta/merge-path.ts';
import type {
  MergeAttempt,
  MergeProgress,
  MergeReplica,
  MergeStep,
  StoreMergeProgress,
  StoreMergeReport,
} from '../../../meta/merge-progress.ts';
import { findPeerOnStore, type Region } from '../../../meta/region.ts';
import type { Operator } from './operator.ts';

export type StoreAnswer = StoreMergeReport | 'unreachable';

/** What to ask which stores. */
export interface MergeQuestion {
  readonly operator: Operator;
  readonly target: Region;
  readonly attempt: MergeAttempt;
  readonly stores: readonly StoreId[];
}

type Position = readonly [step: StoreMergeProgress['step'], state: StoreMergeProgress['state'], detail: string];

/** Returns undefined for other operators, and for a merge that ended before it reached the stores. */
export function mergeQuestion(either: Operator): MergeQuestion | undefined {
  const operator = (either.isMergeTarget ? either.related : undefined) ?? either;
  const step = operator.steps.at(-1);
  const { type } = operator.mergeProgress;
  const isDropped = operator.hasEnded && (type === 'aligning' || type === 'sent') && operator.outcome !== 'pending';
  if (step?.type !== 'merge-region' || isDropped) {
    return undefined;
  }
  const { target } = step;
  const { version: targetVersion, confVer: targetConfVer } = target.epoch;
  const stores = new Set([...operator.stores, ...target.peers.map(({ storeId }) => storeId)]);
  const attempt = { sourceId: operator.regionId, targetId: target.id, targetVersion, targetConfVer };
  return { operator, target, attempt, stores: [...stores].sort((a, b) => a - b) };
}

export function judgeMerge(question: MergeQuestion, answers: ReadonlyMap<StoreId, StoreAnswer>): MergeProgress {
  const reports = [...answers.values()].filter((answer) => typeof answer !== 'string');
  const leader = reports.find(({ source }) => source?.isLeader)?.source;
  const stores = [...answers].map(([storeId, answer]): StoreMergeProgress => {
    const report = typeof answer === 'string' ? undefined : answer;
    const [step, state, detail]: Position =
      typeof answer === 'string'
        ? ['unknown', answer, 'the store does not answer']
        : positionOf(question, storeId, answer, leader);
    const path = report && pathOf(question.operator, report);
    const entriesFromCommitMerge = path && (report?.catchUp?.missing ?? 0);
    const { source, target, unapplied } = report ?? {};
    return { storeId, step, state, detail, path, entriesFromCommitMerge, source, target, unapplied };
  });
  const { sourceId, targetId } = question.attempt;
  return { sourceId, targetId, stores, ...waitOf(question, stores) };
}

function pathOf({ mergeProgress }: Operator, { catchUp, path }: StoreMergeReport): MergePath | undefined {
  if (mergeProgress.type === 'rolled-back' && path !== 'rollback') {
    // Any other path is that of a later attempt.
    return undefined;
  }
  return catchUp === undefined ? MERGE_PATHS.find((one) => one === path) : 'catch-up';
}

function waitOf(
  { operator, target }: MergeQuestion,
  stores: readonly StoreMergeProgress[],
): Pick<MergeProgress, 'waitingFor' | 'summary'> {
  const { type } = operator.mergeProgress;
  const named = (some: readonly StoreMergeProgress[]): string =>
    some.map(({ storeId, step, state }) => `store ${storeId} (${step === 'unknown' ? state : step})`).join(', ');
  const ids = (some: readonly StoreMergeProgress[]): number[] => some.map(({ storeId }) => storeId);
  if (type !== 'committed' && type !== 'rolled-back') {
    const awaited = stores.filter(
      (store) =>
        store.state === 'running' ||
        (store.state === 'unreachable' && target.peers.some(({ storeId }) => storeId === store.storeId)) ||
        // Only the source on the store of the target's leader can get CommitMerge proposed.
        (type === 'prepared' && store.step === 'PrepareMerge' && store.target?.isLeader === true),
    );
    const detail = operator.stepTimes[operator.currentIndex]?.detail || 'the merge is in progress';
    return { waitingFor: ids(awaited), summary: awaited.length > 0 ? `the merge waits for ${named(awaited)}` : detail };
  }
  const late = stores.filter(({ state }) => state === 'waiting' || state === 'running');
  const unknown = stores.filter(({ step }) => step === 'unknown');
  const parts = [
    type === 'committed' ? 'the merge has taken effect' : 'the merge was rolled back',
    late.length > 0 ? `, and still waits for ${named(late)}` : '',
    late.length + unknown.length === 0 ? ' on every store' : '',
    unknown.length > 0 ? `; there is no report from ${named(unknown)}` : '',
  ];
  return { waitingFor: ids(late), summary: parts.join('') };
}

function positionOf(
  question: MergeQuestion,
  storeId: StoreId,
  report: StoreMergeReport,
  leader?: MergeReplica,
): Position {
  const { operator, target: planned } = question;
  const { source, catchUp, unapplied } = report;
  const isAligning = operator.mergeProgress.type === 'aligning';
  if (findPeerOnStore(planned, storeId) === undefined) {
    return isAligning && source !== undefined
      ? ['alignment', 'waiting', 'the source will leave this store, because the target is not here']
      : ['alignment', 'done', 'the source was moved away from this store'];
  }
  if (isAligning) {
    return source?.state === 'normal'
      ? ['alignment', 'done', 'the store has both regions']
      : [
          'alignment',
          'running',
          `the store ${source?.state === 'installing' ? 'installs' : 'needs'} a snapshot of the source`,
        ];
  }
  const end = endOf(question, report);
  if (end !== undefined) {
    return end;
  }
  if (catchUp !== undefined) {
    return ['CatchUpLogs', 'running', `the target waits for the source, which was ${entries(catchUp.entries)} behind`];
  }
  if (unapplied !== undefined) {
    const { name, index, isCommitted } = unapplied;
    const where = `entry ${index} of the ${name === 'CommitMerge' ? 'target' : 'source'}`;
    return [
      name as MergeStep,
      'running',
      `${where} is ${isCommitted ? 'committed, but not applied' : 'not committed yet'}`,
    ];
  }
  return report.isFrozen ? frozenPosition(question, report) : unpreparedPosition(operator, source, leader);
}

const entries = (count: number): string => (count === 1 ? '1 entry' : `${count} entries`);

/** Returns undefined while the source on the store has yet to reach the outcome. */
function endOf({ operator, attempt }: MergeQuestion, report: StoreMergeReport): Position | undefined {
  const { source, target, path, catchUp } = report;
  const { type } = operator.mergeProgress;
  // PrepareMerge and RollbackMerge each add one to the version.
  const isRolledBack = type === 'rolled-back' && (source === undefined || source.version >= operator.epoch.version + 2);
  if (path === 'rollback' || isRolledBack) {
    return ['RollbackMerge', 'done', 'the source returned to service'];
  }
  if (path === 'snapshot') {
    return target?.state === 'installing'
      ? ['CommitMerge', 'running', 'the store installs a snapshot of the target, which replaces the source']
      : ['CommitMerge', 'done', 'a snapshot of the target replaced the source'];
  }
  if (path !== '') {
    const how = catchUp && `caught up on ${entries(catchUp.entries)} in ${catchUp.durationMs} ms`;
    return ['CommitMerge', 'done', `the source ${how ?? 'was complete when CatchUpLogs arrived'}`];
  }
  if (type !== 'committed' || source !== undefined) {
    return undefined;
  }
  return target !== undefined && (target.version <= attempt.targetVersion || target.state === 'installing')
    ? ['CommitMerge', 'running', 'the store has discarded the source, and needs a snapshot of the target']
    : ['CommitMerge', 'done', 'the source is gone, and the store has no record of its path'];
}

function frozenPosition({ operator, attempt }: MergeQuestion, { target }: StoreMergeReport): Position {
  const progress = operator.mergeProgress;
  const hasChanged =
    target !== undefined && (target.version > attempt.targetVersion || target.confVer > attempt.targetConfVer);
  if (hasChanged && progress.type !== 'committed') {
    return ['RollbackMerge', 'running', 'the target has changed, so the source votes for a rollback'];
  }
  if (progress.type === 'rolled-back' || (progress.type === 'prepared' && progress.targetChangedWallMs !== undefined)) {
    return [
      'RollbackMerge',
      'waiting',
      'the source is frozen, and the change of the target has not reached this store',
    ];
  }
  return target?.isLeader === true
    ? ['CommitMerge', 'running', 'the store leads the target, and has not proposed CommitMerge']
    : ['CommitMerge', 'waiting', 'the source is frozen, and CommitMerge has not reached this store'];
}

function unpreparedPosition(operator: Operator, source?: MergeReplica, leader?: MergeReplica): Position {
  const lacked = (leader?.commitIndex ?? 0) - (source?.lastIndex ?? 0);
  // Some lag is normal. It is in the way only if the leader has refused to propose PrepareMerge.
  const isRefused = operator.mergeProgress.type === 'sent' && operator.lastRefusal !== undefined;
  if (lacked > 0) {
    return ['PrepareMerge', isRefused ? 'running' : 'waiting', `the source lacks ${entries(lacked)} of its leader`];
  }
  return source?.isLeader === true
    ? [
        'PrepareMerge',
        isRefused ? 'waiting' : 'running',
        'the store leads the source, and has not proposed PrepareMerge',
      ]
    : ['PrepareMerge', 'waiting', 'PrepareMerge has not reached this store'];
}
