/**
 * When a region is measured, and what follows. Its leader splits it where it is too large or has too much to do; every
 * replica gives back the space of what was deleted or replaced, which measuring finds out on the way.
 */
import { MIB } from '../../base/units.ts';
import { checkAdmin } from '../admin-proposal.ts';
import { isBiased } from '../bias.ts';
import type { AdminRequest, ReplicaMsg } from '../messages.ts';
import { epochNotMatchOf } from '../refusal.ts';
import { mustCount, noteCounted } from '../maintenance/duties.ts';
import { isOwnMaster, isTakenAway } from '../maintenance/gate.ts';
import { askForReport } from '../report/heartbeat.ts';
import type { Replica } from '../replica.ts';
import { sampleGrowth } from './growth.ts';
import { bytesBetweenFollowerScans, isLarge, isSuspect, splitLimits } from './limits.ts';
import { askForIds, continuePlan, isSplitDue, mayAskForSplit, startSplit } from './propose.ts';
import { shareIfBlank, splitsOf, takeHalfSplits } from './state.ts';

const FIRST_LOOK_BYTES = 8 * MIB;

/** Looks at intervals: splits a busy region, goes on with a plan, or measures if enough was written since the last time. */
export function lookAtSize(replica: Replica): void {
  const { ctx, load, splits } = replica;
  sampleGrowth(replica);
  const mayNotSplit =
    !replica.isLeader || !replica.isActive || replica.merge.pending !== undefined || splits.pending !== undefined;
  if (mayNotSplit) {
    load?.reset();
    lookAsFollower(replica);
    return;
  }
  if (!isOwnMaster(replica.region)) {
    load?.reset();
    if (!splits.isMeasuring && mustCount(replica)) {
      measure(replica);
    }
    return;
  }
  if (load?.isReportUrgent(ctx.clock.monoMs()) === true) {
    askForReport(replica);
  }
  const hotKey = load?.look(ctx.clock.monoMs(), replica.region.range);
  if (hotKey !== undefined && mayAskForSplit(replica)) {
    startSplit(replica, [hotKey], [], 'load');
    return;
  }
  if (continuePlan(replica)) {
    return;
  }
  // A region with many writes is measured most of the time, so that must not interrupt the observation of its load.
  if (!splits.isMeasuring) {
    measureIfDue(replica);
  }
  // A scan that does not yield will soon have the split keys.
  if (isSplitDue(replica) && (!replica.splits.isMeasuring || splits.refusals > 0)) {
    askForIds(replica, [], [], 'size');
  }
}

function measureIfDue(replica: Replica): void {
  const { ctx, size } = replica;
  const isDue = size.isDue(Math.max(size.oldBytes / 2, Math.min(bytesBetweenLooks(replica), size.staleAfterBytes)));
  // A new leader waits a moment, because another replica may report the size (`known-size.ts`).
  const isUnknown = size.bytes === 0 && ctx.clock.monoMs() - replica.electedAtMs >= ctx.config.splitCheckMs / 4;
  if (isLarge(replica)) {
    if (isDue || size.isMuchCollected || (isSuspect(replica) && size.isDueOnSuspicion())) {
      // The size is estimated meanwhile, so only a split would wait for the scan.
      measure(
        replica,
        () => (replica.splits.refusals > 0 || replica.splits.isIndivisible) && size.written < size.bytes / 4,
      );
    }
  } else if (isDue && replica.region.versioning !== undefined && size.bytes > 0) {
    // The records of transactions come and go all the time, so the scan is urgent only if the region may have to split.
    const bytesLeft = bytesBetweenLooks(replica) - size.written;
    measure(replica, () => size.written < bytesLeft);
  } else if (isDue || isUnknown || size.isMuchCollected || size.isDueOnSuspicion()) {
    // A region that turns out to be large would stay unknown for many minutes.
    measure(replica, (isLong) => !isLong && !isDue && size.written < splitLimits(ctx).partBytes / 2);
  }
}

/** Measuring reads all of a region, so a large one is looked at seldom, unless it may have outgrown a limit. */
function bytesBetweenLooks(replica: Replica): number {
  const { ctx } = replica;
  const { bytes, keys } = replica.size;
  const { maxBytes, partBytes } = splitLimits(ctx);
  if (isLarge(replica) || (bytes > maxBytes && (keys <= 1 || replica.splits.refusals > 0))) {
    // Another scan would not get the region split: PD refuses, or it holds one large value.
    return bytes / 2;
  }
  const roomForKeys = ((ctx.config.regionMaxKeys - keys) * bytes) / Math.max(1, keys);
  // PD learns the size from a scan, so a small region is measured early.
  return Math.max(
    Math.min(partBytes / 8, FIRST_LOOK_BYTES + bytes / 8),
    Math.min(bytes / 2, maxBytes - bytes, roomForKeys),
  );
}

/** A follower measures only to free space. Collected versions are no reason, because their collector reports them to the engine. */
function lookAsFollower(replica: Replica): void {
  const { isMeasuring } = replica.splits;
  if (
    isTakenAway(replica.region) ||
    replica.isLeader ||
    !replica.isActive ||
    !replica.isInitialized ||
    isMeasuring ||
    replica.isMerging
  ) {
    return;
  }
  const { size } = replica;
  if (replica.snapshots.installing.type === 'none' && size.isDue(bytesBetweenFollowerScans(replica))) {
    const canWait = (): boolean => isLarge(replica) && size.written < size.bytes / 4;
    // After a start, a follower does not know its size, and a few deletions must not make it read the whole region.
    const isProbe = size.bytes === 0 && size.written < bytesBetweenFollowerScans(replica);
    measure(
      replica,
      () => (replica.region.versioning !== undefined || canWait()) && !replica.isLeader,
      isProbe ? size.keysToProbe : Infinity,
    );
  }
}

/** @param canWait whether the scan may still yield to requests, as after a start or a change of the leader */
function measure(replica: Replica, canWait?: (isLong: boolean) => boolean, keysMax?: number): void {
  splitsOf(replica).isMeasuring = true;
  replica.size.measure();
  replica.ctx.workers.checkSplit(replica.region, false, canWait, keysMax);
}

/** Splits at the middle of the data, which has to be found first. */
export function startHalfSplit(replica: Replica, request: AdminRequest): void {
  const refusal = checkAdmin(replica, 'batch-split');
  if (refusal !== undefined) {
    request.respond(refusal);
    return;
  }
  splitsOf(replica).halfSplits = [...replica.splits.halfSplits, request];
  replica.ctx.workers.checkSplit(replica.region, true);
}

type Measured = Extract<ReplicaMsg, { type: 'split-checked' }>;

export function onMeasured(replica: Replica, msg: Measured): void {
  takeMeasure(replica, msg);
  shareIfBlank(replica);
}

function takeMeasure(replica: Replica, msg: Measured): void {
  const { size, region } = replica;
  const { config, failpoints } = replica.ctx;
  const splits = splitsOf(replica);
  const isCurrent = msg.epoch.version === region.epoch.version;
  if (!msg.forced) {
    splits.isMeasuring = false;
  }
  if (isCurrent && msg.isPartial === true) {
    size.setProbed(msg.keys);
  } else if (isCurrent) {
    const hasDoubled = msg.sizeBytes >= 2 * size.bytes;
    const changed = hasDoubled || Math.abs(size.bytes - msg.sizeBytes) > splitLimits(replica.ctx).partBytes / 10;
    // PD takes zero for "unknown"; an empty region is reported as one byte.
    size.setMeasured(Math.max(1, msg.sizeBytes), msg.keys, msg.heavyKeys);
    size.oldBytes = msg.oldBytes ?? 0;
    sampleGrowth(replica);
    splits.plan = undefined;
    splits.isIndivisible = isLarge(replica) && msg.splitKeys.length === 0;
    noteCounted(replica, msg.epoch.version, msg.keys);
    if (changed) {
      askForReport(replica);
    }
  }
  if (!msg.forced && isBiased(failpoints, 'bias::split-check-again', replica.regionId)) {
    size.noteWritten(config.regionSplitSizeBytes, 0);
  }
  const requests = msg.forced ? takeHalfSplits(splits) : [];
  if (!isCurrent) {
    for (const request of requests) {
      request.respond({ type: 'refused', error: epochNotMatchOf(replica) });
    }
    return;
  }
  if (msg.splitKeys.length > 0 && (msg.forced || replica.isLeader)) {
    if (msg.forced) {
      startSplit(replica, msg.splitKeys, requests, 'admin');
      return;
    }
    const cause = msg.keys > config.regionMaxKeys && msg.sizeBytes <= config.regionMaxSizeBytes ? 'keys' : 'size';
    splits.plan = { version: msg.epoch.version, keys: msg.splitKeys, parts: msg.parts, cause };
    continuePlan(replica);
    return;
  }
  for (const request of requests) {
    request.respond({
      type: 'rejected',
      refusal: {
        code: 'NothingToSplit',
        message: `region ${replica.regionId} has fewer than two keys (${msg.keys} keys, ${msg.sizeBytes} bytes)`,
      },
    });
  }
}
