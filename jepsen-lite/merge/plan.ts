/** The plan of `npm run jepsen -- merge`. */
import { every, LIGHT_PLAN, type Plan } from '../run/plan.ts';
import { AIMS } from './coverage.ts';

export const MERGE_DEFAULTS: Plan = { ...LIGHT_PLAN, stores: 3, rate: 100 };

/** For each command of a merge, a planted defect on which the campaign must fail. */
export const MERGE_DEFECTS: Readonly<Record<string, string>> = {
  PrepareMerge: 'merge-from-commit-index',
  CatchUpLogs: 'merge-ignores-lagging-replicas',
  CommitMerge: 'merged-range-not-stored',
  RollbackMerge: 'rollback-not-stored',
};

export const mergePlan = (base: Plan): Plan => ({
  ...base,
  workloads: ['append', 'register', 'set', 'txn-bank'],
  // Without a duration, the faults are injected in order until each has had its effect.
  faultsMs: 0,
  faults: every(
    0,
    AIMS.map(({ name }) => name),
  ),
  // With the default of ten entries, the load would prevent most merges that leave a store out.
  settings: ['raftstore.merge-max-log-gap=100', ...base.settings],
});
