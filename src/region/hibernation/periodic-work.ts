/** Decides when a hibernating replica can be left out of the store's periodic work. */
import { maintenanceOf } from '../../meta/maintenance.ts';
import { hasHistoryWork } from '../changes/due.ts';
import type { Replica } from '../replica.ts';
import { mustReportHibernating } from '../report/heartbeat.ts';
import { bytesBetweenFollowerScans, isSuspect } from '../split/limits.ts';
import { isSplitDue } from '../split/propose.ts';

/** Deletions are noticed by the second size check that finds no new ones. */
const CHECKS_AFTER_WORK = 3;
/** The share of the limits of a region and of its log that may be written without a check. */
const UNCHECKED_SHARE = 1 / 16;

/** Returns whether periodic work would find nothing to do. It runs again whenever the replica wakes. */
export function skipsPeriodicWork(replica: Replica): boolean {
  const { isHibernating, writtenAt, disturbedAt } = replica.hibernation;
  const { config, liveness } = replica.ctx;
  const recently =
    liveness.now - (CHECKS_AFTER_WORK * Math.max(config.splitCheckMs, config.maintenanceTickMs)) / config.tickMs;
  if (!isHibernating || disturbedAt > recently || (writtenAt > recently && !hasGrownLittle(replica))) {
    return false;
  }
  return (
    !replica.isLeader ||
    (!hasHistoryWork(replica) &&
      !isSplitDue(replica) &&
      !isSuspect(replica) &&
      replica.snapshots.copies === undefined &&
      !replica.size.isMuchCollected &&
      maintenanceOf(replica.region).mode === 'available' &&
      replica.load?.mayBeHot(config.splitCheckMs) !== true)
  );
}

/** Returns whether a replica that skips periodic work has some to do by now. */
export const hasPendingWork = (replica: Replica): boolean =>
  replica.isLeader && (mustReportHibernating(replica) || hasHistoryWork(replica) || isSplitDue(replica));

function hasGrownLittle(replica: Replica): boolean {
  const { size, isLeader } = replica;
  const { entries, bytes } = growthBudget(replica);
  return !size.hasShrunk && (size.bytes > 0 || !isLeader) && entries > 0 && bytes > 0;
}

/** Returns how much may still be written before the region must be measured or its log truncated. */
export function growthBudget(replica: Replica): { entries: number; bytes: number } {
  const { size, storage, isLeader, ctx } = replica;
  const { regionSplitSizeBytes, logGcSizeLimitBytes, logGcThreshold, logGcCountLimit } = ctx.config;
  if (!isLeader) {
    return { entries: logGcCountLimit, bytes: Math.max(0, bytesBetweenFollowerScans(replica) - size.written) };
  }
  const bytesMax = Math.ceil(Math.min(regionSplitSizeBytes, logGcSizeLimitBytes) * UNCHECKED_SHARE);
  return {
    entries: Math.min(logGcThreshold, logGcCountLimit) - (storage.lastIndex() - storage.firstIndex()),
    bytes: Math.max(
      0,
      Math.min(
        bytesMax - Math.max(size.written, storage.logSize.bytes),
        Math.ceil(size.staleAfterBytes) - size.written,
      ),
    ),
  };
}
