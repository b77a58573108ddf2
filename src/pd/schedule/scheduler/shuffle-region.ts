/**
 * Moves a random replica to a random store (tikv/pd pkg/schedule/schedulers/shuffle_region.go): never one that a document
 * protects, never against the placement rules, never to a place that separates the replicas worse.
 */
import type { StoreId } from '../../../base/ids.ts';
import type { Rng } from '../../../env/rng.ts';
import { type RegionInfo, peerOn } from '../../cluster/region-info.ts';
import { checkRelocation, movedRoles } from '../filter/relocation.ts';
import type { OperatorGroup } from '../operator/waiting-queue.ts';
import type { SchedulerContext } from './balance-leader.ts';
import { shuffledStores, someRegions } from './random-pick.ts';

/** At most one move. */
export function scheduleRegionShuffle(context: SchedulerContext, rng: Rng): OperatorGroup | undefined {
  const { cluster, controller, factory } = context;
  if (!controller.hasRoomFor('region', 1)) {
    return undefined;
  }
  const stores = shuffledStores(context, rng);
  for (const from of stores) {
    for (const info of someRegions(context, cluster.tree.ofStore(from).peers, rng)) {
      const to = stores.find((id) => fits(context, info, from, id));
      const made =
        to === undefined
          ? undefined
          : factory.move(info, from, to, { name: 'shuffle-region', kind: 'region', priority: 'low' });
      if (made?.type === 'ok' && made.value !== undefined) {
        return made.value;
      }
    }
  }
  return undefined;
}

const fits = (
  { cluster, keepsLeaders, nowMs }: SchedulerContext,
  info: RegionInfo,
  from: StoreId,
  to: StoreId,
): boolean =>
  peerOn(info, to) === undefined &&
  // The lead would go with the replica.
  !(info.leader?.storeId === from && keepsLeaders(from)) &&
  !cluster.claims.protects(info, from) &&
  cluster.isFullyReplicated(info) &&
  checkRelocation(cluster, info, movedRoles(info, from, to), 'optional', nowMs) === undefined;
