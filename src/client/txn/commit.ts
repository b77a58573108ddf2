/**
 * The commit protocol. S is the start timestamp and C the commit timestamp. The primary is the key whose outcome decides.
 *
 *   one phase:             prewrite that checks the reads and commits ─► answer
 *   primary last:          lock the keys of the other regions ─► the same in the primary's region ─► answer ─► commit the rest
 *   otherwise:             lock all keys ─► take C ─► validate the reads ─► commit the primary ─► answer ─► commit the rest
 *
 * Only the one-phase prewrite and the commit of the primary can commit the transaction. Any failure before them is certain. If
 * one of them may have arrived unanswered, a failure counts only after the primary has been rolled back.
 */
import { compareBytes, copyBytes } from '../../base/bytes.ts';
import { rangeCovers } from '../../base/key-range.ts';
import type { Mutation, Prewrite, TxnFailure } from '../../codec/txn-command.ts';
import type { Validate } from '../../codec/txn-request.ts';
import type { TimerId } from '../../env/clock.ts';
import { laterTs, tsAt, tsMs } from '../../meta/timestamp.ts';
import { type KeyError, LATEST_TS, type LockInfo, ONE_PHASE_RANGES_MAX } from '../../meta/txn.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { BATCH_KEYS_MAX } from '../core/defaults.ts';
import { briefOf, DeadlineExceededError } from '../core/errors.ts';
import type { CachedRegion } from '../core/region-cache.ts';
import { RegroupSignal } from '../core/request-router.ts';
import { type Delivery, type SendOptions, TxnCalls } from './calls.ts';
import type { CommitPlan } from './commit-plan.ts';
import { errorOf, isUnknown, withOutcome } from './failures.ts';
import {
  CLEANUP_TIMEOUT_MS,
  COMMIT_LOCK_WAIT_MS,
  HEARTBEAT_MS,
  IN_ORDER_KEYS_MAX,
  LOCK_TTL_MS,
  ONE_PHASE_BYTES_MAX,
  ONE_PHASE_KEYS_MAX,
  PRIMARY_LAST_KEYS_MAX,
  READ_LOCK_WAIT_MS,
} from './limits.ts';
import { compareValues, validate } from './validation.ts';

export interface Conflict {
  readonly type: 'conflict';
  readonly reason: 'changed' | 'locked' | 'expired' | 'rolled-back';
  /** Undefined if the reason concerns no particular key. */
  readonly key: Uint8Array | undefined;
  /** The other writer was not a transaction, so it never loses a conflict itself. */
  readonly isPlainWriter?: true;
  /** A one-region commit does not learn who has written the key. */
  readonly mayBePlainWriter?: true;
  /** The leader says that the commit had no turn. Only a loss during a turn shows that the winner does not wait for turns. */
  readonly lackedTurn?: boolean | undefined;
}

/** Unless the transaction is committed, it never will be, and it may be run again. `commitTs` is 0 if it took no timestamps. */
export type CommitOutcome =
  { readonly type: 'committed'; readonly commitTs: bigint } | Conflict | { readonly type: 'too-early' };

const EXPIRED: Conflict = { type: 'conflict', reason: 'expired', key: undefined };
const ROLLED_BACK: Conflict = { type: 'conflict', reason: 'rolled-back', key: undefined };
const NO_KEYS: readonly Uint8Array[] = Object.freeze([]);

const keyOf = ({ key }: Mutation): Uint8Array => key;
const valueBytesOf = ({ value }: Mutation): number => value.length;
const isAddition = ({ added }: Mutation): boolean => added !== undefined;

function failBeforeCommit(error: unknown): never {
  throw withOutcome(error, 'not-applied');
}

export class Commit {
  readonly #core: ClientCore;
  readonly #calls: TxnCalls;
  readonly #plan: CommitPlan;
  readonly #limits: CallLimits;
  /** The adjacent mutations that can commit in one phase, if there are any. */
  readonly #deciding: readonly Mutation[];
  readonly #primary: Uint8Array;
  /** When the first of the values that were read expires. */
  readonly #commitBeforeMs: number | undefined;
  /** The same limit as a timestamp, or 0, for a store that does not know the cluster time. */
  readonly #maxCommitTs: bigint;
  /** The commit waits in line for the locks of its counters. Its regions are then used in key order, so such waits form no cycle. */
  readonly #awaitsCounters: boolean;
  /** C must be at least this, because a counter has changed after S. */
  #minCommitTs = 0n;
  /** The keys that may hold a lock of this transaction, in key order. */
  #locked: readonly Uint8Array[] = NO_KEYS;
  #areAllLocked = false;
  #heartbeat: TimerId | undefined;

  constructor(core: ClientCore, plan: CommitPlan, limits: CallLimits) {
    this.#core = core;
    this.#calls = new TxnCalls(core);
    this.#plan = plan;
    this.#limits = limits;
    const { mutations, forUpdateTs } = plan;
    this.#awaitsCounters =
      forUpdateTs === undefined && mutations.length <= PRIMARY_LAST_KEYS_MAX && mutations.some(isAddition);
    this.#deciding = this.#onePhaseMutations();
    this.#primary = keyOf((this.#deciding[0] ?? plan.mutations[0]) as Mutation);
    this.#commitBeforeMs = plan.firstExpiryMs === Infinity ? undefined : plan.firstExpiryMs;
    this.#maxCommitTs = plan.firstExpiryMs < tsMs(LATEST_TS) ? tsAt(plan.firstExpiryMs) - 1n : 0n;
  }

  /** An error states the outcome of the whole transaction. Remaining locks are committed or removed in the background. */
  async run(): Promise<CommitOutcome> {
    try {
      const outcome = (this.#deciding.length > 0 ? await this.#inOnePhase() : undefined) ?? (await this.#inTwoPhases());
      this.#finish(outcome.type === 'committed' ? outcome.commitTs : 0n);
      return outcome;
    } catch (error) {
      this.#finish(isUnknown(error) ? undefined : 0n);
      throw error;
    }
  }

  /** Whatever was read and is not written must be in the region that decides, because only that region knows C in time. */
  #onePhaseMutations(): readonly Mutation[] {
    const { mutations, readKeys, readRanges, writtenBytes, guard, comparedReads, forUpdateTs } = this.#plan;
    if (
      (guard ?? comparedReads) !== undefined ||
      readRanges.length > (forUpdateTs === undefined ? ONE_PHASE_RANGES_MAX : 0) ||
      mutations.length + readKeys.length > ONE_PHASE_KEYS_MAX ||
      readKeys.reduce((sum, key) => sum + key.length, writtenBytes) > ONE_PHASE_BYTES_MAX
    ) {
      return [];
    }
    // Without such reads the last region decides, so that the regions are used in key order.
    const cached = this.#core.router.cache.locate(
      readKeys[0] ?? readRanges[0]?.start ?? keyOf(mutations.at(-1) as Mutation),
    );
    if (cached === undefined) {
      // The router finds out whether one region has all keys.
      return mutations;
    }
    if (
      !readKeys.every((key) => cached.contains(key)) ||
      !readRanges.every((range) => rangeCovers(cached.region.range, range))
    ) {
      return [];
    }
    const own = mutations.filter(({ key }) => cached.contains(key));
    return own.length === mutations.length || this.#allowsPrimaryLast(own) ? own : [];
  }

  /** No primary lock takes heartbeats then. A one-phase commit also counts TTLs from its log entry, and the other keys from C. */
  #allowsPrimaryLast(deciding: readonly Mutation[]): boolean {
    const { mutations, needsHeartbeats, forUpdateTs, isContended } = this.#plan;
    return (
      needsHeartbeats !== true &&
      forUpdateTs === undefined &&
      mutations.length <= PRIMARY_LAST_KEYS_MAX &&
      deciding.every(({ ttlMs }) => ttlMs === 0) &&
      (!(isContended || deciding.some(isAddition)) || deciding.at(-1) === mutations.at(-1))
    );
  }

  /** Returns undefined if the commit must continue in two phases. */
  async #inOnePhase(): Promise<CommitOutcome | undefined> {
    const { mutations, readKeys, readRanges } = this.#plan;
    const others = mutations.toSpliced(mutations.indexOf(this.#deciding[0] as Mutation), this.#deciding.length);
    // The store takes C after this, so every reader at or above C meets these locks.
    const refusal = others.length === 0 ? undefined : await this.#lock(others).catch(failBeforeCommit);
    if (refusal?.type === 'too-early') {
      // Otherwise the next attempt could be too early for the primary's region.
      await this.#calls.send({ type: 'versioning', enables: true }, this.#limits, { at: this.#primary });
    }
    if (refusal !== undefined) {
      return refusal;
    }
    const keysOnly = this.#prewrite(this.#deciding, true, readKeys);
    const request = readRanges.length === 0 ? keysOnly : { ...keysOnly, readRanges };
    return this.#decisive(async (delivery): Promise<CommitOutcome | undefined> => {
      try {
        const response = await this.#calls.send(request, this.#limits, {
          isStrict: true,
          lockWaitMs: Math.max(others.length === 0 ? COMMIT_LOCK_WAIT_MS : 0, this.#lockWaitMs(this.#deciding)),
          commitBeforeMs: this.#commitBeforeMs,
          reason: this.#plan.reason,
          delivery,
        });
        if (response.type === 'failed') {
          return outcomeOf(response);
        }
        if (response.onePhaseCommitTs !== 0n) {
          return { type: 'committed', commitTs: response.onePhaseCommitTs };
        }
        // The store took locks instead, because a value that was read has expired, or because it cannot check the ranges.
        this.#locked = mutations.map(keyOf);
        this.#minCommitTs = laterTs(this.#minCommitTs, response.minCommitTs);
        if (readRanges.length === 0) {
          return EXPIRED;
        }
        this.#areAllLocked = true;
        return delivery.wasLost ? ROLLED_BACK : undefined;
      } catch (error) {
        if (error instanceof RegroupSignal) {
          return delivery.wasLost ? ROLLED_BACK : undefined;
        }
        throw error;
      }
    });
  }

  async #inTwoPhases(): Promise<CommitOutcome> {
    this.#scheduleHeartbeat();
    const commitTs = await this.#prepare().catch(failBeforeCommit);
    return typeof commitTs === 'bigint'
      ? this.#decisive((delivery) => this.#commitPrimary(commitTs, delivery))
      : commitTs;
  }

  /** Returns C if the transaction may commit. Whoever writes a validated key later gets a timestamp above C. */
  async #prepare(): Promise<bigint | CommitOutcome> {
    const refusal = this.#areAllLocked ? undefined : await this.#lock(this.#plan.mutations);
    if (refusal !== undefined) {
      return refusal;
    }
    const commitTs = await this.#core.timestamps.take(this.#limits);
    if (commitTs < this.#minCommitTs) {
      // Only a faulty client commits at a timestamp that PD has not reached.
      return { type: 'conflict', reason: 'changed', key: this.#plan.mutations.find(isAddition)?.key };
    }
    if (this.#plan.guard !== undefined) {
      await this.#plan.guard(this.#limits);
    }
    return (await this.#validate(commitTs)) ?? commitTs;
  }

  /**
   * Two transactions that each hold a lock that the other wants would both wait in vain. A small transaction therefore does not
   * wait at first. After a conflict it locks its regions in key order, in which waiting cannot form a cycle.
   */
  async #lock(mutations: readonly Mutation[]): Promise<CommitOutcome | undefined> {
    const { isContended } = this.#plan;
    const hadLocks = this.#locked.length > 0;
    const delivery: Delivery = { wasLost: false };
    const options: SendOptions = {
      isStrict: true,
      reason: this.#plan.reason,
      otherKey: this.#plan.readKeys[0],
      delivery,
    };
    const isInOrder = this.#awaitsCounters || (isContended && mutations.length <= IN_ORDER_KEYS_MAX);
    const answered = new Set<CachedRegion | undefined>();
    const accepted: (readonly Mutation[])[] = [];
    let failure: TxnFailure | undefined;
    const send = async (group: readonly Mutation[]): Promise<void> => {
      // After `too-early` the other regions are still asked, so that they are all switched on before the next attempt.
      const region = this.#core.router.cache.locate(keyOf(group[0] as Mutation));
      const isFirstOfRegion = region === undefined || !answered.has(region);
      if (failure === undefined || (failure.errors[0]?.type === 'too-early' && isFirstOfRegion)) {
        const response = await this.#calls.send(this.#prewrite(group, false, NO_KEYS), this.#limits, {
          ...options,
          lockWaitMs: this.#lockWaitMs(group),
        });
        answered.add(region);
        if (response.type === 'failed') {
          failure ??= response;
        } else {
          accepted.push(group);
          this.#minCommitTs = laterTs(this.#minCommitTs, response.minCommitTs);
        }
      }
    };
    this.#locked = mutations.map(keyOf);
    await this.#calls.inGroups(mutations, { keyOf, bytesOf: valueBytesOf, send, isInOrder }, this.#limits);
    if (failure !== undefined && !delivery.wasLost && !hadLocks) {
      this.#locked = accepted.flat().map(keyOf).sort(compareBytes);
    }
    return failure === undefined ? undefined : outcomeOf(failure);
  }

  #lockWaitMs(written: readonly Mutation[] = []): number {
    const { isContended, mutations } = this.#plan;
    if (this.#awaitsCounters && written.some(isAddition)) {
      return READ_LOCK_WAIT_MS;
    }
    return isContended || mutations.length > IN_ORDER_KEYS_MAX ? COMMIT_LOCK_WAIT_MS : 0;
  }

  /** Checks that nothing that was read has changed after S, or is locked by a transaction that may commit before C. */
  async #validate(commitTs: bigint): Promise<CommitOutcome | undefined> {
    const { startTs, forUpdateTs, readKeys: keys, readRanges: ranges, comparedReads = [] } = this.#plan;
    if (keys.length + ranges.length + comparedReads.length === 0) {
      return undefined;
    }
    const request: Validate = {
      type: 'validate',
      startTs,
      commitTs,
      keys,
      ranges,
      ...(forUpdateTs !== undefined && { readTs: forUpdateTs }),
    };
    // Two transactions that wait for each other would both give up if they waited equally long, and could do so repeatedly.
    const usualMs = this.#lockWaitMs();
    const waitMs = usualMs === 0 ? 0 : Math.round(usualMs * (1.25 + 0.75 * this.#core.env.rng.float()));
    const errors = await Promise.all([
      validate(this.#calls, request, waitMs, this.#limits),
      compareValues(this.#calls, comparedReads, commitTs, waitMs, this.#limits),
    ]);
    const error = errors[0] ?? errors[1];
    return error && outcomeOf({ type: 'failed', errors: [error] });
  }

  /** The keys that share the primary's region are committed with it, in one command. */
  async #commitPrimary(commitTs: bigint, delivery: Delivery): Promise<CommitOutcome> {
    const { startTs, mutations, writtenBytes } = this.#plan;
    const region = this.#core.router.cache.locate(this.#primary);
    const isSmall = mutations.length <= BATCH_KEYS_MAX && writtenBytes <= ONE_PHASE_BYTES_MAX;
    let keys = isSmall && region !== undefined ? this.#locked.filter((key) => region.contains(key)) : [this.#primary];
    const options = { delivery, commitBeforeMs: this.#commitBeforeMs };
    const send = () => this.#calls.send({ type: 'commit', startTs, commitTs, keys }, this.#limits, options);
    const response = await send().catch((error: unknown) => {
      if (!(error instanceof RegroupSignal)) {
        throw error;
      }
      keys = [this.#primary];
      return send();
    });
    if (response.type === 'failed') {
      return outcomeOf(response);
    }
    this.#locked = this.#locked.toSpliced(this.#locked.indexOf(keys[0] as Uint8Array), keys.length);
    return { type: 'committed', commitTs };
  }

  /** Runs the step that can commit the transaction, and makes sure that a failure is final. */
  async #decisive<Outcome extends CommitOutcome | undefined>(
    step: (delivery: Delivery) => Promise<Outcome>,
  ): Promise<Outcome | CommitOutcome> {
    const delivery: Delivery = { wasLost: false };
    let outcome: Outcome | undefined;
    let failure: { readonly error: unknown } | undefined;
    try {
      outcome = await step(delivery);
    } catch (error) {
      failure = { error };
    }
    const mayStillCommit = outcome?.type !== 'committed' && (delivery.wasLost || isUnknown(failure?.error));
    if (mayStillCommit) {
      const commitTs = await this.#rollBackUnlessCommitted(this.#limits).catch((error: unknown) => {
        throw withOutcome(failure?.error ?? error, 'unknown');
      });
      if (commitTs !== 0n) {
        return { type: 'committed', commitTs };
      }
    }
    if (failure !== undefined) {
      throw withOutcome(failure.error, 'not-applied');
    }
    return outcome as Outcome;
  }

  /** Returns C, or 0 once the primary is rolled back. A copy of the commit that arrives after that fails. */
  async #rollBackUnlessCommitted(limits: CallLimits): Promise<bigint> {
    if (this.#core.env.clock.monoMs() >= limits.dueMs) {
      throw new DeadlineExceededError(`the transaction took longer than ${Math.round(limits.timeoutMs)} ms`);
    }
    const status = await this.#calls.send(
      {
        type: 'check-status',
        startTs: this.#plan.startTs,
        primary: this.#primary,
        callerStartTs: 0n,
        currentTs: LATEST_TS,
        rollsBackIfAbsent: true,
        forcesSyncCommit: true,
        verifiesPrimary: false,
      },
      limits,
    );
    if (status.type === 'failed' || status.lock !== undefined) {
      throw errorOf(
        status.type === 'failed' ? (status.errors[0] as KeyError) : { type: 'locked', lock: status.lock as LockInfo },
      );
    }
    return status.commitTs;
  }

  /** The `minCommitTs` of locks is 0, so that no reader can push the commit above the C at which the reads are validated. */
  #prewrite(mutations: readonly Mutation[], isOnePhase: boolean, reads: readonly Uint8Array[]): Prewrite {
    return {
      type: 'prewrite',
      startTs: this.#plan.startTs,
      primary: this.#primary,
      mutations,
      lockTtlMs: this.#lockTtlMs(),
      txnSize: this.#plan.mutations.length,
      minCommitTs: isOnePhase ? this.#minCommitTs : 0n,
      isOnePhase,
      isAsync: false,
      secondaries: NO_KEYS,
      maxCommitTs: isOnePhase ? this.#maxCommitTs : 0n,
      reads,
      ...(this.#plan.forUpdateTs !== undefined && { forUpdateTs: this.#plan.forUpdateTs }),
    };
  }

  #lockTtlMs(): number {
    return Math.ceil(this.#core.env.clock.monoMs() - this.#plan.startedMs) + LOCK_TTL_MS;
  }

  #scheduleHeartbeat(): void {
    const beat = (): void => {
      this.#scheduleHeartbeat();
      const { startTs } = this.#plan;
      // If heartbeats fail for long enough, the transaction is rolled back, and its commit reports that.
      this.#calls
        .send(
          { type: 'heartbeat', startTs, primary: this.#primary, ttlMs: this.#lockTtlMs() },
          { ...this.#ownLimits(LOCK_TTL_MS), isKeepAlive: true },
        )
        .catch(() => {});
    };
    this.#heartbeat = this.#core.env.clock.setTimer(HEARTBEAT_MS, beat, 'client-txn-heartbeat');
  }

  /** @param commitTs C, 0 if the transaction has failed, or undefined if its outcome is unknown */
  #finish(commitTs: bigint | undefined): void {
    const core = this.#core;
    if (this.#heartbeat !== undefined) {
      core.env.clock.clearTimer(this.#heartbeat);
    }
    if (this.#locked.length > 0) {
      core.beginOperation();
      void this.#releaseLocks(commitTs)
        .catch((cause: unknown) =>
          core.env.log.debug({ cause: briefOf(cause) }, 'the stores will resolve the remaining locks of a transaction'),
        )
        .finally(() => core.endOperation());
    }
  }

  async #releaseLocks(known: bigint | undefined): Promise<void> {
    const { startTs } = this.#plan;
    const limits = this.#ownLimits(Math.max(CLEANUP_TIMEOUT_MS, this.#limits.timeoutMs));
    const commitTs = known ?? (await this.#rollBackUnlessCommitted(limits));
    await this.#calls.sendForKeys(
      this.#locked,
      (keys) =>
        commitTs === 0n
          ? { type: 'rollback' as const, startTs, keys }
          : { type: 'commit' as const, startTs, commitTs, keys },
      limits,
    );
  }

  /** Returns limits for work that neither the caller's deadline nor its signal ends. */
  #ownLimits(timeoutMs: number): CallLimits {
    return { ...this.#limits, dueMs: this.#core.env.clock.monoMs() + timeoutMs, timeoutMs, signal: undefined };
  }
}

/** Throws unless running the transaction again can help. */
function outcomeOf({ errors }: TxnFailure): CommitOutcome {
  const error = errors[0] as KeyError;
  switch (error.type) {
    case 'locked':
      return { type: 'conflict', reason: 'locked', key: copyBytes(error.lock.key) };
    case 'conflict':
      return error.reason === 'self-rolled-back'
        ? ROLLED_BACK
        : {
            type: 'conflict',
            reason: 'changed',
            key: copyBytes(error.key),
            ...(error.conflictStartTs === 0n && { isPlainWriter: true }),
          };
    case 'lock-not-found':
      return ROLLED_BACK;
    case 'commit-ts-expired':
      return EXPIRED;
    case 'too-early':
      return { type: 'too-early' };
    default:
      if (error.type === 'abort' && error.code === 'lock-lost') {
        return ROLLED_BACK;
      }
      throw errorOf(error);
  }
}
