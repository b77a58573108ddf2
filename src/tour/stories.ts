/**
 * The four stories of the tour. A step is shown only once the stores report the state that it is about, and its sentence takes its
 * facts from that report.
 */
import type { MergeProgress, MergeStep, StoreMergeProgress } from '../client/admin/admin-wire.ts';
import type { StartClusterOptions } from '../testing/index.ts';
import type { Stage } from './stage.ts';

export interface Step {
  readonly title: string;
  /** The source file that does what the step is about. */
  readonly file: string;
  /** Returns what has just happened and why, or false while the stores do not report it. */
  readonly tell: (merge: MergeProgress) => string | false;
}

/** Waits for a step, shows it, and returns the report that it was told from. */
export type Show = (step: Step) => Promise<MergeProgress>;

export interface Story {
  readonly summary: string;
  readonly cluster: StartClusterOptions;
  readonly play: (stage: Stage, show: Show) => Promise<void>;
}

type Stores = readonly StoreMergeProgress[];

export const listed = (ids: Iterable<number>): string => [...ids].join(', ').replace(/, (\d+)$/, ' and $1');

const named = (stores: Stores): string =>
  `store${stores.length === 1 ? '' : 's'} ${listed(stores.map(({ storeId }) => storeId))}`;

const withTarget = ({ stores }: MergeProgress): Stores => stores.filter(({ target }) => target !== undefined);
const frozen = ({ stores }: MergeProgress): Stores => stores.filter(({ source }) => source?.state === 'merging');
const at = ({ stores }: MergeProgress, step: MergeStep, state: StoreMergeProgress['state']): Stores =>
  stores.filter((store) => store.step === step && store.state === state);

/** Whether these are all stores of the merge, except for `except` of them. */
const areAll = (merge: MergeProgress, stores: Stores, except = 0): boolean =>
  stores.length > 0 && stores.length + except === merge.stores.filter(({ step }) => step !== 'alignment').length;

/** Returns the index of a command that every store knows to be committed, and has yet to apply. */
function heldIndex(merge: MergeProgress, step: MergeStep): number | false {
  const held = merge.stores.filter(({ unapplied }) => unapplied?.name === step && unapplied.isCommitted);
  return areAll(merge, held) && (held[0]?.unapplied?.index ?? false);
}

const ALIGNING: Step = {
  title: 'Alignment',
  file: 'src/pd/schedule/operator/create.ts',
  tell: (merge) => {
    const copying = merge.stores.filter(({ source }) => source?.state === 'installing');
    return (
      copying.length > 0 &&
      `PD is moving a replica of region ${merge.sourceId} to ${named(copying)}, because a merge copies no keys, and so needs the source on the stores of its target, ${named(withTarget(merge))}.`
    );
  },
};

const PREPARING: Step = {
  title: 'PrepareMerge is committed',
  file: 'src/region/merge/prepare.ts',
  tell: (merge) => {
    const index = heldIndex(merge, 'PrepareMerge');
    return (
      index !== false &&
      `Both regions are now on ${named(withTarget(merge))}, so the leader of region ${merge.sourceId} has committed PrepareMerge as entry ${index}, which fixes the point at which the source stops.`
    );
  },
};

const FROZEN: Step = {
  title: 'The source is frozen',
  file: 'src/region/merge/execute.ts',
  tell: (merge) => {
    const { version, confVer } = frozen(merge)[0]?.source ?? {};
    return (
      areAll(merge, frozen(merge)) &&
      `Region ${merge.sourceId} has applied PrepareMerge on ${named(frozen(merge))}. That has raised both numbers of its epoch, to version ${version} and conf-ver ${confVer}, so every later entry fails its epoch check, and every store hands the same data to region ${merge.targetId}. Reads stop too, because the target may soon take writes to these keys.`
    );
  },
};

const COMMITTING: Step = {
  title: 'CommitMerge is committed',
  file: 'src/region/merge/schedule.ts',
  tell: (merge) => {
    const index = heldIndex(merge, 'CommitMerge');
    return (
      index !== false &&
      `Each frozen replica of the source offers CommitMerge to the target on its own store, and only the target's leader accepts, so no message between stores is needed. The leader of region ${merge.targetId} has committed it as entry ${index} of its own log, so that all its replicas take over the source at the same point.`
    );
  },
};

const MERGED: Step = {
  title: 'The merge is complete',
  file: 'src/region/merge/commit.ts',
  tell: (merge) => {
    const done = at(merge, 'CommitMerge', 'done');
    return (
      areAll(merge, done) &&
      `Region ${merge.targetId} now covers both ranges on ${named(done)} with version ${done[0]?.target?.version}, because one batch on each store extended it and removed region ${merge.sourceId}.`
    );
  },
};

const LAGGING: Step = {
  title: 'The source is frozen, but one store lags',
  file: 'src/region/merge/prepare.ts',
  tell: (merge) => {
    const [ahead] = frozen(merge);
    const lagging = at(merge, 'PrepareMerge', 'waiting');
    return (
      areAll(merge, frozen(merge), 1) &&
      lagging.length === 1 &&
      `Region ${merge.sourceId} is frozen at entry ${ahead?.source?.appliedIndex} on ${named(frozen(merge))}, which are a majority, but its log on ${named(lagging)} ends at entry ${lagging[0]?.source?.lastIndex}, because the tour drops the entries on their way. PrepareMerge has recorded minIndex ${ahead?.source?.minIndex}, the first entry that some replica may lack, and CommitMerge will carry the entries from there on.`
    );
  },
};

const CATCHING_UP: Step = {
  title: 'CatchUpLogs',
  file: 'src/region/merge/catch-up.ts',
  tell: (merge) => {
    const lagging = at(merge, 'CatchUpLogs', 'running');
    const done = at(merge, 'CommitMerge', 'done');
    const count = lagging[0]?.entriesFromCommitMerge ?? 0;
    return (
      count > 0 &&
      areAll(merge, done, 1) &&
      `The source is gone from ${named(done)}, so no leader can complete it on ${named(lagging)}; there, CatchUpLogs has appended ${count} entries that CommitMerge carried, and the target waits until they are applied.`
    );
  },
};

const SPLIT_PENDING: Step = {
  title: 'The source is frozen, while the target splits',
  file: 'src/region/merge/prepare.ts',
  tell: (merge) => {
    const target = merge.stores.find((store) => store.target?.isLeader)?.target;
    return (
      areAll(merge, frozen(merge)) &&
      target !== undefined &&
      target.commitIndex > target.appliedIndex &&
      `Region ${merge.sourceId} has frozen for version ${target.version} of region ${merge.targetId}, because no store has applied the split that waits in the target's log after entry ${target.appliedIndex}.`
    );
  },
};

const VOTING: Step = {
  title: 'The replicas vote for RollbackMerge',
  file: 'src/region/merge/rollback.ts',
  tell: (merge) => {
    const index = heldIndex(merge, 'RollbackMerge');
    const versions = new Set(merge.stores.map(({ target }) => target?.version));
    const votes = merge.stores.find(({ source }) => source?.isLeader)?.source?.rollbackVotes ?? [];
    return (
      index !== false &&
      versions.size === 1 &&
      votes.length > 1 &&
      `The split has moved region ${merge.targetId} to version ${[...versions].join()}, so CommitMerge, which names the target's old epoch, can never be applied. One store cannot tell whether it has only missed the merge, so the source's replicas vote. Their leader has counted the votes of stores ${listed(votes)}, a majority, and has committed RollbackMerge as entry ${index}.`
    );
  },
};

const ROLLED_BACK: Step = {
  title: 'The merge is rolled back',
  file: 'src/region/merge/execute.ts',
  tell: (merge) => {
    const done = at(merge, 'RollbackMerge', 'done');
    return (
      areAll(merge, done) &&
      `Region ${merge.sourceId} serves again on ${named(done)}. RollbackMerge has raised its version to ${done[0]?.source?.version}, so that a repeated PrepareMerge of the failed attempt is refused. It is the target's changed epoch that stops a late CommitMerge.`
    );
  },
};

const MISSED: Step = {
  title: 'One store misses the merge',
  file: 'src/region/merge/commit.ts',
  tell: (merge) => {
    const done = at(merge, 'CommitMerge', 'done');
    const down = merge.stores.filter(({ state }) => state === 'unreachable');
    return (
      areAll(merge, done, 1) &&
      down.length === 1 &&
      `The tour has stopped ${named(down)}, and ${named(done)} have merged without it, because CommitMerge needs only a majority.`
    );
  },
};

/** @param mergedIndex an index of the target's log that is not before CommitMerge */
const truncated = (mergedIndex: number): Step => ({
  title: 'The log no longer has CommitMerge',
  file: 'src/region/log/compaction.ts',
  tell: (merge) => {
    const firstIndex = Math.min(...merge.stores.flatMap(({ target }) => target?.firstIndex ?? []));
    return (
      firstIndex > mergedIndex &&
      withTarget(merge).length > 1 &&
      `The log of region ${merge.targetId} outgrew its limit and now begins at entry ${firstIndex}, so the stopped store can no longer learn of the merge from it.`
    );
  },
});

const INSTALLING: Step = {
  title: 'A snapshot brings the merge',
  file: 'src/region/snapshot/accept.ts',
  tell: (merge) => {
    const late = at(merge, 'CommitMerge', 'running').filter(({ path }) => path === 'snapshot');
    return (
      late.length > 0 &&
      `After its restart, ${named(late)} has accepted a snapshot of region ${merge.targetId} at entry ${late[0]?.target?.appliedIndex}, and removed its source in the same batch, because the snapshot covers both ranges.`
    );
  },
};

export const STORIES: Readonly<Record<string, Story>> = {
  ordinary: {
    summary: 'An ordinary merge, with its alignment',
    // On three stores, there would be nothing to align. The source leaves the fourth.
    cluster: { stores: 4 },
    async play(stage, show) {
      const steps = [
        ['snapshot', ALIGNING],
        ['prepare', PREPARING],
        ['frozen', FROZEN],
        ['commit', COMMITTING],
      ] as const;
      const holds = steps.map(([phase, step]) => ({ hold: stage.cluster.holdMerge(phase), step }));
      await stage.requestMerge();
      for (const { hold, step } of holds) {
        await show(step);
        hold.release();
      }
      await show(MERGED);
    },
  },
  'catch-up': {
    summary: 'A store lacks entries of the source, and gets them from CommitMerge',
    // The client keeps writing until the merge starts, which may take longer than the usual gap allows.
    cluster: { raftstore: { mergeMaxLogGap: 500 } },
    async play(stage, show) {
      const store = stage.follower.number;
      const [freeze, catchUp] = [stage.cluster.holdMerge('frozen'), stage.cluster.holdMerge('catch-up', { store })];
      await stage.cluster.holdLog((await stage.region('source')).id, { store });
      await stage.write('source', 4);
      await stage.requestMerge();
      await show(LAGGING);
      freeze.release();
      await show(CATCHING_UP);
      catchUp.release();
      await show(MERGED);
    },
  },
  rollback: {
    summary: "The target changes, so the source's replicas vote for RollbackMerge",
    cluster: {},
    async play(stage, show) {
      const rollback = stage.cluster.holdMerge('rollback');
      const split = await stage.cluster.holdSplit('t');
      await stage.requestMerge();
      await show(SPLIT_PENDING);
      split.release();
      await show(VOTING);
      rollback.release();
      await show(ROLLED_BACK);
    },
  },
  snapshot: {
    summary: 'A store misses the merge, and gets it by snapshot',
    cluster: { raftstore: { logGcThreshold: 50, logGcCountLimit: 100 } },
    async play(stage, show) {
      const { cluster } = stage;
      const store = stage.follower.number;
      const [freeze, install] = [cluster.holdMerge('frozen'), cluster.holdMerge('snapshot', { store })];
      await stage.requestMerge();
      await show(FROZEN);
      await cluster.stopStore(store);
      freeze.release();
      const { stores } = await show(MISSED);
      await show(truncated(Math.max(...stores.map(({ target }) => target?.appliedIndex ?? 0))));
      await cluster.startStore(store);
      await show(INSTALLING);
      install.release();
      await show(MERGED);
    },
  },
};
