/** The plan of `npm run jepsen -- merge`. */
import { every, LIGHT_PLAN, type Plan } from '../run/plan.ts';
import { AIMS } from './coverage.ts';

export const LOG_LIMIT_KIB = 1024;

export const MERGE_DEFAULTS: Plan = {
  ...LIGHT_PLAN,
  stores: 3,
  rate: 100,
  // A region with transactions rewrites its record at each new safe point, which would hide a merge that stored it wrongly.
  workloads: ['append', 'increment', 'nearest', 'register', 'set'],
};

/** For each command of a merge, a planted defect on which the campaign must fail. */
export const MERGE_DEFECTS: Readonly<Record<string, string>> = {
  PrepareMerge: 'merge-from-commit-index',
  CatchUpLogs: 'merge-ignores-lagging-replicas',
  CommitMerge: 'merged-range-not-stored',
  RollbackMerge: 'rollback-not-stored',
};

export const mergePlan = (base: Plan): Plan => ({
  ...base,
  // Without a duration, the faults are injected in order until each has had its effect.
  faultsMs: 0,
  faults: every(
    0,
    AIMS.map(({ name }) => name),
  ),
  settings: [
    // With the default of ten entries, the load would prevent most merges that leave a store out.
    'raftstore.merge-max-log-gap=100',
    // A victim must recover from its own log, however slowly it restarts. Only large entries make it need a snapshot.
    'raftstore.log-gc-count-limit=65536',
    `raftstore.log-gc-size-limit=${LOG_LIMIT_KIB}KiB`,
    ...base.settings,
  ],
});
