/** Balancing starts as soon as a store joins, which is often just before the administrator drains the store that it replaces. */
import type { Cluster } from '../../cluster/cluster.ts';
import { type RegionInfo, votersOf } from '../../cluster/region-info.ts';
import { isLost } from '../checker/peer-condition.ts';
import { checkRelocation, movedRoles } from '../filter/relocation.ts';
import type { Operator } from './operator.ts';
import type { EndReason } from './status.ts';

/**
 * Ends a balancing move after its copy if another replica of the region must leave. The learner checker then replaces that replica
 * with the copy, which saves a second one. The move continues if that could break a placement rule or reduce isolation.
 */
export function checkDetour(
  operator: Operator,
  info: RegionInfo,
  cluster: Cluster,
  nowMs: number,
): EndReason | undefined {
  const { maker, steps, stepTimes, currentIndex } = operator;
  const copy = steps[currentIndex - 1];
  if (maker !== 'balance-region' || copy?.type !== 'add-learner' || (stepTimes[currentIndex]?.sends ?? 0) > 0) {
    return undefined;
  }
  const lost = votersOf(info.region).filter((peer) => isLost(info, peer, { cluster, nowMs }));
  const [first] = lost;
  const removesLost = steps.some(
    (step) => step.type === 'remove-peer' && lost.some(({ storeId }) => storeId === step.storeId),
  );
  if (first === undefined || removesLost || !cluster.rulesOf(info).isDefault) {
    return undefined;
  }
  return checkRelocation(cluster, info, movedRoles(info, first.storeId, copy.storeId), 'optional', nowMs) !== undefined
    ? undefined
    : { code: 'Replaced', text: `its new replica replaces the one on store ${first.storeId} instead`, hint: '' };
}
