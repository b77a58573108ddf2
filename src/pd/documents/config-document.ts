/**
 * PD's settings as a document. There is one Config, named `placement`, and its spec lists the settings made at run time. A setting
 * that the spec omits has its value from the configuration file.
 */
import {
  NO_SETTINGS,
  RUN_TIME_SETTINGS,
  type RunTimeSettings,
  type SettingValue,
  formatValue,
  parseValue,
  restartHint,
  settingOf,
} from '../settings.ts';
import type { Result } from '../schedule/verdict.ts';
import { fail, isAbsent, isFields, type ParsedHead, partsOf, reading, textOf } from './fields.ts';

/** The name of the only Config. */
export const CONFIG_NAME = 'placement';

export interface ParsedConfig extends ParsedHead {
  readonly values: RunTimeSettings['values'];
}

export const parseConfigDocument = (document: unknown): Result<ParsedConfig> => reading(() => parse(document));

function parse(document: unknown): ParsedConfig {
  const { spec, resourceVersion, warnings } = partsOf(document, 'Config', (name) => {
    if (textOf(name, 'metadata.name') !== CONFIG_NAME) {
      fail('metadata.name', `is not ${CONFIG_NAME}`, `there is only one Config: name it ${CONFIG_NAME}`);
    }
  });
  if (!isFields(spec)) {
    fail('spec', isAbsent(spec) ? 'is missing' : 'must be an object', 'write the settings below it, or {} for none');
  }
  const values = new Map<string, SettingValue>();
  for (const [name, value] of Object.entries(spec)) {
    const path = `spec.${name}`;
    const setting = settingOf(name);
    if (setting === undefined) {
      const hint = restartHint(name);
      if (hint !== undefined) {
        fail(path, 'cannot be changed at run time', hint, 'NeedsRestart');
      }
      fail(path, 'is not a known setting', settingNames(name), 'UnknownField');
    }
    if (isAbsent(value)) {
      fail(path, 'has no value', 'write a value, or omit the setting to use the configuration file');
    }
    values.set(name, parseValue(setting, value, path));
  }
  return { resourceVersion, values, warnings };
}

/** Returns a hint that lists the settings that share a word with the unknown name, or all settings if none does. */
function settingNames(name: string): string {
  const words = new Set(name.toLowerCase().split(/[^a-z]+/));
  const names = RUN_TIME_SETTINGS.map((setting) => setting.name);
  const related = names.filter((known) => known.split('-').some((word) => words.has(word)));
  return `settings are ${(related.length > 0 ? related : names).join(', ')}; see "braid ctl describe config placement"`;
}

/** Returns the run-time settings in their defined order. Names that only newer versions know come last. */
export function configSpecShown({ values }: RunTimeSettings): Readonly<Record<string, unknown>> {
  const known = RUN_TIME_SETTINGS.flatMap((setting) => {
    const value = values.get(setting.name);
    return value === undefined ? [] : [[setting.name, formatValue(setting, value)] as const];
  });
  const others = [...values].filter(([name]) => settingOf(name) === undefined);
  return Object.fromEntries([...known, ...others]);
}

export const settingsEqual = (a: RunTimeSettings['values'], b: RunTimeSettings['values']): boolean =>
  a.size === b.size && [...a].every(([name, value]) => JSON.stringify(b.get(name)) === JSON.stringify(value));

export const isUnset = ({ values }: RunTimeSettings): boolean => values.size === NO_SETTINGS.values.size;
