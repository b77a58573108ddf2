/** How much log a leader keeps for followers that lag. The limits follow the region's size, as far as the disk allows. */
import type { Peer } from '../../meta/region.ts';
import { SMALL_REGION_MAX } from '../../meta/region-size.ts';
import type { Replica } from '../replica.ts';
import { reviewCopies } from '../snapshot/catch-up.ts';
import { isLarge } from '../split/limits.ts';

/** For a snapshot or a merge, the log may grow to this multiple of its limit or of the region, whichever is more. */
const GRACE_FACTOR = 3;
/** A new leader waits so many maintenance ticks to hear which followers are catching up. */
const NEW_LEADER_TICKS = 5;

export interface Retention {
  /** A follower that lacks more bytes or entries than this gets a snapshot, which is then cheaper than the log. */
  readonly limitBytes: number;
  readonly limitEntries: number;
  readonly graceBytes: number;
  /** The entries after this index stay beyond those limits, for a follower that is catching up. It may be Infinity. */
  readonly neededAfter: number;
}

/** The log must never be the reason why a store refuses puts. The followers that do not lag store all of it, too. */
function hasSpaceForLog({ ctx, region, snapshots }: Replica, bytes: number): boolean {
  const { space } = ctx.cluster;
  const hasSpace = ({ storeId }: Peer): boolean =>
    storeId === ctx.storeId || snapshots.copies?.has(storeId) === true || space.allowanceOf(storeId) > bytes;
  return space.measured.allowances.put > bytes && region.peers.every(hasSpace);
}

/** Call this at each check of the log. It abandons the copies that the log cannot wait for. */
export function decideRetention(replica: Replica): Retention {
  const { ctx, appliedIndex, size } = replica;
  const { logGcSizeLimitBytes, logGcCountLimit, regionMaxSizeBytes, maintenanceTickMs } = ctx.config;
  const { logSize } = replica.storage;
  const nowMs = ctx.clock.monoMs();
  // The default limits suit a region of this size. A larger one makes a snapshot more expensive.
  const usualBytes = Math.min(regionMaxSizeBytes, SMALL_REGION_MAX.bytes);
  const usualGraceBytes = GRACE_FACTOR * Math.max(logGcSizeLimitBytes, usualBytes);
  const hasSpace = hasSpaceForLog(replica, usualGraceBytes);
  const scale = hasSpace ? Math.max(1, size.storedBytes / usualBytes) : 1;
  const limits = {
    limitBytes: logGcSizeLimitBytes * scale,
    limitEntries: logGcCountLimit * scale,
    graceBytes: usualGraceBytes * scale,
  };
  if (!isLarge(replica) && replica.snapshots.copies === undefined) {
    return { ...limits, neededAfter: Infinity };
  }
  const isCovered = (index: number): boolean =>
    appliedIndex - index <= logGcCountLimit / 2 && !logSize.exceeds(index, logGcSizeLimitBytes / 2);
  const isNew = scale > 1 && nowMs - replica.electedAtMs < NEW_LEADER_TICKS * maintenanceTickMs;
  let neededAfter = isNew ? 0 : Infinity;
  for (const { copy, isProgressing, neededAfter: index } of reviewCopies(replica, isCovered)) {
    if (!logSize.exceeds(index, limits.graceBytes) || (isProgressing && hasSpace && !copy.isFallingBehind)) {
      neededAfter = Math.min(neededAfter, index);
    } else if (isProgressing) {
      copy.abandon(nowMs);
      replica.log.warn({ ...copy.report() }, 'a replica cannot catch up, so the log no longer waits for it');
    }
  }
  return { ...limits, neededAfter };
}
