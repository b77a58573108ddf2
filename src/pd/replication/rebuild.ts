/**
 * Rebuilds the state of PD from its stores after every member has lost its directory.
 *
 * The stores know the cluster id, each other, their regions and the newest revision. Ids and timestamps that PD gave out
 * may not have reached any store, so both jump ahead. Everything is written in one batch, as the state of a member that has
 * not founded its group yet. Documents other than users and revocations, streams, task groups, run-time settings and the audit log exist only in PD and are
 * not rebuilt.
 */
import { compareBytes, EMPTY_BYTES, equalBytes } from '../../base/bytes.ts';
import { peerId, regionId } from '../../base/ids.ts';
import { KeyMap } from '../../base/key-map.ts';
import { FULL_RANGE, formatRange, isBeforeEnd, type KeyRange } from '../../base/key-range.ts';
import { encodeRegion } from '../../codec/raft-records.ts';
import type { Engine } from '../../env/engine.ts';
import { INITIAL_EPOCH, isVoterRole, type Region, type Store, unlistedStore } from '../../meta/region.ts';
import type { StoreRecord } from '../cluster/store-info.ts';
import { NEW_CLUSTER_DEFAULTS } from '../ids/cluster-id.ts';
import { type PdCommand, PdState } from '../state/pd-state.ts';
import { regionKey } from '../state/record.ts';
import { applyCommand } from '../state/state-log.ts';
import { inspectDisk } from './group-disk.ts';
import { RECOVERY_VERSIONS_AHEAD, type RecoveryOptions, RecoveryRefusedError } from './recover.ts';
import type { AccessEntry } from '../../meta/access.ts';

export interface Inventory {
  readonly clusterId: bigint;
  readonly storeId: number;
  /** Every store that this one knows of, including itself and removed ones. */
  readonly stores: readonly Store[];
  readonly regions: readonly Region[];
  /** The largest id of a store, region or replica in its records, including destroyed replicas. */
  readonly largestId: number;
  /** A Unix time, in milliseconds, that cluster time is known to have reached. */
  readonly timeMs: number;
  readonly access?: readonly AccessEntry[] | undefined;
  readonly featureLevel: number;
}

export interface RebuildPlan {
  readonly clusterId: bigint;
  readonly stores: readonly Store[];
  /** Stores that hold replicas, but whose inventory was not read. */
  readonly unreadStoreIds: readonly number[];
  readonly regions: readonly Region[];
  /** The users and revocations of all stores, not yet merged. */
  readonly access: readonly AccessEntry[];
  readonly maxReplicas: number;
  readonly featureLevel: number;
  /** All ids given out from now on are larger. */
  readonly idsAbove: number;
  /** All timestamps given out from now on are later. */
  readonly timestampsFromMs: number;
  /** The cluster time to continue from. It does not jump ahead, because values would expire early; it only must not go back. */
  readonly clusterTimeMs: number;
}

/** The placeholder for an unknown store address. It is replaced when the store starts. */
const NO_ADDRESS = '127.0.0.1:0';

/** @throws RecoveryRefusedError */
export function planRebuild(
  inventories: readonly Inventory[],
  options: Omit<RecoveryOptions, 'isDryRun'>,
): RebuildPlan {
  const [{ clusterId }] = inventories as readonly [Inventory];
  const foreign = inventories.find((inventory) => inventory.clusterId !== clusterId);
  if (foreign !== undefined) {
    throw new RecoveryRefusedError(
      `the stores belong to different clusters: ${clusterId} and ${foreign.clusterId}`,
      'name only stores of one cluster',
    );
  }
  const regions = newestRegions(inventories.flatMap((inventory) => inventory.regions));
  const hole = firstHole(regions);
  if (hole !== undefined) {
    throw new RecoveryRefusedError(
      `none of these stores has a current replica of the keys ${formatRange(hole)}`,
      'name every store of the cluster in --from-stores',
    );
  }
  const read = new Set(inventories.map(({ storeId }) => storeId));
  const holders = new Set(regions.flatMap(({ peers }) => peers.map(({ storeId }) => storeId)));
  const stores = knownStores(inventories, holders);
  const largest = (of: (inventory: Inventory) => number): number => Math.max(...inventories.map(of));
  const clusterTimeMs = largest(({ timeMs }) => timeMs);
  return {
    clusterId,
    stores,
    unreadStoreIds: [...holders].filter((id) => !read.has(id)).toSorted((a, b) => a - b),
    regions,
    access: inventories.flatMap(({ access = [] }) => access),
    maxReplicas: usualVoterCount(regions),
    featureLevel: largest(({ featureLevel }) => featureLevel),
    idsAbove:
      Math.max(
        largest(({ largestId }) => largestId),
        ...stores.map(({ id }) => id),
      ) + options.idsAhead,
    timestampsFromMs: Math.max(clusterTimeMs, Math.floor(options.wallMs)) + options.timeAheadMs,
    clusterTimeMs,
  };
}

/** Replicas that lag report outdated regions. Of two that overlap, the one with the higher epoch is the newer one. */
function newestRegions(reported: readonly Region[]): Region[] {
  const byStart = new KeyMap<Region>();
  const ids = new Set<number>();
  const newestFirst = reported.toSorted(
    (a, b) => b.epoch.version - a.epoch.version || b.epoch.confVer - a.epoch.confVer,
  );
  for (const region of newestFirst) {
    const { start, end } = region.range;
    const before = byStart.floor(start)?.[1];
    const after = byStart.higher(start)?.[0];
    const overlaps =
      (before !== undefined && isBeforeEnd(start, before.range.end)) ||
      (after !== undefined && isBeforeEnd(after, end));
    if (!overlaps && !ids.has(region.id)) {
      byStart.set(start, region);
      ids.add(region.id);
    }
  }
  return [...byStart.values()];
}

function firstHole(sorted: readonly Region[]): KeyRange | undefined {
  let covered: Uint8Array = EMPTY_BYTES;
  for (const { range } of sorted) {
    if (compareBytes(covered, range.start) < 0) {
      return { start: covered, end: range.start };
    }
    covered = range.end;
  }
  return sorted.length > 0 && equalBytes(covered, EMPTY_BYTES) ? undefined : { start: covered, end: EMPTY_BYTES };
}

/** Merges the store lists. A removal that any store knows of wins; otherwise the description from the latest start wins. */
function knownStores(inventories: readonly Inventory[], holders: ReadonlySet<Store['id']>): Store[] {
  const stores = new Map<number, Store>();
  for (const id of holders) {
    stores.set(id, unlistedStore(id, NO_ADDRESS));
  }
  for (const store of inventories.flatMap((inventory) => inventory.stores)) {
    const known = stores.get(store.id);
    if (
      known?.state !== 'tombstone' &&
      (store.state === 'tombstone' || store.startTimestamp >= (known?.startTimestamp ?? 0))
    ) {
      stores.set(store.id, store);
    }
  }
  return [...stores.values()].toSorted((a, b) => a.id - b.id);
}

/** Returns the median voter count of the regions. Assuming the default instead could add or remove replicas of every region. */
function usualVoterCount(regions: readonly Region[]): number {
  const counts = regions
    .map(({ peers }) => peers.filter(({ role }) => isVoterRole(role)).length)
    .toSorted((a, b) => a - b);
  return counts[counts.length >> 1] ?? 1;
}

/** Writes the plan into an empty database. The engine stays open. @throws RecoveryRefusedError */
export async function writeRebuilt(engine: Engine, plan: RebuildPlan, wallMs: number): Promise<void> {
  if ((await inspectDisk(engine)).type !== 'empty') {
    throw new RecoveryRefusedError('the directory already holds a PD member', 'name a new directory with --data-dir');
  }
  const records = plan.stores.map(
    (store): StoreRecord => ({ store, physicallyDestroyed: false, lastHeartbeatWallMs: 0 }),
  );
  const first = records[0] as StoreRecord;
  // A cluster counts as bootstrapped only with a first region. No store has this one, so its record is deleted again.
  const placeholder: Region = {
    id: regionId(plan.idsAbove),
    range: FULL_RANGE,
    epoch: INITIAL_EPOCH,
    peers: [{ id: peerId(plan.idsAbove - 1), storeId: first.store.id, role: 'voter' }],
  };
  const commands: readonly PdCommand[] = [
    ...NEW_CLUSTER_DEFAULTS,
    { type: 'init-cluster', clusterId: plan.clusterId, maxReplicas: plan.maxReplicas },
    { type: 'bootstrap', store: first, region: placeholder, wallMs: Math.floor(wallMs) },
    ...records.map((record) => ({ type: 'put-store', record }) as const),
    { type: 'extend-ids', expected: 0, limit: plan.idsAbove },
    { type: 'extend-tso', savedMs: plan.timestampsFromMs },
    { type: 'raise-level', level: plan.featureLevel },
    { type: 'change-documents', access: plan.access },
    { type: 'reserve-time', untilMs: plan.clusterTimeMs },
    { type: 'change-resources', change: { baseVersion: 0, version: RECOVERY_VERSIONS_AHEAD, puts: [], deletes: [] } },
  ];
  const state = new PdState();
  const batch = engine.createBatch();
  commands.forEach((command) => applyCommand(state, command, batch));
  batch.del(regionKey(placeholder.id));
  plan.regions.forEach((region) => batch.put(regionKey(region.id), encodeRegion(region)));
  await engine.write(batch);
}
