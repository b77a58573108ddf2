/**
 * The coordinator of one task group during one leadership: Kafka's group protocol, the sync log and the checkpoints.
 *
 *   new task                coordinator                     members
 *   join ─────────────────► 'join'  ── held heartbeats ───► "rebalancing"
 *   heartbeat(rejoining) ─►         ◄────────────────────── heartbeat(rejoining)
 *   generation ◄─────────── 'complete' ───────────────────► generation; the oldest member also gets the list
 */
import { onAbort } from '../../base/abort.ts';
import { copyBytes } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import type { Clock, TimerId } from '../../env/clock.ts';
import type {
  Checkpoint,
  GroupCalls,
  GroupMember,
  GroupRef,
  MemberHeartbeat,
  MemberStanding,
  SyncPage,
} from '../../meta/task-group.ts';
import type { EventInput } from '../cluster/events.ts';
import type { PdResult } from '../state/pd-state.ts';
import { groupChanged, groupLimit, groupNotFound, requireValid } from './refusals.ts';
import { Sessions } from './sessions.ts';
import { type GroupChange, type GroupCommand, type TaskGroup, type TaskGroupState, logEndOf } from './state.ts';

const TICK_MS = 100;
/** A tick that comes later than this was held up, and heartbeats with it. */
const TICK_LATE_MS = 500;
const HOLD_MAX_MS = 30_000;
/** A page ends with the message that reaches this. */
const PAGE_BYTES: number = MIB;

/** Where groups are kept. */
export interface GroupHome {
  readonly clock: Clock;
  readonly state: TaskGroupState;
  /** Resolves when the command is durable and applied; `events` are kept with it. */
  propose(command: GroupCommand, events: readonly EventInput[]): Promise<PdResult>;
  isLeading(): boolean;
}

type Request<Call extends keyof GroupCalls> = Parameters<GroupCalls[Call]>[0];

export class GroupCoordinator implements GroupCalls {
  readonly ref: GroupRef;
  readonly #home: GroupHome;
  readonly #sessions = new Sessions();
  /** Calls that are held back; each looks whether its news has come. */
  readonly #held = new Set<() => void>();
  #timer: TimerId | undefined;
  #lookedMs: number | undefined;
  #isAdvancing = false;
  #isStopped = false;

  constructor(home: GroupHome, ref: GroupRef) {
    this.#home = home;
    this.ref = ref;
    this.#changed();
  }

  /** @throws GroupRefusedError when it was dropped */
  get group(): TaskGroup {
    const group = this.#find();
    if (group === undefined) {
      throw groupNotFound(this.ref.name);
    }
    return group;
  }

  /** Members that were heard within their session. The members of a Kafka group are only ever replaced by their leader. */
  get liveMembers(): readonly GroupMember[] {
    const nowMs = this.#home.clock.monoMs();
    return this.group.head.members.filter((member) => !this.#sessions.isSilent(member, nowMs));
  }

  /** By task id or member id. */
  member(id: string): GroupMember | undefined {
    return this.group.head.members.find(({ memberId, taskId }) => memberId === id || taskId === id);
  }

  join({ taskId, sessionTimeoutMs }: Request<'join'>): Promise<unknown> {
    return this.change({ type: 'join', taskId, sessionTimeoutMs });
  }

  async heartbeat(request: MemberHeartbeat, signal?: AbortSignal): Promise<MemberStanding> {
    const { taskId, generation, isRejoining, waitMs } = request;
    const memberId = this.member(taskId)?.memberId ?? '';
    const rejoinsAfter = isRejoining && this.group.head.isRebalancing ? this.group.head.generation : undefined;
    const isHeard = this.#sessions.hear(memberId, rejoinsAfter, this.#home.clock.monoMs());
    const isMember = (): boolean => isHeard && this.member(memberId) !== undefined;
    this.#advance();
    await this.#hold(
      ({ head }) => !isMember() || head.generation !== (head.isRebalancing ? rejoinsAfter : generation),
      waitMs,
      signal,
    );
    const { head } = this.group;
    const isNewLeader = !head.isRebalancing && head.generation !== generation && head.members[0]?.memberId === memberId;
    return {
      memberId: isMember() ? memberId : '',
      isRebalancing: head.isRebalancing,
      generation: head.generation,
      members: isNewLeader ? [...head.members] : [],
    };
  }

  async leave({ member, generation }: Request<'leave'>): Promise<void> {
    const memberId = this.member(member)?.memberId;
    if (memberId !== undefined && (generation === 0 || generation === this.group.head.generation)) {
      await this.change({ type: 'leave', memberId });
    }
  }

  report({ generation, members }: Request<'report'>): Promise<unknown> {
    return this.change({ type: 'adopt', generation, members });
  }

  async append({ message }: Request<'append'>): Promise<{ offset: number }> {
    const [offset] = await this.change({ type: 'append', message: copyBytes(message) });
    return { offset: offset as number };
  }

  async read({ from, waitMs }: Request<'read'>, signal?: AbortSignal): Promise<SyncPage> {
    await this.#hold((group) => group.log.length > 0 && logEndOf(group) > from, waitMs, signal);
    const { group } = this;
    const begin = group.head.logBegin;
    const first = Math.max(from, begin);
    const messages: Uint8Array[] = [];
    for (let i = first - begin, bytes = 0; i < group.log.length && bytes < PAGE_BYTES; i++) {
      const message = group.log[i] as Uint8Array;
      messages.push(message);
      bytes += message.length;
    }
    return { begin, end: logEndOf(group), first, messages };
  }

  truncate({ before }: Request<'truncate'>): Promise<unknown> {
    return this.change({ type: 'truncate', before });
  }

  readCheckpoints({ keys }: Request<'readCheckpoints'>): Promise<{ entries: Checkpoint[] }> {
    const { checkpoints } = this.group;
    const wanted = keys.length === 0 ? checkpoints.keys() : new Set(keys);
    return Promise.resolve({ entries: [...wanted].flatMap((key) => checkpoints.get(key) ?? []) });
  }

  async writeCheckpoints({ transactions }: Request<'writeCheckpoints'>): Promise<{ versions: number[] }> {
    return { versions: [...(await this.change({ type: 'write', transactions }))] };
  }

  /** @returns what the change answers @throws GroupRefusedError, and as a proposal */
  async change(change: GroupChange, events: readonly EventInput[] = []): Promise<readonly number[]> {
    const command: GroupCommand = { type: 'task-group', group: this.ref, change };
    requireValid(command);
    const result = await this.#home.propose(command, events);
    if (result.type === 'refused') {
      const notCurrent = this.#find() === undefined ? groupNotFound : groupChanged;
      throw result.reason === 'too-many' ? groupLimit() : notCurrent(this.ref.name);
    }
    this.#changed();
    return result.numbers ?? [];
  }

  /** Lets held calls go and decides nothing more. */
  stop(): void {
    this.#isStopped = true;
    this.#home.clock.clearTimer(this.#timer);
    this.#changed();
  }

  #find(): TaskGroup | undefined {
    const group = this.#home.state.groups.get(this.ref.name);
    return group?.head.createdMs === this.ref.createdMs ? group : undefined;
  }

  #changed(): void {
    const group = this.#find();
    if (group !== undefined) {
      this.#sessions.follow(group.head, this.#home.clock.monoMs());
    }
    for (const look of this.#held) {
      look();
    }
    this.#advance();
  }

  /** Proposes what is due, one change at a time, and keeps looking while there are members. */
  #advance(): void {
    const head = this.#find()?.head;
    if (this.#isStopped || head === undefined || head.brokers !== '' || head.members.length === 0) {
      this.#lookedMs = undefined;
      return;
    }
    const { clock } = this.#home;
    this.#timer ??= clock.setTimer(
      TICK_MS,
      () => {
        this.#timer = undefined;
        this.#advance();
      },
      'pd-task-group',
    );
    if (!this.#home.isLeading()) {
      return;
    }
    const nowMs = clock.monoMs();
    const awayMs = nowMs - (this.#lookedMs ?? nowMs);
    this.#lookedMs = nowMs;
    if (awayMs > TICK_LATE_MS) {
      this.#sessions.excuse(awayMs, nowMs);
    }
    const due = this.#isAdvancing ? undefined : this.#sessions.next(head, nowMs);
    if (due !== undefined) {
      this.#isAdvancing = true;
      // What failed is still due at the next tick, here or at the next leader.
      const over = (): void => {
        this.#isAdvancing = false;
      };
      this.change(due).then(over, over);
    }
  }

  #hold(hasNews: (group: TaskGroup) => boolean, waitMs: number, signal: AbortSignal | undefined): Promise<void> {
    const { clock } = this.#home;
    return new Promise((resolve) => {
      const release = (): void => {
        this.#held.delete(look);
        clock.clearTimer(timer);
        forget?.();
        resolve();
      };
      const look = (): void => {
        const group = this.#find();
        if (waitMs === 0 || signal?.aborted === true || this.#isStopped || group === undefined || hasNews(group)) {
          release();
        }
      };
      const timer = clock.setTimer(Math.min(waitMs, HOLD_MAX_MS), release, 'pd-task-group-hold');
      const forget = signal && onAbort(signal, release);
      this.#held.add(look);
      look();
    });
  }
}
