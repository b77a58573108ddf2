/**
 * Pessimistic locks for a transaction that keeps losing to other writers. They are taken before its function runs, on the keys that
 * `reserved-keys.ts` chooses.
 *
 *   take S ─► lock the keys ─► the function reads at a later timestamp ─► commit as transaction S
 *
 * The prewrite requires each lock to be the one that was taken, and checks every other key for changes since S. So a lock that is
 * lost costs only the attempt.
 */
import { EMPTY_BYTES, toLatin1 } from '../../base/bytes.ts';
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
import { itemsOf } from '../kv/batch.ts';
import { ReadsAt } from './reads.ts';
import { chooseKeys, type UsedKeys } from './reserved-keys.ts';

/** After so many denials, a user stops searching for writable keys in groups that it neither writes nor has lost. */
const DENIALS_MAX = 32;

export class Reservation {
  readonly #core: ClientCore;
  readonly #used: UsedKeys;
  readonly #holdMs: number;
  /** The timestamp that identifies the lock of each key. It is 0 until the store has answered. */
  readonly #locks = new KeyMap<bigint>();
  readonly startTs: bigint;
  readonly startedMs: number;
  #denials = 0;
  #timer: TimerId | undefined;
  #isReleased = false;

  private constructor(core: ClientCore, used: UsedKeys, holdMs: number, startTs: bigint, startedMs: number) {
    this.#core = core;
    this.#used = used;
    this.#holdMs = holdMs;
    this.startTs = startTs;
    this.startedMs = startedMs;
  }

  /**
   * Locks keys in their order, in which waiting cannot form a cycle. Returns undefined after any failure, which the attempt
   * without locks then overcomes or reports.
   * @param holdMs the locks are released if the function takes longer, because it may be waiting for a write that they block
   */
  static async take(
    core: ClientCore,
    used: UsedKeys,
    holdMs: number,
    limits: CallLimits,
  ): Promise<Reservation | undefined> {
    const startedMs = core.env.clock.monoMs();
    let reservation: Reservation | undefined;
    try {
      reservation = new Reservation(core, used, holdMs, await core.timestamps.take(limits), startedMs);
      await reservation.#lockAll(limits);
      return reservation;
    } catch {
      reservation?.release();
      return undefined;
    }
  }

  async #lockAll(limits: CallLimits): Promise<void> {
    const core = this.#core;
    const { keys } = await chooseKeys(new ReadsAt(core, this.startTs), this.#used, this.#holdMs, limits);
    await new TxnCalls(core).inGroups(
      itemsOf(keys, (key) => key).map(({ key }) => key),
      { keyOf: (key) => key, send: (group) => this.#lockWritable(group, limits), isInOrder: true },
      limits,
    );
    this.#timer = core.env.clock.setTimer(this.#holdMs, () => this.release(), 'client-txn-reservation');
    if (this.#used.read.length + this.#used.ranges.length > 0) {
      // If this check fails, so do the reads of the function, which ends the reservation.
      this.#releaseForNewLease(limits).catch(() => {});
    }
  }

  /** A key may have joined a lease between its choice and its lock. */
  async #releaseForNewLease(limits: CallLimits): Promise<void> {
    const reads = new ReadsAt(this.#core, await this.#core.timestamps.take(limits));
    const { spared } = await chooseKeys(reads, this.#used, this.#holdMs, limits);
    if (this.#timer !== undefined && spared.some((key) => this.has(key))) {
      this.release();
    }
  }

  /** A user cannot lock keys that it may only read, and its client does not know which those are. */
  async #lockWritable(keys: readonly Uint8Array[], limits: CallLimits): Promise<void> {
    keys.forEach((key) => this.#locks.set(key, 0n));
    try {
      await this.#lock(keys, limits);
    } catch (error) {
      if (!(error instanceof PermissionDeniedError)) {
        throw error;
      }
      keys.forEach((key) => this.#locks.delete(key));
      if (keys.length > 1 && (++this.#denials <= DENIALS_MAX || this.#needsAny(keys))) {
        await this.#lockWritable(keys.slice(0, keys.length >>> 1), limits);
        await this.#lockWritable(keys.slice(keys.length >>> 1), limits);
      }
    }
  }

  #needsAny(keys: readonly Uint8Array[]): boolean {
    const group = new Set(keys.map(toLatin1));
    return [...this.#used.contested, ...this.#used.written].some((key) => group.has(toLatin1(key)));
  }

  get #keys(): Uint8Array[] {
    return Array.from(this.#locks.entries(), ([key]) => key);
  }

  async #lock(keys: readonly Uint8Array[], limits: CallLimits, lastHolder?: bigint): Promise<void> {
    const { startTs } = this;
    const response = await new TxnCalls(this.#core).send(
      {
        type: 'pessimistic-lock',
        startTs,
        forUpdateTs: startTs,
        primary: this.#keys[0] as Uint8Array,
        keys,
        absentKeys: [],
        lockTtlMs: Math.ceil(this.#core.env.clock.monoMs() - this.startedMs) + LOCK_TTL_MS + this.#holdMs,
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
        return this.#lock(keys, limits, error.lock.startTs);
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
    this.#core.env.clock.clearTimer(this.#timer);
    this.#timer = undefined;
  }
}
