/** One member's side of the group protocol. A heartbeat is always under way, so that news reach the member at once. */
import { sleep } from '../../env/clock.ts';
import type { Env } from '../../env/env.ts';
import type { GroupCalls, MemberStanding } from '../../meta/task-group.ts';
import type { JoinOptions, MemberSession, MembershipEvent } from '../membership.ts';
import { isRefusal } from '../run/patience.ts';

const RETRY_MS = 200;
/** A held heartbeat vouches for the moment it was sent, so a member's knowledge is up to two holds old. */
const HOLDS_PER_SESSION_MIN = 6;

export class EmbeddedSession implements MemberSession {
  readonly #env: Pick<Env, 'clock' | 'log'>;
  readonly #calls: GroupCalls;
  readonly #options: JoinOptions;
  readonly #end = new AbortController();
  readonly #running: Promise<void>;
  #hasJoined = false;
  #vouchedMs = Number.NEGATIVE_INFINITY;
  #generation = 0;
  #isRejoining = true;

  constructor(env: Pick<Env, 'clock' | 'log'>, calls: GroupCalls, options: JoinOptions) {
    this.#env = env;
    this.#calls = calls;
    this.#options = options;
    this.#running = this.#run();
  }

  async evict(member: string, generation: number): Promise<void> {
    await this.#calls.leave({ member, generation });
  }

  async leave(): Promise<void> {
    this.#end.abort();
    // A join that overtook the leave would make the others wait a whole session for nobody.
    await this.#running;
    await this.#calls.leave({ member: this.#options.taskID, generation: 0 }).catch((cause: unknown) => {
      this.#env.log.warn(
        { cause },
        'the coordinator could not be notified that this task is leaving; its session will time out',
      );
    });
  }

  async #run(): Promise<void> {
    const { signal } = this.#end;
    while (!signal.aborted) {
      try {
        await this.#call();
      } catch (error) {
        if (isRefusal(error)) {
          this.#endWith({ type: 'failed', error });
        } else if (!signal.aborted) {
          this.#env.log.warn({ cause: error }, 'the group coordinator is unreachable');
          await sleep(this.#env.clock, RETRY_MS, 'group-retry', signal).catch(() => undefined);
        }
      }
    }
  }

  async #call(): Promise<void> {
    const { taskID: taskId, sessionTimeoutMs, heartbeatMs } = this.#options;
    if (!this.#hasJoined) {
      await this.#calls.join({ taskId, sessionTimeoutMs });
      this.#hasJoined = true;
      return;
    }
    const sentMs = this.#env.clock.monoMs();
    const holdMs = Math.ceil(Math.min(heartbeatMs, sessionTimeoutMs / HOLDS_PER_SESSION_MIN));
    // After a slow answer the member is about to fence itself, and needs a fresh one at once.
    const waitMs = sentMs - this.#vouchedMs > 2 * holdMs ? 0 : holdMs;
    const request = { taskId, generation: this.#generation, isRejoining: this.#isRejoining, waitMs };
    this.#follow(await this.#calls.heartbeat(request, this.#end.signal), sentMs);
  }

  #follow({ memberId, generation, isRebalancing, members }: MemberStanding, sentMs: number): void {
    if (memberId === '') {
      this.#endWith({ type: 'expired' });
      return;
    }
    this.#vouchedMs = sentMs;
    this.#tell({ type: 'alive', sentMs });
    if (!this.#isRejoining && (isRebalancing || generation > this.#generation)) {
      this.#isRejoining = true;
      this.#tell({ type: 'revoking' });
    }
    if (!isRebalancing && generation > this.#generation) {
      this.#generation = generation;
      this.#isRejoining = false;
      const list = members.map((member) => ({ memberId: member.memberId, taskID: member.taskId }));
      this.#tell({ type: 'joined', generation, memberId, members: list });
    }
  }

  #tell(event: MembershipEvent): void {
    if (!this.#end.signal.aborted) {
      this.#options.onEvent(event);
    }
  }

  #endWith(event: MembershipEvent): void {
    this.#tell(event);
    this.#end.abort();
  }
}
