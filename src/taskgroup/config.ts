/** What the cluster keeps for all tasks of a group: their settings, their sink, and how many of them are advised. */
import { MAX_LAG_MS, REBALANCE_DELAY_MAX_MS, REBALANCE_DELAY_MS, TASKS_MAX } from '../meta/task-group.ts';
import { ALLOWED_SETTINGS, type Allowed, DEFAULT_GROUP_SETTINGS, type GroupSettings, POSITIVE } from './settings.ts';
import { ENCODINGS, type Encoding, FORMATS, type Format } from './sinks/format-names.ts';

export interface GroupConfig extends GroupSettings {
  /** Where `braid group run` delivers. Everybody who may read sees it, so it may hold no password and name no secret. */
  readonly sink: string;
  readonly format: Format;
  readonly encoding: Encoding;
  /** The first task of an empty group waits so long for others. On Kafka the broker decides. */
  readonly rebalanceDelayMs: number;
  /** PD reports a group that lags by more than this as a problem. */
  readonly maxLagMs: number;
  /** These three shape `recommendedTasks`. Nothing starts or refuses a task because of them. */
  readonly tasksMin: number;
  readonly tasksMax: number;
  readonly desiredPartitionsPerTask: number;
}

export const DEFAULT_GROUP_CONFIG: GroupConfig = {
  sink: 'stdout',
  format: 'native',
  encoding: 'utf8',
  ...DEFAULT_GROUP_SETTINGS,
  rebalanceDelayMs: REBALANCE_DELAY_MS,
  maxLagMs: MAX_LAG_MS,
  tasksMin: 1,
  tasksMax: TASKS_MAX,
  desiredPartitionsPerTask: 100,
};

export const ALLOWED_CONFIG: Readonly<Record<Exclude<keyof GroupConfig, 'sink'>, Allowed>> = {
  format: FORMATS,
  encoding: ENCODINGS,
  ...ALLOWED_SETTINGS,
  rebalanceDelayMs: { least: 0, most: REBALANCE_DELAY_MAX_MS },
  maxLagMs: POSITIVE,
  tasksMin: { least: 1, most: TASKS_MAX },
  tasksMax: { least: 1, most: TASKS_MAX },
  desiredPartitionsPerTask: POSITIVE,
};

/** A fifth more while tasks have too many partitions; as many as are busy when more than half are idle. */
export function recommendTasks(tasks: number, partitions: number, config: Partial<GroupConfig>): number {
  const { tasksMin, tasksMax, desiredPartitionsPerTask } = { ...DEFAULT_GROUP_CONFIG, ...config };
  const enough = Math.ceil(partitions / desiredPartitionsPerTask);
  const grown = tasks === 0 ? enough : Math.min(enough, tasks + Math.ceil(tasks / 5));
  const wanted = enough > tasks ? grown : partitions < tasks / 2 ? partitions : tasks;
  return Math.min(tasksMax, Math.max(tasksMin, wanted));
}
