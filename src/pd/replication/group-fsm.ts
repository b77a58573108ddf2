/**
 * One PD member as a synchronous state machine. Its inputs are ticks, messages and proposals; its outputs are batches to write,
 * messages to send and results. It owns the Raft core, its log, the membership, the deterministic state and the leader's lease. It
 * reads only the monotonic clock that it is given, and awaits nothing. The loop in `group-loop.ts` runs its effects and reports
 * back.
 *
 * ```text
 * propose ─► Raft log ─► batch (synced) ─► majority ─► committed ─► PdState.apply ─► result
 *                                                                        └► changed records join the next batch
 * ```
 *
 * A member serves only while it is the leader, has applied an entry of its own term, and holds the lease. No earlier lease is left
 * by then: a member does not vote while a lease that it has supported may be valid, unless the holder has given it up for a transfer.
 */
import { assert } from '../../base/assert.ts';
import type { WriteBatch } from '../../env/engine.ts';
import type { Logger } from '../../env/log.ts';
import { decodeConfChangeV2 } from '../../raft/conf-change.ts';
import { createMember, drivenSettings, Driver, type Effects } from '../../raft/driver.ts';
import { asksForPromise, LeaseLength } from '../../raft/lease-length.ts';
import type { RawNode } from '../../raft/raw-node.ts';
import { contextToPosition } from '../../raft/read-index.ts';
import type { ProgressView } from '../../raft/ready.ts';
import {
  type ConfChangeV2,
  type Entry,
  EntryType,
  type HardState,
  type Message,
  MsgType,
  type Role,
  type Snapshot,
} from '../../raft/types.ts';
import type { PdResult, PdState } from '../state/pd-state.ts';
import { applyCommand } from '../state/state-log.ts';
import type { GroupConfig } from './config.ts';
import {
  APPLIED_KEY,
  decodeGroupEntry,
  encodeApplied,
  encodeGroupEntry,
  type GroupCommand,
  type LogPosition,
  MEMBERS_KEY,
  writeRegions,
} from './group-record.ts';
import { GroupStorage, type SavedLog } from './group-storage.ts';
import { Lead } from './lead.ts';
import {
  type Member,
  type Membership,
  auditOfChange,
  changedMembership,
  encodeMembership,
  findMember,
  isSoleVoter,
  isVoter,
  priorityOf,
  updatedMembership,
  wasRemoved,
} from './membership.ts';

/** The maximum number of pending proposals; further ones are refused. */
export const PROPOSALS_MAX = 10_000;
/** The maximum payload bytes that are proposed but not yet applied. */
const UNCOMMITTED_BYTES_MAX: number = 64 * 1024 * 1024;
const APPEND_BYTES_MAX: number = 1024 * 1024;
const APPEND_INFLIGHT_MAX = 64;
/** The log may grow to this multiple of its limits for a member that receives a snapshot, which otherwise would need another one. */
const CATCH_UP_LOG_FACTOR = 8;
/** The maximum number of Ready rounds in one `collect`. Each round handles the work that the previous one enabled. */
const READIES_MAX = 64;
/** The maximum number of unknown members that are remembered. */
const PASSING_MAX = 16;

/** What became of a proposal. */
export type ProposalOutcome =
  | { readonly type: 'applied'; readonly result: PdResult }
  /** The proposal definitely had no effect. */
  | { readonly type: 'not-leader' }
  | { readonly type: 'busy' }
  /** A membership change that is not possible now. */
  | { readonly type: 'refused'; readonly reason: string }
  /** A later leader may or may not have applied the proposal. */
  | { readonly type: 'lost' };

export type GroupEffect =
  | { readonly type: 'send'; readonly to: Member; readonly message: Message }
  /** Raft waits for `snapshotSent` after each one. */
  | { readonly type: 'send-snapshot'; readonly to: Member; readonly message: Message }
  | { readonly type: 'make-snapshot' }
  /** Nothing else is collected before `installed`. */
  | {
      readonly type: 'install';
      readonly snapshot: Snapshot;
      readonly hardState: HardState;
      /** The entries that arrived after the snapshot and follow it in the log. */
      readonly entries: readonly Entry[];
    }
  /** This member is the leader and has applied everything that earlier leaders can have committed. */
  | { readonly type: 'lead'; readonly term: number }
  | { readonly type: 'step-down'; readonly term: number }
  /** A membership that excludes this member has taken effect. */
  | { readonly type: 'removed' };

export interface SavedGroup extends Omit<SavedLog, 'confState'> {
  readonly membership: Membership;
  readonly applied: LogPosition;
  readonly state: PdState;
}

export interface GroupFsmOptions {
  readonly id: number;
  readonly config: GroupConfig;
  readonly saved: SavedGroup;
  /** Measures the lease, so it must count the time for which the machine was suspended. */
  readonly monoMs: () => number;
  /** Uniform integer in [0, n). */
  readonly random: (n: number) => number;
  readonly log: Logger;
  /** Whether the process has run before, and so may have forgotten which leader's lease it supports. */
  readonly restarted: boolean;
}

interface Waiting {
  readonly index: number;
  readonly term: number;
  readonly done: (outcome: ProposalOutcome) => void;
}

interface Answer {
  readonly done: (outcome: ProposalOutcome) => void;
  readonly outcome: ProposalOutcome;
}

export class GroupFsm {
  /** The callbacks through which the driver executes the output of the Raft core. */
  static readonly #effectsForCore: Effects<GroupFsm, WriteBatch> = {
    promises: (fsm) => fsm.#storage.hardState,
    send: (fsm, message) => fsm.#send(message),
    append: (fsm, batch, entries, hardState) =>
      fsm.#storage.append(batch, entries, hardState ?? fsm.#storage.hardState),
    noteCommit: (fsm, commit) => fsm.#storage.noteCommit(commit),
    install: (fsm, _batch, snapshot, hardState, entries) => {
      fsm.#isInstalling = true;
      fsm.#effects.push({
        type: 'install',
        snapshot,
        hardState: hardState ?? { ...fsm.#storage.hardState, commit: snapshot.metadata.index },
        entries,
      });
    },
    apply: (fsm, batch, message) => fsm.#applyEntries(batch, message),
  };

  readonly id: number;
  readonly #config: GroupConfig;
  readonly #monoMs: () => number;
  readonly #log: Logger;
  readonly #storage: GroupStorage;
  readonly #node: RawNode;
  readonly #lead: Lead;
  readonly #leaseLength: LeaseLength;
  #state: PdState;
  #membership: Membership;
  #applied: LogPosition;
  #isInstalling = false;
  /** The applied index when a snapshot was last in transfer, or 0 once all members have reached it. */
  #catchUpIndex = 0;
  #isRemoved = false;
  #effects: GroupEffect[] = [];
  readonly #driver: Driver;
  #waiting: Waiting[] = [];
  /** Proposers of membership changes that are applied and not yet durable, oldest first. */
  readonly #changesApplied: Answer[] = [];
  /** The number of entries of `#changesApplied` that are already in a batch. */
  #changesWritten = 0;
  readonly #progress: ProgressView[] = [];
  /** The time at which each member was last heard from. The core's own activity flag is reset at every quorum check. */
  readonly #heardMs = new Map<number, number>();
  /** The time at which each member last answered a lease renewal within half of the lease. */
  readonly #promptMs = new Map<number, number>();
  /** The core's number for the latest lease renewal. It grows by one at each tick, and members echo it. */
  #lastRenewal = 0;
  #preCandidateTicks = 0;
  #isBarred = false;
  /**
   * Senders that this member does not know yet. A joining member knows no others before its first snapshot, and a member that was
   * down for a long time may have a leader that joined in the meantime.
   */
  readonly #passing = new Map<number, Member>();

  constructor(options: GroupFsmOptions) {
    const { id, config, saved, random, log } = options;
    this.id = id;
    this.#config = config;
    this.#monoMs = options.monoMs;
    this.#log = log;
    this.#state = saved.state;
    this.#membership = saved.membership;
    this.#applied = saved.applied;
    this.#leaseLength = new LeaseLength(config);
    this.#lead = new Lead({ length: this.#leaseLength, firstRenewal: random(2 ** 32) * 2 ** 20 + 1 });
    this.#storage = new GroupStorage({
      hardState: { ...saved.hardState, commit: Math.max(saved.hardState.commit, saved.applied.index) },
      confState: saved.membership.confState,
      truncated: saved.truncated,
      entries: saved.entries,
    });
    const settings = drivenSettings({
      electionTick: config.electionTicks,
      heartbeatTick: config.heartbeatTicks,
      random,
      maxSizePerMsg: APPEND_BYTES_MAX,
      maxInflightMsgs: APPEND_INFLIGHT_MAX,
      maxInflightBytes: 0,
      maxUncommittedBytes: UNCOMMITTED_BYTES_MAX,
      maxCommittedSizePerReady: 0,
    });
    this.#node = createMember(settings, {
      id,
      storage: this.#storage,
      applied: saved.applied.index,
      log,
      voteGraceTicks: options.restarted && !isSoleVoter(saved.membership, id) ? config.electionTicks : 0,
    });
    this.#driver = new Driver(id, this.#node);
  }

  // ------------------------------------------------------------------------------------------------------ views

  get state(): Readonly<PdState> {
    return this.#state;
  }

  get membership(): Membership {
    return this.#membership;
  }

  get applied(): LogPosition {
    return this.#applied;
  }

  get truncated(): LogPosition {
    return this.#storage.truncated;
  }

  get term(): number {
    return this.#node.term;
  }

  get isLeader(): boolean {
    return this.#lead.term !== undefined;
  }

  /** The current leader, if known. It may be this member. */
  get leader(): Member | undefined {
    return this.#node.lead === 0 ? undefined : findMember(this.#membership, this.#node.lead);
  }

  get commitIndex(): number {
    return this.#node.committed;
  }

  get lastIndex(): number {
    return this.#node.lastIndex;
  }

  /** Whether a membership change is in progress, which blocks another one. */
  get changesMembership(): boolean {
    return this.#node.pendingConfIndex > this.#applied.index || this.#node.isJoint;
  }

  /** Returns the leader's view of every member, including itself; empty on a non-leader. The next call overwrites the entries. */
  progress(): readonly ProgressView[] {
    const count = this.#node.forEachProgressInto(this.#progress);
    return this.#progress.slice(0, count);
  }

  /** Whether a member was heard from within the last election timeout; true for this one. */
  isAnswering(id: number): boolean {
    const { electionTicks, tickMs } = this.#config;
    const heardMs = this.#heardMs.get(id);
    return id === this.id || (heardMs !== undefined && this.#monoMs() - heardMs < electionTicks * tickMs);
  }

  /**
   * Whether this member may answer as the leader of `term` right now. The lease counts from when the request was sent to the
   * majority, so a process that was suspended for longer finds it expired before it answers anything.
   */
  servesTerm(term: number): boolean {
    return (
      this.#node.term === term &&
      this.#node.role === 'leader' &&
      this.#lead.serves(term, this.#monoMs(), isSoleVoter(this.#membership, this.id))
    );
  }

  /** Whether a member has recently answered quickly enough to hold a lease itself. */
  isPrompt(id: number): boolean {
    return this.#monoMs() - (this.#promptMs.get(id) ?? -Infinity) < this.#leaseLength.longestMs;
  }

  /** Whether this leader has been slow for longer than a lease. Its heartbeats still prevent an election. */
  get isTooSlow(): boolean {
    return this.#lead.slowMs > this.#leaseLength.longestMs;
  }

  // ------------------------------------------------------------------------------------------------------ input

  /** Campaigns immediately if this member is the only voter, which needs no election timeout. */
  start(): void {
    if (isSoleVoter(this.#membership, this.id)) {
      this.#node.campaign();
    }
  }

  tick(): void {
    this.#leaseLength.tick(this.#monoMs(), true);
    this.#node.tick();
    this.#repeatPreVote();
    this.#settleTransfer();
    if (this.#node.appliedInTerm() && !isSoleVoter(this.#membership, this.id)) {
      this.#lead.tick(this.#monoMs());
    }
    this.#renewLease();
  }

  /** A pre-vote changes no term and ends no lease, so one that was lost or came too early need not wait for another election timeout. */
  #repeatPreVote(): void {
    this.#preCandidateTicks = this.#node.role === 'pre-candidate' && !this.#isBarred ? this.#preCandidateTicks + 1 : 0;
    if (this.#preCandidateTicks > this.#config.heartbeatTicks) {
      this.#preCandidateTicks = 1;
      this.#node.campaign();
    }
  }

  /** Handles a message from another member. Invalid messages are dropped. */
  receive(message: Message): void {
    const { from, type, context } = message;
    const { tickMs } = this.#config;
    const nowMs = this.#monoMs();
    if (!asksForPromise(message)) {
      this.#leaseLength.notePromise(message.promiseMs);
    }
    const result = this.#node.step(message);
    if (result.type === 'ok') {
      this.#heardMs.set(from, nowMs);
      if (
        type === MsgType.HeartbeatResp &&
        context.length > 0 &&
        (this.#lastRenewal - contextToPosition(context)) * tickMs < this.#leaseLength.longestMs / 2
      ) {
        this.#promptMs.set(from, nowMs);
      }
    }
    if (result.type === 'malformed') {
      this.#log.warn(
        { from: message.from, reason: result.reason },
        'a malformed message of another member was dropped',
      );
    }
  }

  /** Proposes a command in `term`; `done` is called exactly once. */
  propose(term: number, command: GroupCommand, done: (outcome: ProposalOutcome) => void): void {
    if (this.#refused(term, done)) {
      return;
    }
    const result = this.#node.propose(encodeGroupEntry({ term, command }));
    this.#await(result, done);
  }

  /** Proposes a membership change; `done` is called exactly once. */
  proposeChange(term: number, change: ConfChangeV2, done: (outcome: ProposalOutcome) => void): void {
    if (this.#refused(term, done)) {
      return;
    }
    this.#await(this.#node.proposeConfChange(change), done);
  }

  #refused(term: number, done: (outcome: ProposalOutcome) => void): boolean {
    if (this.#lead.term !== term || this.#node.term !== term) {
      done({ type: 'not-leader' });
      return true;
    }
    if (this.#waiting.length >= PROPOSALS_MAX) {
      done({ type: 'busy' });
      return true;
    }
    return false;
  }

  #await(result: ReturnType<RawNode['propose']>, done: (outcome: ProposalOutcome) => void): void {
    switch (result.type) {
      case 'proposed':
        this.#waiting.push({ index: result.index, term: result.term, done });
        return;
      case 'refused':
        done({ type: 'refused', reason: result.reason });
        return;
      case 'dropped':
        done(result.reason === 'uncommitted-limit' ? { type: 'busy' } : { type: 'not-leader' });
        return;
      case 'forwarded':
        assert(false, 'proposals are never forwarded');
    }
  }

  /** A barred member does not campaign. */
  bar(isBarred: boolean): void {
    this.#isBarred = isBarred;
    this.#node.barred = isBarred;
  }

  get isTransferring(): boolean {
    return this.#node.leadTransferee !== 0;
  }

  /** Sends a round of heartbeats. The result tells whether a member has answered since, and is valid within this term. */
  pollMembers(): (id: number) => boolean {
    const round = this.#node.pollMembers();
    return (id) => this.#node.hasAnswered(id, round);
  }

  /** Starts transferring leadership to another voter. The lease ends when that voter is told to take over. */
  transferLeader(to: number): void {
    this.#node.transferLeader(to);
  }

  unreachable(id: number): void {
    this.#node.reportUnreachable(id);
  }

  /** Call when a member is lost (`raft/leader-watch.ts`). If it was the leader, the voters campaign in the order of their priorities. */
  lost(id: number): void {
    if (this.#node.lead === id) {
      const voters = this.#membership.members.filter((one) => one.id !== id && isVoter(this.#membership, one.id));
      this.#node.replaceLeader(voters.sort((a, b) => priorityOf(b) - priorityOf(a)).map((one) => one.id));
    }
  }

  snapshotSent(id: number, ok: boolean): void {
    this.#node.reportSnapshot(id, ok);
  }

  /** Delivers the requested snapshot; undefined if it could not be created. */
  snapshotMade(snapshot: Snapshot | undefined): void {
    this.#storage.offerSnapshot(snapshot);
  }

  /** Call when all batches up to `number` are durable. */
  persisted(number: number): void {
    this.#driver.persisted(number, this, GroupFsm.#effectsForCore);
  }

  /** Call when the snapshot is durable; `saved` is what the database holds now. */
  installed(
    saved: { readonly state: PdState; readonly membership: Membership },
    { snapshot, hardState, entries }: Extract<GroupEffect, { type: 'install' }>,
  ): void {
    assert(this.#isInstalling, 'no snapshot was being installed');
    this.#isInstalling = false;
    const { index, term } = snapshot.metadata;
    this.#storage.reset(snapshot, hardState, entries);
    this.#state = saved.state;
    this.#membership = saved.membership;
    this.#applied = { index, term };
    this.#forgetPassing();
    this.#checkOwnMembership();
    this.persisted(this.#driver.lastNumber);
  }

  /** Call when the process stops or can no longer write. Pending proposals end as lost, and nothing more is acknowledged. */
  abandon(): void {
    this.#stepDown();
    for (const { done } of this.#changesApplied.splice(0)) {
      done(LOST);
    }
    this.#driver.abandon();
    this.#effects = [];
  }

  // ------------------------------------------------------------------------------------------------------ output

  get hasWork(): boolean {
    return !this.#isInstalling && (this.#node.hasReady() || this.#effects.length > 0);
  }

  takeEffects(): readonly GroupEffect[] {
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  /**
   * Collects the pending work of the Raft core. The batch must be written in order with those of earlier calls, and then `persisted`
   * must be called with the returned number. Returns undefined if nothing waits for this batch, which may be empty.
   */
  collect(batch: WriteBatch): number | undefined {
    let mustReport: number | undefined;
    const before = this.#applied.index;
    for (let i = 0; i < READIES_MAX && !this.#isInstalling && this.#node.hasReady(); i++) {
      mustReport = this.#collectOne(batch) ?? mustReport;
    }
    if (this.#applied.index !== before) {
      this.#compact(batch);
      batch.put(APPLIED_KEY, encodeApplied({ applied: this.#applied, truncated: this.#storage.truncated }));
    }
    const changes = this.#changesApplied.length - this.#changesWritten;
    if (changes > 0) {
      this.#changesWritten += changes;
      mustReport = this.#driver.afterBatch(() => {
        this.#changesWritten -= changes;
        for (const { done, outcome } of this.#changesApplied.splice(0, changes)) {
          done(outcome);
        }
      });
    }
    if (this.#storage.takeWanted()) {
      this.#effects.push({ type: 'make-snapshot' });
    }
    return mustReport;
  }

  #collectOne(batch: WriteBatch): number | undefined {
    const ready = this.#node.ready();
    if (ready.softState !== null) {
      this.#changeRole(ready.softState.role);
    }
    for (const { requestContext } of ready.readStates) {
      this.#lead.answered(requestContext, this.#monoMs(), this.#config.tickMs);
    }
    const number = this.#driver.carryOut(ready, batch, this, GroupFsm.#effectsForCore);
    this.#announce();
    // A snapshot installation reports its own completion, through `installed`.
    return this.#isInstalling ? undefined : number;
  }

  #send(message: Message): void {
    const to = findMember(this.#membership, message.to) ?? this.#passing.get(message.to);
    this.#leaseLength.stamp(message);
    if (message.type === MsgType.TimeoutNow) {
      // The transferee may win an election at any later time in this term, without waiting for the lease to expire.
      this.#lead.handOver();
    } else if (message.type === MsgType.Heartbeat && message.context.length > 0) {
      this.#lastRenewal = contextToPosition(message.context);
    }
    if (to === undefined) {
      if (message.type === MsgType.Snap) {
        this.#node.reportSnapshot(message.to, false);
      }
      return;
    }
    this.#effects.push({ type: message.type === MsgType.Snap ? 'send-snapshot' : 'send', to, message });
  }

  /** Remembers the address of a sender that this member does not know yet, so that it can reply. */
  introduce(member: Member): void {
    const { id } = member;
    const isUnknown = findMember(this.#membership, id) === undefined && !wasRemoved(this.#membership, id);
    if (isUnknown && (this.#passing.has(id) || this.#passing.size < PASSING_MAX)) {
      this.#passing.set(id, member);
    }
  }

  // ------------------------------------------------------------------------------------------------------ apply

  #applyEntries(batch: WriteBatch, apply: Message): void {
    let membersChanged = false;
    for (const entry of apply.entries) {
      assert(entry.index === this.#applied.index + 1, 'entries are applied in order', {
        index: entry.index,
        applied: this.#applied.index,
      });
      const result = this.#applyEntry(entry, batch);
      membersChanged ||= result.membersChanged;
      this.#applied = { index: entry.index, term: entry.term };
      this.#answer(entry, result.outcome);
    }
    if (membersChanged) {
      batch.put(MEMBERS_KEY, encodeMembership(this.#membership));
      this.#forgetPassing();
      this.#checkOwnMembership();
    }
    for (const response of apply.responses) {
      this.#node.step(response);
    }
  }

  #applyEntry(
    entry: Entry,
    batch: WriteBatch,
  ): { readonly outcome: ProposalOutcome; readonly membersChanged: boolean } {
    if (entry.type !== EntryType.Normal) {
      return { outcome: this.#applyChange(decodeConfChangeV2(entry.data), batch), membersChanged: true };
    }
    if (entry.data.length === 0) {
      return { outcome: DONE, membersChanged: false };
    }
    const { term, command } = decodeGroupEntry(entry.data);
    if (term !== entry.term) {
      // The command was proposed in another term, so it must not take effect in this one.
      return { outcome: { type: 'not-leader' }, membersChanged: false };
    }
    switch (command.type) {
      case 'command':
        return {
          outcome: { type: 'applied', result: applyCommand(this.#state, command.command, batch) },
          membersChanged: false,
        };
      case 'regions':
        writeRegions(command.changes, batch);
        return { outcome: DONE, membersChanged: false };
      case 'member':
        this.#membership = updatedMembership(this.#membership, command.member);
        return { outcome: DONE, membersChanged: true };
      case 'priority':
        this.#membership = updatedMembership(this.#membership, {
          id: command.id,
          leaderPriority: command.leaderPriority,
        });
        return { outcome: DONE, membersChanged: true };
    }
  }

  #applyChange(change: ConfChangeV2, batch: WriteBatch): ProposalOutcome {
    const wasAlone = isSoleVoter(this.#membership, this.id);
    this.#membership = changedMembership(this.#membership, change, this.#node.applyConfChange(change));
    if (wasAlone && !isSoleVoter(this.#membership, this.id)) {
      // Until now no other member could be the leader, and the new voter alone is not a majority.
      this.#lead.renewAlone(this.#monoMs());
      this.#renewLease();
    }
    const audit = auditOfChange(change);
    if (audit === undefined) {
      return DONE;
    }
    const command = { type: 'audited', command: undefined, audits: [audit] } as const;
    return { type: 'applied', result: applyCommand(this.#state, command, batch) };
  }

  #answer(entry: Entry, outcome: ProposalOutcome): void {
    for (let head = this.#waiting[0]; head !== undefined && head.index <= entry.index; head = this.#waiting[0]) {
      this.#waiting.shift();
      const answer = head.index === entry.index && head.term === entry.term ? outcome : LOST;
      if (entry.type === EntryType.Normal) {
        head.done(answer);
      } else {
        // Once answered, the caller may shut down a removed member. The answer therefore waits until the new membership is on disk:
        // before that, this member would need the removed member's vote after a restart.
        this.#changesApplied.push({ done: head.done, outcome: answer });
      }
    }
  }

  /** Truncates the log, but keeps recent entries so that members with a small lag need no snapshot. */
  #compact(batch: WriteBatch): void {
    const { logKeepEntries, logKeepBytes } = this.#config;
    const { truncated, bytes } = this.#storage;
    const kept = this.#applied.index - truncated.index;
    if (
      this.#isCatchingUp() &&
      kept <= CATCH_UP_LOG_FACTOR * logKeepEntries &&
      bytes <= CATCH_UP_LOG_FACTOR * logKeepBytes
    ) {
      return;
    }
    if (kept > 2 * logKeepEntries) {
      this.#storage.compact(batch, this.#applied.index - logKeepEntries);
    } else if (bytes > logKeepBytes && kept > 1) {
      this.#storage.compact(batch, truncated.index + Math.ceil(kept / 2));
    }
  }

  /** Returns whether a member still needs the entries that were written while its snapshot was in transfer. */
  #isCatchingUp(): boolean {
    const views = this.#node.progress();
    if (views.some(({ state }) => state === 'snapshot')) {
      this.#catchUpIndex = this.#applied.index;
    } else if (
      views.every(({ match }) => match >= this.#catchUpIndex) ||
      this.#storage.truncated.index >= this.#catchUpIndex
    ) {
      this.#catchUpIndex = 0;
    }
    return this.#catchUpIndex > 0;
  }

  #forgetPassing(): void {
    for (const id of this.#passing.keys()) {
      if (id <= this.#membership.lastId) {
        this.#passing.delete(id);
      }
    }
    for (const id of this.#heardMs.keys()) {
      if (wasRemoved(this.#membership, id)) {
        this.#heardMs.delete(id);
        this.#promptMs.delete(id);
      }
    }
  }

  #checkOwnMembership(): void {
    if (
      !this.#isRemoved &&
      this.#membership.members.length > 0 &&
      findMember(this.#membership, this.id) === undefined
    ) {
      this.#isRemoved = true;
      this.#effects.push({ type: 'removed' });
    }
  }

  // --------------------------------------------------------------------------------------------------- leadership

  #changeRole(role: Role): void {
    const { term } = this.#node;
    if (role !== 'leader') {
      this.#stepDown();
    } else if (this.#lead.term !== term) {
      this.#stepDown();
      this.#lead.begin(term);
    }
  }

  #stepDown(): void {
    const announcedTerm = this.#lead.end();
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { done } of waiting) {
      done(LOST);
    }
    if (announcedTerm !== undefined) {
      this.#effects.push({ type: 'step-down', term: announcedTerm });
    }
  }

  #announce(): void {
    if (this.#lead.term === undefined || !this.#node.appliedInTerm()) {
      return;
    }
    const term = this.#lead.announce();
    if (term !== undefined) {
      this.#renewLease();
      this.#effects.push({ type: 'lead', term });
    }
  }

  /** Asks the majority to confirm the leadership. The renewed lease counts from the time of the request. */
  #renewLease(): void {
    const context = isSoleVoter(this.#membership, this.id) ? undefined : this.#lead.ask(this.#monoMs());
    if (context !== undefined) {
      this.#node.readIndex(context);
    }
  }

  /**
   * Steps down after a failed leadership transfer. The transferee may still take over in this term, so the lease stays invalid and
   * no member would serve. Stepping down allows a new term, in which the old transfer has no effect.
   */
  #settleTransfer(): void {
    if (this.#lead.isHandedOver && this.#node.leadTransferee === 0) {
      this.#node.stepDown();
    }
  }
}

const LOST: ProposalOutcome = Object.freeze({ type: 'lost' });
const DONE: ProposalOutcome = Object.freeze({ type: 'applied', result: Object.freeze({ type: 'done' }) });
