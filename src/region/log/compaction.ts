/** Compaction of the Raft log: the leader proposes it, every replica deletes after applying it. */
import { KIB } from '../../base/units.ts';
import { deleteEntries } from '../../storage/raft-log.ts';
import { isBiased } from '../bias.ts';
import { checkAdmin, proposeAdmin } from '../admin-proposal.ts';
import type { AdminRequest } from '../messages.ts';
import { adminRefused } from '../refusal.ts';
import type { Replica } from '../replica.ts';
import { isTakenAway } from '../maintenance/gate.ts';
import { decideRetention } from './retention.ts';

/** Entries deleted per batch. */
const DELETE_BATCH_MAX = 4096;

/** What is replicated everywhere goes once it takes this part of the size limit, or of a region, however few entries it is. */
const REPLICATED_SHARE = 1 / 16;
/** Fewer bytes of old entries cost less to copy into the database than to truncate with an entry of their own. */
const OLD_BYTES_MIN: number = 64 * KIB;
/** What a cut at the size limit leaves, so that not every entry behind it needs another one. */
const LEFT_SHARE = 3 / 4;

/** Every replica deletes the truncated entries in one round, so a very long log is truncated in steps. */
const TRUNCATED_ENTRIES_MAX = 65_536;

/**
 * Proposes to truncate the log if that is due.
 * @param isLogOld the store will soon copy the oldest entries into its database, so those that all replicas have are truncated early
 */
export function maybeCompactLog(replica: Replica, isLogOld: boolean = false): void {
  if (!replica.isLeader || !replica.isActive || checkAdmin(replica, 'compact-log') !== undefined) {
    return;
  }
  const { config } = replica.ctx;
  const { node, appliedIndex } = replica;
  const { logSize } = replica.storage;
  const unknown = logSize.takeUnknown();
  if (unknown !== undefined) {
    replica.ctx.workers.measureLog(replica.regionId, replica.peer.id, unknown.first, unknown.last);
  }
  const first = node.firstIndex;
  let replicated = appliedIndex;
  for (const view of node.progress()) {
    replicated = Math.min(replicated, view.match);
  }
  let target = replicated;
  const total = appliedIndex - first + 1;
  const { limitBytes, limitEntries, graceBytes, neededAfter } = decideRetention(replica);
  if (replica.ctx.clock.monoMs() < replica.merge.keepsLogUntilMs && logSize.bytes <= graceBytes) {
    return;
  }
  const replicatedBytesMax = Math.min(
    Math.min(config.logGcSizeLimitBytes, config.regionSplitSizeBytes) * REPLICATED_SHARE,
    isLogOld ? OLD_BYTES_MIN : Infinity,
  );
  const isEager = total > 2 && isBiased(replica.ctx.failpoints, 'bias::eager-log-gc', replica.regionId);
  // In both cases slow followers lose their place and will need a snapshot. An unavailable region gives none: only the size bounds its log.
  if (isEager || (total > limitEntries && !isTakenAway(replica.region))) {
    target = Math.max(target, first + Math.floor(total / 2));
  } else if (logSize.behind(replicated) > limitBytes) {
    target = Math.min(appliedIndex, logSize.indexLeaving(limitBytes * LEFT_SHARE) + 1);
  } else if (
    replicated < first + config.logGcThreshold &&
    logSize.bytes - logSize.behind(replicated) <= replicatedBytesMax
  ) {
    return;
  }
  if (!isEager) {
    target = Math.min(target, Math.max(replicated, neededAfter));
  }
  // One entry stays, so that the term at the cut is known from the log as well.
  target = Math.min(target, first + TRUNCATED_ENTRIES_MAX) - 1;
  if (target < first || target > appliedIndex) {
    return;
  }
  const term = replica.storage.term(target);
  // If a commit takes longer than the interval of this check, the repeated commands would be the reason for the next ones.
  const { progress } = replica;
  const isInFlight = appliedIndex < progress.compactionIndex && progress.compactionIndex <= node.lastIndex;
  if (term > 0 && !isInFlight) {
    const proposal = proposeAdmin(replica, { type: 'compact-log', index: target, term }, () => {});
    progress.compactionIndex = proposal.type === 'proposed' ? proposal.index : 0;
  }
}

/** CompactLog is applied: delete what is behind the cut, in bounded batches. A crash leaves entries that the next start deletes. */
export function onCompactLogApplied(replica: Replica, truncatedIndex: number): void {
  const { ctx, regionId } = replica;
  replica.storage.cache.evictTo(truncatedIndex);
  const { progress } = replica;
  ctx.engine.garbage?.logTruncated(
    regionId,
    progress.storedFrom,
    truncatedIndex,
    replica.storage.logSize.cutTo(truncatedIndex),
  );
  while (progress.storedFrom <= truncatedIndex) {
    const batch = ctx.engine.createBatch();
    const end = Math.min(truncatedIndex, progress.storedFrom + DELETE_BATCH_MAX - 1);
    deleteEntries(batch, regionId, progress.storedFrom, end);
    progress.deletedTo(end);
    ctx.write(batch, () => {});
  }
}

/** Forgets the log up to an entry that an operator names. */
export function compactOnRequest(replica: Replica, request: AdminRequest, index: number): void {
  const isApplied = index >= replica.node.firstIndex && index <= replica.appliedIndex;
  const refusal = isApplied
    ? checkAdmin(replica, 'compact-log')
    : adminRefused('Refused', `entry ${index} of region ${replica.regionId} is missing or not applied yet`);
  const proposal =
    refusal ?? proposeAdmin(replica, { type: 'compact-log', index, term: replica.node.termAt(index) }, () => {});
  request.respond(proposal.type === 'proposed' ? { type: 'ok', regions: [replica.region] } : proposal);
}
