/** How large and how busy the result of automatic merges may be, so that the stores do not split it again soon. */
import type { StoreId } from '../../../base/ids.ts';
import type { MergeLimits } from '../../../meta/merge-plan.ts';
import { SPLIT_SIZE_SHARE } from '../../../meta/region-size.ts';
import { earlyPhaseOf } from '../../../meta/split-phases.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { peakAt } from '../../cluster/peak-load.ts';
import { liveBytesOf, type RegionInfo, trafficOf } from '../../cluster/region-info.ts';
import { KEY_BYTES, workOf } from '../../cluster/work.ts';
import type { PlacementConfig } from '../../defaults.ts';

/** The size and the peak load of one or more regions. */
export interface Usage {
  readonly bytes: number;
  readonly keys: number;
  readonly keysPerSecond: number;
  readonly bytesPerSecond: number;
  /** The present work of its leader. */
  readonly work: number;
}

/** A region above the split size still absorbs a neighbor that takes at most this share of the room that it has left. */
const NEGLIGIBLE_SHARE = 1 / 8;

export function usageOf(info: RegionInfo, nowMs: number): Usage {
  const peak = peakAt(info.loadPeaks, nowMs);
  return {
    bytes: liveBytesOf(info),
    keys: info.keys,
    keysPerSecond: Math.max(peak.keys, info.keysPerSecond),
    bytesPerSecond: Math.max(peak.bytes, trafficOf(info)),
    work: workOf(info).leader,
  };
}

export const addUsage = (a: Usage, b: Usage): Usage => ({
  bytes: a.bytes + b.bytes,
  keys: a.keys + b.keys,
  keysPerSecond: a.keysPerSecond + b.keysPerSecond,
  bytesPerSecond: a.bytesPerSecond + b.bytesPerSecond,
  work: a.work + b.work,
});

/** Writes cost more than reads, so the work must also be no more than that of reads at both limits. */
export const isQuiet = (config: PlacementConfig, usage: Usage): boolean =>
  usage.keysPerSecond <= config.mergeQpsMax &&
  usage.bytesPerSecond <= config.mergeFlowMaxBytes &&
  usage.work <= KEY_BYTES * config.mergeQpsMax + config.mergeFlowMaxBytes;

export const leavesRoom = ({ config, regionMax }: Cluster, source: Usage, target: Usage): boolean =>
  source.bytes + target.bytes <= config.mergedSizeMaxBytes &&
  fits(source.bytes, target.bytes, config.mergeSourceSizeMaxBytes / config.regionMaxSizeBytes, regionMax.bytes) &&
  fits(source.keys, target.keys, config.mergeSourceKeysMax / config.regionMaxKeys, regionMax.keys);

/** The result may reach the split size, or two sources if the administrator allows larger ones. */
function fits(source: number, target: number, sourceShare: number, regionMax: number): boolean {
  const sum = source + target;
  const sumMax = Math.max(SPLIT_SIZE_SHARE, 2 * sourceShare) * regionMax;
  return sum < regionMax && (sum <= sumMax || source <= NEGLIGIBLE_SHARE * (regionMax - target));
}

/** Returns the largest region that none of the stores splits, after this many merges. Older stores do not report their settings. */
export function unsplitLimits(cluster: Cluster, stores: readonly StoreId[], merges: number): MergeLimits {
  const limits = { bytes: Infinity, keys: Infinity };
  for (const id of stores) {
    const reported = cluster.store(id)?.stats?.splitSettings;
    const { regionMaxSizeBytes, regionMaxKeys } = reported ?? cluster.config;
    const phase = reported && earlyPhaseOf(reported, cluster.tree.ofStore(id).peers.size - merges);
    limits.bytes = Math.min(limits.bytes, phase?.maxBytes ?? regionMaxSizeBytes);
    limits.keys = Math.min(limits.keys, regionMaxKeys);
  }
  return limits;
}
