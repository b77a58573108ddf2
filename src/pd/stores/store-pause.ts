/**
 * Plans the pausing of stores by an administrator, for example during a restart: the new store record, and whether the rest of the
 * cluster can operate without the store. Nothing takes effect here.
 */
import type { StoreId } from '../../base/ids.ts';
import type { Clock } from '../../env/clock.ts';
import { STORE_PAUSE_DEFAULT_MS } from '../../meta/maintenance.ts';
import type { Peer } from '../../meta/region.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { checkPauseDuration, checkPauseReason } from '../cluster/pauses.ts';
import { type RegionInfo, isDown, isPending, votersOf } from '../cluster/region-info.ts';
import { type StoreRecord, changedSettings, isPaused, settingsOf } from '../cluster/store-info.ts';
import { sidesOf } from '../schedule/operator/quorum-guard.ts';
import { type Refusal, type Result, ok, refuse, refused } from '../schedule/verdict.ts';
import { changeable } from './store-planner.ts';

/** The maximum number of regions named in one refusal. */
const NAMED_MAX = 8;

export interface StorePauseOrder {
  /** The duration of the pause. 0 means half an hour, so that a store that does not come back is eventually replaced. */
  readonly forMs: number;
  readonly actor: string;
  readonly reason: string;
  /** Whether to pause even if regions lose their majority without the store. */
  readonly force: boolean;
  readonly isUnavailable?: boolean;
}

export interface StorePauseView {
  readonly cluster: Cluster;
  readonly clock: Pick<Clock, 'monoMs' | 'wallMs'>;
}

/** Returns the record that pauses a store. */
export function planStorePause(
  { cluster, clock }: StorePauseView,
  id: StoreId,
  { forMs, actor, reason, force, isUnavailable = false }: StorePauseOrder,
  expectVersion?: number,
): Result<StoreRecord> {
  const record = changeable(cluster, id, expectVersion);
  if (record.type === 'refused') {
    return record;
  }
  const before = record.value.settings?.pause;
  const isRenewed = before !== undefined && (before.isUnavailable === true || !isUnavailable);
  const refusal =
    checkPauseDuration(forMs) ??
    checkPauseReason(reason) ??
    (force || isRenewed ? undefined : quorumRefusal(cluster, id, clock.monoMs()));
  if (refusal !== undefined) {
    return refused(refusal);
  }
  const sinceWallMs = Math.max(0, Math.floor(clock.wallMs()));
  const pause = {
    sinceWallMs,
    untilWallMs: sinceWallMs + (forMs || STORE_PAUSE_DEFAULT_MS),
    actor,
    reason,
    ...(isUnavailable ? { isUnavailable } : {}),
  };
  return ok({ ...record.value, settings: changedSettings(record.value, { pause }) });
}

/** Returns the record that resumes a store; undefined if it is not paused. */
export function planStoreResume(
  cluster: Cluster,
  id: StoreId,
  expectVersion?: number,
): Result<StoreRecord | undefined> {
  const record = changeable(cluster, id, expectVersion);
  if (record.type === 'refused' || !isPaused(cluster.store(id))) {
    return record.type === 'refused' ? record : ok(undefined);
  }
  return ok({ ...record.value, settings: changedSettings(record.value, { pause: undefined }) });
}

/** Returns the stores whose pause has expired. */
export const pausesOver = ({ cluster, clock }: StorePauseView): readonly StoreId[] =>
  cluster
    .stores()
    .filter((info) => (settingsOf(info).pause?.untilWallMs ?? Number.POSITIVE_INFINITY) <= clock.wallMs())
    .map(({ record }) => record.store.id);

/** Counts the regions that have their leader on the store and have another voter that could be the leader. */
export const leadersLeft = ({ tree }: Cluster, id: StoreId): number =>
  [...tree.ofStore(id).leaders].filter((region) => {
    const info = tree.get(region);
    return info !== undefined && votersOf(info.region).length > 1;
  }).length;

/** Whether the store should keep its database closed. Its leaders are moved away first, so that no client notices. */
export function isToBeClosed(cluster: Cluster, id: StoreId): boolean {
  const info = cluster.store(id);
  return (
    settingsOf(info).pause?.isUnavailable === true && (info?.stats?.isClosed === true || leadersLeft(cluster, id) === 0)
  );
}

/** Returns the reason why the cluster needs the store; undefined if no region would lose its majority without it. */
function quorumRefusal(cluster: Cluster, id: StoreId, nowMs: number): Refusal | undefined {
  const atRisk: RegionInfo[] = [];
  const missing = new Set<StoreId>();
  let isPassing = true;
  // A store that is only paused still votes.
  const isRunning = isPaused(cluster.store(id));
  for (const region of cluster.tree.ofStore(id).peers) {
    const info = cluster.tree.get(region);
    if (info === undefined) {
      continue;
    }
    const answers = (peer: Peer): boolean =>
      (peer.storeId === id && isRunning) || isAnswering(cluster, info, peer, nowMs);
    const isSound = (peer: Peer): boolean => answers(peer) && !isPending(info, peer);
    const holds = (isThere: (peer: Peer) => boolean): boolean =>
      sidesOf(info.region.peers).every((side) => side.filter(isThere).length * 2 > side.length);
    if (holds(answers) && !holds((peer) => peer.storeId !== id && isSound(peer))) {
      atRisk.push(info);
      isPassing &&= holds((peer) => peer.storeId !== id && answers(peer));
      info.region.peers
        .filter((peer) => peer.storeId !== id && !isSound(peer))
        .forEach(({ storeId }) => missing.add(storeId));
    }
  }
  if (atRisk.length === 0) {
    return undefined;
  }
  const ids = atRisk.map(({ region }) => region.id).sort((a, b) => a - b);
  const more = ids.length > NAMED_MAX ? ` and ${ids.length - NAMED_MAX} more` : '';
  const named = `region${ids.length === 1 ? '' : 's'} ${ids.slice(0, NAMED_MAX).join(', ')}${more}`;
  const away = [...missing].sort((a, b) => a - b).join(', ');
  return refuse(
    'WouldLoseQuorum',
    `without store ${id} ${named} would have no majority${away === '' ? '' : `: replicas on store ${away} are paused, unreachable or lagging`}`,
    away === ''
      ? 'clients of these regions would wait until the store is resumed: use the option force if that is acceptable'
      : 'wait until they are back and have caught up, or use the option force',
    // Replicas that only lag catch up within moments, so `passing` tells a caller that can wait to try again.
    { store_id: id, regions: ids.slice(0, NAMED_MAX).join(','), ...(isPassing ? { passing: 'true' } : {}) },
  );
}

/** Whether the replica participates in its Raft group, even if it does not have all data yet. */
function isAnswering(cluster: Cluster, info: RegionInfo, peer: Peer, nowMs: number): boolean {
  const store = cluster.store(peer.storeId);
  return (
    store !== undefined &&
    !isPaused(store) &&
    store.stats?.isStopping !== true &&
    cluster.liveness(peer.storeId, nowMs) === 'up' &&
    !isDown(info, peer) &&
    cluster.damageOf(info.region.id, peer) === undefined
  );
}
