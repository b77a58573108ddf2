/**
 * A stretch of plain replication that a member's owner has carried out in its place: same term, same leader, same members, and
 * nothing but entries appended at the end of the log. The member is put where its own steps would have led it.
 */
import { EMPTY_BYTES } from '../base/bytes.ts';
import { raftPanic } from './errors.ts';
import { storageAppendResp, storageApplyResp } from './local-messages.ts';
import type { Raft } from './raft.ts';
import { type Entry, EntryType, type Message } from './types.ts';

/** What a leader has heard of another member. */
export interface Heard {
  readonly id: number;
  readonly match: number;
  /** The index that it has reported as applied. */
  readonly applied: number;
}

/** Where a stretch has come to. The storage has all of its entries, durable or on their way. */
export interface Stretch {
  readonly term: number;
  readonly last: number;
  /** The end of the log, as far as it is not known to be durable. */
  readonly unstable: readonly Entry[];
  readonly committed: number;
  readonly executed: number;
  readonly applied: number;
  /** Of a leader: each was sent every entry, the last one with the commit index `sentCommit`. */
  readonly others: readonly Heard[];
  readonly sentCommit: number;
}

/** Whether a stretch may begin. The member has no ready to be taken, and gets no input but {@link passStretch} until the end. */
export function isSteady(r: Raft): boolean {
  const { log } = r;
  if (log.unstable.snapshot !== null || log.lastTerm !== r.term || r.tracker.isJoint || r.graceTicks > 0) {
    return false;
  }
  if (r.role !== 'leader') {
    return r.role === 'follower' && r.lead !== 0;
  }
  return (
    log.applied >= Math.max(r.termStart, r.pendingConfIndex) &&
    r.leadTransferee === 0 &&
    (r.reads === null || r.reads.length === 0) &&
    r.tracker.isVoter(r.id) &&
    r.tracker.progress.every((p) => p.id === r.id || (p.state === 'replicate' && !p.paused && p.next > log.lastIndex))
  );
}

/** May be called at any point of a stretch, and again at a later one. */
export function passStretch(r: Raft, stretch: Stretch): void {
  const { log } = r;
  const { term, last, unstable, committed, executed, applied } = stretch;
  const before = log.lastIndex;
  if (term !== r.term || last < before || committed < log.committed || applied < log.applied) {
    raftPanic('a stretch does not continue what the member has', { id: r.id, term, last, committed, applied });
  }
  const stable = last - unstable.length;
  log.resumeAt(stable, unstable);
  log.commitTo(committed);
  log.applying = executed;
  // Limits count anew: the owner keeps a stretch far below them.
  log.appliedTo(applied, log.applyingBytes);
  r.uncommittedBytes = 0;
  if (r.role !== 'leader') {
    r.electionElapsed = last > before ? 0 : r.electionElapsed;
    return;
  }
  r.quietFrom = Math.min(r.quietFrom, before + 1);
  r.heartbeatElapsed = last > before ? 0 : r.heartbeatElapsed;
  for (const progress of r.tracker.progress) {
    const heard = stretch.others.find(({ id }) => id === progress.id);
    const match = heard?.match ?? stable;
    progress.recentActive ||= match > progress.match;
    progress.match = match;
    progress.next = last + 1;
    progress.freeInflights(match);
    progress.sentCommit = last > before ? stretch.sentCommit : progress.sentCommit;
    progress.reportedCommit = Math.max(progress.reportedCommit, heard?.applied ?? 0);
  }
}

/** At the end of a stretch: what has to be delivered once its unstable entries are durable. */
export const whenStored = (r: Raft): readonly Message[] => [
  r.appResp(r.lead, r.log.lastIndex),
  storageAppendResp(r, null),
];

/** At the end of a stretch: what the member has to hear once all that was executed is applied. */
export const whenApplied = (r: Raft): Message =>
  storageApplyResp(r.id, [{ type: EntryType.Normal, term: r.term, index: r.log.applying, data: EMPTY_BYTES }]);
