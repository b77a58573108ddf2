/**
 * What one history of a cluster consists of, as plain data: a configuration, and a schedule of what the nemesis does. A profile draws
 * both from a seed. Replaying and shrinking work on this data, and not on the seed.
 */
import { MIB } from '../../src/base/units.ts';
import type { Clock } from '../../src/env/clock.ts';
import type { EngineFactory } from '../../src/env/engine.ts';
import { createRng, type Rng } from '../../src/env/rng.ts';
import type { PlacementConfig, TransactionsConfig } from '../../src/pd/defaults.ts';
import type { RaftstoreConfig } from '../../src/region/config.ts';
import type { CallerLimits } from '../../src/server/memory-budget.ts';
import type { Feature } from './features/case.ts';
import type { Action } from './nemesis/faults.ts';
import type { StorageConfig } from './storage/level-machine.ts';
import type { SwarmConfig } from './swarm/case.ts';
import type { TxnConfig } from './transactions/case.ts';

export interface SimCase {
  readonly seed: number;
  readonly profile: string;
  readonly config: SimConfig;
  readonly schedule: readonly Action[];
}

/** What a client does all the time. */
export const CLIENT_ROLES = ['register', 'set', 'list', 'counter', 'ttl'] as const;
export type ClientRole = (typeof CLIENT_ROLES)[number];
export type ReadMode = 'leader' | 'follower' | 'mixed';

/** All faults end; all but one store of a dispensable kind; all but one slow part. */
export type LivenessMode = 'heal' | 'core' | 'gray';

export interface SimConfig {
  readonly world: 'cluster';
  /** With the scripted PD, clients speak to stores directly. The real one comes with the real services, transport and SDK. */
  readonly pd: 'scripted' | 'real';
  readonly stores: number;
  readonly keys: number;
  readonly clients: number;
  readonly durationMs: number;
  /** Mean pause of a client between two operations. */
  readonly thinkMs: number;
  readonly reads: number;
  readonly lossChance: number;
  readonly duplicateChance: number;
  readonly lateChance: number;
  readonly delayMs: readonly [number, number];
  readonly writeDelayMs: readonly [number, number];
  readonly logGcThreshold: number;
  readonly logGcCountLimit: number;
  readonly mergeMaxLogGap: number;
  readonly snapshotChunkBytes: number;
  readonly proposalBatchOpsMax: number;
  readonly mailboxLimit: number;
  readonly maxSizePerMsgBytes: number;
  readonly maxInflightMsgs: number;
  readonly maxCommittedPerReadyBytes: number;
  /** 0: leaders do not compare replicas, so that a region without clients has no new entries. */
  readonly consistencyCheckMs: number;
  readonly leaderLeaseMs: number;
  /** See `ClusterOptions.mixesTiming`. */
  readonly mixesTiming?: boolean;
  readonly regionsMax: number;
  readonly valueBytes: number;
  readonly oldMail: number;
  readonly splitAtStart: number;
  /** What is healed first after the faults; see `liveness.ts`. */
  readonly liveness: LivenessMode;
  /** Sites of `region/bias.ts` bend the program's choices. */
  readonly isBiased: boolean;
  /** Lossy faults strike as many copies as they like: stores may become unavailable, but must never lie. */
  readonly isOverBudget: boolean;
  /** Clocks run beyond what leases bear: stale reads are expected, everything else holds. */
  readonly isClockUnsafe: boolean;
  /** Voters of the first region. Default 3. */
  readonly voters?: number;
  /** See `ClusterOptions.startAt`. */
  readonly startAt?: number;
  /** Virtual time from which on every process understands everything. Default: drawn from the seed, perhaps never. */
  readonly levelAtMs?: number;
  /** How often regions are measured. */
  readonly splitCheckMs?: number;
  /** Idle regions sleep, however few there are. */
  readonly hibernates?: boolean;
  /** As in the product; half of the histories go without, so that replicas meet plain writes as often. */
  readonly hasDeputies?: boolean;
  /** Share of writes that are drawn among puts and deletes alone. */
  readonly plainShare?: number;
  /** Set where people watch ranges. */
  readonly history?: HistoryConfig;
  /** Set where stores run the product's own storage layer. */
  readonly storage?: StorageConfig;
  /** Most requests go to so many keys, so that the others are written seldom and their damage is not overwritten. Default: all. */
  readonly hotKeys?: number;
  /** Share of reads that ask a leader; the others ask any replica. Default 0.75. */
  readonly leaderReadShare?: number;

  // The rest concerns only the real PD and its clients.
  /** Stores probe each other, so PD judges their health. */
  readonly probesStores?: boolean;
  /** The history moves, merges and splits a region of fifty times the split size; see `large-region.ts`. */
  readonly hasLargeRegion?: boolean;
  readonly callerLimits?: CallerLimits;
  /** One entry per client. */
  readonly roles: readonly ClientRole[];
  readonly readModes: readonly ReadMode[];
  /** The zone of each machine. */
  readonly zones?: readonly string[];
  /** Keys above which a store splits a region by itself; 0 = never. */
  readonly splitKeys: number;
  /** Whether the placement service balances leaders and regions. */
  readonly balance: boolean;
  /** Whether it merges small regions by itself. */
  readonly automaticMerge: boolean;
  readonly pdWriteDelayMs: readonly [number, number];
  /** Silence after which the placement service replaces a store's replicas. */
  readonly storeDownMs: number;
  /** Silence after which a leader reports a replica as down. Default: `storeDownMs`. */
  readonly peerDownMs?: number;
  /** How often leaders look for values that have expired; default: as the product. */
  readonly expiryCheckMs?: number;
  /** The size of each store's memory of recent writes. Default: as in the product. */
  readonly writeMemoryBytes?: number;
  /** Where the nemesis splits regions, if the clients are not those of `full-clients.ts`. */
  readonly splitPoints?: readonly string[];
  readonly transactions?: TxnConfig;
  /** Whether stores redirect the SDK's calls like those of other clients. Its writes then have no ids. Default: on odd seeds. */
  readonly redirectsSdk?: boolean;
  /** Default: 1. */
  readonly pdMembers?: 1 | 3;
  readonly features?: readonly Feature[];
  readonly swarm?: SwarmConfig;
  readonly measured?: MeasuredConfig;
  /** These replace the simulator's own settings. */
  readonly raftstore?: Partial<RaftstoreConfig>;
  readonly placement?: Partial<PlacementConfig>;
}

export interface HistoryConfig {
  readonly watchers: number;
  readonly retentionMs: number;
  /** How long a recording goes on that nobody renews; 0: for ever, and all history is kept. */
  readonly forMs: number;
  /** First key and end of a stream, of which nothing may be forgotten. */
  readonly stream?: readonly [string, string];
  /** The times of stores are less than a second apart, as watermarks need. */
  readonly timesAgree?: boolean;
}

/**
 * A cluster whose costs are counted. It has the product's default settings, and simultaneous events run in a fixed order. It runs
 * without the checkers, because they call the product's functions too.
 */
export interface MeasuredConfig {
  readonly engines: (clock: Clock) => EngineFactory;
  readonly raftstore: Partial<RaftstoreConfig>;
  readonly placement: Partial<PlacementConfig>;
  readonly transactions: TransactionsConfig;
}

export const keyName = (i: number): string => `k${String(i).padStart(3, '0')}`;

/** Returns the settings of stores that every case has. */
export const drawnRaftstore = (config: SimConfig): Partial<RaftstoreConfig> => ({
  logGcThreshold: config.logGcThreshold,
  logGcCountLimit: config.logGcCountLimit,
  mergeMaxLogGap: config.mergeMaxLogGap,
  snapshotChunkBytes: config.snapshotChunkBytes,
  proposalBatchOpsMax: config.proposalBatchOpsMax,
  leaderLeaseMs: config.leaderLeaseMs,
  maxSizePerMsgBytes: config.maxSizePerMsgBytes,
  maxInflightMsgs: config.maxInflightMsgs,
  maxCommittedPerReadyBytes: config.maxCommittedPerReadyBytes,
});

/** Logs that travel and are applied entry by entry show states that a large message skips. */
export function drawMessageLimits(
  rng: Rng,
): Pick<SimConfig, 'maxSizePerMsgBytes' | 'maxInflightMsgs' | 'maxCommittedPerReadyBytes' | 'consistencyCheckMs'> {
  return {
    maxSizePerMsgBytes: rng.pick([1, 200, MIB, MIB]),
    maxInflightMsgs: rng.pick([2, 256, 256]),
    maxCommittedPerReadyBytes: rng.pick([300, 16 * MIB, 16 * MIB]),
    consistencyCheckMs: rng.pick([700, 700, 0]),
  };
}

/**
 * The virtual time at which the feature level rises from that of the last release: never, from the beginning, or most often at some
 * moment of the history.
 */
export function levelAtMs(seed: number, durationMs: number): number {
  const rng = createRng(seed).fork('feature-level');
  const kind = rng.float();
  if (kind < 0.1) {
    return Number.POSITIVE_INFINITY;
  }
  return kind < 0.3 ? 0 : rng.float() * durationMs;
}
