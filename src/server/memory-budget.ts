/**
 * Divides the memory budget of a store among everything that holds memory. A quarter is left to the engine's memtables and
 * internal buffers, and about a fifth to Node.js, the state of the regions and the chunks of snapshots in transfer.
 */
import { MIB } from '../base/units.ts';
import { BLOCK_CACHE_BYTES_MAX, OPEN_TABLES_DEFAULT } from '../engine/settings.ts';
import type { LoadedConfig } from './config.ts';
import type { StoreProcessConfig } from './settings.ts';

/** Below this, the parts without a limit leave too little for the others. */
export const MEMORY_BUDGET_BYTES_MIN: number = 256 * MIB;
/** A store without a memory limit may share its machine with other programs, so it takes no more than this unless it is told to. */
const UNLIMITED_BUDGET_BYTES: number = 512 * MIB;

export interface SystemMemory {
  readonly totalBytes: number;
  /** The limit of the container or service. Without one it is undefined, 0 or larger than the machine. */
  readonly limitBytes: number | undefined;
  /** The number of processes that share the limit equally. Default: 1. */
  readonly processes?: number | undefined;
}

export interface MemoryShares {
  /** The row and value caches take another three eighths of this. */
  readonly blockCacheBytes: number;
  /** There are up to two memtables. A start replays their logs, so the upper limit bounds its duration. */
  readonly memtableBytes: number;
  /** Garbage, mostly buffers, that may build up between two full collections. */
  readonly heapHeadroomBytes: number;
  readonly entryCacheBytes: number;
  /** Entries that are not committed, and those that wait for one other store. They are mostly the same entries. */
  readonly replicationBytes: number;
  readonly expiryQueueBytes: number;
  /** Values that were read for one busy caller and are not sent yet. */
  readonly replyBytes: number;
}

/** The queues gain nothing beyond their upper limits, so a larger budget goes to the caches and to the page cache. */
export function memoryShares(budgetBytes: number): MemoryShares {
  const share = (divisor: number, maxBytes: number): number =>
    Math.min(maxBytes, Math.floor((budgetBytes || UNLIMITED_BUDGET_BYTES) / divisor));
  return {
    blockCacheBytes: share(8, BLOCK_CACHE_BYTES_MAX),
    memtableBytes: share(16, 128 * MIB),
    heapHeadroomBytes: share(8, 96 * MIB),
    entryCacheBytes: share(16, 64 * MIB),
    replicationBytes: share(16, 64 * MIB),
    expiryQueueBytes: share(16, 32 * MIB),
    replyBytes: share(16, Infinity),
  };
}

/** What all callers share. A lone caller can use half of each pool. */
export interface CallerLimits {
  /** It also limits the values of one reply. A store serves one reply at a time that exceeds the pool. */
  readonly budgetBytes: number;
  /** Requests that are not answered yet. */
  readonly requestBytes: number;
  readonly replyBytes: number;
}

/** Only a flood fills the pools. Large requests are mostly the writes that are being replicated. */
export function callerLimits(budgetBytes: number): CallerLimits {
  const { replicationBytes, replyBytes } = memoryShares(budgetBytes);
  return {
    budgetBytes: budgetBytes || UNLIMITED_BUDGET_BYTES,
    requestBytes: 2 * replicationBytes,
    replyBytes: 2 * replyBytes,
  };
}

/**
 * A get is several times slower if LevelDB must open its table first. An open table takes up to about 256 KiB. A large budget
 * has room for that, because the queues stop growing with it.
 */
export const openTablesFor = (budgetBytes: number): number =>
  Math.max(OPEN_TABLES_DEFAULT, Math.floor(budgetBytes / MIB));

function defaultBudget({ totalBytes, limitBytes = 0, processes = 1 }: SystemMemory): number {
  const isLimited = limitBytes > 0 && limitBytes < totalBytes;
  return Math.max(
    MEMORY_BUDGET_BYTES_MIN,
    isLimited ? Math.floor(limitBytes / processes) : Math.min(UNLIMITED_BUDGET_BYTES, Math.floor(totalBytes / 2)),
  );
}

/** Returns the configuration with its budget resolved, and with a share in each memory setting that the operator has not set. */
export function withMemoryBudget(
  { config, origins }: LoadedConfig<StoreProcessConfig>,
  system: SystemMemory,
): StoreProcessConfig {
  const { server, storage, raftstore } = config;
  const memoryBudgetBytes = server.memoryBudgetBytes || defaultBudget(system);
  const shares = memoryShares(memoryBudgetBytes);
  const unlessSet = (name: string, value: number, derived: number): number =>
    origins.get(name) === 'default' ? derived : value;
  const inflightBytes = Math.max(raftstore.maxSizePerMsgBytes, Math.floor(shares.replicationBytes / 2));
  return {
    ...config,
    server: { ...server, memoryBudgetBytes },
    storage: {
      ...storage,
      blockCacheBytes: unlessSet('storage.block-cache', storage.blockCacheBytes, shares.blockCacheBytes),
    },
    raftstore: {
      ...raftstore,
      entryCacheMaxBytes: unlessSet('raftstore.entry-cache-max', raftstore.entryCacheMaxBytes, shares.entryCacheBytes),
      maxUncommittedBytes: unlessSet(
        'raftstore.max-uncommitted',
        raftstore.maxUncommittedBytes,
        shares.replicationBytes,
      ),
      maxInflightBytes: unlessSet('raftstore.max-inflight', raftstore.maxInflightBytes, inflightBytes),
    },
  };
}
