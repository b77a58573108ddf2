/** Prints configurations as TOML: the commented sample of a role, and files with given values. */
import { MIB, GIB, KIB } from '../base/units.ts';
import { type Role, type Setting, settingName, SETTINGS, settingVariable } from './settings.ts';
import { withoutPemText } from '../base/credentials.ts';

const DURATION_UNITS: readonly (readonly [string, number])[] = [
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
  ['ms', 1],
];
const SIZE_UNITS: readonly (readonly [string, number])[] = [
  ['GiB', GIB],
  ['MiB', MIB],
  ['KiB', KIB],
  ['B', 1],
];

/** The largest unit that leaves a whole number. */
function withUnit(value: number, units: readonly (readonly [string, number])[]): string {
  if (value === 0) {
    return '0';
  }
  for (const [unit, factor] of units) {
    if (value % factor === 0) {
      return `"${value / factor}${unit}"`;
    }
  }
  return `"${value}${units[units.length - 1]?.[0] ?? ''}"`;
}

/** A value as it is written in a file. */
export function formatSetting(setting: Setting, value: unknown): string {
  switch (setting.kind) {
    case 'duration':
      return withUnit(value as number, DURATION_UNITS);
    case 'size':
      return withUnit(value as number, SIZE_UNITS);
    case 'texts':
      return `[${(value as readonly string[]).map((text) => JSON.stringify(text)).join(', ')}]`;
    case 'integer':
    case 'ratio':
    case 'boolean':
      return String(value);
    default:
      return JSON.stringify(withoutPemText(value));
  }
}

/** The default of each of these settings is a share of the memory budget. A value in a file would replace that share. */
export const BUDGET_SHARES: Readonly<Record<string, string>> = {
  'storage.block-cache': '1/8',
  'raftstore.entry-cache-max': '1/16',
  'raftstore.max-uncommitted': '1/16',
  'raftstore.max-inflight': '1/32',
};

/** Setting one of these, even to its default, changes another limit or replaces a derived value. */
const CHANGE_EACH_OTHER: ReadonlySet<string> = new Set([
  'placement.region-max-size',
  'placement.affinity-size-max',
  'raftstore.region-max-size',
  'raftstore.region-split-size',
  'raftstore.region-split-keys',
]);

/** Prints the settings under the heads of their sections. */
function inSections(settings: readonly Setting[], linesOf: (setting: Setting) => readonly string[]): string {
  const sections = [...Map.groupBy(settings, ({ section }) => section)];
  return `${sections.map(([name, own]) => [`[${name}]`, ...own.flatMap(linesOf)].join('\n')).join('\n\n')}\n`;
}

/** Returns every key of a role with its meaning, default and environment variable. Loading it changes nothing. */
export function configSample(role: Role): string {
  return inSections(SETTINGS[role], (setting) => {
    const share = BUDGET_SHARES[settingName(setting)];
    const isDerived = share !== undefined || CHANGE_EACH_OTHER.has(settingName(setting));
    return [
      `# ${setting.description}`,
      ...(setting.words === undefined ? [] : [`# One of ${setting.words.join(', ')}.`]),
      ...(share === undefined ? [] : [`# The default is ${share} of server.memory-budget, within limits.`]),
      `# Environment: ${settingVariable(setting)}`,
      `${isDerived ? '# ' : ''}${setting.key} = ${formatSetting(setting, setting.initial)}`,
    ];
  });
}

/** Returns a file that sets only the given values, which are named by `section.key`. */
export function configFile(role: Role, values: Readonly<Record<string, unknown>>): string {
  const given = SETTINGS[role].filter((setting) => values[settingName(setting)] !== undefined);
  return inSections(given, (setting) => [`${setting.key} = ${formatSetting(setting, values[settingName(setting)])}`]);
}
