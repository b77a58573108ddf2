/** All workloads by name. */
import { named } from '../run/plan.ts';
import { ARCHIVE_WORKLOAD } from './archive/workload.ts';
import { COLLECTION_WORKLOADS } from './collections.ts';
import { GROUP_WORKLOAD } from './group.ts';
import { LOCK_WORKLOAD } from './locks/on-cluster.ts';
import { NEAREST_WORKLOAD } from './nearest.ts';
import { RANGE_WORKLOADS } from './ranges.ts';
import { RAW_WORKLOADS } from './raw.ts';
import { REGISTER_WORKLOADS } from './registers.ts';
import { AFFINITY_WORKLOAD } from './transactions/affinity.ts';
import { TRANSACTION_WORKLOADS } from './transactions/on-cluster.ts';
import { TIKV_WORKLOADS } from './transactions/tikv-bank.ts';
import { WATCH_WORKLOAD } from './watch.ts';
import type { Workload } from './workload.ts';

export const WORKLOADS: readonly Workload[] = [
  ...REGISTER_WORKLOADS,
  ...COLLECTION_WORKLOADS,
  ...RANGE_WORKLOADS,
  ...RAW_WORKLOADS,
  NEAREST_WORKLOAD,
  WATCH_WORKLOAD,
  GROUP_WORKLOAD,
  ...TRANSACTION_WORKLOADS,
  AFFINITY_WORKLOAD,
  LOCK_WORKLOAD,
  ARCHIVE_WORKLOAD,
  ...TIKV_WORKLOADS,
];

/** @throws RunFailure */
export const workloadNamed = (name: string): Workload => named('workload', WORKLOADS, name);
