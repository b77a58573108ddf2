/** Describes how far an operator has copied its region, from the reports of the store that receives it. */
import { formatAge, formatBytes } from '../../../base/units.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import type { Operator } from './operator.ts';

/** Returns undefined unless the current step adds a replica whose store reports a snapshot. */
export function copyProgress(cluster: Cluster, operator: Operator): string | undefined {
  const { currentStep: step, currentIndex, steps, regionId } = operator;
  if (step?.type !== 'add-learner') {
    return undefined;
  }
  const stats = cluster.store(step.storeId)?.stats;
  const incoming = stats?.incomingSnapshots?.find((snapshot) => snapshot.regionId === regionId);
  if (incoming === undefined || incoming.bytes === 0) {
    return (stats?.applyingSnapshots ?? 0) > 0 ? `store ${step.storeId} is installing a snapshot` : undefined;
  }
  // The size of a region is an estimate.
  const size = Math.max(incoming.bytes, cluster.tree.get(regionId)?.sizeBytes ?? 0);
  const bytesBefore = (end: number): number =>
    size * steps.slice(0, end).filter(({ type }) => type === 'add-learner').length;
  const [copied, total] = [bytesBefore(currentIndex) + incoming.bytes, bytesBefore(steps.length)];
  const leftMs = ((total - copied) * incoming.elapsedMs) / incoming.bytes;
  return `copied ${formatBytes(copied)} of ${formatBytes(total)}, now to store ${step.storeId}; about ${formatAge(leftMs)} left`;
}
