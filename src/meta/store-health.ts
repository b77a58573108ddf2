/** What stores report about health, and what PD orders in return. `placement.proto` describes the fields. */
import { compareBytes } from '../base/bytes.ts';
import type { Region } from './region.ts';

/** What one store has seen of one incarnation of another. */
export interface StoreObservation {
  readonly storeId: number;
  readonly incarnation: number;
  readonly fastestMs?: number | undefined;
  readonly typicalMs?: number | undefined;
  readonly baselineMs?: number | undefined;
  readonly sentBytesPerSecond?: number | undefined;
  readonly inboundDelayMs?: number | undefined;
  readonly silentMs: number;
  readonly unreachableMs: number;
  readonly lapses: number;
  readonly outages: number;
  readonly stableMs?: number | undefined;
}

export interface HealthReport {
  readonly incarnation: number;
  readonly cpuPercent: number;
  /** The share of the same time in which its event loop was not idle. It is undefined if the store does not measure that. */
  readonly busyPercent?: number | undefined;
  readonly observations: StoreObservation[];
  readonly shedAgoMs?: number | undefined;
  readonly wasStarved: boolean;
  readonly syncMs?: number | undefined;
  readonly slowSyncsForMs?: number | undefined;
}

export interface LeaderTargets {
  readonly segments: {
    readonly startKey: Uint8Array;
    readonly ranks: { storeId: number; rank: number }[];
    readonly sameAs?: number | undefined;
  }[];
  readonly pinnedRegions: number[];
}

/** A store that has been well for this long starts again with a clean record. It exceeds the longest probation. */
export const HEALTH_MEMORY_MS = 900_000;
/** A store that uses this much of a core is busy and not starved. Its load would slow down any other store as well. */
export const BUSY_CPU_PERCENT = 25;
/** A shorter delay of a tick or a round trip is never a fault. */
export const LATE_MS = 100;
/** A delay is slow only if it exceeds this multiple of the delay of most other stores. */
export const SLOW_FACTOR = 4;

/** How suitable a store is for a leader. Every evacuation chooses the lowest rank. */
export const LeaderRank = { preferred: 0, allowed: 1, unstable: 2, unfit: 3, forbidden: 4 } as const;

export function rankIn(targets: LeaderTargets | undefined, { range }: Region, store: number): number {
  const segment = targets?.segments.findLast(({ startKey }) => compareBytes(startKey, range.start) <= 0);
  const ranked = segment?.sameAs === undefined ? segment : targets?.segments[segment.sameAs];
  return ranked?.ranks.find(({ storeId }) => storeId === store)?.rank ?? LeaderRank.allowed;
}
