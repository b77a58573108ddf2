/**
 * One member of a group on Kafka.
 *
 * ```text
 * JoinGroup ─► leader: numbers the generation ─► SyncGroup ─► 'joined'
 *     ▲                                                          │
 *     └──────── 'revoking' ◄── a heartbeat tells of a rebalance ◄┘      the member is unknown ─► 'expired'
 * ```
 *
 * Heartbeats go on while a join waits for a dead member, so that the living ones know they may keep reading.
 */
import { type Clock, sleep } from '../../env/clock.ts';
import type { Logger } from '../../env/log.ts';
import type { CheckpointStore } from '../checkpoint-store.ts';
import type { JoinOptions, Member, MemberSession, MembershipEvent } from '../membership.ts';
import { isRefusal } from '../run/patience.ts';
import type { ConsumerGroup, Seat } from './consumer-group.ts';
import { offeredMemberId, reasonOf } from './failure.ts';
import { nextGeneration } from './group-records.ts';

const REJOIN_MS = 200;
const LEAVE_MS = 5000;
const WARN_EVERY_MS = 10_000;
const ROUND_IS_OVER: readonly (string | undefined)[] = ['REBALANCE_IN_PROGRESS', 'ILLEGAL_GENERATION'];

export interface SessionContext {
  readonly clock: Clock;
  readonly log: Logger;
  readonly group: ConsumerGroup;
  readonly checkpoints: CheckpointStore;
  readonly syncLog: { readonly position: number };
}

export class KafkaSession implements MemberSession {
  readonly #context: SessionContext;
  readonly #options: JoinOptions;
  readonly #ended = new AbortController();
  #memberId = '';
  #seat: Seat | undefined;
  /** Undefined during a rebalance. */
  #generation: number | undefined;
  #committed: number | undefined;
  #committing: Promise<void> | undefined;
  #quietUntilMs: number;

  constructor(context: SessionContext, options: JoinOptions) {
    this.#context = context;
    this.#options = options;
    // A fresh broker refuses for some seconds, which is worth no warning.
    this.#quietUntilMs = context.clock.monoMs() + WARN_EVERY_MS;
    void this.#joinGeneration();
    void this.#keepBeating();
  }

  async evict(memberId: string, generation: number): Promise<void> {
    if (generation === this.#generation && !this.#ended.signal.aborted) {
      await this.#context.group.remove(memberId);
    }
  }

  async leave(): Promise<void> {
    const { group, log } = this.#context;
    this.#ended.abort();
    if (this.#memberId === '') {
      return;
    }
    try {
      await group.remove(this.#memberId, { limitMs: LEAVE_MS });
      await this.#committing;
      await group.forgetReader(this.#options.taskID, { limitMs: LEAVE_MS });
    } catch (error) {
      log.warn(
        { error: String(error) },
        'Kafka could not be notified that this task is leaving; the session will time out',
      );
    }
  }

  async #joinGeneration(): Promise<void> {
    const { clock, group } = this.#context;
    const { signal } = this.#ended;
    while (!signal.aborted) {
      try {
        const seat = await group.join(this.#memberId, this.#options, signal);
        const { memberId, members } = seat;
        this.#memberId = memberId;
        this.#seat = seat;
        const proposed = members.length === 0 ? 0 : await this.#lead(members);
        const sentMs = clock.monoMs();
        const generation = await group.sync(seat, members, proposed, signal);
        this.#generation = generation;
        this.#tell({ type: 'alive', sentMs });
        this.#tell({ type: 'joined', generation, memberId, members });
        return;
      } catch (error) {
        const offered = offeredMemberId(error);
        this.#memberId = offered ?? this.#memberId;
        if (offered === undefined && !ROUND_IS_OVER.includes(reasonOf(error))) {
          this.#onFailure(error);
          await this.#pause(REJOIN_MS);
        }
      }
    }
  }

  async #lead(members: readonly Member[]): Promise<number> {
    const { generation, lost } = await nextGeneration(this.#context.checkpoints, members);
    lost.forEach(({ taskID }) => void this.#context.group.forgetReader(taskID));
    return generation;
  }

  async #keepBeating(): Promise<void> {
    while (!this.#ended.signal.aborted) {
      if (this.#seat !== undefined) {
        await this.#beat(this.#seat);
      }
      await this.#pause(this.#options.heartbeatMs);
    }
  }

  async #beat(seat: Seat): Promise<void> {
    const sentMs = this.#context.clock.monoMs();
    try {
      // Short enough to try another connection before the session is over.
      await this.#context.group.heartbeat(seat, {
        signal: this.#ended.signal,
        limitMs: this.#options.sessionTimeoutMs / 2,
      });
      this.#commitPosition();
      this.#tell({ type: 'alive', sentMs });
    } catch (error) {
      const reason = reasonOf(error);
      if (reason === 'REBALANCE_IN_PROGRESS') {
        this.#tell({ type: 'alive', sentMs });
      }
      if (!ROUND_IS_OVER.includes(reason)) {
        this.#onFailure(error);
      } else if (seat === this.#seat && this.#generation !== undefined) {
        this.#generation = undefined;
        this.#tell({ type: 'revoking' });
        void this.#joinGeneration();
      }
    }
  }

  /** For those who watch Kafka: no task reads it back, so a failure only waits for the next heartbeat. */
  #commitPosition(): void {
    const { position } = this.#context.syncLog;
    if (position === this.#committed) {
      return;
    }
    this.#committing ??= this.#context.group
      .commitReader(this.#options.taskID, position, { limitMs: LEAVE_MS })
      .then(
        () => position,
        () => undefined,
      )
      .then((committed) => {
        this.#committed = committed;
        this.#committing = undefined;
      });
  }

  #onFailure(error: unknown): void {
    const { clock, log } = this.#context;
    if (reasonOf(error) === 'UNKNOWN_MEMBER_ID') {
      this.#endWith({ type: 'expired' });
    } else if (isRefusal(error)) {
      this.#endWith({ type: 'failed', error });
    } else if (!this.#ended.signal.aborted && clock.monoMs() >= this.#quietUntilMs) {
      this.#quietUntilMs = clock.monoMs() + WARN_EVERY_MS;
      log.warn({ error: String(error) }, 'waiting for the coordinator of the group');
    }
  }

  #endWith(event: MembershipEvent): void {
    this.#tell(event);
    this.#ended.abort();
  }

  #tell(event: MembershipEvent): void {
    if (!this.#ended.signal.aborted) {
      this.#options.onEvent(event);
    }
  }

  /** Cut short by the end of the session. */
  #pause(delayMs: number): Promise<void> {
    return sleep(this.#context.clock, delayMs, 'kafka-session', this.#ended.signal).catch(() => {});
  }
}
