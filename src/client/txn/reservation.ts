/**
 * Pessimistic locks for a transaction that keeps losing to other writers. They are taken before its function runs, on the keys that the
 * last attempt used.
 *
 *   take S ─► lock the keys ─► the function reads at a later timestamp ─► commit as transaction S
 *
 * The prewrite requires each lock to be the one that was taken, and checks every other key for changes since S. So a lock that is
 * lost costs only the attempt.
 */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { KeyMap } from '../../base/key-map.ts';
import type { Mutation } from '../../codec/txn-command.ts';
import type { TimerId } from '../../env/clock.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { LATEST_TS } from '../../meta/txn.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { limitsOf, TxnCalls } from './calls.ts';
import { CLEANUP_TIMEOUT_MS, LOCK_TTL_MS, READ_LOCK_WAIT_MS } from './limits.ts';
import { PermissionDeniedError } from '../core/errors.ts';

export class Reservation {
  readonly #core: ClientCore;
  readonly #keys: readonly Uint8Array[];
  /** The timestamp that identifies the lock of each key. */
  readonly #locks = new KeyMap<bigint>();
  readonly startTs: bigint;
  readonly startedMs: number;
  #timer: TimerId | undefined;
  #isReleased = false;

  private constructor(core: ClientCore, keys: readonly Uint8Array[], startTs: bigint, startedMs: number) {
    this.#core = core;
    this.#keys = keys;
    this.startTs = startTs;
    this.startedMs = startedMs;
  }

  /**
   * Locks sorted keys in their order, in which waiting cannot form a cycle. Returns undefined after any failure, which the attempt
   * without locks then overcomes or reports.
   * @param holdMs the locks are released if the function takes longer, because it may be waiting for a write that they block
   * @param written these keys are locked instead if the user may only read some of `keys`
   */
  static async take(
    core: ClientCore,
    keys: readonly Uint8Array[],
    holdMs: number,
    limits: CallLimits,
    written?: readonly Uint8Array[],
  ): Promise<Reservation | undefined> {
    const { clock } = core.env;
    const startedMs = clock.monoMs();
    let taken: Reservation | undefined;
    try {
      const reservation = new Reservation(core, keys, await core.timestamps.take(limits), startedMs);
      taken = reservation;
      const send = (group: readonly Uint8Array[]): Promise<void> => reservation.#lock(group, holdMs, limits);
      await new TxnCalls(core).inGroups(keys, { keyOf: (key) => key, send, isInOrder: true }, limits);
      reservation.#timer = clock.setTimer(holdMs, () => reservation.release(), 'client-txn-reservation');
      return reservation;
    } catch (error) {
      taken?.release();
      return error instanceof PermissionDeniedError && written !== undefined
        ? Reservation.take(core, written, holdMs, limits)
        : undefined;
    }
  }

  async #lock(keys: readonly Uint8Array[], holdMs: number, limits: CallLimits, lastHolder?: bigint): Promise<void> {
    const { startTs } = this;
    const response = await new TxnCalls(this.#core).send(
      {
        type: 'pessimistic-lock',
        startTs,
        forUpdateTs: startTs,
        primary: this.#keys[0] as Uint8Array,
        keys,
        absentKeys: [],
        lockTtlMs: Math.ceil(this.#core.env.clock.monoMs() - this.startedMs) + LOCK_TTL_MS + holdMs,
        minCommitTs: 0n,
        returnsValues: false,
        skipsAbsent: false,
        isForced: true,
      },
      limits,
      { lockWaitMs: READ_LOCK_WAIT_MS },
    );
    if (response.type === 'failed') {
      const [error] = response.errors;
      // While the holders change, the line moves, and the same timestamp keeps its place. A holder that stays may have died.
      if (error?.type === 'locked' && error.lock.startTs !== lastHolder) {
        return this.#lock(keys, holdMs, limits, error.lock.startTs);
      }
      throw new Error('the keys could not be locked');
    }
    response.keys.forEach(({ conflictTs }, i) => this.#locks.set(keys[i] as Uint8Array, laterTs(startTs, conflictTs)));
  }

  get isReleased(): boolean {
    return this.#isReleased;
  }

  has(key: Uint8Array): boolean {
    return this.#locks.has(key);
  }

  /** Keeps the locks for the commit, and returns its mutations. A locked key that is not written takes part without changing. */
  guard(writes: readonly Mutation[]): Mutation[] {
    this.#stopTimer();
    const all = new KeyMap<Mutation>();
    this.#keys.forEach((key) => all.set(key, { op: 'lock', key, value: EMPTY_BYTES, ttlMs: 0, assertion: 'none' }));
    writes.forEach((write) => all.set(write.key, write));
    return Array.from(all.values(), (mutation): Mutation => {
      const forUpdateTs = this.#locks.get(mutation.key) ?? 0n;
      return { ...mutation, guard: { type: forUpdateTs === 0n ? 'unchanged' : 'locked', forUpdateTs } };
    });
  }

  /** Removes, in the background, the locks that no prewrite has replaced. If that fails, they expire. */
  release(): void {
    this.#stopTimer();
    if (this.#isReleased) {
      return;
    }
    this.#isReleased = true;
    const core = this.#core;
    const { startTs } = this;
    const limits = { ...limitsOf(core, CLEANUP_TIMEOUT_MS), isStep: true };
    core
      .track(
        new TxnCalls(core).sendForKeys(
          this.#keys,
          (keys) => ({ type: 'pessimistic-rollback', startTs, forUpdateTs: LATEST_TS, keys }),
          limits,
        ),
      )
      .catch(() => {});
  }

  #stopTimer(): void {
    if (this.#timer !== undefined) {
      this.#core.env.clock.clearTimer(this.#timer);
      this.#timer = undefined;
    }
  }
}
