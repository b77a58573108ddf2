/** What stores measure about each other (`store/store-probes.ts`), and PD judges them by (`pd/cluster/store-health.ts`). */

/** A store that has been well for this long starts again with a clean record. It exceeds the longest probation. */
export const HEALTH_MEMORY_MS = 900_000;

/** What one store has seen of another. Everything refers to one incarnation of the other store. */
export interface StoreObservation {
  readonly storeId: number;
  /** 0 if it was never heard. */
  readonly incarnation: number;
  /** The shortest round trip of the last seconds. Undefined if there were too few. */
  readonly fastestMs?: number | undefined;
  /** The 75th percentile of those round trips. */
  readonly typicalMs?: number | undefined;
  /** For how long its own probes have been arriving while it has answered none. */
  readonly unreachableMs: number;
  /** How often it has stopped answering and come back, while other stores kept answering. */
  readonly outages: number;
  /** The time since its last outage, which is 0 during one. Undefined if it has had none. */
  readonly stableMs?: number | undefined;
}

export interface HealthReport {
  readonly incarnation: number;
  /** The CPU time that the reporting process has recently used, in percent of one core. */
  readonly cpuPercent: number;
  readonly observations: StoreObservation[];
}

/** A store that uses this much of a core is busy and not starved. Its load would slow down any other store as well. */
export const BUSY_CPU_PERCENT = 25;
