/** What PD tells a store, so that it can measure its links and choose successors for its leaders without PD. */
import type { StoreId } from '../../base/ids.ts';
import { LeaderRank, type LeaderTargets } from '../../meta/store-health.ts';
import { mayLeadBy, wantsLeadOn } from '../schedule/placement/fit.ts';
import type { RuleSegment } from '../schedule/placement/rule-set.ts';
import type { Cluster } from './cluster.ts';
import { isPaused, isUp, labelOf, livenessOf, settingsOf } from './store-info.ts';

/** A store measures this many others on each side of it in a ring. */
const NEIGHBORS = 8;

/** Returns the stores that a store is to probe. They probe it in return, and include the stores closest to it. */
export function storesToProbe(cluster: Cluster, id: StoreId, nowMs: number): StoreId[] {
  const ring = cluster
    .stores()
    .filter((info) => info.record.store.state !== 'tombstone' && livenessOf(info, cluster.config, nowMs) !== 'down')
    .map(({ record: { store } }) => ({
      id: store.id,
      place: cluster.config.locationLabels.map((key) => labelOf(store.labels, key)).join('/'),
    }))
    .sort((a, b) => Number(a.place > b.place) - Number(a.place < b.place));
  const own = ring.findIndex((store) => store.id === id);
  return ring.flatMap((store, i) => {
    const steps = Math.abs(i - own);
    return own >= 0 && steps > 0 && Math.min(steps, ring.length - steps) <= NEIGHBORS ? [store.id] : [];
  });
}

export function leaderRank(cluster: Cluster, segment: RuleSegment, id: StoreId): number {
  const info = cluster.store(id);
  if (
    !info ||
    !isUp(info) ||
    isPaused(info) ||
    settingsOf(info).leadersEvicted ||
    !mayLeadBy(segment, info.record.store)
  ) {
    return LeaderRank.forbidden;
  }
  const granted = cluster.schedulers.record('grant-leader').stores;
  const isPreferred = wantsLeadOn(segment, info.record.store) && (granted.length === 0 || granted.includes(id));
  return cluster.health.get(id)?.rank ?? (isPreferred ? LeaderRank.preferred : LeaderRank.allowed);
}

export function leaderTargets(cluster: Cluster, from: StoreId): LeaderTargets {
  const { rules, tree, claims } = cluster;
  const stores = cluster.stores().map(({ record }) => record.store.id);
  // Thousands of segments usually share a few policies, so the stores are ranked once for each policy.
  const firstWith = new Map<string, number>();
  return {
    segments: rules.segments.map((segment, i) => {
      const policy = JSON.stringify(segment.rules.map(({ role, constraints }) => [role, constraints]));
      const sameAs = firstWith.get(policy);
      firstWith.set(policy, sameAs ?? i);
      const ranked = sameAs === undefined ? stores : [];
      const ranks = ranked.map((storeId) => ({ storeId, rank: leaderRank(cluster, segment, storeId) }));
      return { startKey: segment.range.start, ranks, sameAs };
    }),
    pinnedRegions: [...tree.ofStore(from).peers].filter((id) => {
      const info = tree.get(id);
      return info !== undefined && (claims.protects(info, from) || claims.pausedReason(info) !== undefined);
    }),
  };
}
