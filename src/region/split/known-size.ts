/**
 * Passes the size of a region to a new leader or to the next process, which would otherwise scan the region. Usually only the
 * former leader has measured it.
 */
import type { PeerMessage, SizeReport } from '../../codec/peer-message.ts';
import type { KnownSize } from '../../codec/size-record.ts';
import type { Region } from '../../meta/region.ts';
import type { Replica } from '../replica.ts';
import { askForReport } from '../report/heartbeat.ts';
import { sampleGrowth } from './growth.ts';
import { isLarge, splitLimits } from './limits.ts';

/** A region below this share of the split size is measured quickly. */
const PASSED_SHARE_MIN = 1 / 64;
/** A replica that lags by more entries may have missed much of the region's growth. */
const LAG_ENTRIES_MAX = 256;

/** The collection of old versions and an offline import change a region's size without a write. */
const changesOnlyByWrites = ({ versioning, maintenance }: Region): boolean =>
  versioning === undefined && maintenance === undefined;

export function sizeToPass(replica: Replica): KnownSize | undefined {
  const { ctx, region, size, splits } = replica;
  const { regionSplitSizeBytes } = ctx.config;
  const isWorthIt = size.bytes >= PASSED_SHARE_MIN * regionSplitSizeBytes && size.written < regionSplitSizeBytes;
  // The estimate of a large region stays valid during writes and scans.
  return (isLarge(replica) || (isWorthIt && !splits.isMeasuring)) &&
    !size.isMuchCollected &&
    changesOnlyByWrites(region)
    ? size.known
    : undefined;
}

/** @param version of the epoch that the size belongs to */
export function adoptSize(replica: Replica, known: KnownSize, version: number): void {
  const { ctx, region, size } = replica;
  // A region above the limit of an early phase needs a scan for its split keys. For a large one, the leader asks PD first.
  const needsScan = known.bytes > splitLimits(ctx).maxBytes && known.bytes <= ctx.config.regionMaxSizeBytes;
  if (!needsScan && version === region.epoch.version && changesOnlyByWrites(region)) {
    size.restore(known);
    sampleGrowth(replica);
  }
}

/** Takes the size of an installed snapshot, unless its old values or its change history could get the region split. */
export function adoptSnapshotSize(replica: Replica, sizeBytes: number, keys: number): void {
  const { region, size } = replica;
  size.set(sizeBytes, keys);
  if (isLarge(replica) && (region.capture ?? region.versioning) !== undefined) {
    size.forget();
  }
  sampleGrowth(replica);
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
