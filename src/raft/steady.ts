/**
 * Raft's steady state: replication while the term, the leader and the members do not change, and entries are only appended
 * at the end of the log. In that case a member needs a few numbers instead of the full state machine.
 *
 * ```text
 * RawNode.isSteady ─► RawNode.steadyState() ─► SteadyState handles proposals, App and AppResp
 *                                              any other input ─► RawNode.syncWith(steady), then the input goes to the RawNode
 * ```
 *
 * Like the rest of the core, this file does no I/O. Its owner stores the entries, sends the messages and executes what is
 * committed. The owner is also responsible for flow control, and must stay below the limits of the member's configuration.
 * `test/property/raft-steady.test.ts` compares this code with the full state machine.
 */
import { EMPTY_BYTES } from '../base/bytes.ts';
import { NO_ITEMS } from '../base/short-list.ts';
import { raftPanic } from './errors.ts';
import { storageAppendResp, storageApplyResp } from './local-messages.ts';
import { messageProblem, newMessage } from './message.ts';
import { quorumValue } from './quorum.ts';
import type { Raft } from './raft.ts';
import { type Entry, EntryType, type Message, MsgType } from './types.ts';

/** What a leader knows about another member. */
interface Follower {
  readonly id: number;
  /** The last index that the member has stored. */
  match: number;
  /** The last index that the member has reported as applied. */
  applied: number;
}

/** The part of a member's state that the owner of a {@link SteadyState} keeps. */
export interface OwnerState {
  /** The last entries of the log. The list contains at least all entries that are not durable yet. */
  readonly tail: readonly Entry[];
  /** The last index that the state machine has executed, and the last one whose effects are durable. */
  readonly executed: number;
  readonly applied: number;
}

/** Returns whether a member may enter the steady state. It must also have no Ready that was not taken. */
export function isSteady(r: Raft): boolean {
  const { log } = r;
  if (log.unstable.snapshot !== null || log.lastTerm !== r.term || r.tracker.isJoint) {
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

const matchOf = ({ match }: { readonly match: number }): number => match;

export class SteadyState {
  readonly id: number;
  readonly lead: number;
  readonly isLeader: boolean;
  readonly term: number;
  readonly vote: number;
  /** The other members, including learners. The list is empty on a follower. */
  readonly followers: readonly Follower[];
  /** The voters of a leader. The leader itself is among them, and counts with what it has stored. */
  readonly #voters: readonly { readonly match: number }[];
  #last: number;
  #stored: number;
  #committed: number;
  /** The commit index that the leader sent with its last entry. */
  #sentCommit = 0;

  /** Reads the member without changing it, so an instance that is never used needs no cleanup. */
  constructor(r: Raft) {
    this.id = r.id;
    this.lead = r.lead;
    this.isLeader = r.role === 'leader';
    this.term = r.term;
    this.vote = r.vote;
    this.#last = r.log.lastIndex;
    this.#stored = r.log.unstable.offset - 1;
    this.#committed = r.log.committed;
    this.followers = this.isLeader
      ? r.tracker.progress.filter(({ id }) => id !== r.id).map(({ id, match }) => ({ id, match, applied: 0 }))
      : NO_ITEMS;
    this.#voters = this.isLeader ? [this, ...this.followers.filter(({ id }) => r.tracker.isVoter(id))] : NO_ITEMS;
  }

  /** The last index of the log. */
  get last(): number {
    return this.#last;
  }

  /** The last index that is durable on this member. */
  get stored(): number {
    return this.#stored;
  }

  /** The same as {@link stored}, under the name that the quorum computation uses for every voter. */
  get match(): number {
    return this.#stored;
  }

  get committed(): number {
    return this.#committed;
  }

  /** The last index that this member and, on a leader, all followers have stored. */
  get matchedByAll(): number {
    let index = this.#stored;
    for (const { match } of this.followers) {
      index = Math.min(index, match);
    }
    return index;
  }

  /** Records that the log is durable up to `index`. A leader then calls {@link advanceCommit}, a follower sends {@link appResp}. */
  onStored(index: number): void {
    this.#stored = index;
  }

  // ---------------------------------------------------------------------------------------------- leader

  /** Appends an entry. The owner must store it, and send {@link app} to every follower. */
  propose(data: Uint8Array): Entry {
    this.#sentCommit = this.#committed;
    return { type: EntryType.Normal, term: this.term, index: ++this.#last, data };
  }

  /** Builds the message that carries the entries that were just proposed. */
  app(to: number, entries: readonly Entry[]): Message {
    const message = newMessage(MsgType.App, to, this.id, this.term);
    message.index = this.#last - entries.length;
    message.logTerm = this.term;
    message.entries = entries;
    message.commit = this.#committed;
    return message;
  }

  /** Returns whether the message is a follower's acknowledgement in this term, which {@link onAppResp} can handle. */
  acceptsAppResp(message: Message): boolean {
    return (
      message.type === MsgType.AppResp &&
      !message.reject &&
      message.term === this.term &&
      this.#follower(message.from) !== undefined &&
      Math.max(message.index, message.reportedCommit) <= this.#last &&
      messageProblem(message, this.id) === undefined
    );
  }

  onAppResp({ from, index, reportedCommit }: Message): void {
    const follower = this.#follower(from) as Follower;
    follower.match = Math.max(follower.match, index);
    follower.applied = Math.max(follower.applied, reportedCommit);
  }

  /** Commits what a majority has stored. Counting is enough, because all uncommitted entries are of the current term. */
  advanceCommit(): void {
    this.#committed = Math.max(this.#committed, quorumValue(this.#voters, matchOf));
  }

  #follower(id: number): Follower | undefined {
    for (const follower of this.followers) {
      if (follower.id === id) {
        return follower;
      }
    }
    return undefined;
  }

  // ---------------------------------------------------------------------------------------------- follower

  /**
   * Returns whether the message has entries of the leader that directly continue the log, which {@link onApp} can handle.
   * @param last the end of the log after the earlier messages that were accepted but not handled yet
   */
  acceptsApp(message: Message, last: number = this.#last): boolean {
    return (
      message.type === MsgType.App &&
      message.from === this.lead &&
      message.term === this.term &&
      message.index === last &&
      message.logTerm === this.term &&
      message.entries.length > 0 &&
      messageProblem(message, this.id) === undefined
    );
  }

  /** Appends the entries of the message. The owner must store them. */
  onApp({ entries, commit }: Message): void {
    this.#last += entries.length;
    this.#committed = Math.max(this.#committed, Math.min(commit, this.#last));
  }

  /** Builds the acknowledgement of everything that is durable. */
  appResp(applied: number): Message {
    const message = newMessage(MsgType.AppResp, this.lead, this.id, this.term);
    message.index = this.#stored;
    message.reportedCommit = applied;
    return message;
  }

  // ---------------------------------------------------------------------------------------------- hand-over

  /** Puts the full state machine into the state that the same inputs would have given it. This may be repeated later. */
  copyTo(r: Raft, { tail, executed, applied }: OwnerState): void {
    const { log } = r;
    const { term, last, stored, committed } = this;
    const before = log.lastIndex;
    if (term !== r.term || last < before || committed < log.committed || applied < log.applied) {
      raftPanic('the steady state does not continue the state of the member', {
        id: r.id,
        term,
        last,
        committed,
        applied,
      });
    }
    const unstable = tail.filter(({ index }) => index > stored);
    log.resumeAt(last - unstable.length, unstable);
    log.commitTo(committed);
    log.applying = executed;
    // The byte counters for flow control start from zero, because the owner stays far below their limits.
    log.appliedTo(applied, log.applyingBytes);
    r.uncommittedBytes = 0;
    if (r.role !== 'leader') {
      if (last > before) {
        r.supportLeader();
      }
      return;
    }
    r.quietFrom = Math.min(r.quietFrom, before + 1);
    r.heartbeatElapsed = last > before ? 0 : r.heartbeatElapsed;
    for (const progress of r.tracker.progress) {
      const follower = this.#follower(progress.id);
      const match = follower?.match ?? stored;
      progress.recentActive ||= match > progress.match;
      progress.match = match;
      progress.next = (follower === undefined ? stored : last) + 1;
      progress.freeInflights(match);
      progress.sentCommit = last > before ? this.#sentCommit : progress.sentCommit;
      progress.reportedCommit = Math.max(progress.reportedCommit, follower?.applied ?? 0);
    }
  }
}

/** Returns the messages to deliver after a hand-over, when the entries that were still being written are durable. */
export const whenStored = (r: Raft): readonly Message[] => [
  r.appResp(r.lead, r.log.lastIndex),
  storageAppendResp(r, null),
];

/** Returns the message to give to the member after a hand-over, when everything that was executed is applied. */
export const whenApplied = (r: Raft): Message =>
  storageApplyResp(r.id, [{ type: EntryType.Normal, term: r.term, index: r.log.applying, data: EMPTY_BYTES }]);
