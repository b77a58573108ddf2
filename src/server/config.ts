/**
 * Reads the configuration of a process: flags over environment over file over defaults. The only importer of
 * `smol-toml`. An unknown key is an error that names the closest known one, and so is a value that makes no sense.
 */
import { readFileSync } from 'node:fs';
import { parse as parseToml, TomlError } from 'smol-toml';
import { withoutCredentials } from '../base/credentials.ts';
import { decodeTextFile, TextEncodingError } from '../base/text-file.ts';
import { MIB } from '../base/units.ts';
import { closestName } from '../client/core/options.ts';
import { withRegionSizes } from './region-sizes.ts';
import { checkPlacementConfig, withPlacementDefaults } from '../pd/defaults.ts';
import { keyOf } from '../pd/setting-row.ts';
import { checkGroupConfig } from '../pd/replication/config.ts';
import { checkRaftstoreConfig } from '../region/config.ts';
import { MEMORY_BUDGET_BYTES_MIN } from './memory-budget.ts';
import {
  ConfigError,
  isAddress,
  parseLabel,
  parseSetting,
  type PdProcessConfig,
  type Role,
  type Setting,
  settingName,
  SETTINGS,
  settingVariable,
  type StoreProcessConfig,
  type TlsSettings,
} from './settings.ts';

export type Origin = 'default' | 'file' | 'environment' | 'flag';

export interface ConfigSources {
  /** Path of the TOML file. */
  readonly file?: string | undefined;
  /** Variables `BRAID_<SECTION>__<KEY>`; other variables are not looked at. */
  readonly env?: Readonly<Record<string, string | undefined>>;
  /** Values by `section.key`; undefined ones are skipped. */
  readonly flags?: Readonly<Record<string, unknown>>;
}

export interface LoadedConfig<T> {
  readonly config: T;
  /** Where the value of each `section.key` comes from. */
  readonly origins: ReadonlyMap<string, Origin>;
}

interface Value {
  readonly value: unknown;
  readonly origin: Origin;
}

/** @throws ConfigError */
export function loadStoreConfig(sources: ConfigSources): LoadedConfig<StoreProcessConfig> {
  const loaded = load<StoreProcessConfig>('store', sources);
  const config = withRegionSizes(loaded, Infinity);
  checkStoreConfig(config);
  return { ...loaded, config };
}

/** @throws ConfigError */
export function loadPdConfig(sources: ConfigSources): LoadedConfig<PdProcessConfig> {
  const loaded = load<PdProcessConfig>('pd', sources);
  const given = Object.entries(loaded.config.placement).filter(
    ([property]) => loaded.origins.get(`placement.${keyOf(property)}`) !== 'default',
  );
  // Only here does the default of this setting differ from the same value in a file. It then overrides the limit of the stores.
  const marks = given.some(([property]) => property === 'affinitySizeMaxBytes') ? { isAffinitySizeGiven: true } : {};
  const config = { ...loaded.config, placement: { ...withPlacementDefaults(Object.fromEntries(given)), ...marks } };
  refuseProblem(checkPlacementConfig(config.placement));
  refuseProblem(checkGroupConfig(config.group));
  refuseWildcard('pd', config.pd.addr, config.pd.advertiseAddr);
  checkTls(config.tls);
  checkScheme('pd.join', config.pd.join, config.tls);
  checkScheme(
    'pd.initial-cluster',
    config.pd.initialCluster.map((member) => member.slice(member.indexOf('=') + 1)),
    config.tls,
  );
  return { ...loaded, config };
}

function checkStoreConfig(config: StoreProcessConfig): void {
  const { server, raftstore } = config;
  refuseProblem(checkRaftstoreConfig(raftstore));
  refuseWildcard('server', server.addr, server.advertiseAddr);
  if (server.memoryBudgetBytes !== 0 && server.memoryBudgetBytes < MEMORY_BUDGET_BYTES_MIN) {
    throw new ConfigError(
      'server.memory-budget is too small for a store',
      `set it to at least ${MEMORY_BUDGET_BYTES_MIN / MIB}MiB, or to 0 to derive it from the memory of the system`,
    );
  }
  if (server.pd.length === 0) {
    throw new ConfigError(
      'server.pd lists no PD endpoint',
      'name at least one endpoint, for example --pd 127.0.0.1:2379',
    );
  }
  for (const endpoint of server.pd) {
    if (!isAddress(stripScheme(endpoint))) {
      throw new ConfigError(
        `server.pd contains "${withoutCredentials(endpoint)}", which is not an address`,
        'write endpoints as host:port, for example 127.0.0.1:2379',
      );
    }
  }
  checkTls(config.tls);
  checkScheme('server.pd', server.pd, config.tls);
  for (const label of server.labels) {
    if (parseLabel(label) === undefined) {
      throw new ConfigError(
        `server.labels contains "${label}"`,
        'write labels as key=value, for example --labels zone=a,host=h1',
      );
    }
  }
}

/** A process with half of its certificates would serve nobody, or everybody. */
function checkTls({ ca, cert, key }: TlsSettings): void {
  const missing = Object.entries({ ca, cert, key }).filter(([, path]) => path === '');
  if (missing.length > 0 && missing.length < 3) {
    const names = missing.map(([name]) => `tls.${name}`);
    throw new ConfigError(
      `${names.join(' and ')} ${names.length === 1 ? 'is' : 'are'} missing: ca, cert and key must be set together`,
      `also set ${missing.map(([name]) => `--tls-${name}`).join(' and ')}, or set none of the three for plain text`,
    );
  }
}

/** A scheme that contradicts the certificates is a mistake, not a wish. */
function checkScheme(name: string, endpoints: readonly string[], tls: TlsSettings): void {
  const wrong = endpoints.find((endpoint) => endpoint.trim().startsWith(tls.ca === '' ? 'https://' : 'http://'));
  if (wrong !== undefined) {
    throw new ConfigError(
      tls.ca === ''
        ? `${name} contains ${wrong}, but no certificates are configured`
        : `${name} contains ${wrong}, but plain text is not allowed when certificates are configured`,
      tls.ca === ''
        ? 'give --tls-ca, --tls-cert and --tls-key, or write http:// or host:port'
        : 'write https:// or host:port',
    );
  }
}

/** Endpoints may be written with `http://`, as TiKV tools do. */
export const stripScheme = (endpoint: string): string => endpoint.replace(/^https?:\/\//, '').replace(/\/$/, '');

function refuseProblem(problem: string | undefined): void {
  if (problem !== undefined) {
    const [property = ''] = /^\w+/.exec(problem) ?? [];
    throw new ConfigError(problem, `change ${property} or the setting it is compared with`);
  }
}

/** Nobody can dial "all addresses". */
function refuseWildcard(section: string, addr: string, advertiseAddr: string): void {
  if (advertiseAddr === '' && /^(?:0\.0\.0\.0|\[::\]):/.test(addr)) {
    throw new ConfigError(
      `${section}.addr ${addr} is not an address that other processes can connect to`,
      'set advertise-addr to the name or address of this machine, for example --advertise-addr 10.0.0.5:20160',
    );
  }
}

function load<T>(role: Role, sources: ConfigSources): LoadedConfig<T> {
  const values = new Map<string, Value>(
    SETTINGS[role].map((setting) => [settingName(setting), { value: setting.initial, origin: 'default' }]),
  );
  if (sources.file !== undefined) {
    readFile(role, sources.file, values);
  }
  readEnvironment(role, sources.env ?? {}, values);
  readFlags(role, sources.flags ?? {}, values);
  const config: Record<string, Record<string, unknown>> = {};
  for (const setting of SETTINGS[role]) {
    (config[setting.section] ??= {})[setting.property] = values.get(settingName(setting))?.value;
  }
  const origins = new Map([...values].map(([name, { origin }]) => [name, origin]));
  return { config: config as T, origins };
}

// ------------------------------------------------------------------------------------------------- file

function readFile(role: Role, path: string, values: Map<string, Value>): void {
  let text: string;
  try {
    text = decodeTextFile(readFileSync(path));
  } catch (cause) {
    if (cause instanceof TextEncodingError) {
      throw new ConfigError(`${path}:${cause.line}: ${cause.message}`, cause.hint, cause);
    }
    throw new ConfigError(
      `cannot read the configuration file ${path}: ${cause instanceof Error ? cause.message : String(cause)}`,
      'check the path given with --config',
      cause,
    );
  }
  let sections: Record<string, unknown>;
  try {
    sections = parseToml(text, { unsafeKeyBehaviour: 'throw' });
  } catch (cause) {
    const where = cause instanceof TomlError ? `${path}:${cause.line}:${cause.column}` : path;
    const [what = ''] = (cause instanceof Error ? cause.message : String(cause)).split('\n');
    // The cause is left out, because it quotes lines that may hold a key.
    throw new ConfigError(`${where}: ${what}`, 'the file must be TOML: sections in brackets, then key = value');
  }
  const lines = new LineFinder(path, text);
  const bySection = Map.groupBy(SETTINGS[role], ({ section }) => section);
  for (const [section, content] of Object.entries(sections)) {
    const known = bySection.get(section);
    if (known === undefined) {
      throw unknownSection(role, section, content, [...bySection.keys()], lines);
    }
    if (content === null || typeof content !== 'object' || Array.isArray(content)) {
      throw new ConfigError(
        `${lines.of('', section)}: ${section} must be a section`,
        `write [${section}] on a line of its own`,
      );
    }
    for (const [key, raw] of Object.entries(content)) {
      const setting = known.find((one) => one.key === key);
      // The data directories of earlier releases may hold this line, and a role is always required.
      if (section === 'tls' && key === 'require-role') {
        continue;
      }
      if (setting === undefined) {
        throw unknownKey(lines.of(section, key), `${section}.${key}`, allNames(role));
      }
      accept(setting, raw, 'file', `${lines.of(section, key)}: ${settingName(setting)}`, values);
    }
  }
}

const allNames = (role: Role): string[] => SETTINGS[role].map(settingName);

function unknownKey(where: string, name: string, known: readonly string[]): ConfigError {
  // A key that exists in another section is the likelier mistake than one with similar letters.
  const key = name.slice(name.indexOf('.') + 1);
  const closest = known.find((other) => other.endsWith(`.${key}`)) ?? closestName(name, known);
  return new ConfigError(
    `${where}: unknown key ${name}`,
    closest === undefined
      ? 'list the settings with "braid config default store" or "braid config default pd"'
      : `did you mean ${closest}?`,
  );
}

function unknownSection(
  role: Role,
  section: string,
  content: unknown,
  known: readonly string[],
  lines: LineFinder,
): ConfigError {
  const isSection = content !== null && typeof content === 'object' && !Array.isArray(content);
  const where = lines.of('', section);
  if (!isSection) {
    return unknownKey(where, section, allNames(role));
  }
  const other: Role = role === 'store' ? 'pd' : 'store';
  if (SETTINGS[other].some((setting) => setting.section === section)) {
    return new ConfigError(
      `${where}: the section [${section}] belongs in the configuration file of ${other === 'pd' ? '"braid pd"' : '"braid server"'}`,
      'use separate files for stores and PD',
    );
  }
  const closest = closestName(section, known);
  return new ConfigError(
    `${where}: unknown section [${section}]`,
    closest === undefined
      ? `sections are ${known.map((name) => `[${name}]`).join(', ')}`
      : `did you mean [${closest}]?`,
  );
}

/** Finds the line of a key, for messages only: the parser does not report where values came from. */
class LineFinder {
  readonly #path: string;
  readonly #lines: readonly string[];

  constructor(path: string, text: string) {
    this.#path = path;
    this.#lines = text.split('\n');
  }

  /** `path:line` of `key` in `section`, or of the section's head if the key is written in some other way. */
  of(section: string, key: string): string {
    let current = '';
    let head: number | undefined;
    for (const [index, line] of this.#lines.entries()) {
      const opened = /^\s*\[\s*([^\]]+?)\s*\]/.exec(line);
      if (opened !== null) {
        current = (opened[1] as string).replaceAll('"', '');
        if (current === section || (section === '' && current === key)) {
          head ??= index;
        }
        continue;
      }
      const assigned = /^\s*("?)([\w.-]+)\1\s*=/.exec(line);
      const name = assigned?.[2];
      if (
        name !== undefined &&
        ((current === section && name === key) || (current === '' && name === `${section}.${key}`))
      ) {
        return `${this.#path}:${index + 1}`;
      }
    }
    return head === undefined ? this.#path : `${this.#path}:${head + 1}`;
  }
}

// ------------------------------------------------------------------------------------------------- environment, flags

function readEnvironment(
  role: Role,
  env: Readonly<Record<string, string | undefined>>,
  values: Map<string, Value>,
): void {
  const own = new Map(SETTINGS[role].map((setting) => [settingVariable(setting), setting]));
  const others = new Set(SETTINGS[role === 'store' ? 'pd' : 'store'].map(settingVariable));
  for (const [name, raw] of Object.entries(env)) {
    // Single underscores are variables of flags; the command line reads those.
    if (raw === undefined || !/^BRAID_[A-Z]+__/.test(name)) {
      continue;
    }
    const setting = own.get(name);
    if (setting !== undefined) {
      accept(setting, raw, 'environment', `the environment variable ${name}`, values);
    } else if (!others.has(name)) {
      const closest = closestName(name, [...own.keys()]);
      throw new ConfigError(
        `the environment variable ${name} does not match any setting`,
        closest === undefined
          ? 'list the settings with "braid config default store" or "braid config default pd"'
          : `did you mean ${closest}?`,
      );
    }
  }
}

function readFlags(role: Role, flags: Readonly<Record<string, unknown>>, values: Map<string, Value>): void {
  const known = new Map(SETTINGS[role].map((setting) => [settingName(setting), setting]));
  for (const [name, raw] of Object.entries(flags)) {
    if (raw === undefined) {
      continue;
    }
    const setting = known.get(name);
    if (setting === undefined) {
      throw unknownKey('--set', name, [...known.keys()]);
    }
    accept(setting, raw, 'flag', `the flag for ${name}`, values);
  }
}

function accept(setting: Setting, raw: unknown, origin: Origin, where: string, values: Map<string, Value>): void {
  const parsed = parseSetting(setting, raw);
  if ('problem' in parsed) {
    const shown = typeof raw === 'string' ? `"${raw}"` : JSON.stringify(raw);
    throw new ConfigError(`${where} ${parsed.problem}, not ${shown}`, `correct the value of ${settingName(setting)}`);
  }
  values.set(settingName(setting), { value: parsed.value, origin });
}
