/**
 * The leader's part in one step of the garbage collection. Success promises that no lock below the safe point exists or can
 * come in the region's range. Everything else that the step does may be left to the next one.
 *
 * A plain region gives that promise in any maintenance state. A paused one takes the safe points and reports its locks, but changes
 * no key. A versioned region that is unavailable refuses the step, because its locks may not be read.
 */
import type { TxnFailure } from '../../codec/txn-command.ts';
import type { Collect, VersioningState } from '../../codec/txn-request.ts';
import { sleep } from '../../env/clock.ts';
import type { Region } from '../../meta/region.ts';
import { laterTs, tsAt } from '../../meta/timestamp.ts';
import { isFromFuture, type LockInfo, olderLock } from '../../meta/txn.ts';
import { holdsOutcome, isForgettable, isWoundDown, type Versioning } from '../../meta/versioning.ts';
import { isPaused } from '../../region/maintenance/gate.ts';
import type { RequestHeader } from '../../region/messages.ts';
import { staleCommand } from '../../region/refusal.ts';
import { failed } from '../../region/txn/commands/command.ts';
import { byTransaction } from '../../region/txn/lock-waits.ts';
import { type View, withSnapshot } from '../../storage/pages.ts';
import { hasOutcomes, lockInfoOf, scanStates, unsettledStates } from '../../storage/versions.ts';
import { NotNowError } from '../stored-value.ts';
import { whenPermitted } from './permit.ts';
import { runCommand, stepVersioning } from './region-calls.ts';
import type { TxnAccessOptions } from './txn-backend.ts';
import { ageMsOf } from './expiry.ts';

/** A large region takes many commands, so each has a deadline of its own. */
const COMMAND_MS_MAX = 5_000;
/** Keys can be long, and a command must fit into one log entry. */
const KEYS_PER_COMMAND = 256;
const SHORT_KEY_BYTES = 256;
/** A lock that nobody has met is resolved when it has been expired for this long. */
const EXPIRED_MS_MIN = 30_000;
/** A region is busy if transactions have used it within this time, and its key states fill a command. */
const BUSY_MS = 1_000;
/** A busy region keeps its key states this much longer, because many of those keys are written again before the next walk. */
const KEPT_WHILE_BUSY_MS = 120_000;
/** The pass over a busy region pauses between its commands for this long, which is well within the timeout of the step. */
const PACED_MS_MAX = 15_000;

/** What a pass over the key states of a region has found. */
interface Pass {
  /** The oldest lock that was not resolved. */
  oldestLock: LockInfo | undefined;
  hasLocks: boolean;
  hasStates: boolean;
}

export const stateOf = ({ range, versioning }: Region): VersioningState => ({
  type: 'versioning-state',
  range,
  isVersioned: versioning !== undefined,
});

/** Returns undefined if the region refuses the work. */
const unlessRefused = <T>(work: Promise<T>): Promise<T | undefined> =>
  work.catch((error: unknown) => {
    if (error instanceof NotNowError) {
      return undefined;
    }
    throw error;
  });

export class Collection {
  readonly #options: TxnAccessOptions;
  readonly #header: RequestHeader;

  constructor(options: TxnAccessOptions, header: RequestHeader) {
    this.#options = options;
    this.#header = header;
  }

  async run({ safePoint, outcomeSafePoint, isQuick }: Collect): Promise<VersioningState | TxnFailure> {
    const { backend, clock } = this.#options;
    const before = await this.#region();
    if (before.versioning === undefined) {
      return stateOf(before);
    }
    // A safe point that stands still is held by a snapshot, which may still read the region.
    const isMoving = safePoint > before.versioning.safePoint;
    if (isMoving || outcomeSafePoint > before.versioning.outcomeSafePoint) {
      await stepVersioning(backend, before, { type: 'advance', safePoints: { safePoint, outcomeSafePoint }, isQuick });
    }
    await backend.txn.times.learn(safePoint);
    // An incomplete walk holds back the outcome safe point, but a region without outcomes need not wait for that.
    const previousSafePoint = laterTs(before.versioning.safePoint, outcomeSafePoint);
    const startedMs = clock.monoMs();
    const { region, pass, unusedSinceMs } = await this.#read(before, async (view, found, versioning) => {
      if (versioning.safePoint < safePoint) {
        throw new NotNowError(staleCommand());
      }
      const done = await this.#passOverStates(view, found, versioning, isQuick);
      const sinceMs = isMoving && !done.hasLocks && !isPaused(found) ? this.#monoMsOf(previousSafePoint) : undefined;
      const mayEnd =
        sinceMs !== undefined &&
        backend.isUnusedSince(found.id, sinceMs) &&
        !(await hasOutcomes(view, found.range, versioning.outcomeSafePoint));
      return { region: found, pass: done, unusedSinceMs: mayEnd ? Math.min(sinceMs, startedMs) : undefined };
    });
    const { oldestLock } = pass;
    if (oldestLock !== undefined) {
      return oldestLock.startTs < (region.versioning as Versioning).safePoint
        ? failed({ type: 'locked', lock: oldestLock })
        : { ...stateOf(region), oldestLock };
    }
    const isEnding = unusedSinceMs !== undefined || isWoundDown(region.versioning as Versioning);
    return stateOf((isEnding ? await unlessRefused(this.#end(region, unusedSinceMs)) : undefined) ?? region);
  }

  /** Ends the versioning if only this backup has used it. Any other use changes the epoch first, so the step is then refused. */
  async endFor(backupId: bigint): Promise<VersioningState> {
    const region = await this.#region();
    if (backupId !== 0n && region.versioning?.onlyFor?.id === backupId) {
      await this.#end(region, Infinity);
    }
    return stateOf(region);
  }

  #region(): Promise<Region> {
    return whenPermitted(
      this.#options.backend,
      { header: this.#header, keys: [], ignoresMaintenance: true },
      (region) => Promise.resolve(region),
    );
  }

  /** Returns the monotonic time at which the cluster time passed a timestamp. */
  #monoMsOf(ts: bigint): number | undefined {
    const ageMs = ageMsOf(this.#options, ts);
    return ageMs === undefined ? undefined : this.#options.clock.monoMs() - ageMs;
  }

  #headerOf({ epoch }: Region): RequestHeader {
    return { ...this.#header, epoch, deadlineMonoMs: this.#options.clock.monoMs() + COMMAND_MS_MAX };
  }

  /** The epoch makes sure that the region is still versioned, and in the same maintenance state. */
  #read<T>(
    known: Region,
    read: (view: Required<View>, region: Region, versioning: Versioning) => Promise<T>,
  ): Promise<T> {
    const { backend, engine } = this.#options;
    const permit = { header: this.#headerOf(known), keys: [], ignoresMaintenance: isPaused(known) };
    return whenPermitted(backend, permit, (region) =>
      withSnapshot(engine, (view) => read(view, region, region.versioning as Versioning)),
    );
  }

  async #passOverStates(
    view: Required<View>,
    region: Region,
    versioning: Versioning,
    onlyLocks: boolean = false,
  ): Promise<Pass> {
    const { backend, cluster, clock } = this.#options;
    const pacedUntilMs = clock.monoMs() + PACED_MS_MAX;
    const whileBusy = { ...versioning, safePoint: versioning.safePoint - tsAt(KEPT_WHILE_BUSY_MS) };
    const mayWrite = !isPaused(region);
    const pass: Pass = { oldestLock: undefined, hasLocks: false, hasStates: false };
    const isAbandoned = ({ startTs, ttlMs }: LockInfo): boolean =>
      (ageMsOf(this.#options, startTs) ?? 0) > ttlMs + EXPIRED_MS_MIN ||
      isFromFuture(startTs, cluster.nowMs() ?? Infinity);
    for await (const page of (onlyLocks || !mayWrite ? unsettledStates : scanStates)(view, region.range)) {
      const locks = page.flatMap(({ key, state }) => (state.lock === undefined ? [] : [lockInfoOf(key, state.lock)]));
      for (const group of byTransaction(locks)) {
        const lock = group[0] as LockInfo;
        const isOld = lock.startTs < versioning.safePoint;
        const isGone = mayWrite && (isOld || isAbandoned(lock)) && (await backend.locks.resolver.resolve(group, isOld));
        pass.oldestLock = isGone ? pass.oldestLock : olderLock(pass.oldestLock, lock);
      }
      const isBusy = page.length >= KEYS_PER_COMMAND && !backend.isUnusedSince(region.id, clock.monoMs() - BUSY_MS);
      // Removing a state that holds an outcome would write a record for that outcome.
      const keys = page
        .filter(
          ({ key, state }) =>
            mayWrite &&
            isForgettable(isBusy ? whileBusy : versioning, key, state) &&
            !holdsOutcome(versioning, key, state),
        )
        .map(({ key }) => key);
      pass.hasLocks ||= locks.length > 0;
      pass.hasStates ||= keys.length < page.length;
      const count = keys.every(({ length }) => length <= SHORT_KEY_BYTES) ? 4 * KEYS_PER_COMMAND : KEYS_PER_COMMAND;
      for (let at = 0; at < keys.length; at += count) {
        const command = { type: 'forget-keys', keys: keys.slice(at, at + count) } as const;
        const sentMs = clock.monoMs();
        if ((await unlessRefused(runCommand(backend, this.#headerOf(region), command))) === undefined) {
          pass.hasStates = true;
          break;
        }
        if (isBusy && clock.monoMs() < pacedUntilMs) {
          await sleep(clock, clock.monoMs() - sentMs, 'forget-keys');
        }
      }
    }
    return pass;
  }

  /** A region that has wound down writes no key states, so one pass removes all of them. */
  async #end(versioned: Region, unusedSinceMs: number | undefined): Promise<Region> {
    const { backend } = this.#options;
    const region =
      unusedSinceMs === undefined || isWoundDown(versioned.versioning as Versioning)
        ? versioned
        : await stepVersioning(backend, versioned, { type: 'wind-down', unusedSinceMs });
    const { hasStates } = await this.#read(region, (...found) => this.#passOverStates(...found));
    return hasStates ? region : stepVersioning(backend, region, { type: 'stop' });
  }
}
