/**
 * PrepareMerge freezes the source. Its leader proposes it only if no replica can be left behind: each check refuses with a
 * code of its own and changes nothing (`cases.md` lists them as P1 to P10).
 *
 * `minIndex` is the first entry that some replica may lack: the smallest position that any of them, learners and the leader
 * included, has acknowledged, plus one. The entries from there up to PrepareMerge are the gap. They stay in the log until
 * the merge is over, and CommitMerge carries them to the replicas that lack them.
 */
import { assert } from '../../base/assert.ts';
import type { AdminCommand } from '../../codec/command.ts';
import { decodeRaftCommand } from '../../codec/raft-records.ts';
import type { MergeState } from '../../codec/store-record.ts';
import { unequalModes } from '../../meta/maintenance.ts';
import { formatRegion, isEpochStale, isInJointState, regionsEqual, type Region } from '../../meta/region.ts';
import type { StepRefusalCode } from '../../meta/step-refusal.ts';
import { EntryType, type Entry } from '../../raft/types.ts';
import type { AdminRefusal, AdminRequest, Lag } from '../messages.ts';
import { entrySizeBytes } from '../log/storage.ts';
import { answerAdmin, checkAdmin, proposeAdmin } from '../admin-proposal.ts';
import type { UpkeepView } from '../maintenance/state.ts';
import { askForReport } from '../report/heartbeat.ts';
import type { Replica } from '../replica.ts';
import { sendRelease } from './catch-up.ts';
import { checkJoinable } from './joinable.ts';
import { minProgress, type ProgressView } from './min-progress.ts';
import { checkMerge } from './schedule.ts';
import { mergeOf, type MergeView } from './state.ts';
import { closeGap } from './close-gap.ts';
import { MIB } from '../../base/units.ts';

/** Each check reads the entries that some replica has not applied. */
const GAP_BYTES_MAX: number = 16 * MIB;

export type Check =
  { readonly type: 'ok'; readonly minIndex: number } | { readonly type: 'refused'; readonly refusal: AdminRefusal };

const refuse = (code: StepRefusalCode, message: string): Check => ({ type: 'refused', refusal: { code, message } });

/** Entries that may stand in the gap: with any other, replicas would disagree about the region that merges. */
function isHarmless(entry: Entry): boolean {
  if (entry.type !== EntryType.Normal) {
    return false;
  }
  if (entry.data.length === 0) {
    return true;
  }
  const command = decodeRaftCommand(entry.data);
  return command.type === 'write' || command.command.type === 'compute-hash' || command.command.type === 'verify-hash';
}

/** What the checks look at of the source's leader. */
export interface PrepareView extends ProgressView {
  readonly region: Region;
  readonly node: ProgressView['node'] & Pick<Replica['node'], 'lastIndex' | 'firstIndex' | 'slice'>;
  readonly contacts: Pick<Replica['contacts'], 'silentMs'>;
  readonly merge: Pick<MergeView, 'lastSentSnapshotIndex'>;
  readonly upkeep: UpkeepView;
  readonly storage: { readonly logSize: Pick<Replica['storage']['logSize'], 'behind'> };
  readonly ctx: {
    readonly storeId: number;
    readonly clock: Pick<Replica['ctx']['clock'], 'monoMs'>;
    readonly config: Pick<Replica['ctx']['config'], 'maxPeerDownMs' | 'mergeMaxLogGap' | 'entrySizeMaxBytes'>;
    readonly meta: { readonly regions: ReadonlyMap<Region['id'], Region> };
  };
}

/** The fellow peer that was not heard from for the longest time. */
function longestSilence(
  peer: PrepareView,
): { readonly id: number; readonly storeId: number; readonly silentMs: number } | undefined {
  const nowMs = peer.ctx.clock.monoMs();
  let longest: { readonly id: number; readonly storeId: number; readonly silentMs: number } | undefined;
  for (const { id, storeId } of peer.region.peers) {
    const silentMs = id === peer.peer.id ? 0 : peer.contacts.silentMs(id, nowMs);
    if (longest === undefined || silentMs > longest.silentMs) {
      longest = { id, storeId, silentMs };
    }
  }
  return longest;
}

/**
 * P1 to P10, in the order in which their answers are worth most; changes nothing.
 * @param earlier if the replicas have advanced since then, only the bytes of the gap are limited
 */
export function checkPrepare(peer: PrepareView, target: Region, earlier?: Lag): Check {
  const { region, node, ctx } = peer;
  const { config } = ctx;
  for (const each of [region, target]) {
    if (isInJointState(each)) {
      return refuse('JointState', `region ${each.id} is in the middle of a membership change: ${formatRegion(each)}`);
    }
  }
  const joinable = checkJoinable(region, target);
  if (joinable !== undefined) {
    return { type: 'refused', refusal: joinable };
  }
  const local = ctx.meta.regions.get(target.id);
  if (local === undefined || local.peers.length === 0) {
    return refuse('TargetNotHere', `target region ${target.id} is not on store ${ctx.storeId}`);
  }
  if (!regionsEqual(local, target)) {
    // Older here: this store is slow, and will be told. Newer, or another region altogether: the plan is out of date.
    const isBehind = isEpochStale(local.epoch, target.epoch) && !isEpochStale(target.epoch, local.epoch);
    return refuse(
      isBehind ? 'TargetBehind' : 'TargetChanged',
      `target region ${target.id} is ${formatRegion(local)} on store ${ctx.storeId}, not ${formatRegion(target)}`,
    );
  }
  const unequal = unequalModes(region, local, peer.upkeep.drainedVersion === region.epoch.version);
  if (unequal !== undefined) {
    return { type: 'refused', refusal: unequal };
  }
  const down = longestSilence(peer);
  if (down !== undefined && down.silentMs >= config.maxPeerDownMs) {
    return refuse(
      'PeerDown',
      `peer ${down.id} of region ${region.id} on store ${down.storeId} has been unreachable for ${Math.floor(down.silentMs / 1000)} s`,
    );
  }
  const { matched, committed, inSnapshot, slowest } = minProgress(peer);
  const named = (id: number | undefined): string =>
    `peer ${id} of region ${region.id} on store ${region.peers.find((one) => one.id === id)?.storeId}`;
  // The peer that has acknowledged the least need not be the one that has committed the least.
  const laggard = (): string =>
    named([...node.progress()].find((one) => Math.min(one.match, one.committed) === Math.min(matched, committed))?.id);
  if (inSnapshot !== undefined) {
    return refuse('PeerNeedsSnapshot', `${named(inSnapshot)} is waiting for a snapshot`);
  }
  if (matched === 0 || committed === 0) {
    return refuse('PeerUnknown', `${laggard()} has not reported its log position yet`);
  }
  const { lastIndex } = node;
  const isStuck =
    (lastIndex - matched > config.mergeMaxLogGap && matched <= (earlier?.matched ?? matched)) ||
    (lastIndex - committed > 2 * config.mergeMaxLogGap && committed <= (earlier?.committed ?? committed));
  if (isStuck) {
    return refuse(
      'LogGapTooLarge',
      `${named(slowest)} is at ${matched} (committed ${committed}) of ${lastIndex} and does not advance; at most ${config.mergeMaxLogGap} entries may be missing`,
    );
  }
  if (matched < peer.merge.lastSentSnapshotIndex) {
    return refuse(
      'PeerBehindSnapshot',
      `${named(slowest)} has acknowledged ${matched}, below ${peer.merge.lastSentSnapshotIndex} where a snapshot may have started it`,
    );
  }
  const low = Math.min(matched, committed) + 1;
  const gapBytes = peer.storage.logSize.behind(low - 1);
  if (gapBytes > Math.max(GAP_BYTES_MAX, config.entrySizeMaxBytes)) {
    return refuse('EntriesTooLarge', `${laggard()} has yet to apply ${gapBytes} bytes of its log`);
  }
  if (low < node.firstIndex) {
    return refuse(
      'AdminInLogGap',
      `${laggard()} is only known to have committed ${low - 1}, which is already compacted; retry when it has reported more progress`,
    );
  }
  let carriedBytes = 0;
  for (const entry of node.slice(low, lastIndex + 1, Number.MAX_SAFE_INTEGER)) {
    if (!isHarmless(entry)) {
      return refuse(
        'AdminInLogGap',
        `entry ${entry.index} of region ${region.id} changes the region and ${laggard()} is not known to have committed it`,
      );
    }
    if (entry.index > matched) {
      carriedBytes += entrySizeBytes(entry);
    }
  }
  if (carriedBytes > config.entrySizeMaxBytes * 0.9) {
    return refuse(
      'EntriesTooLarge',
      `the entries that ${named(slowest)} may lack are ${carriedBytes} bytes, more than 90 % of the ${config.entrySizeMaxBytes} of an entry`,
    );
  }
  // Not raised to the commit index: a leader may have committed what its own disk does not hold yet.
  return { type: 'ok', minIndex: matched + 1 };
}

/** A request to merge this region into `target`. Refusals change nothing. */
export function proposePrepareMerge(replica: Replica, request: AdminRequest, target: Region): void {
  const refusal = checkAdmin(replica, 'prepare-merge');
  if (refusal !== undefined) {
    request.respond(refusal);
    return;
  }
  const check = checkPrepare(replica, target, request.lag);
  if (check.type === 'refused') {
    if (closeGap(replica, request, check.refusal.code)) {
      return;
    }
    replica.log.info({ code: check.refusal.code, target: target.id }, 'merge refused');
    request.respond({ type: 'rejected', refusal: check.refusal });
    return;
  }
  const command: AdminCommand = { type: 'prepare-merge', minIndex: check.minIndex, target };
  const proposal = proposeAdmin(replica, command, (outcome) => answerAdmin(request, outcome, 'the merge'));
  if (proposal.type === 'refused') {
    request.respond(proposal);
    return;
  }
  replica.log.info({ target: target.id, minIndex: check.minIndex, index: proposal.index }, 'proposed PrepareMerge');
}

/** PrepareMerge is applied: the region is frozen from here on. */
export function onPrepareMergeApplied(replica: Replica, region: Region, state: MergeState): void {
  replica.region = region;
  replica.ctx.meta.regions.set(replica.regionId, region);
  replica.lease.expire();
  const merge = mergeOf(replica);
  assert(merge.pending === undefined, 'PrepareMerge applied while merging', { region: replica.regionId });
  merge.pending = state;
  askForReport(replica);
  replica.log.info({ target: state.target.id, commit: state.commit }, 'merging into the target');
  if (merge.catchUp?.commit === state.commit) {
    sendRelease(replica, merge.catchUp);
    return;
  }
  checkMerge(replica);
}
