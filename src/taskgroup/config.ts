/** What the cluster keeps for all tasks of a group: their settings, their sink, and how many of them are advised. */
import type { Optional } from '../base/optional.ts';
import { MAX_LAG_MS, REBALANCE_DELAY_MAX_MS, REBALANCE_DELAY_MS, TASKS_MAX } from '../meta/task-group.ts';
import {
  ALLOWED_SETTINGS,
  type Allowed,
  DEFAULT_GROUP_SETTINGS,
  demand,
  type GroupSettings,
  POSITIVE,
} from './settings.ts';
import { ENCODINGS, type Encoding, FORMATS, type Format } from './sinks/format-names.ts';

const REFUSAL_ACTIONS = ['stop', 'skip', 'dead-letter'] as const;

/** What `braid group run` does with a record that its sink refuses. */
export interface RefusalSettings {
  /** Defaults to `dead-letter` if there is a dead-letter sink, and otherwise to `stop`. */
  readonly onRefused: (typeof REFUSAL_ACTIONS)[number];
  /** The sink that receives refused records. Like `sink`, it may hold no secret if it is stored. */
  readonly deadLetter: string;
  /** The ids of refused records to skip, separated by commas. The error of a refusal shows the id. */
  readonly skipRecords: string;
}

export interface GroupConfig extends GroupSettings, RefusalSettings {
  /** Where `braid group run` delivers. Every client that may read can see it, so it must contain no password and name no secret. */
  readonly sink: string;
  readonly format: Format;
  readonly encoding: Encoding;
  /** A key prefix under which `braid group run` lists the delivered keys, to deliver a deleted range key by key. */
  readonly keyIndex: string;
  /** How long the first task of an empty group waits for others before it starts. On Kafka, the broker decides. */
  readonly rebalanceDelayMs: number;
  /** PD reports a group that lags by more than this as a problem. */
  readonly maxLagMs: number;
  /** `tasksMin`, `tasksMax` and `desiredPartitionsPerTask` only determine `recommendedTasks`. They start or refuse no task. */
  readonly tasksMin: number;
  readonly tasksMax: number;
  readonly desiredPartitionsPerTask: number;
}

export const DEFAULT_GROUP_CONFIG: GroupConfig = {
  sink: 'stdout',
  format: 'native',
  encoding: 'utf8',
  keyIndex: '',
  onRefused: 'stop',
  deadLetter: '',
  skipRecords: '',
  ...DEFAULT_GROUP_SETTINGS,
  rebalanceDelayMs: REBALANCE_DELAY_MS,
  maxLagMs: MAX_LAG_MS,
  tasksMin: 1,
  tasksMax: TASKS_MAX,
  desiredPartitionsPerTask: 100,
};

/** The settings that are free text. */
type TextSetting = 'sink' | 'keyIndex' | 'deadLetter' | 'skipRecords';

export const ALLOWED_CONFIG: Readonly<Record<Exclude<keyof GroupConfig, TextSetting>, Allowed>> = {
  format: FORMATS,
  encoding: ENCODINGS,
  onRefused: REFUSAL_ACTIONS,
  ...ALLOWED_SETTINGS,
  rebalanceDelayMs: { least: 0, most: REBALANCE_DELAY_MAX_MS },
  maxLagMs: POSITIVE,
  tasksMin: { least: 1, most: TASKS_MAX },
  tasksMax: { least: 1, most: TASKS_MAX },
  desiredPartitionsPerTask: POSITIVE,
};

/** The dead-letter sink, if it is used. @throws AppError `InvalidArgument` */
export function deadLetterOf({ onRefused, deadLetter = '' }: Optional<RefusalSettings>): string | undefined {
  demand(onRefused !== 'dead-letter' || deadLetter !== '', 'refused records need a dead-letter sink, but none is set');
  return deadLetter !== '' && (onRefused ?? 'dead-letter') === 'dead-letter' ? deadLetter : undefined;
}

/** @throws AppError `InvalidArgument` */
export function skippedIds({ skipRecords = '' }: Partial<RefusalSettings>): readonly string[] {
  const ids = skipRecords.split(/[\s,]+/).filter((id) => id !== '');
  demand(
    ids.every((id) => /^(\d+\/\d+|initial\/[\da-f]+|children|reset|watermark)$/.test(id)),
    'records to skip must be ids such as 471414979055583232/0, as the error of a refusal shows them',
  );
  return ids;
}

/** A fifth more while tasks have too many partitions; as many as are busy when more than half are idle. */
export function recommendTasks(tasks: number, partitions: number, config: Partial<GroupConfig>): number {
  const { tasksMin, tasksMax, desiredPartitionsPerTask } = { ...DEFAULT_GROUP_CONFIG, ...config };
  const enough = Math.ceil(partitions / desiredPartitionsPerTask);
  const grown = tasks === 0 ? enough : Math.min(enough, tasks + Math.ceil(tasks / 5));
  const wanted = enough > tasks ? grown : partitions < tasks / 2 ? partitions : tasks;
  return Math.min(tasksMax, Math.max(tasksMin, wanted));
}
