/**
 * Whether a store may take part in a change (tikv/pd pkg/schedule/filter). Each function answers with a refusal that
 * names the store, or undefined.
 */
import type { StoreId } from '../../../base/ids.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { isLowOnSpace, spareBytes, settingsOf, type StoreInfo } from '../../cluster/store-info.ts';
import { type Refusal, refuse, storeNotFound } from '../verdict.ts';

/** Present, not on its way out, and heard from recently. Holds for everything a store is asked to do. */
export function checkUsable(cluster: Cluster, id: StoreId, nowMs: number): Refusal | undefined {
  const info = cluster.store(id);
  if (info === undefined) {
    return storeNotFound(id);
  }
  const details = { store_id: id };
  switch (info.record.store.state) {
    case 'tombstone':
      return refuse('StoreRemoved', `store ${id} was removed`, 'choose another store', details);
    case 'offline':
      return refuse(
        'StoreRemoving',
        `store ${id} is being drained`,
        'choose another store, or cancel the drain',
        details,
      );
    case 'up':
      break;
  }
  const paused = pausedStore(info);
  if (paused !== undefined) {
    return paused;
  }
  const liveness = cluster.liveness(id, nowMs);
  if (liveness === 'up') {
    return undefined;
  }
  if (cluster.health.get(id)?.state === 'unreachable') {
    return checkConnected(cluster, id);
  }
  const problem = info.stats?.storageError === undefined ? `is ${liveness}` : 'cannot use its disk';
  const hint = checkConnected(cluster, id)?.hint ?? `restart store ${id}, or choose another one`;
  return refuse('StoreDisconnected', `store ${id} ${problem}`, hint, details);
}

export function checkConnected(cluster: Cluster, id: StoreId): Refusal | undefined {
  const health = cluster.health.get(id);
  return health?.state === 'unreachable' || health?.state === 'disconnected'
    ? refuse('StoreDisconnected', `store ${id} ${health.evidence}`, health.hint, { store_id: id })
    : undefined;
}

/** A flapping store gets only the replicas that a repair needs, because the copies would fail again and again. A slow store gets its share. */
export const checkStable = (cluster: Cluster, id: StoreId): Refusal | undefined =>
  cluster.health.get(id)?.state === 'flapping' ? checkHealthy(cluster, id) : undefined;

/** Only optional transfers of leaders respect this. */
export function checkHealthy({ health }: Cluster, id: StoreId): Refusal | undefined {
  return health.get(id)?.rank === undefined
    ? undefined
    : refuse('StoreBusy', `store ${id} ${health.get(id)?.evidence}`, 'wait until it has recovered', { store_id: id });
}

/** Why nothing is begun on a store that people let rest. */
export function pausedStore(info: StoreInfo | undefined): Refusal | undefined {
  const { pause } = settingsOf(info);
  const id = info?.record.store.id ?? 0;
  return pause === undefined
    ? undefined
    : refuse(
        'StorePaused',
        `store ${id} was paused by ${pause.actor}${pause.reason === '' ? '' : `: ${pause.reason}`}`,
        `wait, or resume it: braid ctl maintenance resume --store ${id}`,
        { store_id: id, until_unix_ms: pause.untilWallMs },
      );
}

/** Temporary conditions that only automatic changes respect. */
export function checkRoom(cluster: Cluster, id: StoreId): Refusal | undefined {
  const info = cluster.store(id);
  const stats = info?.stats;
  if (info === undefined || stats === undefined) {
    return refuse('StoreBusy', `store ${id} has not reported its load yet`, 'wait for its next heartbeat', {
      store_id: id,
    });
  }
  if (isLowOnSpace(info, cluster.config)) {
    return refuse('StoreLowOnSpace', `store ${id} is low on space`, 'add a store or free space', { store_id: id });
  }
  if (spareBytes(info, cluster.config) < cluster.incomingBytes.of(id)) {
    const message = `store ${id} may be low on space once its new replicas have arrived`;
    return refuse('StoreBusy', message, 'wait for its next heartbeat', { store_id: id });
  }
  const snapshots = Math.max(stats.sendingSnapshots, stats.receivingSnapshots, stats.applyingSnapshots);
  if (stats.isBusy || stats.isStopping || snapshots > cluster.config.storeSnapshotsMax) {
    return refuse('StoreBusy', `store ${id} is busy`, 'wait until its load has dropped', { store_id: id });
  }
  if (cluster.tree.ofStore(id).pending.size > cluster.config.storePendingPeersMax) {
    return refuse('StoreBusy', `store ${id} has many peers that are catching up`, 'wait until they have caught up', {
      store_id: id,
    });
  }
  return undefined;
}

/** A store to add a replica to. */
export const checkPeerTarget = (cluster: Cluster, id: StoreId, nowMs: number): Refusal | undefined =>
  checkUsable(cluster, id, nowMs);

/** A store to move a leader to. */
export function checkLeaderTarget(cluster: Cluster, id: StoreId, nowMs: number): Refusal | undefined {
  const refusal = checkUsable(cluster, id, nowMs);
  if (refusal !== undefined) {
    return refusal;
  }
  const info = cluster.store(id);
  if (info?.stats?.isStopping === true) {
    return refuse('StoreBusy', `store ${id} is stopping`, 'choose another store', { store_id: id });
  }
  return settingsOf(info).leadersEvicted
    ? refuse(
        'LeadersEvicted',
        `leaders are evicted from store ${id}`,
        'choose another store, or turn leader eviction off',
        {
          store_id: id,
        },
      )
    : undefined;
}

/** A store to move a leader to that could also stay where it is. */
export const checkOptionalLeaderTarget = (cluster: Cluster, id: StoreId, nowMs: number): Refusal | undefined =>
  checkLeaderTarget(cluster, id, nowMs) ?? checkHealthy(cluster, id);
