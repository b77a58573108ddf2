/**
 * Declares the settings of PD, each in one row (see `setting-row.ts`), and checks the relations between them. Durations are in
 * milliseconds and sizes in bytes.
 */
import { assert } from '../base/assert.ts';
import { GIB, MIB } from '../base/units.ts';
import { REGION_MAX } from '../meta/region-size.ts';
import { RULE_REPLICAS_MAX } from './schedule/placement/rule.ts';
import { defaultsOf, type SettingRows } from './setting-row.ts';

const SECOND = 1_000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const TIB = 1_024 * GIB;

/** When and how regions are repaired, balanced, moved and merged. */
export interface PlacementConfig {
  readonly maxReplicas: number;
  readonly locationLabels: readonly string[];
  readonly jointConsensus: boolean;

  readonly storeDisconnectedMs: number;
  readonly storeDownMs: number;
  readonly errorReplaceAfterMs: number;
  readonly stepStoreSilentMs: number;
  readonly storeCheckMs: number;
  readonly storeHeartbeatSaveMs: number;
  readonly lowSpaceRatio: number;

  readonly leaderScheduleLimit: number;
  readonly regionScheduleLimit: number;
  readonly replicaScheduleLimit: number;
  readonly mergeScheduleLimit: number;
  readonly storeMergeLimit: number;
  readonly storeMoveLimit: number;
  readonly runningOperatorsMax: number;
  readonly waitingPerMakerMax: number;
  readonly storeLimitPerMinute: number;
  readonly storeSnapshotsMax: number;
  readonly storePendingPeersMax: number;

  readonly operatorExpiryMs: number;
  readonly fastStepMs: number;
  readonly fastStepMsPerMib: number;
  readonly slowStepMs: number;
  readonly slowStepMsPerMib: number;
  readonly pushIntervalMs: number;
  readonly pushQuickMs: number;
  readonly pushSlowMs: number;
  readonly operatorHistoryMax: number;
  readonly eventHistoryMax: number;

  readonly patrolIntervalMs: number;
  readonly patrolBatchMax: number;
  readonly schedulerIntervalMs: number;
  readonly warmupReportedRatio: number;
  readonly warmupMaxMs: number;

  readonly leaderTolerance: number;
  readonly regionToleranceRatio: number;

  readonly reconcileIntervalMs: number;
  readonly proxyThresholdMs: number;

  readonly splitMergeIntervalMs: number;
  readonly peakHistoryMs: number;
  readonly mergeSourceSizeMaxBytes: number;
  readonly mergeSourceKeysMax: number;
  readonly mergeQpsMax: number;
  readonly mergeFlowMaxBytes: number;
  readonly mergeRateBytes: number;
  readonly mergedSizeMaxBytes: number;
  readonly affinitySizeMaxBytes: number;
  readonly regionMaxSizeBytes: number;
  readonly regionMaxKeys: number;
}

/** Ids and timestamps. */
export interface AllocationConfig {
  readonly idWindow: number;
  readonly tsoWindowMs: number;
  readonly tsoUpdateMs: number;
  readonly tsoWaitRoundsMax: number;
}

export interface TransactionsConfig {
  readonly historyMs: number;
}

export const TRANSACTIONS_SETTINGS: SettingRows<TransactionsConfig> = {
  historyMs: {
    initial: 600_000,
    description:
      'The longest time for which a transaction can read old values. A transaction that takes longer fails. Keep it equal on all members.',
  },
};

export const DEFAULT_TRANSACTIONS_CONFIG: TransactionsConfig = defaultsOf(TRANSACTIONS_SETTINGS);

export const PLACEMENT_SETTINGS: SettingRows<PlacementConfig> = {
  maxReplicas: { initial: 3, range: [1, RULE_REPLICAS_MAX], description: 'Number of voting replicas of each region.' },
  locationLabels: {
    initial: Object.freeze(['zone', 'rack', 'host']),
    range: [0, 16],
    description: 'Store labels from the widest to the narrowest failure domain.',
  },
  jointConsensus: {
    initial: true,
    range: [0, 1],
    description:
      'Change several replicas in one step with joint consensus. If false, replicas are changed one at a time.',
  },
  storeDisconnectedMs: {
    initial: 20_000,
    range: [100, HOUR],
    description:
      'A store without a heartbeat for this long is disconnected: it receives nothing new, but its replicas are not replaced yet.',
  },
  storeDownMs: {
    initial: 300_000,
    range: [100, 7 * DAY],
    description:
      'A store that PD or most other stores cannot reach for this long is down, and its replicas are replaced.',
  },
  errorReplaceAfterMs: {
    initial: 600_000,
    range: [100, 7 * DAY],
    description: 'The replicas of a store are replaced when it cannot use its disk for this long.',
  },
  stepStoreSilentMs: {
    initial: 60_000,
    range: [100, DAY],
    description:
      'A requested operator is canceled when a store that it needs is unreachable for this long. Automatic operators wait only for store-disconnected.',
  },
  storeCheckMs: {
    initial: 10_000,
    range: [100, HOUR],
    description: 'Interval between checks that mark an empty draining store as removed.',
  },
  storeHeartbeatSaveMs: {
    initial: 300_000,
    range: [0, DAY],
    description: "A store's last heartbeat is written to disk at most this often.",
  },
  lowSpaceRatio: {
    initial: 0.8,
    range: [0.01, 1],
    description: 'Fraction of used capacity above which replicas move off a store.',
  },
  leaderScheduleLimit: {
    initial: 4,
    range: [0, 100_000],
    description: 'Maximum number of running operators that move leaders, across all schedulers. 0 disables them.',
  },
  regionScheduleLimit: {
    initial: 2048,
    range: [0, 100_000],
    description: 'Maximum number of running operators that move regions, across all schedulers. 0 disables them.',
  },
  replicaScheduleLimit: {
    initial: 2048,
    range: [0, 100_000],
    description: 'Maximum number of running operators that repair replicas, across all checkers. 0 disables repairs.',
  },
  mergeScheduleLimit: {
    initial: 2048,
    range: [0, 100_000],
    description: 'Maximum number of running operators that merge regions; one merge counts as two. 0 disables them.',
  },
  storeMergeLimit: {
    initial: 10,
    range: [1, 100_000],
    description: 'Maximum number of running automatic merges that involve one store.',
  },
  storeMoveLimit: {
    initial: 4,
    range: [1, 100_000],
    description:
      'Maximum number of replicas above 20 MiB that repairs, and then balancing, copy to one store simultaneously. Smaller ones count as a fraction. Those above twice region-max-size are counted separately.',
  },
  runningOperatorsMax: {
    initial: 4096,
    range: [1, 100_000],
    description: 'Maximum number of running operators of all kinds, including those that administrators request.',
  },
  waitingPerMakerMax: {
    initial: 5,
    range: [1, 10_000],
    description: 'Maximum number of waiting operators per checker or scheduler.',
  },
  storeLimitPerMinute: {
    initial: 240,
    range: [1, 1_000_000],
    description: 'Maximum number of replicas above 20 MiB that are added to or removed from one store per minute.',
  },
  storeSnapshotsMax: {
    initial: 64,
    range: [1, 10_000],
    description: 'A store with more snapshots in progress than this is excluded from new moves.',
  },
  storePendingPeersMax: {
    initial: 64,
    range: [1, 10_000],
    description: 'A store with more pending replicas than this receives no new replicas.',
  },
  operatorExpiryMs: {
    initial: 3_000,
    range: [100, HOUR],
    description: 'An operator that has not started within this time is dropped.',
  },
  fastStepMs: {
    initial: 60_000,
    range: [SECOND, DAY],
    description: 'Minimum timeout of operator steps that copy no data.',
  },
  fastStepMsPerMib: {
    initial: 600,
    range: [0, HOUR],
    description: 'Milliseconds added to that minimum timeout for each MiB of region size.',
  },
  slowStepMs: {
    initial: 600_000,
    range: [SECOND, DAY],
    description: 'Minimum timeout of operator steps that copy data.',
  },
  slowStepMsPerMib: {
    initial: 6_000,
    range: [0, HOUR],
    description: 'Milliseconds added to that minimum timeout for each MiB of region size.',
  },
  pushIntervalMs: {
    initial: 500,
    range: [10, MINUTE],
    description: 'Interval of the loop that resends unfinished steps.',
  },
  pushQuickMs: {
    initial: 2_000,
    range: [10, 10 * MINUTE],
    description: 'Delay before an unfinished quick step is resent.',
  },
  pushSlowMs: {
    initial: 5_000,
    range: [10, 10 * MINUTE],
    description: 'Delay before any other unfinished step is resent.',
  },
  operatorHistoryMax: { initial: 1_024, range: [1, 100_000], description: 'Number of finished operators to retain.' },
  eventHistoryMax: { initial: 4_096, description: 'Number of events to retain.' },
  patrolIntervalMs: {
    initial: 50,
    range: [10, MINUTE],
    description: 'Interval of the patrol that looks for regions to repair.',
  },
  patrolBatchMax: { initial: 128, range: [1, 10_000], description: 'Number of regions checked per patrol round.' },
  schedulerIntervalMs: { initial: 500, range: [10, 10 * MINUTE], description: 'Interval of the balancing schedulers.' },
  warmupReportedRatio: {
    initial: 0.9,
    range: [0, 1],
    description: 'Fraction of the known regions that must report before scheduling starts.',
  },
  warmupMaxMs: {
    initial: 60_000,
    range: [0, HOUR],
    description: 'Maximum time to wait for regions to report before scheduling starts.',
  },
  leaderTolerance: {
    initial: 1,
    range: [0, 100_000],
    description: 'Difference in leader count between two stores that is tolerated before a leader is moved.',
  },
  regionToleranceRatio: {
    initial: 2,
    range: [0, 1_000],
    description:
      'A region is moved for balance only if the difference exceeds this multiple of the average region size, or of region-max-size if that is less.',
  },
  reconcileIntervalMs: {
    initial: 200,
    range: [10, MINUTE],
    description: 'Interval between reconciliations of documents that are not settled.',
  },
  proxyThresholdMs: {
    initial: 60_000,
    range: [0, DAY],
    description: 'How long outdated routes are still served after a Partition is merged or moved.',
  },
  splitMergeIntervalMs: {
    initial: 300_000,
    range: [0, 7 * DAY],
    description:
      'A region is not merged automatically for this long after a split, after high load or after PD starts.',
  },
  peakHistoryMs: {
    initial: 8 * DAY,
    range: [60_000, 400 * DAY],
    description:
      'Regions are not merged automatically for this long after a lasting or repeated peak that was too much for one store or one task.',
  },
  mergeSourceSizeMaxBytes: {
    initial: REGION_MAX.bytes / 4,
    range: [0, TIB],
    description:
      'Larger regions are never the source of an automatic merge. By default, a quarter of region-max-size, and at least 4 MiB.',
  },
  mergeSourceKeysMax: {
    initial: REGION_MAX.keys / 4,
    range: [0, 1_000_000_000],
    description:
      'Regions with more keys are never the source of an automatic merge. By default, a quarter of region-max-keys, and at least 40,000.',
  },
  mergeQpsMax: {
    initial: 5_000,
    range: [1, 1_000_000_000],
    description:
      'Two regions are not merged automatically while they serve more keys per second together. Keep it well below raftstore.load-split-qps.',
  },
  mergeFlowMaxBytes: {
    initial: 15 * MIB,
    range: [1, TIB],
    description:
      'Two regions are not merged automatically while they serve more bytes per second together. Keep it well below raftstore.load-split-flow.',
  },
  mergeRateBytes: {
    initial: 2 * MIB,
    range: [1, TIB],
    description:
      'Regions above 16 MiB are merged automatically at this many bytes per second, times the number of stores. It bounds the copying after the region size has been raised.',
  },
  mergedSizeMaxBytes: {
    initial: 2 * REGION_MAX.bytes,
    range: [1, TIB],
    description:
      'Regions are not merged above this combined size, except into a Partition. By default, 512 MiB or twice region-max-size, whichever is more.',
  },
  affinitySizeMaxBytes: {
    initial: 2048 * MIB,
    range: [0, TIB],
    description:
      'Keys that transactions use together are held in a single region up to this size, and up to a sixteenth of the smallest disk. 0 disables that. If region-max-size is set, it is also the default of this setting.',
  },
  regionMaxSizeBytes: {
    initial: REGION_MAX.bytes,
    description: 'Size at which stores split a region. Keep it equal to raftstore.region-max-size.',
  },
  regionMaxKeys: {
    initial: REGION_MAX.keys,
    description: 'Number of keys at which stores split a region. Keep it equal to raftstore.region-max-keys.',
  },
};

export const DEFAULT_PLACEMENT_CONFIG: PlacementConfig = defaultsOf(PLACEMENT_SETTINGS);

/** Completes the given settings. Unless they say otherwise, regions of up to a quarter of the maximum size are merged. */
export function withPlacementDefaults(given: Partial<PlacementConfig> = {}): PlacementConfig {
  const { regionMaxSizeBytes, regionMaxKeys } = { ...DEFAULT_PLACEMENT_CONFIG, ...given };
  return {
    ...DEFAULT_PLACEMENT_CONFIG,
    mergeSourceSizeMaxBytes: Math.max(4 * MIB, Math.round(regionMaxSizeBytes / 4)),
    mergeSourceKeysMax: Math.max(40_000, Math.round(regionMaxKeys / 4)),
    mergedSizeMaxBytes: Math.max(512 * MIB, 2 * regionMaxSizeBytes),
    affinitySizeMaxBytes: given.regionMaxSizeBytes ?? DEFAULT_PLACEMENT_CONFIG.affinitySizeMaxBytes,
    ...given,
  };
}

export const ALLOCATION_SETTINGS: SettingRows<AllocationConfig> = {
  idWindow: { initial: 1_000, description: 'Number of ids reserved with each disk write.' },
  tsoWindowMs: { initial: 5_000, description: 'How far ahead timestamps are reserved on disk.' },
  tsoUpdateMs: { initial: 50, description: 'Interval at which the timestamp is advanced to follow the clock.' },
  tsoWaitRoundsMax: {
    initial: 10,
    description: 'Maximum number of rounds that a call waits for a timestamp before it fails.',
  },
};

export const DEFAULT_ALLOCATION_CONFIG: AllocationConfig = defaultsOf(ALLOCATION_SETTINGS);

/** Checks relations between settings; returns a sentence naming the broken one, or undefined. */
export function checkPlacementConfig(config: PlacementConfig): string | undefined {
  if (!Number.isSafeInteger(config.maxReplicas) || config.maxReplicas < 1) {
    return 'maxReplicas must be a positive integer';
  }
  if (config.storeDownMs <= config.storeDisconnectedMs) {
    return 'storeDownMs must be larger than storeDisconnectedMs';
  }
  if (config.stepStoreSilentMs < config.storeDisconnectedMs) {
    return 'stepStoreSilentMs must not be smaller than storeDisconnectedMs';
  }
  if (config.lowSpaceRatio <= 0 || config.lowSpaceRatio > 1) {
    return 'lowSpaceRatio must be above 0 and at most 1';
  }
  if (config.warmupReportedRatio < 0 || config.warmupReportedRatio > 1) {
    return 'warmupReportedRatio must be between 0 and 1';
  }
  if (config.pushQuickMs > config.pushSlowMs) {
    return 'pushQuickMs must not exceed pushSlowMs';
  }
  if (config.mergeSourceSizeMaxBytes > config.regionMaxSizeBytes) {
    return 'mergeSourceSizeMaxBytes must not exceed regionMaxSizeBytes';
  }
  if (config.patrolBatchMax < 1 || config.operatorHistoryMax < 1 || config.eventHistoryMax < 1) {
    return 'patrolBatchMax, operatorHistoryMax and eventHistoryMax must be at least 1';
  }
  return undefined;
}

const defaultProblem = checkPlacementConfig(DEFAULT_PLACEMENT_CONFIG);
assert(defaultProblem === undefined, `default configuration is inconsistent: ${defaultProblem ?? ''}`);
