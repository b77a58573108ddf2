/** What an administrator should know about a merge that PD accepts. */
import type { RegionId } from '../../base/ids.ts';
import { formatBytes, formatNumberOf } from '../../base/units.ts';
import { bytesToAlign } from '../../meta/merge-plan.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { liveBytesOf, type RegionInfo, toPlanRegion } from '../cluster/region-info.ts';
import { firstRefusal, type MergeCheckContext, mergeChecks } from './checker/merge-checks.ts';
import { unsplitLimits } from './checker/merge-usage.ts';

/** Call before the merge starts, because its operators would refuse the other direction. */
export function mergeWarnings(context: MergeCheckContext, sourceId: RegionId, targetId: RegionId): string[] {
  const [source, target] = [context.cluster.tree.get(sourceId), context.cluster.tree.get(targetId)];
  return source === undefined || target === undefined
    ? []
    : [splitWarning(context.cluster, source, target), directionWarning(context, source, target)].filter(
        (text) => text !== undefined,
      );
}

function splitWarning(cluster: Cluster, source: RegionInfo, target: RegionInfo): string | undefined {
  const { id, peers } = target.region;
  const limits = unsplitLimits(
    cluster,
    peers.map(({ storeId }) => storeId),
    1,
  );
  const [bytes, keys] = [liveBytesOf(source) + liveBytesOf(target), source.keys + target.keys];
  if ((bytes <= limits.bytes && keys <= limits.keys) || cluster.claims.pinnedReason(target) !== undefined) {
    return undefined;
  }
  const [size, limit] =
    bytes > limits.bytes
      ? [bytes, limits.bytes].map(formatBytes)
      : [keys, limits.keys].map((count) => formatNumberOf(count, 'key'));
  return `the merged region will split again, because it holds ${size} and the stores split above ${limit}; to keep it together, pin it before the merge: braid ctl region pin ${id}`;
}

function directionWarning(context: MergeCheckContext, from: RegionInfo, into: RegionInfo): string | undefined {
  const [source, target] = [toPlanRegion(from, true), toPlanRegion(into, true)];
  const [bytes, reverse] = [bytesToAlign(source, target), bytesToAlign(target, source)];
  if (2 * reverse >= bytes || firstRefusal(mergeChecks(context, into.region.id, from.region.id, false)) !== undefined) {
    return undefined;
  }
  const cost = reverse === 0 ? 'is free' : `copies only ${formatBytes(reverse)}`;
  return `this merge copies ${formatBytes(bytes)}, but the other direction ${cost}: braid ctl region merge ${target.id} ${source.id}`;
}
