/**
 * Decides when PD's leader transfers its leadership to a member with a higher priority. That member must have been healthy for
 * some time, and for longer after each relapse, so that an unstable member does not take the leadership again and again.
 */
import { exponentialMs } from '../../base/backoff.ts';
import type { GroupView } from './membership-change.ts';
import { type Member, type Membership, findMember, isVoter, priorityOf } from './membership.ts';

/** How long a member without relapses must have been healthy. Each relapse doubles this time. */
export const STABLE_MS = 10_000;
const STABLE_MS_MAX = 5 * 60_000;
/** A member's relapses are forgotten this long after the last one. */
const RELAPSES_KEPT_MS = 30 * 60_000;
/** A healthy member stores each committed entry within this time. */
const STORED_WITHIN_MS = 1_000;

interface Health {
  readonly sinceMs: number;
  /** The commit index that the member must reach next, and when it was set. */
  readonly goal: number;
  readonly goalMs: number;
}

export class Succession {
  readonly #health = new Map<number, Health>();
  readonly #relapses = new Map<number, { readonly count: number; readonly atMs: number }>();
  #leader: number | undefined;
  /** The target of this member's last transfer, until its outcome is known. */
  #target: number | undefined;

  /** Call at every tick on every member, because any of them may be the next leader. */
  noteLeader(membership: Membership, leader: Member | undefined, nowMs: number): void {
    if (leader === undefined || leader.id === this.#leader) {
      return;
    }
    const before = findMember(membership, this.#leader ?? 0);
    if (before !== undefined && priorityOf(before) > priorityOf(leader)) {
      this.#relapse(before.id, nowMs);
    }
    this.#leader = leader.id;
    this.#settleTransfer(nowMs);
  }

  /** Call at every tick at which this member does not serve. */
  reset(): void {
    this.#health.clear();
  }

  /**
   * Call at every tick at which this member serves and transfers nothing.
   * @param isPrompt whether a member answers quickly enough to hold a lease itself
   */
  observe({ membership, progress, commitIndex }: GroupView, isPrompt: (id: number) => boolean, nowMs: number): void {
    this.#settleTransfer(nowMs);
    for (const { id, match } of progress) {
      const known = this.#health.get(id) ?? { sinceMs: nowMs, goal: commitIndex, goalMs: nowMs };
      const health = match >= known.goal ? { ...known, goal: commitIndex, goalMs: nowMs } : known;
      const isHealthy = isVoter(membership, id) && isPrompt(id) && nowMs - health.goalMs < STORED_WITHIN_MS;
      this.#health.set(id, isHealthy ? health : { ...health, sinceMs: nowMs });
    }
  }

  /** Returns the member to which the caller must now transfer the leadership, if there is one. */
  choose({ membership, self, isChanging }: GroupView, nowMs: number): Member | undefined {
    const ownPriority = priorityOf(findMember(membership, self));
    const [best] = membership.members
      .filter((member) => priorityOf(member) > ownPriority && this.#isStable(member.id, nowMs) && !isChanging)
      .sort((a, b) => priorityOf(b) - priorityOf(a));
    this.#target = best?.id;
    return best;
  }

  #settleTransfer(nowMs: number): void {
    if (this.#target !== undefined && this.#target !== this.#leader) {
      this.#relapse(this.#target, nowMs);
    }
    this.#target = undefined;
  }

  #isStable(id: number, nowMs: number): boolean {
    return (
      nowMs - (this.#health.get(id)?.sinceMs ?? nowMs) >=
      exponentialMs(STABLE_MS, this.#relapsesOf(id, nowMs), STABLE_MS_MAX)
    );
  }

  #relapsesOf(id: number, nowMs: number): number {
    const known = this.#relapses.get(id);
    return known === undefined || nowMs - known.atMs > RELAPSES_KEPT_MS ? 0 : known.count;
  }

  #relapse(id: number, nowMs: number): void {
    this.#relapses.set(id, { count: this.#relapsesOf(id, nowMs) + 1, atMs: nowMs });
    this.#health.delete(id);
  }
}
