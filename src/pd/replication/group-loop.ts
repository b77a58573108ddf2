/**
 * Runs one member's state machine in a loop that takes its inputs, writes its batches in order, sends its messages and feeds
 * completions back. All asynchronous work is in this file.
 */
import { RecordError } from '../../codec/record.ts';
import { DiskWatch } from '../../engine/disk-watch.ts';
import { type Clock, type TimerId, sleep } from '../../env/clock.ts';
import { type Engine, EngineClosedError, type WriteBatch } from '../../env/engine.ts';
import type { Env } from '../../env/env.ts';
import type { Logger } from '../../env/log.ts';
import { FEATURE_LEVEL } from '../../meta/feature-level.ts';
import type { ProcessReport } from '../../meta/heartbeat.ts';
import { LeaderWatch } from '../../raft/leader-watch.ts';
import { LeaseClock } from '../../raft/lease.ts';
import { asksForPromise } from '../../raft/lease-length.ts';
import type { ConfChangeV2, Message } from '../../raft/types.ts';
import { type Result, ok, refuse, refused } from '../schedule/verdict.ts';
import type { AuditEntry, AuditInput } from '../state/audit-log.ts';
import type { PdResult, PdState } from '../state/pd-state.ts';
import { type MemberSight, type ProcessSight, sightOf } from '../time/process-sight.ts';
import type { GroupConfig } from './config.ts';
import { GroupBusyError, LeadershipLostError, NotLeaderError, describeMember } from './errors.ts';
import { installSnapshot, makeSnapshot } from './group-disk.ts';
import { type GroupEffect, GroupFsm, type ProposalOutcome, type SavedGroup } from './group-fsm.ts';
import type { GroupCommand } from './group-record.ts';
import { type Member, type Membership, isVoter } from './membership.ts';
import {
  type GroupView,
  type MemberChangeOptions,
  describeChange,
  planJoin,
  planPriority,
  planPromotion,
  planRemoval,
  planTransfer,
} from './membership-change.ts';
import { StallWatch } from './stall-watch.ts';
import { Succession } from './succession.ts';

/** Returns the report that a member sends to the others about itself. */
export const ownReport = (clock: Pick<Clock, 'wallMs'>, stalledSeconds?: number): ProcessReport => ({
  wallMs: clock.wallMs(),
  featureLevel: FEATURE_LEVEL,
  version: '',
  stalledSeconds,
});

/** Delivers messages to other members. It may lose, duplicate and delay them. */
export interface GroupTransport {
  send(to: Member, message: Message): void;
  /** Sends all queued messages. */
  flush(): void;
  /** `done` is called exactly once, later. */
  sendSnapshot(to: Member, message: Message, done: (ok: boolean) => void): void;
}

/** The transport of a single-member Raft group, which has no other members to send to. */
export const NO_TRANSPORT: GroupTransport = {
  send: () => undefined,
  flush: () => undefined,
  sendSnapshot: () => {
    throw new Error('a group of one sends no snapshots');
  },
};

export interface GroupEvents {
  /** Called when this member is the leader and has applied everything that earlier leaders can have committed. */
  readonly onLead: (term: number) => void;
  readonly onStepDown: (term: number) => void;
  /** Called when this member has been removed permanently. */
  readonly onRemoved: () => void;
}

export interface MemberStatus extends Member {
  readonly isLeader: boolean;
  readonly isVoter: boolean;
  /** Whether the leader has heard from the member recently; undefined if this member is not the leader. */
  readonly isAnswering: boolean | undefined;
  /** The number of entries by which the member lags behind the commit index; undefined if this member is not the leader. */
  readonly lag: number | undefined;
}

export interface GroupStatus {
  readonly term: number;
  readonly members: readonly MemberStatus[];
  readonly appliedIndex: number;
}

/** A member that was added or removed, with the audit log entry of the change. A dry run has no entry. */
export interface ChangedMember extends Member {
  readonly audit?: AuditEntry;
}

const changedMember = (member: Member, audit: AuditInput, sequence: number | undefined): ChangedMember =>
  sequence === undefined ? member : { ...member, audit: { ...audit, sequence } };

/** The maximum number of rounds of a join. A round may first have to remove an old learner of the same name. */
const JOIN_ROUNDS_MAX = 3;
/** How long after a change of a priority the leadership stays where it is. */
const PRIORITY_DELAY_MS = 2_000;

export interface PdGroupOptions {
  readonly env: Env;
  readonly engine: Engine;
  readonly id: number;
  readonly config: GroupConfig;
  readonly saved: SavedGroup;
  readonly restarted: boolean;
  readonly transport: GroupTransport;
  readonly events: GroupEvents;
}

export class PdGroup {
  readonly stalls: StallWatch = new StallWatch();
  readonly #env: Env;
  readonly #log: Logger;
  readonly #engine: Engine;
  readonly #config: GroupConfig;
  readonly #fsm: GroupFsm;
  readonly #diskWatch: DiskWatch;
  readonly #leaderWatch: LeaderWatch;
  readonly #succession = new Succession();
  readonly #transport: GroupTransport;
  readonly #events: GroupEvents;
  /** The latest report of each other member about itself. */
  readonly #sights = new Map<number, ProcessSight>();
  #timer: TimerId | undefined;
  #isScheduled = false;
  #isClosed = false;
  #isMakingSnapshot = false;
  /** Resolves when every batch handed out so far is durable. Never rejects. */
  #lastWrite: Promise<void> = Promise.resolve();
  /** Whether the promotion of a learner is in flight. */
  #promoting = false;
  #transferFromMs = 0;

  constructor(options: PdGroupOptions) {
    const { env, id, config, saved, restarted } = options;
    this.#env = env;
    this.#log = env.log.child({ component: 'pd-group', memberId: id });
    this.#engine = options.engine;
    this.#diskWatch = new DiskWatch(this.#log);
    this.#config = config;
    this.#transport = options.transport;
    this.#events = options.events;
    this.#leaderWatch = new LeaderWatch(env.clock, config, (lost) => this.#feed(() => this.#fsm.lost(lost)));
    const rng = env.rng.fork(`pd-group-${id}`);
    const leaseClock = new LeaseClock(env.clock);
    this.#fsm = new GroupFsm({
      id,
      config,
      saved,
      restarted,
      monoMs: () => leaseClock.nowMs(),
      random: (n) => rng.below(n),
      log: this.#log,
    });
  }

  /** Starts ticking and voting. The only member of a Raft group also becomes the leader. */
  start(): void {
    this.#guard(() => this.#fsm.start());
    this.#armTick();
    this.#schedule();
  }

  /** Stops acknowledging anything immediately, then waits for the writes in flight. Idempotent. */
  async close(): Promise<void> {
    if (!this.#isClosed) {
      this.#isClosed = true;
      this.#env.clock.clearTimer(this.#timer);
      this.#fsm.abandon();
    }
    await this.#lastWrite;
  }

  // ------------------------------------------------------------------------------------------------------ views

  get id(): number {
    return this.#fsm.id;
  }

  get state(): Readonly<PdState> {
    return this.#fsm.state;
  }

  get membership(): Membership {
    return this.#fsm.membership;
  }

  get leader(): Member | undefined {
    return this.#fsm.leader;
  }

  get term(): number {
    return this.#fsm.term;
  }

  /** The index before the first log entry that is kept. */
  get logBegin(): number {
    return this.#fsm.truncated.index;
  }

  /** The term in which this member is the leader; undefined if it is not the leader. */
  get leadTerm(): number | undefined {
    return this.#fsm.isLeader ? this.#fsm.term : undefined;
  }

  /** Whether this member may answer as the leader of `term` right now. Call it after the last `await` before the answer. */
  servesTerm(term: number): boolean {
    return !this.#isClosed && this.#fsm.servesTerm(term);
  }

  status(): GroupStatus {
    const { id, membership, leader, term, commitIndex, applied } = this.#fsm;
    const progress = this.#fsm.progress();
    return {
      term,
      appliedIndex: applied.index,
      members: membership.members.map((member) => {
        const seen = progress.find((one) => one.id === member.id);
        return {
          ...member,
          isLeader: member.id === leader?.id,
          isVoter: isVoter(membership, member.id),
          isAnswering: seen === undefined ? undefined : this.#fsm.isAnswering(member.id),
          lag:
            seen === undefined ? undefined : Math.max(0, commitIndex - (member.id === id ? commitIndex : seen.match)),
        };
      }),
    };
  }

  /** Returns the status of every member as this one sees it, including itself. */
  sights(): readonly MemberSight[] {
    const { clock } = this.#env;
    return this.membership.members.map(({ id, name }) => ({
      id,
      name,
      sight: id === this.id ? sightOf(ownReport(clock), clock.monoMs()) : this.#sights.get(id),
    }));
  }

  // ------------------------------------------------------------------------------------------------------ input

  /** Records another member's report about itself. */
  heard(id: number, report: ProcessReport | undefined): void {
    this.stalls.others.set(id, report?.stalledSeconds ?? 0);
    this.#sights.set(id, sightOf(report, this.#env.clock.monoMs()));
  }

  /** Handles a message from another member. @param from the sender, with the address for replies */
  receive(message: Message, from: Member): void {
    if (!this.#isClosed) {
      if (asksForPromise(message)) {
        this.#leaderWatch.promise(message.from, message.promiseMs);
      }
      this.#feed(() => {
        this.#fsm.introduce(from);
        this.#fsm.receive(message);
      });
    }
  }

  /** Call when sending to member `id` has failed. */
  unreachable(id: number): void {
    if (!this.#isClosed) {
      this.#leaderWatch.onClosed(id);
      this.#feed(() => this.#fsm.unreachable(id));
    }
  }

  /**
   * Executes a command in `term`, the term of the caller's leadership. Resolves when the command is applied, which is after a
   * majority has made it durable.
   * @throws NotLeaderError (not applied), LeadershipLostError (outcome unknown), GroupBusyError
   */
  async propose(term: number, command: GroupCommand): Promise<PdResult> {
    const outcome = await this.#ask((done) => this.#fsm.propose(term, command, done));
    if (outcome.type !== 'applied') {
      throw this.#errorOf(outcome);
    }
    return outcome.result;
  }

  #errorOf({ type }: Exclude<ProposalOutcome, { type: 'applied' }>): Error {
    return type === 'lost' ? new LeadershipLostError() : type === 'busy' ? new GroupBusyError() : this.notLeader();
  }

  notLeader(why?: string): NotLeaderError {
    const { leader } = this.#fsm;
    return new NotLeaderError(leader?.id === this.id ? undefined : leader, why);
  }

  #ask(start: (done: (outcome: ProposalOutcome) => void) => void): Promise<ProposalOutcome> {
    if (this.#isClosed) {
      return Promise.resolve({ type: 'not-leader' });
    }
    return new Promise((resolve) => {
      this.#guard(() => start(resolve));
      this.#schedule();
    });
  }

  /** Resolves when everything applied so far is readable from the engine. */
  flush(): Promise<void> {
    return this.#lastWrite;
  }

  // ------------------------------------------------------------------------------------------------------ members

  #view(): GroupView {
    const { id, membership, commitIndex, changesMembership } = this.#fsm;
    return {
      self: id,
      membership,
      progress: this.#fsm.progress(),
      commitIndex,
      isChanging: changesMembership,
      isAnswering: (member) => this.#fsm.isAnswering(member),
    };
  }

  /** Admits a member with an empty directory; it votes as soon as it has caught up. @throws as `propose` */
  async addMember(joining: { readonly name: string; readonly address: string }): Promise<Result<ChangedMember>> {
    for (let round = 0; round < JOIN_ROUNDS_MAX; round++) {
      const term = this.#requireLead();
      const plan = planJoin(this.#view(), joining, this.#env.clock.wallMs());
      if (plan.type === 'refused') {
        return plan;
      }
      const done = await this.#change(term, plan.value.change);
      if (done.type === 'refused') {
        return done;
      }
      if (plan.value.type === 'add') {
        return ok(changedMember(plan.value.member, plan.value.audit, done.value));
      }
    }
    return refused(refuse('MembershipChanging', `another process is already joining as ${joining.name}`, 'try again'));
  }

  /** @param which name or id. @throws as `propose` */
  async removeMember(
    which: string,
    dryRun: boolean,
    options: MemberChangeOptions = {},
  ): Promise<Result<ChangedMember>> {
    const term = this.#requireLead();
    const { clock } = this.#env;
    // Only answers to this poll count, because a member may have died since its last message.
    const isAnswering = this.#fsm.pollMembers();
    const planNow = (): ReturnType<typeof planRemoval> =>
      planRemoval({ ...this.#view(), isAnswering }, which, options, clock.wallMs());
    let plan = planNow();
    for (
      let tick = 0;
      tick < this.#config.electionTicks && plan.type === 'refused' && plan.refusal.code === 'WouldLoseQuorum';
      tick++
    ) {
      this.#schedule();
      await sleep(clock, this.#config.tickMs, 'poll-members');
      if (this.#requireLead() !== term) {
        throw this.notLeader();
      }
      plan = planNow();
      // A heartbeat may have been lost. The answer to a later round counts too.
      this.#fsm.pollMembers();
    }
    if (plan.type === 'refused' || dryRun) {
      return plan.type === 'refused' ? plan : ok(plan.value.member);
    }
    const { member, change, audit } = plan.value;
    const done = await this.#change(term, change);
    return done.type === 'refused' ? done : ok(changedMember(member, audit, done.value));
  }

  /** Returns the member to which leadership would be transferred. @throws NotLeaderError */
  planTransfer(which: string | undefined, options: MemberChangeOptions = {}): Result<Member> {
    this.#requireLead();
    return planTransfer(this.#view(), which, options);
  }

  /** Starts a leadership transfer and returns its target. @throws NotLeaderError */
  transferLeader(which: string | undefined, options: MemberChangeOptions = {}): Result<Member> {
    const plan = this.planTransfer(which, options);
    if (plan.type === 'ok' && plan.value.id !== this.id) {
      this.#log.info({ to: describeMember(plan.value) }, 'transferring leadership');
      this.#guard(() => this.#fsm.transferLeader(plan.value.id));
      this.#schedule();
    }
    return plan;
  }

  /** Replicates a member's leader priority. @param which name or id. @throws as `propose` */
  async setPriority(which: string, priority: number, options: MemberChangeOptions = {}): Promise<Result<Member>> {
    const term = this.#requireLead();
    const plan = planPriority(this.#view(), which, priority, options);
    if (plan.type === 'ok') {
      // The caller still has to write the audit log, which a transfer would prevent.
      this.#transferFromMs = this.#env.clock.monoMs() + PRIORITY_DELAY_MS;
      await this.propose(term, { type: 'priority', id: plan.value.id, leaderPriority: priority });
    }
    return plan;
  }

  /** Replicates a member's new name or address. @throws as `propose` */
  async updateMember(member: Member): Promise<void> {
    await this.propose(this.#requireLead(), { type: 'member', member });
  }

  #requireLead(): number {
    const term = this.leadTerm;
    if (term === undefined || !this.servesTerm(term)) {
      throw this.notLeader();
    }
    return term;
  }

  /** Proposes a membership change. @returns the sequence number of its audit log entry */
  async #change(term: number, change: ConfChangeV2): Promise<Result<number | undefined>> {
    this.#log.info({ change: describeChange(change) }, 'changing the members of PD');
    const outcome = await this.#ask((done) => this.#fsm.proposeChange(term, change, done));
    switch (outcome.type) {
      case 'applied':
        return ok(outcome.result.type === 'done' ? outcome.result.firstAudit : undefined);
      case 'refused':
        return refused(
          refuse('MembershipChanging', `the change is not possible now: ${outcome.reason}`, 'try again in a moment'),
        );
      case 'lost':
      case 'busy':
      case 'not-leader':
        throw this.#errorOf(outcome);
    }
  }

  #promote(): void {
    const term = this.leadTerm;
    if (term === undefined || this.#promoting || !this.#fsm.servesTerm(term)) {
      return;
    }
    const change = this.#fsm.membership.confState.learners.length === 0 ? undefined : planPromotion(this.#view());
    if (change === undefined) {
      return;
    }
    this.#promoting = true;
    this.#change(term, change)
      .catch((cause: unknown) => this.#log.debug({ cause }, 'a member was not promoted'))
      .finally(() => {
        this.#promoting = false;
      });
  }

  // ------------------------------------------------------------------------------------------------------ loop

  #armTick(): void {
    this.#timer = this.#env.clock.setTimer(
      this.#config.tickMs,
      () => {
        if (!this.#isClosed) {
          // Tick only once, however late the timer is: a local stall must not look like an unreachable leader.
          this.#guard(() => this.#fsm.tick());
          this.#watchFitness();
          this.#watchStalls();
          this.#followPriority();
          this.#promote();
          this.#schedule();
          this.#armTick();
        }
      },
      'pd-group-tick',
    );
  }

  /** A leader whose disk is stalled, or that is too slow, transfers leadership. A stalled member also does not campaign. */
  #watchFitness(): void {
    const hasChanged = this.#diskWatch.tick(this.#env.clock.monoMs(), this.#engine.writes);
    const isStalled = this.#diskWatch.stall !== undefined;
    if (hasChanged) {
      this.#fsm.bar(isStalled);
    }
    if ((isStalled || this.#fsm.isTooSlow) && this.#fsm.isLeader && !this.#fsm.isTransferring) {
      const successor = planTransfer(this.#view(), undefined);
      if (successor.type === 'ok') {
        this.#guard(() => this.#fsm.transferLeader(successor.value.id));
      }
    }
  }

  #watchStalls(): void {
    const { clock } = this.#env;
    const fsm = this.#fsm;
    this.stalls.tick(clock.monoMs(), clock.cpuMs?.() ?? 0, this.#config.tickMs);
    const candidates = (): Member[] =>
      fsm.membership.members.filter(({ id, name }) => id !== this.id && planTransfer(this.#view(), name).type === 'ok');
    const successor =
      fsm.isLeader && !fsm.isTransferring ? this.stalls.successor(candidates, clock.monoMs()) : undefined;
    if (successor !== undefined) {
      this.#log.warn({ to: describeMember(successor) }, 'this member is starved of CPU, and transfers its leadership');
      this.#guard(() => fsm.transferLeader(successor.id));
    }
  }

  #followPriority(): void {
    const fsm = this.#fsm;
    const nowMs = this.#env.clock.monoMs();
    this.#succession.noteLeader(fsm.membership, fsm.leader, nowMs);
    if (!fsm.servesTerm(fsm.term) || fsm.isTransferring) {
      this.#succession.reset();
      return;
    }
    this.#succession.observe(this.#view(), (id) => fsm.isPrompt(id) && !this.stalls.isWorse(id), nowMs);
    const successor = nowMs < this.#transferFromMs ? undefined : this.#succession.choose(this.#view(), nowMs);
    if (successor !== undefined) {
      this.#log.info({ to: describeMember(successor) }, 'transferring leadership to a member with a higher priority');
      this.#guard(() => fsm.transferLeader(successor.id));
    }
  }

  #schedule(): void {
    if (!this.#isScheduled && !this.#isClosed) {
      this.#isScheduled = true;
      this.#env.clock.defer(() => {
        this.#isScheduled = false;
        if (!this.#isClosed) {
          this.#guard(() => this.#round());
        }
      }, 'pd-group-round');
    }
  }

  #round(): void {
    const batch = this.#engine.createBatch();
    const number = this.#fsm.collect(batch);
    if (number !== undefined || batch.count > 0) {
      this.#write(batch, number);
    }
    for (const effect of this.#fsm.takeEffects()) {
      this.#run(effect);
    }
    this.#transport.flush();
    if (this.#fsm.hasWork) {
      this.#schedule();
    }
  }

  #write(batch: WriteBatch, number: number | undefined): void {
    this.#lastWrite = this.#engine.write(batch).then(
      () => {
        if (number !== undefined) {
          this.#feed(() => this.#fsm.persisted(number));
        }
      },
      (cause: unknown) => this.#writeFailed(cause),
    );
  }

  /** Handles a failed write. The engine has already stopped, so nothing more is acknowledged. */
  #writeFailed(cause: unknown): void {
    this.#isClosed = true;
    this.#fsm.abandon();
    if (!(cause instanceof EngineClosedError)) {
      this.#log.error({ cause }, 'PD can no longer write');
    }
  }

  #run(effect: GroupEffect): void {
    switch (effect.type) {
      case 'send':
        this.#transport.send(effect.to, effect.message);
        return;
      case 'send-snapshot':
        this.#sendSnapshot(effect.to, effect.message);
        return;
      case 'make-snapshot':
        this.#makeSnapshot();
        return;
      case 'install':
        this.#install(effect);
        return;
      case 'lead':
        this.#log.info({ term: effect.term }, 'this member became the leader');
        this.#events.onLead(effect.term);
        return;
      case 'step-down':
        this.#log.info({ term: effect.term }, 'this member is no longer the leader');
        this.#events.onStepDown(effect.term);
        return;
      case 'removed':
        this.#log.warn({}, 'this member was removed from the cluster');
        this.#leaveSoon();
    }
  }

  /** Leaves after a delay, because the other members may need this member's vote until they have its removal on disk. */
  #leaveSoon(): void {
    const { electionTicks, tickMs } = this.#config;
    this.#env.clock.setTimer(2 * electionTicks * tickMs, () => this.#isClosed || this.#events.onRemoved(), 'pd-leave');
  }

  #sendSnapshot(to: Member, message: Message): void {
    this.#log.info(
      { to: describeMember(to), index: message.snapshot?.metadata.index },
      'sending a snapshot of the state',
    );
    this.#transport.sendSnapshot(to, message, (sent) => this.#feed(() => this.#fsm.snapshotSent(to.id, sent)));
  }

  #makeSnapshot(): void {
    if (this.#isMakingSnapshot) {
      return;
    }
    this.#isMakingSnapshot = true;
    this.#lastWrite
      .then(() => makeSnapshot(this.#engine))
      .then(
        (snapshot) => {
          this.#isMakingSnapshot = false;
          if (!this.#isClosed) {
            this.#fsm.snapshotMade(snapshot);
          }
        },
        (cause: unknown) => {
          this.#isMakingSnapshot = false;
          this.#log.warn({ cause }, 'the snapshot for another member could not be created');
        },
      );
  }

  #install(effect: Extract<GroupEffect, { type: 'install' }>): void {
    const { snapshot } = effect;
    this.#log.info({ index: snapshot.metadata.index }, 'receiving a snapshot of the state');
    this.#lastWrite = this.#lastWrite
      .then(() => installSnapshot(this.#engine, effect))
      .then(
        (saved) => this.#feed(() => this.#fsm.installed(saved, effect)),
        (cause: unknown) => {
          this.#writeFailed(cause);
          if (!(cause instanceof EngineClosedError)) {
            this.#env.abort(
              'storage',
              `the snapshot from another member could not be installed: ${String(cause)}`,
              cause,
            );
          }
        },
      );
  }

  /** Gives the state machine an input and schedules a round for its output, unless this member is closed. */
  #feed(input: () => void): void {
    if (!this.#isClosed) {
      this.#guard(input);
      this.#schedule();
    }
  }

  /** Runs a step, and aborts the process on a broken invariant, because continuing could make the members diverge. */
  #guard(step: () => void): void {
    try {
      step();
    } catch (cause) {
      this.#isClosed = true;
      const reason = cause instanceof Error ? cause.message : String(cause);
      // A RecordError means a log entry that only a newer version understands. Skipping it would make this member diverge.
      this.#env.abort(cause instanceof RecordError ? 'storage' : 'bug', reason, cause);
    }
  }
}
