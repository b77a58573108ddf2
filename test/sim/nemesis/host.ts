/** What faults may do to a world, and what they may know of it. */
import type { Request } from '../../../jepsen-lite/history.ts';
import type { MaintenanceChange } from '../../../src/meta/maintenance.ts';
import type { Region } from '../../../src/meta/region.ts';
import type { AdminRequestBody, WriteOutcome } from '../../../src/region/messages.ts';
import type { SimConfig } from '../case.ts';
import type { Cluster } from '../cluster.ts';
import type { StoreCluster } from '../store-cluster.ts';
import type { Action } from './faults.ts';

export interface NemesisHost<C extends Cluster = Cluster> {
  readonly cluster: C;
  readonly config: SimConfig;
  /** Carries out another action as a part of the present one. */
  act(action: Action): void;
  /** Counts what was done, for the totals of a run. */
  count(action: string): void;
  /** Counts an action, and adds it to the story. Lane 0 is the cluster as a whole. */
  say(action: Pick<Action, 'kind' | 'forMs'>, text: string, lane?: number): void;
  /** Ends a fault after so long, or when all faults end. */
  later(forMs: number, undo: () => void): void;
  /** Continues an action after a while, unless all faults end before. */
  soon(ms: number, act: () => void): void;
  /** Starts the store of a machine if it is down. */
  reboot(id: number): void;
}

/** With the scripted PD, faults can also speak to stores directly. */
export interface ScriptedHost extends NemesisHost<StoreCluster> {
  /** Asks the leader of a region. The outcome is counted under `action`. */
  fire(region: number, body: AdminRequestBody, action: string): void;
  /** One more client makes this request. */
  ask(request: Request): void;
  /** Notes an atomic write that no client makes, so that its readers are judged. Call the result with its outcome. */
  writing(store: number, pairs: readonly (readonly [string, string])[]): (outcome: WriteOutcome) => void;
  /** Returns how many requests for membership changes are neither answered nor refused. */
  openMembershipChanges(): number;
}

/** How the requests of administrators reach regions. */
export interface MaintenanceRequests {
  /** @param mayBeStale the request may go to a store that wrongly takes itself for the leader */
  set(region: Region, change: MaintenanceChange, mayBeStale: boolean): void;
  merge(source: Region, target: Region): void;
  /** Deletes the keys of a draining region, if the workload can account for that. */
  empty?(region: Region): void;
}

/** Returns the element that a number of an action means, or undefined for an empty list. */
export const pick = <T>(items: readonly T[], number: number): T | undefined =>
  items[number % Math.max(1, items.length)];
