/**
 * Passes the size of a region to a new leader or to the next process, which would otherwise scan the region. Usually only the
 * former leader has measured it.
 */
import type { PeerMessage, SizeReport } from '../../codec/peer-message.ts';
import type { KnownSize } from '../../codec/size-record.ts';
import { SAVED_SIZES_LEVEL } from '../../meta/feature-level.ts';
import type { Region } from '../../meta/region.ts';
import type { Replica } from '../replica.ts';
import { askForReport } from '../report/heartbeat.ts';
import { splitLimits } from './limits.ts';

/** A region below this share of the split size is measured quickly. */
const PASSED_SHARE_MIN = 1 / 64;
/** A replica that lags by more entries may have missed much of the region's growth. */
const LAG_ENTRIES_MAX = 256;

/** The collection of old versions and an offline import change a region's size without a write. */
const changesOnlyByWrites = ({ versioning, maintenance }: Region): boolean =>
  versioning === undefined && maintenance === undefined;

export function sizeToPass({ ctx, region, size, splits }: Replica): KnownSize | undefined {
  const { regionSplitSizeBytes } = ctx.config;
  const isWorthIt = size.bytes >= PASSED_SHARE_MIN * regionSplitSizeBytes && size.written < regionSplitSizeBytes;
  return isWorthIt &&
    !splits.isMeasuring &&
    !size.isMuchCollected &&
    changesOnlyByWrites(region) &&
    ctx.cluster.featureLevel >= SAVED_SIZES_LEVEL
    ? size.known
    : undefined;
}

/** @param version of the epoch that the size belongs to */
export function adoptSize({ ctx, region, size }: Replica, known: KnownSize, version: number): void {
  // A region above the limits, which may have been lowered, needs a scan for its split keys.
  const fits = known.bytes <= splitLimits(ctx).maxBytes && known.keys <= ctx.config.regionMaxKeys;
  if (fits && version === region.epoch.version && changesOnlyByWrites(region)) {
    size.restore(known);
  }
}

/** Call this when a leader has become known. If the report is lost, the leader measures the region. */
export function sendSizeReport(replica: Replica): void {
  const leader = replica.isLeader ? undefined : replica.leaderPeer();
  const known = leader && sizeToPass(replica);
  if (leader !== undefined && known !== undefined) {
    replica.send(leader, { type: 'size-report', appliedIndex: replica.appliedIndex, ...known });
  }
}

export function onSizeReport(replica: Replica, { epoch }: PeerMessage, report: SizeReport): void {
  const isNeeded = replica.isLeader && replica.size.bytes === 0 && !replica.splits.isMeasuring;
  if (isNeeded && replica.appliedIndex - report.appliedIndex <= LAG_ENTRIES_MAX) {
    adoptSize(replica, report, epoch.version);
    askForReport(replica);
  }
}
