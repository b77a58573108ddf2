/**
 * The numbers that checkers and schedulers work with and that administrators may change at run time: their units,
 * ranges and defaults. A parameter that stands for a setting of the service has the configured value as its default and
 * takes the place of that setting everywhere while it is set.
 */
import { assert } from '../../base/assert.ts';
import { MIB } from '../../base/units.ts';
import { PLACEMENT_SETTINGS, type PlacementConfig } from '../defaults.ts';
import { keyOf, numberKindOf } from '../setting-row.ts';
import type { SwitchName } from './switches.ts';

/** `count` and `milliseconds` are whole numbers, as are bytes; a `ratio` may have a fraction. */
export type ParameterUnit = 'count' | 'ratio' | 'bytes' | 'bytes-per-second' | 'milliseconds';

export interface ParameterSpec {
  readonly name: string;
  readonly unit: ParameterUnit;
  readonly description: string;
  readonly defaultOf: (config: PlacementConfig) => number;
  /** Smallest and largest value, both allowed. */
  readonly minOf: (config: PlacementConfig) => number;
  readonly maxOf: (config: PlacementConfig) => number;
  /** The setting of the service it takes the place of. */
  readonly setting: ParameterSetting | undefined;
}

/** The settings of PD that are numbers, and can therefore be parameters too. */
export type ParameterSetting = {
  [Property in keyof PlacementConfig]: PlacementConfig[Property] extends number ? Property : never;
}[keyof PlacementConfig];

/** The parameters that each part reads by name. A parameter that stands for a setting is read from the configuration instead. */
export interface ParameterNames {
  readonly 'balance-leader': 'batch' | 'interval';
  readonly 'balance-region': 'batch' | 'interval';
  readonly 'evict-leader': 'batch' | 'interval';
  readonly 'grant-leader': 'batch' | 'interval';
  readonly 'hot-region': 'ratio' | 'min-rate' | 'rest' | 'interval';
  readonly 'shuffle-leader': 'batch' | 'interval';
  readonly 'shuffle-region': 'batch' | 'interval';
  readonly 'random-merge': 'batch' | 'interval';
  readonly 'merge-checker': never;
  readonly 'replica-checker': never;
  readonly 'split-checker': 'batch';
}

export type ParameterOwner = keyof ParameterNames;

/** Parts that work in rounds. */
export type RoundOwner = {
  [S in ParameterOwner]: 'interval' extends ParameterNames[S] ? S : never;
}[ParameterOwner];

/** Parts that make a number of operators at a time. */
export type BatchOwner = {
  [S in ParameterOwner]: 'batch' extends ParameterNames[S] ? S : never;
}[ParameterOwner];

/** Operators of one round. */
const BATCH_MAX = 64;
/** Borders of placement rules at which one operator splits a region. */
const BORDERS_MAX = 128;
const HOT_RATIO_MAX = 100;
const HOT_RATE_MAX_BYTES: number = 1024 * 1024 * MIB;
const HOUR_MS: number = 60 * 60 * 1_000;

type Bound = number | ((config: PlacementConfig) => number);

const boundOf = (bound: Bound): ((config: PlacementConfig) => number) =>
  typeof bound === 'number' ? () => bound : bound;

const spec = <N extends string>(
  name: N,
  unit: ParameterUnit,
  description: string,
  [initial, min, max]: readonly [initial: Bound, min: Bound, max: Bound],
): ParameterSpec & { readonly name: N } => ({
  name,
  unit,
  description,
  defaultOf: boundOf(initial),
  minOf: boundOf(min),
  maxOf: boundOf(max),
  setting: undefined,
});

const UNITS = { duration: 'milliseconds', size: 'bytes', ratio: 'ratio', integer: 'count' } as const;

type SettingParameter = ParameterSpec & { readonly setting: ParameterSetting };

/**
 * Makes a setting of PD a parameter. The range always includes the configured value, because a file may exceed it.
 * @param options.name by default, the key of the setting
 * @param options.upTo another setting whose value replaces the upper end of the range
 */
function fromSetting(
  setting: ParameterSetting,
  { name = keyOf(setting), upTo }: { readonly name?: string; readonly upTo?: ParameterSetting } = {},
): SettingParameter {
  const { range, description } = PLACEMENT_SETTINGS[setting];
  assert(range !== undefined, 'a parameter can change at run time', { setting });
  return {
    name,
    unit: UNITS[numberKindOf(setting)],
    description,
    defaultOf: (config) => config[setting],
    minOf: (config) => Math.min(range[0], config[setting]),
    maxOf: (config) => Math.max(upTo === undefined ? range[1] : config[upTo], config[setting]),
    setting,
  };
}

const limit = (setting: ParameterSetting): SettingParameter =>
  fromSetting(setting, { name: 'limit', upTo: 'runningOperatorsMax' });

const batch = (initial: number): ParameterSpec & { readonly name: 'batch' } =>
  spec('batch', 'count', 'Maximum number of operators created per round.', [initial, 1, BATCH_MAX]);

/** Rounds cannot be more frequent than the clock that all schedulers share. */
const interval: ParameterSpec & { readonly name: 'interval' } = spec(
  'interval',
  'milliseconds',
  'Interval between rounds, rounded to the scheduler-interval of PD.',
  [
    (config) => config.schedulerIntervalMs,
    (config) => config.schedulerIntervalMs,
    (config) => Math.max(HOUR_MS, config.schedulerIntervalMs),
  ],
);

type Specs = {
  readonly [S in ParameterOwner]: readonly (
    | SettingParameter
    | (ParameterSpec & { readonly name: ParameterNames[S] })
  )[];
};

/** The parameters of each part, in the order in which they are shown. */
const SPECS: Specs = {
  'balance-leader': [
    fromSetting('leaderTolerance', { name: 'tolerance' }),
    batch(4),
    limit('leaderScheduleLimit'),
    interval,
  ],
  'balance-region': [
    fromSetting('regionToleranceRatio', { name: 'tolerance' }),
    {
      ...batch(4),
      description:
        'Maximum number of operators created per round. Unless it is set, it grows to half the number of stores.',
    },
    limit('regionScheduleLimit'),
    interval,
  ],
  'evict-leader': [batch(8), interval],
  'grant-leader': [batch(8), interval],
  'hot-region': [
    spec(
      'ratio',
      'ratio',
      'Minimum ratio of the load of a store to the mean, and to the load of the target store after the move.',
      [1.1, 1, HOT_RATIO_MAX],
    ),
    spec(
      'min-rate',
      'bytes-per-second',
      'A region with less load is never hot. A key counts as 3 KiB, and a write as three reads.',
      [1 * MIB, 1, HOT_RATE_MAX_BYTES],
    ),
    spec(
      'rest',
      'milliseconds',
      'After a region is moved because of its load, it is not moved again for this long, because reports lag.',
      [60_000, 0, HOUR_MS],
    ),
    interval,
  ],
  'shuffle-leader': [batch(1), interval],
  'shuffle-region': [batch(1), interval],
  'random-merge': [batch(1), interval],
  'merge-checker': [
    fromSetting('mergeSourceSizeMaxBytes', { name: 'max-merge-region-size', upTo: 'regionMaxSizeBytes' }),
    fromSetting('mergeSourceKeysMax', { name: 'max-merge-region-keys', upTo: 'regionMaxKeys' }),
    limit('mergeScheduleLimit'),
    fromSetting('splitMergeIntervalMs'),
    fromSetting('storeMergeLimit'),
  ],
  'replica-checker': [limit('replicaScheduleLimit')],
  'split-checker': [
    spec('batch', 'count', 'Maximum number of placement rule boundaries at which one operator splits a region.', [
      16,
      1,
      BORDERS_MAX,
    ]),
  ],
};

const isOwner = (name: SwitchName): name is SwitchName & ParameterOwner => Object.hasOwn(SPECS, name);

/** The parameters of a checker or scheduler; some have none. */
export const parametersOf = (name: SwitchName): readonly ParameterSpec[] => (isOwner(name) ? SPECS[name] : []);

/** Counts, times and bytes are whole. */
export const isWholeUnit = (unit: ParameterUnit): boolean => unit !== 'ratio';
