/**
 * Which pessimistic transactions wait for which. It exists only in the memory of PD's leader: stores repeat their reports, so a new
 * leader soon knows every wait, and the waits of a dead store expire.
 */
import { toLatin1 } from '../../base/bytes.ts';
import type { Clock } from '../../env/clock.ts';
import { type LockWait, WAIT_REPORT_MS } from '../../meta/txn.ts';

const EXPIRY_MS: number = 3 * WAIT_REPORT_MS;

const nameOf = ({ holder, key }: LockWait): string => `${holder} ${toLatin1(key)}`;

export class WaitGraph {
  deadlocks = 0;
  readonly #clock: Pick<Clock, 'monoMs'>;
  readonly #byWaiter = new Map<bigint, Map<string, LockWait>>();
  /** When each wait was last reported, oldest first. */
  readonly #reportedMs = new Map<LockWait, number>();

  constructor(clock: Pick<Clock, 'monoMs'>) {
    this.#clock = clock;
  }

  get waits(): readonly LockWait[] {
    this.#expire();
    return [...this.#reportedMs.keys()];
  }

  /** Returns the cycle that the wait would close. Such a wait is not added, so only one transaction of a deadlock fails. */
  add(wait: LockWait): readonly LockWait[] {
    this.#expire();
    this.remove(wait);
    const path = this.#path(wait.holder, wait.waiter);
    if (path.length > 0) {
      this.deadlocks++;
      return [...path, wait];
    }
    this.#byWaiter.set(
      wait.waiter,
      (this.#byWaiter.get(wait.waiter) ?? new Map<string, LockWait>()).set(nameOf(wait), wait),
    );
    this.#reportedMs.set(wait, this.#clock.monoMs());
    return [];
  }

  remove(wait: LockWait): void {
    const waits = this.#byWaiter.get(wait.waiter);
    const known = waits?.get(nameOf(wait));
    if (waits !== undefined && known !== undefined) {
      this.#reportedMs.delete(known);
      waits.delete(nameOf(wait));
      if (waits.size === 0) {
        this.#byWaiter.delete(wait.waiter);
      }
    }
  }

  /** Returns the shortest chain of waits between two transactions, which is empty if there is none. */
  #path(from: bigint, to: bigint): LockWait[] {
    const reachedBy = new Map<bigint, LockWait | undefined>([[from, undefined]]);
    for (const transaction of reachedBy.keys()) {
      for (const wait of this.#byWaiter.get(transaction)?.values() ?? []) {
        if (!reachedBy.has(wait.holder)) {
          reachedBy.set(wait.holder, wait);
        }
      }
    }
    const path: LockWait[] = [];
    for (let wait = reachedBy.get(to); wait !== undefined; wait = reachedBy.get(wait.waiter)) {
      path.push(wait);
    }
    return path.reverse();
  }

  #expire(): void {
    const nowMs = this.#clock.monoMs();
    for (const [wait, reportedMs] of this.#reportedMs) {
      if (nowMs - reportedMs < EXPIRY_MS) {
        return;
      }
      this.remove(wait);
    }
  }
}
