/**
 * The settings of PD that administrators may change while it runs, and how their values are read and written as text. A value that is
 * set at run time overrides the file, and is part of the replicated state. The settings are declared in `defaults.ts`.
 */
import { GIB, KIB, MIB, parseDurationMs, parseSizeBytes } from '../base/units.ts';
import type { Author } from './cluster/events.ts';
import { LABEL_CHARS_MAX } from './cluster/store-settings.ts';
import {
  ALLOCATION_SETTINGS,
  DEFAULT_PLACEMENT_CONFIG,
  PLACEMENT_SETTINGS,
  type PlacementConfig,
  checkPlacementConfig,
} from './defaults.ts';
import { DocumentError, fail } from './documents/fields.ts';
import { GROUP_SETTINGS } from './replication/config.ts';
import { type Refusal, refuse } from './schedule/verdict.ts';
import { keyOf, numberKindOf, rowsOf, type SettingRows } from './setting-row.ts';

export type SettingValue = number | boolean | readonly string[];

/** What is set at run time, as one value of the replicated state. */
export interface RunTimeSettings {
  /** Grows with every change; 0 = nothing was ever set. */
  readonly version: number;
  /** By the names of the settings. A name that this program does not know has no effect. */
  readonly values: ReadonlyMap<string, SettingValue>;
  /** Who made the latest change and why; undefined before the first one. */
  readonly author: Author | undefined;
  /** Wall clock of the latest change; 0 before the first one. */
  readonly changedWallMs: number;
}

export const NO_SETTINGS: RunTimeSettings = Object.freeze({
  version: 0,
  values: new Map<string, SettingValue>(),
  author: undefined,
  changedWallMs: 0,
});

/** The settings as they are to be, written as one command. */
export interface SettingsChange {
  /** Version they were planned on. */
  readonly baseVersion: number;
  readonly settings: RunTimeSettings;
}

type SettingKind = 'duration' | 'size' | 'integer' | 'ratio' | 'boolean' | 'labels';

export interface RunTimeSetting {
  readonly property: keyof PlacementConfig;
  /** As in configuration files, without section and unit. */
  readonly name: string;
  readonly kind: SettingKind;
  /** Both inclusive; of durations ms, of sizes bytes, of labels how many. */
  readonly min: number;
  readonly max: number;
}

const SECOND = 1_000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;

const kindOf = (property: string, initial: unknown): SettingKind =>
  typeof initial === 'number' ? numberKindOf(property) : typeof initial === 'boolean' ? 'boolean' : 'labels';

export const RUN_TIME_SETTINGS: readonly RunTimeSetting[] = rowsOf(PLACEMENT_SETTINGS).flatMap(
  ([property, { initial, range }]) =>
    range === undefined
      ? []
      : [{ property, name: keyOf(property), kind: kindOf(property, initial), min: range[0], max: range[1] }],
);

export const settingOf = (name: string): RunTimeSetting | undefined =>
  RUN_TIME_SETTINGS.find((setting) => setting.name === name);

/** Stores have settings of the same names, which must be changed too. */
const SHARED_WITH_STORES: ReadonlySet<string> = new Set<keyof PlacementConfig>(['regionMaxSizeBytes', 'regionMaxKeys']);

function restartHints<Config>(section: string, rows: SettingRows<Config>): (readonly [name: string, hint: string])[] {
  return rowsOf(rows)
    .filter(([, { range }]) => range === undefined)
    .map(([property]) => {
      const name = keyOf(property);
      const change = SHARED_WITH_STORES.has(property)
        ? `stores use it for splits: set raftstore.${name} on every store and ${section}.${name} on every PD member`
        : `set ${section}.${name} in the configuration of every PD member`;
      return [name, `${change}, and restart them one at a time`];
    });
}

const RESTART_HINTS: ReadonlyMap<string, string> = new Map([
  ...restartHints('placement', PLACEMENT_SETTINGS),
  ...restartHints('allocation', ALLOCATION_SETTINGS),
  ...restartHints('group', GROUP_SETTINGS),
]);

/** What to do about a setting that needs a restart; undefined for other names. */
export const restartHint = (name: string): string | undefined => RESTART_HINTS.get(name);

// ------------------------------------------------------------------------------------------------------ effect

export interface EffectiveSettings {
  readonly config: PlacementConfig;
  /** Why nothing of what is set at run time has an effect; undefined if all of it has. */
  readonly problem: string | undefined;
}

/**
 * The configuration with what is set at run time. Members may have different files: together with one of them the
 * values may make no sense, and then the file alone counts.
 */
export function effectiveSettings(base: PlacementConfig, values: RunTimeSettings['values']): EffectiveSettings {
  if (values.size === 0) {
    return { config: base, problem: undefined };
  }
  const known = RUN_TIME_SETTINGS.filter(({ name }) => values.has(name)).map(
    ({ property, name }) => [property, values.get(name)] as const,
  );
  const config: PlacementConfig = { ...base, ...(Object.fromEntries(known) as Partial<PlacementConfig>) };
  const problem = checkPlacementConfig(config);
  return problem === undefined ? { config, problem } : { config: base, problem: inNames(problem) };
}

/** A sentence about properties in the names of their settings. */
const inNames = (sentence: string): string =>
  sentence.replaceAll(/[a-z]+(?:[A-Z][A-Za-z]*)/g, (word) => (word in DEFAULT_PLACEMENT_CONFIG ? keyOf(word) : word));

/** Where the value of a setting comes from. */
export type SettingSource = 'default' | 'file' | 'cluster' | 'run-time' | 'scheduler';

export interface SettingShown {
  readonly name: string;
  /** As a document writes it. */
  readonly value: unknown;
  readonly source: SettingSource;
  /** The value without what is set at run time. */
  readonly otherwise: unknown;
}

/**
 * Every setting with its value and where that comes from.
 * @param file what the process was started with: from flags, environment, file and defaults
 * @param base the same with what the cluster itself remembers of its founding
 * @param parameters of checkers and schedulers that take the place of settings
 */
export function showSettings(
  file: PlacementConfig,
  base: PlacementConfig,
  values: RunTimeSettings['values'],
  parameters: Partial<PlacementConfig>,
): SettingShown[] {
  const { config, problem } = effectiveSettings(base, values);
  const isSame = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);
  return RUN_TIME_SETTINGS.map((setting) => {
    const { property, name } = setting;
    const source = ((): SettingSource => {
      if (parameters[property] !== undefined) {
        return 'scheduler';
      }
      if (problem === undefined && values.has(name)) {
        return 'run-time';
      }
      if (!isSame(base[property], file[property])) {
        return 'cluster';
      }
      return isSame(base[property], DEFAULT_PLACEMENT_CONFIG[property]) ? 'default' : 'file';
    })();
    return {
      name,
      value: formatValue(setting, parameters[property] ?? config[property]),
      source,
      otherwise: formatValue(setting, base[property]),
    };
  });
}

// ------------------------------------------------------------------------------------------------ reading, writing

const DURATIONS: readonly (readonly [string, number])[] = [
  ['h', HOUR],
  ['m', MINUTE],
  ['s', SECOND],
  ['ms', 1],
];
const SIZES: readonly (readonly [string, number])[] = [
  ['GiB', GIB],
  ['MiB', MIB],
  ['KiB', KIB],
  ['B', 1],
];

/** In the largest unit that leaves a whole number. */
function withUnit(value: number, units: readonly (readonly [string, number])[]): string {
  const found = units.find(([, factor]) => value !== 0 && value % factor === 0) ?? units.at(-1);
  return found === undefined ? String(value) : `${value / found[1]}${found[0]}`;
}

/** A value as documents write it: durations and sizes with their unit, everything else as it is. */
export function formatValue({ kind }: Pick<RunTimeSetting, 'kind'>, value: SettingValue): unknown {
  switch (kind) {
    case 'duration':
      return withUnit(value as number, DURATIONS);
    case 'size':
      return withUnit(value as number, SIZES);
    default:
      return value;
  }
}

/** Reads a value as a document writes it. A refusal names the path of the field and what is allowed there. @throws DocumentError */
export function parseValue(setting: RunTimeSetting, value: unknown, path: string): SettingValue {
  const { kind } = setting;
  switch (kind) {
    case 'boolean':
      return typeof value === 'boolean'
        ? value
        : fail(path, 'must be true or false', 'write true or false without quotes');
    case 'labels':
      return parseLabels(setting, value, path);
    case 'duration':
    case 'size':
      return inLimits(setting, parseNumber(kind, value === '0' ? 0 : value, path), path);
    case 'integer':
    case 'ratio':
      return inLimits(setting, parseNumber(kind, value, path), path);
  }
}

/** Reads the number of a setting or of a scheduler's parameter, without a check of its range. @throws DocumentError */
export function parseNumber(kind: SettingKind, value: unknown, path: string): number {
  const isDuration = kind === 'duration';
  if (isDuration || kind === 'size') {
    const parse = isDuration ? parseDurationMs : parseSizeBytes;
    const number = value === 0 ? 0 : typeof value === 'string' ? parse(value) : undefined;
    const example = isDuration ? '250ms, 10s or 5m' : '512KiB or 8MiB';
    return Math.round(number ?? fail(path, `must be a ${kind} with its unit`, `write it like ${example}`));
  }
  if (typeof value !== 'number' || !Number.isFinite(value) || (kind === 'integer' && !Number.isSafeInteger(value))) {
    const what = kind === 'integer' ? 'a whole number' : 'a number';
    fail(path, `must be ${what}`, `write ${what} without quotes`);
  }
  return value;
}

function inLimits(setting: RunTimeSetting, value: number, path: string): number {
  const { min, max } = setting;
  if (value >= min && value <= max) {
    return value;
  }
  const shown = (number: number): string => String(formatValue(setting, number));
  throw new DocumentError(
    refuse('InvalidDocument', `${path} must not be ${shown(value)}`, `give ${shown(min)} to ${shown(max)}`, {
      path,
      min: shown(min),
      max: shown(max),
    }),
  );
}

function parseLabels({ max }: RunTimeSetting, value: unknown, path: string): string[] {
  if (!Array.isArray(value) || value.length > max) {
    fail(path, `must be a list of at most ${max} labels`, 'write the widest first, for example [zone, rack, host]');
  }
  const labels = value as readonly unknown[];
  const isLabel = (label: unknown): label is string =>
    typeof label === 'string' && label.length > 0 && label.length <= LABEL_CHARS_MAX;
  if (!labels.every(isLabel)) {
    fail(path, 'contains an invalid label', `labels are strings of 1 to ${LABEL_CHARS_MAX} characters`);
  }
  return new Set(labels.map((label) => label.toLowerCase())).size === labels.length
    ? [...labels]
    : fail(path, 'names a label twice', 'name each label once; labels are case-insensitive');
}

/** Why values that make sense one by one make none together with the rest; the path of the first one that is involved. */
export function relationRefusal(base: PlacementConfig, values: RunTimeSettings['values']): Refusal | undefined {
  const { problem } = effectiveSettings(base, values);
  if (problem === undefined) {
    return undefined;
  }
  const named = problem.split(/[\s,]+/).find((word) => values.has(word));
  const path = named === undefined ? 'spec' : `spec.${named}`;
  const text = named !== undefined && problem.startsWith(named) ? `spec.${problem}` : `${path}: ${problem}`;
  return refuse('InvalidDocument', text, 'see the current values: braid ctl describe config placement', { path });
}
