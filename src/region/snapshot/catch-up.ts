/**
 * Followers that catch up: they report their progress, and the leader waits for them.
 *
 * ```text
 * leader                                            follower
 *   ── snapshot, entries ──────────────────────────► receives a snapshot, installs it, or replays the log after it
 *   ◄───────────────────────────── copy-progress ──  It cannot answer Raft while it installs.
 *   keeps the log that the follower needs, and tells PD the rates
 * ```
 */
import { assert } from '../../base/assert.ts';
import type { CopyProgressBody } from '../../codec/peer-message.ts';
import { isVoterRole, type Peer } from '../../meta/region.ts';
import type { ReplicaCopy } from '../../meta/replica-copy.ts';
import type { Replica } from '../replica.ts';
import { isLarge } from '../split/limits.ts';
import { Copy } from './copy.ts';
import { snapshotsOf } from './state.ts';

/** The log is not kept for a follower that has not responded for this many election timeouts. */
const SILENT_TIMEOUTS_MAX = 10;
/** A follower that responds, but comes no further for this many election timeouts, makes no progress. */
const STALLED_TIMEOUTS = 60;
/** A voter that has not responded for this many election timeouts does not count toward the majority. */
const ABSENT_TIMEOUTS = 2;
/** A report no longer holds after so many maintenance ticks without another one. */
const REPORT_TICKS = 3;

const timeoutMsOf = ({ ctx: { config } }: Replica): number => config.electionTicks * config.tickMs;

// ---------------------------------------------------------------------------------------------- the follower

type Progress = Omit<CopyProgressBody, 'type'>;

/** Call this at each maintenance tick. */
export const reportProgress = (replica: Replica): void =>
  sendReport(replica, replica.isLeader || !replica.isActive ? undefined : ownProgress(replica));

export const reportInstalled = (replica: Replica): void =>
  sendReport(replica, { phase: 'installed', index: replica.appliedIndex, bytes: 0, sizeBytes: 0 });

function sendReport(replica: Replica, progress: Progress | undefined): void {
  const leader = progress && replica.leaderPeer();
  if (progress !== undefined && leader !== undefined) {
    replica.send(leader, { type: 'copy-progress', ...progress });
  }
}

function ownProgress(replica: Replica): Progress | undefined {
  const { ctx, node, regionId, appliedIndex } = replica;
  const { installing } = replica.snapshots;
  if (installing.type !== 'none') {
    const index = Math.max(node.pendingSnapshotIndex, appliedIndex);
    const bytes = ctx.workers.installedBytes(regionId);
    return { phase: 'installing', index, bytes, sizeBytes: installing.staged.sizeBytes };
  }
  const receiving = ctx.workers.receiving(regionId);
  if (receiving !== undefined) {
    return { phase: 'receiving', ...receiving, sizeBytes: 0 };
  }
  // Raft tells the leader only what a follower has stored. One with much to apply could not serve as a leader.
  const { logSize } = replica.storage;
  const limitBytes = ctx.config.maxInflightBytes;
  return logSize.bytes > limitBytes && logSize.exceeds(appliedIndex, limitBytes + logSize.behind(node.committed))
    ? { phase: 'replaying', index: appliedIndex, bytes: 0, sizeBytes: 0 }
    : undefined;
}

// ---------------------------------------------------------------------------------------------- the leader

/** @param index that of the follower's snapshot, or 0 if it needs only the log */
export function startCopy(replica: Replica, to: Peer, index: number): Copy {
  const copies = (snapshotsOf(replica).copies ??= new Map<number, Copy>());
  const time = { nowMs: replica.ctx.clock.monoMs(), timeoutMs: timeoutMsOf(replica) };
  const copy = new Copy(to, { index, sizeBytes: replica.size.storedBytes }, time, copies.get(to.storeId));
  copies.set(to.storeId, copy);
  return copy;
}

/** Returns the copy for a follower, which may have been abandoned. */
export function copyOf({ snapshots }: Replica, peerId: number): Copy | undefined {
  return snapshots.copies && [...snapshots.copies.values()].find((copy) => copy.peerId === peerId);
}

export function endCopy(replica: Replica, copy: Copy): void {
  const state = snapshotsOf(replica);
  assert(state.copies?.get(copy.storeId) === copy, 'a copy ends after another one has replaced it');
  state.copies.delete(copy.storeId);
  state.copies = state.copies.size === 0 ? undefined : state.copies;
}

/** A new leader learns of a copy in this way, too. */
export function onCopyProgress(replica: Replica, from: Peer, body: CopyProgressBody): void {
  const { phase, index, bytes, sizeBytes } = body;
  const known = replica.snapshots.copies?.get(from.storeId);
  if (phase === 'installed') {
    known?.noteInstalled(from.id, index);
    return;
  }
  const isMember = replica.region.peers.some(({ id }) => id === from.id);
  const isUseless = phase !== 'replaying' && index + 1 < replica.node.firstIndex;
  if (!replica.isLeader || !isMember || isUseless || known?.isPaused(replica.ctx.clock.monoMs()) === true) {
    return;
  }
  const copy = known?.peerId === from.id && !known.isAbandoned ? known : startCopy(replica, from, 0);
  const atMs = replica.ctx.clock.monoMs();
  const untilMs = atMs + REPORT_TICKS * replica.ctx.config.maintenanceTickMs;
  copy.noteReport(phase, { atMs, untilMs, index, bytes }, sizeBytes || replica.size.storedBytes);
}

/** Returns the time since the last sign of life of a follower, which sends only its reports while it installs. */
export function silenceMs(replica: Replica, peerId: number): number {
  const nowMs = replica.ctx.clock.monoMs();
  const reportedMs = copyOf(replica, peerId)?.reported?.atMs ?? -Infinity;
  return Math.min(replica.contacts.silentMs(peerId, nowMs), nowMs - reportedMs);
}

const isSilent = (replica: Replica, peerId: number): boolean =>
  silenceMs(replica, peerId) >= SILENT_TIMEOUTS_MAX * timeoutMsOf(replica);

/** Whether a follower says that it is far from having applied the entries that it has stored. */
export function hasMuchToApply(replica: Replica, peerId: number): boolean {
  const copy = copyOf(replica, peerId);
  return copy?.isReplaying === true && copy.hasFreshReport(replica.ctx.clock.monoMs());
}

/**
 * Returns whether a follower would stall commits, because it is installing its snapshot or replaying the log after it. It
 * acknowledges the snapshot as soon as that is durable, which can be minutes earlier.
 */
export function isCatchingUp(replica: Replica, id: number, match: number): boolean {
  const copy = copyOf(replica, id);
  return (
    copy !== undefined &&
    (!copy.isInstalledAt(match) ||
      hasMuchToApply(replica, id) ||
      replica.storage.logSize.exceeds(match, replica.ctx.config.maxInflightBytes))
  );
}

/** Whether the region cannot commit without a voter whose copy was abandoned. Its pause would then stop all writes. */
function isNeededForMajority(replica: Replica, { peerId }: Copy): boolean {
  const voters = replica.region.peers.filter(({ role }) => isVoterRole(role)).map(({ id }): number => id);
  const isPresent = (id: number): boolean =>
    id === replica.peer.id ||
    (copyOf(replica, id)?.isAbandoned !== true && silenceMs(replica, id) < ABSENT_TIMEOUTS * timeoutMsOf(replica));
  return voters.includes(peerId) && 2 * voters.filter(isPresent).length <= voters.length;
}

/** A follower for which the leader would have to keep more log than usual. */
export interface AwaitedFollower {
  readonly copy: Copy;
  /** It needs the entries after this index. */
  readonly neededAfter: number;
  readonly isProgressing: boolean;
}

/**
 * Samples the copies, forgets those that have ended, and returns the followers that still respond. Call this regularly.
 * @param isCovered whether the ordinary limits of the log keep the entries after an index
 */
export function reviewCopies(replica: Replica, isCovered: (index: number) => boolean): AwaitedFollower[] {
  const { node, ctx, storage } = replica;
  const nowMs = ctx.clock.monoMs();
  const matches = new Map(node.progress().map(({ id, match }) => [id, match]));
  for (const peer of isLarge(replica) ? replica.region.peers : []) {
    // The log of a large region waits for a returning follower, which may then have gigabytes to replay.
    const match = matches.get(peer.id) ?? 0;
    if (match + 1 >= node.firstIndex && !isCovered(match) && replica.snapshots.copies?.has(peer.storeId) !== true) {
      startCopy(replica, peer, 0);
    }
  }
  const awaited: AwaitedFollower[] = [];
  for (const copy of replica.snapshots.copies?.values() ?? []) {
    const match = matches.get(copy.peerId);
    const neededAfter = Math.max(copy.index, match ?? 0);
    const isInstalled = match !== undefined && copy.isInstalledAt(match);
    if (isInstalled && !copy.isAbandoned) {
      copy.becomeReplaying(match);
    }
    const applied = hasMuchToApply(replica, copy.peerId) ? copy.reported?.index : undefined;
    copy.sample(nowMs, storage.logSize.appendedBytes, storage.logSize.behind(applied ?? neededAfter));
    const hasCaughtUp = isInstalled && applied === undefined && isCovered(neededAfter);
    const isLost = match === undefined || neededAfter + 1 < node.firstIndex;
    if (hasCaughtUp || (copy.isAbandoned ? !copy.isRemembered(nowMs) || isNeededForMajority(replica, copy) : isLost)) {
      endCopy(replica, copy);
    } else if (!copy.isAbandoned && !isSilent(replica, copy.peerId)) {
      const isProgressing = nowMs - copy.progressedMs < STALLED_TIMEOUTS * timeoutMsOf(replica);
      awaited.push({ copy, neededAfter, isProgressing });
    }
  }
  return awaited;
}

/** Returns the copies that PD should show. A short one is not worth a report. */
export function reportedCopies(replica: Replica): ReplicaCopy[] {
  const nowMs = replica.ctx.clock.monoMs();
  return [...(replica.snapshots.copies?.values() ?? [])]
    .filter((copy) =>
      copy.isAbandoned
        ? copy.isPaused(nowMs)
        : nowMs - copy.startedMs >= timeoutMsOf(replica) && !isSilent(replica, copy.peerId),
    )
    .map((copy) => copy.report());
}

/** Adds a recent refusal of a snapshot. It causes no report of its own, because most refusals end within moments. */
export function copiesAndRefusal(replica: Replica, pending: readonly Peer[]): ReplicaCopy[] {
  const copies = reportedCopies(replica);
  const { storeId = 0, reason, atMs = -Infinity } = replica.snapshots.refused ?? {};
  const isOfStore = (one: { readonly storeId: number }): boolean => one.storeId === storeId;
  const isRecent = replica.ctx.clock.monoMs() - atMs < REPORT_TICKS * replica.ctx.config.maintenanceTickMs;
  const none = { doneBytes: 0, totalBytes: 0, bytesPerSecond: 0, logBytesPerSecond: 0, isFallingBehind: false };
  return isRecent && pending.some(isOfStore) && !copies.some(isOfStore)
    ? [...copies, { ...none, storeId, phase: 'receiving', refusal: reason }]
    : copies;
}
