/**
 * The requests that wait for a lock on this store, and the locks that its leaders have placed. All of this is only a hint: a
 * waiter always looks at the key again.
 */
import { escapeKey, toLatin1 } from '../../base/bytes.ts';
import {
  isPessimistic,
  keysOfCommand,
  type Prewrite,
  type TxnCommand,
  type TxnResult,
} from '../../codec/txn-command.ts';
import type { Clock } from '../../env/clock.ts';
import type { LockInfo } from '../../meta/txn.ts';
import type { RequestHeader } from '../messages.ts';
import type { LockResolver } from './services.ts';

/** A lock of unknown age is resolved after a request has waited this long for it. */
const UNKNOWN_LOCK_WAIT_MS = 20;
/** A younger lock most likely has a live client, and asking its primary would only add to the load that delays it. */
const LOCK_AGE_MIN_MS = 200;
const PAUSE_MS_MAX = 200;
/** A plain call is refused after this time, and its client tries again. */
const HOLD_MS_MAX = 1_000;
/** The refusal must reach the client before its deadline, or the client cannot know that nothing was written. */
export const DEADLINE_MARGIN_MS = 50;
const TRACKED_MS_MAX = 120_000;
const TRACKED_KEYS_MAX = 50_000;

interface Placed {
  readonly keys: Set<string>;
  readonly atMs: number;
}

/** Returns until when a plain call may wait at the store. */
export const holdUntilMs = ({ deadlineMonoMs }: RequestHeader, sinceMs: number, holdMs: number = HOLD_MS_MAX): number =>
  Math.min(sinceMs + holdMs, deadlineMonoMs - DEADLINE_MARGIN_MS);

export const describeLock = ({ key, startTs }: LockInfo): string =>
  `key ${escapeKey(key)} is locked by transaction ${startTs}`;

export const byTransaction = (locks: readonly LockInfo[]): Iterable<readonly LockInfo[]> =>
  Map.groupBy(locks, ({ startTs }) => startTs).values();

/** Returns whether the command may have removed locks of its transaction. */
const endsLocks = (command: TxnCommand, result: TxnResult): boolean =>
  result.type === 'status'
    ? result.lock === undefined
    : result.type === 'done' || (result.type === 'prewritten' && isPessimistic(command));

export class LockWaits {
  readonly resolver: LockResolver;
  readonly #clock: Clock;
  readonly #waiters = new Map<string, Set<() => void>>();
  /** The transactions with locks here, oldest first. */
  readonly #placed = new Map<bigint, Placed>();
  readonly #resolving = new Set<bigint>();
  #trackedKeys = 0;
  #isStopped = false;

  constructor(clock: Clock, resolver: LockResolver) {
    this.#clock = clock;
    this.resolver = resolver;
  }

  /** Call this on the leader for every command that was applied. */
  noteApplied(command: TxnCommand, result: TxnResult): void {
    if (command.type === 'prewrite' && result.type === 'prewritten' && result.onePhaseCommitTs === 0n) {
      this.#track(command);
    } else if (command.type !== 'forget-keys' && endsLocks(command, result)) {
      this.#release(command.startTs, keysOfCommand(command).map(toLatin1));
    }
  }

  waitersOf(key: Uint8Array): number {
    return this.#waiters.get(toLatin1(key))?.size ?? 0;
  }

  #track({ startTs, mutations }: Prewrite): void {
    if (this.#trackedKeys + mutations.length > TRACKED_KEYS_MAX) {
      return;
    }
    const placed = this.#placed.getOrInsertComputed(startTs, () => ({ keys: new Set(), atMs: this.#clock.monoMs() }));
    this.#trackedKeys -= placed.keys.size;
    mutations.forEach(({ key }) => placed.keys.add(toLatin1(key)));
    this.#trackedKeys += placed.keys.size;
  }

  #release(startTs: bigint, keys: readonly string[]): void {
    const placed = this.#placed.get(startTs);
    for (const key of keys) {
      this.#trackedKeys -= Number(placed?.keys.delete(key) === true);
      this.#waiters.get(key)?.forEach((wake) => wake());
    }
    if (placed?.keys.size === 0) {
      this.#placed.delete(startTs);
    }
  }

  /**
   * Waits until the first of the locks may be gone, and starts to resolve those that seem abandoned.
   * @param sinceMs when the request first met a lock
   * @returns false, immediately, if the time is over
   */
  wait(locks: readonly LockInfo[], sinceMs: number, untilMs: number): Promise<boolean> {
    const nowMs = this.#clock.monoMs();
    const [first] = locks;
    if (first === undefined || this.#isStopped) {
      return Promise.resolve(false);
    }
    const waitedMs = nowMs - sinceMs;
    for (const group of byTransaction(locks)) {
      const placed = this.#placed.get((group[0] as LockInfo).startTs);
      if (placed === undefined ? waitedMs >= UNKNOWN_LOCK_WAIT_MS : nowMs - placed.atMs >= LOCK_AGE_MIN_MS) {
        this.#resolve(group);
      }
    }
    if (nowMs >= untilMs) {
      return Promise.resolve(false);
    }
    // A lock that is not tracked may have been removed since it was read, and then nothing will wake this waiter.
    const isTracked = this.#placed.get(first.startTs)?.keys.has(toLatin1(first.key)) === true;
    const pauseMs = isTracked ? PAUSE_MS_MAX : Math.min(Math.max(1, waitedMs), PAUSE_MS_MAX);
    return this.awaitRelease(first.key, Math.min(pauseMs, untilMs - nowMs));
  }

  /**
   * Waits until the lock of a key may be gone, or the pause is over. Returns false if the store stops.
   * @param onRelease returns false if the wait continues despite a release
   */
  awaitRelease(lockedKey: Uint8Array, pauseMs: number, onRelease?: () => boolean): Promise<boolean> {
    const clock = this.#clock;
    const key = toLatin1(lockedKey);
    return new Promise((resolve) => {
      const waiters = this.#waiters.get(key) ?? new Set();
      const wake = (): void => {
        clock.clearTimer(timer);
        waiters.delete(released);
        if (waiters.size === 0) {
          this.#waiters.delete(key);
        }
        resolve(!this.#isStopped);
      };
      const released = (): void => (this.#isStopped || onRelease?.() !== false ? wake() : undefined);
      const timer = clock.setTimer(Math.ceil(pauseMs), wake, 'lock-wait');
      this.#waiters.set(key, waiters.add(released));
    });
  }

  #resolve(locks: readonly LockInfo[]): void {
    const { startTs } = locks[0] as LockInfo;
    if (this.#resolving.has(startTs)) {
      return;
    }
    this.#resolving.add(startTs);
    void this.resolver.resolve(locks, false).then((areGone) => {
      this.#resolving.delete(startTs);
      if (areGone) {
        this.#release(
          startTs,
          locks.map(({ key }) => toLatin1(key)),
        );
      }
    });
  }

  /** Call this regularly. The end of a lock is not seen if another leader applies it. */
  forgetOld(): void {
    for (const [startTs, { keys, atMs }] of this.#placed) {
      if (this.#clock.monoMs() - atMs <= TRACKED_MS_MAX) {
        return;
      }
      this.#release(startTs, [...keys]);
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#waiters.forEach((waiters) => waiters.forEach((wake) => wake()));
  }
}
