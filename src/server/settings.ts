/**
 * The vocabulary of the configuration: every section and key with its kind, default and meaning. `config.ts` reads
 * files, environment and flags with it, `config-sample.ts` prints it. Names of keys are derived from the names of the
 * settings they fill: `splitCheckMs` is the duration `split-check`, `entrySizeMaxBytes` the size `entry-size-max`.
 */
import { AppError } from '../base/app-error.ts';
import { assert } from '../base/assert.ts';
import { GIB, MIB, parseDurationMs, parseSizeBytes } from '../base/units.ts';
import { LOG_LEVELS, type LogLevel } from '../env/log.ts';
import { BLOCK_CACHE_BYTES_DEFAULT, BLOCK_CACHE_BYTES_MAX, ENGINES, type EngineName } from '../engine/settings.ts';
import type { StoreLabel } from '../meta/region.ts';
import {
  ALLOCATION_SETTINGS,
  type AllocationConfig,
  DEFAULT_ALLOCATION_CONFIG,
  DEFAULT_PLACEMENT_CONFIG,
  DEFAULT_TRANSACTIONS_CONFIG,
  PLACEMENT_SETTINGS,
  type PlacementConfig,
  TRANSACTIONS_SETTINGS,
  type TransactionsConfig,
} from '../pd/defaults.ts';
import { DEFAULT_GROUP_CONFIG, GROUP_SETTINGS, type GroupConfig } from '../pd/replication/config.ts';
import { keyOf, numberKindOf, rowsOf, type SettingRows } from '../pd/setting-row.ts';
import { DEFAULT_RAFTSTORE_CONFIG, type RaftstoreConfig } from '../region/config.ts';

/** The configuration cannot be used; the message names file and line, environment variable or flag. */
export class ConfigError extends AppError {
  constructor(message: string, hint: string, cause?: unknown) {
    super('Config', message, { hint, ...(cause === undefined ? {} : { cause }) });
  }
}

export type Role = 'store' | 'pd';

// ------------------------------------------------------------------------------------------------- what settings fill

/** Section `[server]` of a store. */
export interface ServerSettings {
  /** `host:port` to listen on; port 0 takes a free one. */
  readonly addr: string;
  /** What other processes dial; empty means the bound address. */
  readonly advertiseAddr: string;
  /** Status HTTP; empty switches it off. */
  readonly statusAddr: string;
  readonly statusProbesOnly: boolean;
  /** Host names under which plain HTTP pages are served, in addition to those that `isTrustedHost` accepts. */
  readonly allowedHosts: readonly string[];
  readonly dataDir: string;
  readonly pd: readonly string[];
  /** `key=value` */
  readonly labels: readonly string[];
  readonly startTimeoutMs: number;
  readonly gracefulStopMs: number;
  /** 0 chooses it from the memory of the system; see `memory-budget.ts`. */
  readonly memoryBudgetBytes: number;
}

/** Section `[storage]` of a store. */
export interface StorageSettings {
  /** Whether values may expire (TiKV's mode V1TTL). */
  readonly enableTtl: boolean;
  readonly engine: EngineName;
  readonly blockCacheBytes: number;
  /** Capacity reported to the placement service; 0 means the size of the file system. */
  readonly capacityBytes: number;
  /** Free space below which the disk counts as full; 0 chooses by its size. */
  readonly reserveBytes: number;
  /** The largest size of the ballast file; 0 for what the engine needs. */
  readonly ballastMaxBytes: number;
  readonly onFailure: OnFailure;
  readonly verifyAtStartBytes: number;
  /** 0 means never. */
  readonly scrubIntervalMs: number;
}

/** What a store does when its disk fails: open its database anew in the same process, or end the process. */
export const ON_FAILURE = ['reopen', 'exit'] as const;
export type OnFailure = (typeof ON_FAILURE)[number];

/** Section `[log]` of both roles. */
export interface LogSettings {
  readonly level: LogLevel;
  /** Empty means standard error. */
  readonly file: string;
}

/** Section `[tls]` of both roles: all three, or none for plain text. */
export interface TlsSettings {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

/** Section `[pd]` of the placement service. */
export interface PdSettings {
  readonly name: string;
  readonly addr: string;
  readonly advertiseAddr: string;
  readonly txnPortEnabled: boolean;
  readonly txnAddr: string;
  readonly txnAdvertiseAddr: string;
  readonly statusAddr: string;
  /** Host names under which plain HTTP pages are served, in addition to those that `isTrustedHost` accepts. */
  readonly allowedHosts: readonly string[];
  readonly dataDir: string;
  readonly join: readonly string[];
  /** `name=http://host:port` */
  readonly initialCluster: readonly string[];
  readonly waitForStores: boolean;
  readonly startTimeoutMs: number;
  readonly gracefulStopMs: number;
}

export interface DashboardSettings {
  /** Empty switches it off. */
  readonly addr: string;
  readonly tokenFile: string;
}

export interface StoreProcessConfig {
  readonly server: ServerSettings;
  readonly storage: StorageSettings;
  readonly raftstore: RaftstoreConfig;
  readonly tls: TlsSettings;
  readonly log: LogSettings;
}

export interface PdProcessConfig {
  readonly pd: PdSettings;
  readonly placement: PlacementConfig;
  readonly allocation: AllocationConfig;
  readonly transactions: TransactionsConfig;
  readonly group: GroupConfig;
  readonly dashboard: DashboardSettings;
  readonly tls: TlsSettings;
  readonly log: LogSettings;
}

const NO_TLS: TlsSettings = Object.freeze({ ca: '', cert: '', key: '' });

export const DEFAULT_STORE_CONFIG: StoreProcessConfig = Object.freeze({
  server: Object.freeze({
    addr: '127.0.0.1:20160',
    advertiseAddr: '',
    statusAddr: '127.0.0.1:20180',
    statusProbesOnly: false,
    allowedHosts: Object.freeze([]),
    dataDir: 'braid-store',
    pd: Object.freeze(['127.0.0.1:2379']),
    labels: Object.freeze([]),
    startTimeoutMs: 30_000,
    gracefulStopMs: 10_000,
    memoryBudgetBytes: 0,
  }),
  storage: Object.freeze({
    enableTtl: true,
    engine: 'level',
    blockCacheBytes: BLOCK_CACHE_BYTES_DEFAULT,
    capacityBytes: 0,
    reserveBytes: 0,
    ballastMaxBytes: 0,
    onFailure: 'reopen',
    verifyAtStartBytes: 256 * MIB,
    scrubIntervalMs: 6 * 3_600_000,
  }),
  raftstore: DEFAULT_RAFTSTORE_CONFIG,
  tls: NO_TLS,
  log: Object.freeze({ level: 'info', file: '' }),
});

export const DEFAULT_PD_PROCESS_CONFIG: PdProcessConfig = Object.freeze({
  pd: Object.freeze({
    name: 'pd',
    addr: '127.0.0.1:2379',
    advertiseAddr: '',
    txnPortEnabled: true,
    txnAddr: '',
    txnAdvertiseAddr: '',
    statusAddr: '',
    allowedHosts: Object.freeze([]),
    dataDir: 'braid-pd',
    join: Object.freeze([]),
    initialCluster: Object.freeze([]),
    waitForStores: true,
    startTimeoutMs: 60_000,
    gracefulStopMs: 1_000,
  }),
  placement: DEFAULT_PLACEMENT_CONFIG,
  allocation: DEFAULT_ALLOCATION_CONFIG,
  transactions: DEFAULT_TRANSACTIONS_CONFIG,
  group: DEFAULT_GROUP_CONFIG,
  dashboard: Object.freeze({ addr: '', tokenFile: '' }),
  tls: NO_TLS,
  log: Object.freeze({ level: 'info', file: '' }),
});

// ------------------------------------------------------------------------------------------------- kinds of values

export type SettingKind = 'duration' | 'size' | 'integer' | 'ratio' | 'boolean' | 'text' | 'texts' | 'address' | 'word';

export interface Setting {
  readonly section: string;
  /** Kebab case, without unit. */
  readonly key: string;
  /** Name of the property it fills. */
  readonly property: string;
  readonly kind: SettingKind;
  readonly initial: unknown;
  readonly description: string;
  /** Allowed words of kind `word`. */
  readonly words?: readonly string[];
  readonly zeroAllowed: boolean;
  /** Largest value, where something below keeps it in fewer bits than a number has. */
  readonly max?: SettingMax;
}

interface SettingMax {
  readonly value: number;
  /** How a person writes it. */
  readonly text: string;
}

/**
 * What travels or is stored in one piece is framed with 32-bit lengths (gRPC, Protocol Buffers, LevelDB); what is added
 * around it has room above this.
 */
const ONE_PIECE: SettingMax = Object.freeze({ value: GIB, text: '1GiB' });

const MAXIMA: Readonly<Record<string, SettingMax>> = Object.freeze({
  blockCacheBytes: { value: BLOCK_CACHE_BYTES_MAX, text: '4095MiB' },
  entrySizeMaxBytes: ONE_PIECE,
  proposalBatchBytesMax: { value: GIB, text: String(GIB) },
  maxSizePerMsgBytes: ONE_PIECE,
  snapshotChunkBytes: ONE_PIECE,
  keySizeMaxBytes: ONE_PIECE,
});

/** Settings for which 0 has a meaning of its own. */
const ZERO_ALLOWED: ReadonlySet<string> = new Set([
  'memoryBudgetBytes',
  'capacityBytes',
  'reserveBytes',
  'ballastMaxBytes',
  'verifyAtStartBytes',
  'scrubIntervalMs',
  'gracefulStopMs',
  'consistencyCheckMs',
  'hibernateFromRegions',
  'deputyFromRegions',
  'sparseReportsFromRegions',
  'regionInitialSizeBytes',
  'snapshotRateBytes',
  'loadSplitQps',
  'loadSplitFlowBytes',
  'proxyThresholdMs',
  'proxyHoldMs',
  'mergeMaxLogGap',
  'leaderTransferMaxLogLag',
  'holdRequestMs',
]);

function kindOf(property: string, initial: unknown): SettingKind {
  if (property === 'addr' || property.endsWith('Addr')) {
    return 'address';
  }
  if (typeof initial === 'boolean') {
    return 'boolean';
  }
  if (typeof initial === 'number') {
    return numberKindOf(property);
  }
  return Array.isArray(initial) ? 'texts' : 'text';
}

type Descriptions<T> = { readonly [K in keyof T]: string };

function sectionOf<T extends object>(
  section: string,
  defaults: T,
  descriptions: Descriptions<T>,
  words: { readonly [K in keyof T]?: readonly string[] } = {},
): readonly Setting[] {
  return Object.entries(descriptions).map(([property, description]) => {
    const initial: unknown = defaults[property as keyof T];
    assert(initial !== undefined, 'a described setting has a default', { section, property });
    const allowed = words[property as keyof T];
    const kind = allowed === undefined ? kindOf(property, initial) : 'word';
    const max = MAXIMA[property];
    return {
      section,
      key: keyOf(property),
      property,
      kind,
      initial,
      description: description as string,
      ...(allowed === undefined ? {} : { words: allowed }),
      zeroAllowed: ZERO_ALLOWED.has(property),
      ...(max === undefined ? {} : { max }),
    };
  });
}

/** Returns the settings of a section that PD declares in rows. */
function sectionOfRows<T>(section: string, rows: SettingRows<T>): readonly Setting[] {
  return rowsOf(rows).map(([property, { initial, range, description }]) => ({
    section,
    key: keyOf(property),
    property,
    kind: kindOf(property, initial),
    initial,
    description,
    zeroAllowed: typeof initial === 'number' && range?.[0] === 0,
  }));
}

const LOG_DESCRIPTIONS: Descriptions<LogSettings> = {
  level: 'Minimum log level.',
  file: 'File to append the log to. Empty means standard error.',
};

const ALLOWED_HOSTS =
  'Public domain names under which the plain HTTP pages may be opened, or "*" for all. IP addresses, private names and the advertised host always work.';

const SERVER: readonly Setting[] = sectionOf('server', DEFAULT_STORE_CONFIG.server, {
  addr: 'Listen address for clients and other stores, as host:port. Port 0 picks a free port.',
  advertiseAddr: 'Address that other processes connect to. Required when addr is a wildcard address. Empty means addr.',
  statusAddr:
    'HTTP listen address for /metrics, /livez and /readyz. Without TLS, it also serves /status, /config and /regions. Empty disables it.',
  statusProbesOnly: 'Serve only /metrics, /livez and /readyz on status-addr, also without TLS.',
  allowedHosts: ALLOWED_HOSTS,
  dataDir: 'Data directory. It belongs permanently to one store of one cluster.',
  pd: 'Endpoints of PD.',
  labels: 'Labels that give the location of the store, such as "zone=a". Replicas are spread across locations.',
  startTimeoutMs: 'How long a starting store tries to reach PD before it exits.',
  gracefulStopMs: 'How long a stopping store waits for its leaders to move to other stores. 0 means no wait.',
  memoryBudgetBytes:
    'Memory for the whole store, at least 256MiB. 0 means the memory limit of the container, or else half of the machine but at most 512MiB.',
});

const STORAGE: readonly Setting[] = sectionOf(
  'storage',
  DEFAULT_STORE_CONFIG.storage,
  {
    enableTtl: 'Whether values may have a time to live. Must not change after the first start.',
    engine:
      'Storage engine. lmdb reads faster and needs no compaction; level is better for data larger than memory. Must not change after the first start.',
    blockCacheBytes:
      'Size of the block cache of the level engine, at most 4095MiB. The row and value caches use another three eighths of this size.',
    capacityBytes:
      'Capacity by which PD places replicas. It does not limit writes. 0 means the size of the file system.',
    reserveBytes:
      'Free space reserved for deletes. A region refuses puts while half of its stores have less. 0 means what the engine needs for compaction and a restart, plus a margin of at most 256MiB.',
    ballastMaxBytes:
      'Maximum size of the ballast file, which the store deletes to start on a full disk. 0 means what the engine needs, which grows with the data.',
    onFailure:
      'What to do when the disk fails. reopen closes the database and retries opening it with backoff; exit stops the process.',
    verifyAtStartBytes:
      'Amount of the newest table data that the level engine verifies before the store serves. The background scrub verifies the rest. The lmdb engine verifies all records, unless this is 0.',
    scrubIntervalMs:
      'Interval between scrubs, which verify all tables of the level engine at 8MiB per second, and all records of the lmdb engine at 2MiB per second. 0 disables scrubbing.',
  },
  { engine: ENGINES, onFailure: ON_FAILURE },
);

const RAFTSTORE: readonly Setting[] = sectionOf('raftstore', DEFAULT_RAFTSTORE_CONFIG, {
  tickMs: 'Length of one Raft tick.',
  heartbeatTicks: "Ticks between a leader's heartbeats.",
  electionTicks: 'Election timeout in ticks. The actual timeout is random, between one and two times this value.',
  leaderLeaseMs:
    'How long a leader serves reads without contacting its followers. The default grows with the round trip. Any other value is fixed, and must be below the election timeout minus one tick.',
  entrySizeMaxBytes: 'Maximum size of a write.',
  proposalBatchOpsMax: 'Maximum number of operations batched into one Raft entry.',
  proposalBatchBytesMax: 'Maximum number of bytes batched into one Raft entry.',
  mailboxLimit: 'Maximum number of requests waiting in one region. Further requests are refused with ServerIsBusy.',
  maxSizePerMsgBytes: 'Maximum size of an append message.',
  maxInflightMsgs: 'Maximum number of append messages in flight per follower.',
  maxInflightBytes: 'Maximum size of the append messages in flight per follower.',
  maxUncommittedBytes: 'Maximum size of the uncommitted proposals on a leader.',
  maxCommittedPerReadyBytes: 'Maximum size of the committed entries that are passed to the apply stage in one batch.',
  entryCacheMaxBytes: 'Memory per store for applied log entries that leaders keep for slow followers.',
  mergeCheckMs: 'Interval between checks of a merge in progress.',
  mergeMaxLogGap:
    'Maximum number of entries by which a replica that does not advance may lag when its region is merged.',
  maintenanceTickMs: 'Interval of background checks of each region.',
  logGcThreshold: 'Compact the Raft log when this many entries are replicated to all peers.',
  logGcCountLimit:
    'Compact the Raft log above this many entries, even if followers are lagging. It grows in proportion for a region above 96 MiB or region-max-size.',
  logGcSizeLimitBytes:
    'Compact the Raft log of a region above this size on disk, even if followers are lagging. It grows in proportion for a region above 96 MiB or region-max-size.',
  pdHeartbeatMs: 'Interval of region heartbeats to PD. Changes are reported immediately.',
  storeHeartbeatMs: 'Interval of store heartbeats to PD.',
  splitCheckMs: 'Interval between checks for regions that have grown too large.',
  expiryCheckMs:
    'Interval between scans that reclaim the space of expired entries. A region in which much has expired is scanned sooner. Reads never return expired entries.',
  regionMaxSizeBytes:
    'Split a region that is larger than this. On a disk below 24 GiB, the default is 1/64 of its capacity, and at least 96 MiB.',
  regionMaxKeys: 'Split a region that has more keys than this.',
  regionSplitSizeBytes: 'Target size of the regions that a split creates. By default, two thirds of region-max-size.',
  regionSplitKeys:
    'Target number of keys in the regions that a split creates. By default, two thirds of region-max-keys.',
  regionInitialSizeBytes:
    'Split regions at this size until the store has 8 regions, and at 8 times this size until it has 16. 0 disables these early splits.',
  loadSplitQps:
    'Split a region whose reads and writes exceed this many keys per second, if that relieves a busy store. Each row of a scan counts. 0 disables this trigger.',
  loadSplitFlowBytes:
    'Split a region whose reads and writes exceed this many bytes per second, if that relieves a busy store. 0 disables this trigger.',
  loadSplitDetectMs:
    'How long the load must stay above a limit before the region is split. It splits only at a key that divides the load, so not for appends or one hot key.',
  snapshotChunkBytes: 'Size of the chunks in which a snapshot is sent to another store.',
  snapshotRateBytes:
    'Bytes per second at which a store receives snapshots, all together. This limits how fast a new store is filled. 0 disables the limit.',
  snapshotSendsMax:
    'Maximum number of snapshots that a store sends simultaneously. Regions above twice region-max-size take at most three quarters of these, or one.',
  snapshotReceivesMax:
    'Maximum number of snapshots that a store receives simultaneously. Regions above twice region-max-size take at most three quarters of these, or one.',
  cleanBatchKeys: 'Number of keys deleted per batch when the data of a removed replica is cleaned up.',
  abnormalLeaderMissingMs: 'After this long without a leader, a replica asks its peers whether it is still a member.',
  maxLeaderMissingMs: 'After this long without a leader, a replica asks PD whether it is still a member.',
  maxPeerDownMs: 'A replica that is unreachable for this long is reported as down.',
  holdRequestMs: 'How long a request for a region that is changing is held before it is refused.',
  proxyThresholdMs:
    'Requests with an outdated route are served for up to ten times this duration, unless PD ends the redirect earlier. 0 disables redirects.',
  proxyHoldMs: 'How long a redirected request waits while its region is being merged or has no leader.',
  consistencyCheckMs:
    'Interval between the consistency checks that a store starts, one region at a time. A large region adds one interval for every 8MiB. 0 disables them.',
  sparseReportsFromRegions:
    'On a store with at least this many regions, regions with little traffic report to PD as rarely as idle ones. 0 disables this.',
  deputyFromRegions:
    'On a store with at least this many regions, plain puts and deletes use the Raft fast path. 0 disables the fast path.',
  hibernateFromRegions:
    'On a store with at least this many regions, idle regions hibernate and send no Raft heartbeats. 0 disables hibernation.',
  leaderTransferMaxLogLag:
    'Leadership is not transferred to a replica that lags by more than this many entries and does not catch up promptly.',
  keySizeMaxBytes: 'Maximum size of a key.',
});

const PD: readonly Setting[] = sectionOf('pd', DEFAULT_PD_PROCESS_CONFIG.pd, {
  name: 'Unique name of this member.',
  addr: 'Listen address for stores, clients and other members, as host:port. Port 0 picks a free port.',
  advertiseAddr: 'Address that other processes connect to. Empty means addr.',
  txnPortEnabled: "Whether to open the port for TiKV's transactional clients. braid's SDK does not need it.",
  txnAddr:
    "Listen address for TiKV's transactional clients. Empty means port 2381 if addr has port 2379 and nothing else uses 2381, and otherwise no such port.",
  txnAdvertiseAddr: 'Address that those clients connect to. Empty means the advertised host with the port of txn-addr.',
  statusAddr:
    'Plain HTTP listen address for /metrics, /livez and /readyz. addr serves them too, but requires a client certificate when TLS is on.',
  allowedHosts: ALLOWED_HOSTS,
  dataDir: 'Data directory of this member.',
  join: 'Members of the cluster to join. Used only when the data directory is empty.',
  initialCluster:
    'All members of a new cluster, such as "pd1=10.0.0.1:2379". Every member needs the same list in the same order. Used only when the data directory is empty.',
  waitForStores:
    'With TLS, accept no changes after a start until the stores have reported their users and revocations. Turn it off only if no store is left.',
  startTimeoutMs: 'How long a new member tries to reach the others before it exits.',
  gracefulStopMs: 'How long calls in flight may take to finish when the process stops.',
});

const PLACEMENT: readonly Setting[] = sectionOfRows('placement', PLACEMENT_SETTINGS);
const ALLOCATION: readonly Setting[] = sectionOfRows('allocation', ALLOCATION_SETTINGS);
const TRANSACTIONS: readonly Setting[] = sectionOfRows('transactions', TRANSACTIONS_SETTINGS);
const GROUP: readonly Setting[] = sectionOfRows('group', GROUP_SETTINGS);

const DASHBOARD: readonly Setting[] = sectionOf('dashboard', DEFAULT_PD_PROCESS_CONFIG.dashboard, {
  addr: 'Listen address of the dashboard, such as "127.0.0.1:2390". Empty disables it.',
  tokenFile:
    'File with a token that authorizes changes from the dashboard. If empty, changes require a client certificate.',
});

const TLS: readonly Setting[] = sectionOf('tls', NO_TLS, {
  ca: 'Certificates (PEM) of the CAs that sign the certificates of stores, members and clients. Empty disables TLS.',
  cert: 'Certificate (PEM) of this process, issued for the name or address that others connect to.',
  key: 'Private key (PEM) of cert, without a password.',
});

const log = (): readonly Setting[] =>
  sectionOf('log', DEFAULT_STORE_CONFIG.log, LOG_DESCRIPTIONS, { level: LOG_LEVELS });

/** Every key of a role, section by section. */
export const SETTINGS: Readonly<Record<Role, readonly Setting[]>> = Object.freeze({
  store: Object.freeze([...SERVER, ...STORAGE, ...RAFTSTORE, ...TLS, ...log()]),
  pd: Object.freeze([...PD, ...PLACEMENT, ...ALLOCATION, ...TRANSACTIONS, ...GROUP, ...DASHBOARD, ...TLS, ...log()]),
});

/** `section.key` */
export const settingName = (setting: Setting): string => `${setting.section}.${setting.key}`;

/** The environment variable of a setting: `raftstore.split-check` is `BRAID_RAFTSTORE__SPLIT_CHECK`. */
export const settingVariable = (setting: Setting): string =>
  `BRAID_${setting.section.toUpperCase()}__${setting.key.replaceAll('-', '_').toUpperCase()}`;

// ------------------------------------------------------------------------------------------------- reading values

export type Parsed = { readonly value: unknown } | { readonly problem: string };

const DURATION_MS_MAX: number = 2 ** 31 - 1;

/** `host:port`; the host may be a name, an IPv4 address, or an IPv6 address in brackets. */
export const isAddress = (text: string): boolean => {
  const match = /^(?:\[[0-9A-Fa-f:.]+\]|[^\s:/@[\]]+):(\d{1,5})$/.exec(text);
  return match !== null && Number(match[1]) <= 65_535;
};

function parseNumber(setting: Setting, raw: unknown): Parsed {
  const value = typeof raw === 'string' && /^\d+(?:\.\d+)?$/.test(raw.trim()) ? Number(raw) : raw;
  const wantsInteger = setting.kind === 'integer';
  if (
    typeof value !== 'number' ||
    !Number.isFinite(value) ||
    value < 0 ||
    (wantsInteger && !Number.isSafeInteger(value))
  ) {
    return { problem: wantsInteger ? 'must be a whole number' : 'must be a non-negative number' };
  }
  return withinLimits(setting, value);
}

function withinLimits(setting: Setting, value: number): Parsed {
  if (setting.max !== undefined && value > setting.max.value) {
    return { problem: `must be at most ${setting.max.text}` };
  }
  return value === 0 && !setting.zeroAllowed ? { problem: 'must be larger than 0' } : { value };
}

function parseDuration(setting: Setting, raw: unknown): Parsed {
  const value = raw === 0 || raw === '0' ? 0 : typeof raw === 'string' ? parseDurationMs(raw) : undefined;
  if (value === undefined || value > DURATION_MS_MAX) {
    return { problem: 'must be a duration with its unit, such as "250ms", "10s" or "5m", up to 24 days' };
  }
  return value === 0 && !setting.zeroAllowed ? { problem: 'must be longer than 0' } : { value };
}

function parseSize(setting: Setting, raw: unknown): Parsed {
  const plain = typeof raw === 'string' && /^\d+$/.test(raw.trim()) ? Number(raw) : raw;
  const value = typeof plain === 'string' ? parseSizeBytes(plain) : plain;
  if (typeof value !== 'number' || !Number.isSafeInteger(value) || value < 0) {
    return { problem: 'must be a size with its unit, such as "512KiB" or "8MiB"' };
  }
  return withinLimits(setting, value);
}

/** Turns a TOML value, or the text of a variable or flag, into the value of a setting. */
export function parseSetting(setting: Setting, raw: unknown): Parsed {
  switch (setting.kind) {
    case 'duration':
      return parseDuration(setting, raw);
    case 'size':
      return parseSize(setting, raw);
    case 'integer':
    case 'ratio':
      return parseNumber(setting, raw);
    case 'boolean':
      if (raw === true || raw === 'true') {
        return { value: true };
      }
      return raw === false || raw === 'false' ? { value: false } : { problem: 'must be true or false' };
    case 'word':
      return setting.words?.includes(String(raw)) === true
        ? { value: raw }
        : { problem: `must be one of ${(setting.words ?? []).join(', ')}` };
    case 'address':
      if (typeof raw !== 'string' || (raw !== '' && !isAddress(raw))) {
        return { problem: 'must be an address, host:port' };
      }
      return raw === '' && setting.initial !== '' && setting.key === 'addr'
        ? { problem: 'must not be empty' }
        : { value: raw };
    case 'text':
      return typeof raw === 'string' ? { value: raw } : { problem: 'must be a quoted string' };
    case 'texts': {
      const list: unknown =
        typeof raw === 'string'
          ? raw
              .split(',')
              .map((part) => part.trim())
              .filter((part) => part !== '')
          : raw;
      return Array.isArray(list) && list.every((part) => typeof part === 'string')
        ? { value: Object.freeze([...list]) }
        : { problem: 'must be a list of strings, such as ["a", "b"]' };
    }
  }
}

/** Splits `zone=a`; undefined if it has another form. Keys of labels are words, values free text without separators. */
export function parseLabel(text: string): StoreLabel | undefined {
  const match = /^([A-Za-z][\w.-]*)=([^=,\s]+)$/.exec(text);
  return match === null ? undefined : { key: match[1] as string, value: match[2] as string };
}
