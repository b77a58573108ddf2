/**
 * What the placement service believes about one store: the persisted record plus the last heartbeat. Liveness is
 * computed from the age of the heartbeat and never stored.
 */
import type { StoreHeartbeat } from '../../meta/heartbeat.ts';
import type { Store, StoreLabel } from '../../meta/region.ts';
import type { PlacementConfig } from '../defaults.ts';

/** The persisted part. */
export interface StoreRecord {
  readonly store: Store;
  /** The machine and its disk are gone; the removal cannot be taken back. */
  readonly physicallyDestroyed: boolean;
  /** Wall clock of a recent heartbeat, written seldom; 0 = never. */
  readonly lastHeartbeatWallMs: number;
  /** How often the store had started when it announced itself last; absent if it never said so. */
  readonly starts?: number;
  /** Absent = the defaults. */
  readonly settings?: StoreSettings;
  /** The labels that the store has announced. Absent while `store.labels` are the same. */
  readonly ownLabels?: readonly StoreLabel[];
}

/** What administrators have set for one store. It outlives restarts of the store and of the placement service. */
export interface StoreSettings {
  /** Leaders are moved away and none is moved there. */
  readonly leadersEvicted: boolean;
  /** Share of leaders and of data relative to other stores, 0.01 to 100. */
  readonly leaderWeight: number;
  readonly regionWeight: number;
  /** Peers of large regions added to, or removed from, the store per minute; 0 = no limit; undefined = the cluster's setting. */
  readonly limitPerMinute: number | undefined;
  /** Set while the store is being emptied: when that began and how much it held then. */
  readonly removal: { readonly sinceWallMs: number; readonly peers: number; readonly sizeBytes: number } | undefined;
  /** Changes of the settings, the labels and the wanted state since the store joined. */
  readonly version: number;
  readonly pause?: StorePause | undefined;
}

/**
 * People let a store rest, for example while it is restarted: leaders leave it and none comes, nothing is begun there, and
 * its replicas are not replaced while it is away. In force as long as it stands in the record.
 */
export interface StorePause {
  readonly sinceWallMs: number;
  readonly untilWallMs: number;
  readonly actor: string;
  readonly reason: string;
  /** Once its leaders have left it closes its database, too. */
  readonly isUnavailable?: boolean;
}

export const DEFAULT_STORE_SETTINGS: StoreSettings = Object.freeze({
  leadersEvicted: false,
  leaderWeight: 1,
  regionWeight: 1,
  limitPerMinute: undefined,
  removal: undefined,
  version: 0,
});

export const settingsOf = (info: StoreInfo | undefined): StoreSettings =>
  info?.record.settings ?? DEFAULT_STORE_SETTINGS;

export const isPaused = (info: StoreInfo | undefined): boolean => settingsOf(info).pause !== undefined;

/** The settings with one change more. */
export const changedSettings = (record: StoreRecord, change: Partial<StoreSettings>): StoreSettings => {
  const old = record.settings ?? DEFAULT_STORE_SETTINGS;
  return { ...old, ...change, version: old.version + 1 };
};

export interface StoreInfo {
  readonly record: StoreRecord;
  readonly stats: StoreHeartbeat | undefined;
  /** Monotonic time of the last heartbeat, or of loading the record: a restarted service must not call a store down. */
  readonly seenAtMs: number;
  /** The latest series of reports from clients that cannot connect to the store. It has sent a heartbeat after that of `outlivedMs`. */
  readonly complaints?: {
    readonly firstMs: number;
    readonly lastMs: number;
    readonly outlivedMs: number;
    readonly client: string;
  };
}

/** `offline` and `tombstone` come from the record, the others from the heartbeat and its age. */
export type StoreLiveness = 'up' | 'disconnected' | 'down';

/** How long the store has served nothing: since it was heard last, or since its disk failed. */
export const absentMs = (info: StoreInfo, nowMs: number): number =>
  nowMs - info.seenAtMs + (info.stats?.storageError?.forMs ?? 0);

/** A bulk load waits for its scatter, which therefore avoids a silent store before that counts as disconnected. */
export const scatterSilentMs = (config: PlacementConfig): number => config.storeDisconnectedMs / 2;

/** It found its files damaged and said so as its last word. */
export const isFenced = (info: StoreInfo): boolean => info.stats?.storageError?.isDamage === true;

/**
 * What the store's own heartbeats say about its process. A failed disk counts as silence. A decision that relies on the store's
 * replicas must use `Cluster.liveness`, which also knows whether the other stores reach it.
 */
export function livenessOf(info: StoreInfo, config: PlacementConfig, nowMs: number): StoreLiveness {
  const silentMs = nowMs - info.seenAtMs;
  const hasFailed = info.stats?.storageError !== undefined;
  if (
    isFenced(info) ||
    silentMs >= config.storeDownMs ||
    (hasFailed && absentMs(info, nowMs) >= config.errorReplaceAfterMs)
  ) {
    return 'down';
  }
  return hasFailed || info.stats?.isClosed === true || silentMs >= config.storeDisconnectedMs ? 'disconnected' : 'up';
}

export const isUp = (info: StoreInfo): boolean => info.record.store.state === 'up';

/** Value of a label; keys are compared without case. */
export function labelOf(labels: readonly StoreLabel[], key: string): string | undefined {
  const wanted = key.toLowerCase();
  return labels.find((label) => label.key.toLowerCase() === wanted)?.value;
}

/** Whether both hold the same labels, in whatever order. */
export const labelsEqual = (a: readonly StoreLabel[], b: readonly StoreLabel[]): boolean =>
  a.length === b.length && a.every(({ key, value }) => labelOf(b, key) === value);

/** Labels of `added` replace those with the same key; the others stay. */
export function mergeLabels(old: readonly StoreLabel[], added: readonly StoreLabel[]): readonly StoreLabel[] {
  const replaced = new Set(added.map((label) => label.key.toLowerCase()));
  return [...old.filter((label) => !replaced.has(label.key.toLowerCase())), ...added];
}

/** A store with a large reserve is full before it reaches the ratio. It then lacks at least this share of its capacity. */
const FULL_LACKS_SHARE = 0.05;

/** Returns how much a store can take before it is low on space, which is negative if it is. An unknown capacity has no limit. */
export function spareBytes({ stats }: StoreInfo, config: PlacementConfig): number {
  if (stats === undefined || stats.capacityBytes === 0) {
    return Infinity;
  }
  const spare = stats.availableBytes - (1 - config.lowSpaceRatio) * stats.capacityBytes;
  return stats.isFull === true ? Math.min(spare, -FULL_LACKS_SHARE * stats.capacityBytes) : spare;
}

export const isLowOnSpace = (info: StoreInfo, config: PlacementConfig): boolean => spareBytes(info, config) < 0;

/**
 * Returns a function for the share of the data that a store should hold: its capacity relative to the largest one. Region weights
 * replace the capacities as soon as an administrator has set one, because they usually express the same thing.
 */
export function dataWeights(stores: readonly StoreInfo[]): (info: StoreInfo) => number {
  const up = stores.filter(isUp);
  if (up.some((info) => settingsOf(info).regionWeight !== 1)) {
    return (info) => settingsOf(info).regionWeight;
  }
  const largest = Math.max(1, ...up.map(({ stats }) => stats?.capacityBytes ?? 0));
  return ({ stats }) => (stats?.capacityBytes || largest) / largest;
}

/**
 * How far apart two stores are along the location labels: the number of levels from the first differing one on, so 0
 * means the same innermost domain. A missing label counts as a domain of its own value: the empty one.
 */
export function distance(a: Store, b: Store, locationLabels: readonly string[]): number {
  for (const [level, key] of locationLabels.entries()) {
    if (labelOf(a.labels, key) !== labelOf(b.labels, key)) {
      return locationLabels.length - level;
    }
  }
  return 0;
}

/** Weight of one level of distance: larger than the number of replicas any region has. */
const ISOLATION_BASE = 100;

/** How well `candidate` is separated from `others`; larger is better (tikv/pd DistinctScore). */
export function isolationScore(candidate: Store, others: readonly Store[], locationLabels: readonly string[]): number {
  let score = 0;
  for (const other of others) {
    if (other.id !== candidate.id) {
      const levels = distance(candidate, other, locationLabels);
      score += levels === 0 ? 0 : ISOLATION_BASE ** (levels - 1);
    }
  }
  return score;
}
