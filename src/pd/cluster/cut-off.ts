/** Distinguishes a store that has lost only its link to PD from one that is down, by what the other stores hear from it. */
import type { StoreId } from '../../base/ids.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import type { Cluster } from './cluster.ts';
import type { StoreInfo } from './store-info.ts';

/** A report may still name a store for a moment after its link works again. */
const SILENT_MIN_MS = 3_000;

export function cutOffFromPd(cluster: Cluster, id: StoreId, nowMs: number): Refusal | undefined {
  const silentFromMs = (cluster.store(id)?.seenAtMs ?? nowMs) + SILENT_MIN_MS;
  const sinceMs = Math.max(silentFromMs, nowMs - cluster.config.storeDisconnectedMs);
  const namesIt = ({ stats, seenAtMs }: StoreInfo): boolean =>
    seenAtMs >= sinceMs && stats?.storesWithoutPd?.includes(id) === true;
  return nowMs >= sinceMs && cluster.stores().some(namesIt)
    ? refuse(
        'StoreDisconnected',
        `store ${id} is running and reaches other stores, but cannot reach PD`,
        `check the network between store ${id} and PD; its leaders move to other voters meanwhile`,
        { store_id: id },
      )
    : undefined;
}
