/** Says why a region is large, why a run is not merged, and which affinities will soon end. It changes nothing. */
import { formatRange, rangesOverlap } from '../../base/key-range.ts';
import { formatBytes } from '../../base/units.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { liveBytesOf, type RegionInfo } from '../cluster/region-info.ts';
import type { Problem } from '../cluster/statistics.ts';
import type { Finding } from '../schedule/explain.ts';
import type { Affinities, Affinity } from './affinities.ts';
import { SIZE_HINT } from './runs.ts';
import { SAMPLE_AGE_MS_MAX } from './samples.ts';

const WARNING_SHARE = 0.75;
const SHOWN_MAX = 8;

export function affinityFindings(affinities: Affinities, cluster: Cluster, info: RegionInfo, nowMs: number): Finding[] {
  const all = affinities
    .of(info)
    .filter((one) => nowMs - one.seenMs <= SAMPLE_AGE_MS_MAX || affinities.isProtected(one));
  return all
    .filter((one) => all.find(({ range }) => rangesOverlap(range, one.range)) === one)
    .slice(0, SHOWN_MAX)
    .flatMap((affinity) => describe(affinities, cluster, affinity, nowMs));
}

function describe(affinities: Affinities, { tree }: Cluster, affinity: Affinity, nowMs: number): Finding[] {
  const { range, seenMs, keysPerSecond } = affinity;
  const { length } = tree.overlaps(range);
  const finding = (detail: string): Finding[] => [{ name: 'affinity', detail, refusal: undefined }];
  const notSplit = `the range is not split below ${formatBytes(affinities.limitBytes)} (placement.affinity-size-max)`;
  const isUsed = nowMs - seenMs <= SAMPLE_AGE_MS_MAX;
  if (!isUsed && affinity.merging === undefined) {
    return finding(`transactions have used ${formatRange(range)} together, so ${notSplit}`);
  }
  const use = isUsed
    ? `transactions use ${formatRange(range)} together, about ${Math.round(keysPerSecond)} keys per second`
    : `transactions have used ${formatRange(range)} together`;
  const refusal = affinity.obstacle ?? affinity.delay;
  if (refusal !== undefined) {
    const result = length === 1 ? 'its region may be split' : `its ${length} regions are not merged`;
    return [
      { name: 'affinity', detail: '', refusal: { ...refusal, message: `${use}, but ${result}: ${refusal.message}` } },
    ];
  }
  const merge = affinities.isHeld(affinity) ? 'are being merged' : 'are merged if that lasts for a minute';
  return finding(length === 1 ? `${use}, so ${notSplit}` : `${use}, so its ${length} regions ${merge}`);
}

/** Names the ranges that will soon be split, and those whose transactions pay for a split now. */
export function affinityWarnings(affinities: Affinities, { tree, claims }: Cluster): Problem[] {
  const { limitBytes } = affinities;
  const near = [...new Set(affinities.held.flatMap((range) => tree.overlaps(range)))]
    .filter((info) => liveBytesOf(info) > WARNING_SHARE * limitBytes && claims.pinnedReason(info) === undefined)
    .map(
      (info): Problem => ({
        code: 'AffinityNearLimit',
        message: `region ${info.region.id} holds ${formatBytes(liveBytesOf(info))} that transactions use together; at ${formatBytes(limitBytes)} it is split, and each of them then costs several times as much`,
        hint: SIZE_HINT,
        regionId: info.region.id,
      }),
    );
  const lost = affinities.lost.map(({ range, why: { message, hint } }): Problem => {
    const regionId = tree.find(range.start)?.region.id;
    return {
      code: 'AffinityLost',
      message: `transactions use ${formatRange(range)} together, and cost several times as much because it is not held in a single region: ${message}`,
      hint,
      ...(regionId === undefined ? {} : { regionId }),
    };
  });
  return [...lost, ...near].slice(0, SHOWN_MAX);
}
