/**
 * Helps a transaction that has lost a conflict to win the next one. It pauses, waits for its turn among the transactions of its
 * client and then at the leader of its region, and finally locks its keys before its function runs.
 */
import { exponentialMs } from '../../base/backoff.ts';
import { keyAfter, toLatin1 } from '../../base/bytes.ts';
import type { Mutation } from '../../codec/txn-command.ts';
import { sleep } from '../../env/clock.ts';
import { TURN_KEYS_MAX, TURN_MS_MAX, TURN_RANGES_MAX } from '../../meta/txn.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import type { Turn } from '../core/key-set-turns.ts';
import { wireRange } from '../core/wire.ts';
import type { Attempt } from './attempt.ts';
import type { Conflict } from './commit.ts';
import { limitsOf } from './calls.ts';
import { IN_ORDER_KEYS_MAX } from './limits.ts';
import { switchOn } from './reads.ts';
import { Reservation } from './reservation.ts';
import { AWAIT_TURN, quickTimestamp } from './one-region-calls.ts';

/** A transaction that writes more keys takes its turn only on the key of its conflict. */
const OWN_TURN_KEYS_MAX = 64;

/** A transaction reserves its keys once conflicts have cost it this many attempts and this much time, or a share of its timeout. */
export const RESERVE_AFTER: Readonly<Record<'conflicts' | 'ms' | 'share', number>> = {
  conflicts: 3,
  ms: 250,
  share: 1 / 4,
};
/** A quick transaction with the same disadvantage reserves its keys after this many conflicts, however little time they took. */
const CONFLICTS_MAX = 4;
/** A function is slow if it takes this long, and as long as this many commits. */
const SLOW_RUN_MS = 50;
const SLOW_RUN_COMMITS = 4;
/** Reserved keys are held for twice the shortest run of the function, and this much longer. */
const HOLD_MARGIN_MS = 250;
const HOLD_MS_MAX = 10_000;
/** A function that outlasts this many reservations gets no more. */
const OVERRUNS_MAX = 2;

/** A turn at the leader lasts for twice the last run of the function, and this much longer. A caller that dies in it costs no more. */
const TURN_MARGIN_MS = 100;

const turnMsFor = (ranMs: number): number => Math.ceil(2 * ranMs) + TURN_MARGIN_MS;

const PAUSE_BASE_MS = 8;
const PAUSE_MS_MAX = 500;
/** The share of its pause that a transaction keeps when half of its time is used up. */
const LATE_PAUSE_SHARE = 0.05;

/** An attempt whose commit has met a conflict. */
export interface Loss {
  readonly attempt: Attempt;
  readonly mutations: readonly Mutation[];
  readonly conflict: Conflict;
  /** The function wrote without reading. */
  readonly isBlind: boolean;
  /** The caller has set `attemptsMax`. */
  readonly hasFewAttempts?: boolean;
  /** The monotonic times at which the function was called and returned. */
  readonly calledMs: number;
  readonly returnedMs: number;
}

export class Contention {
  readonly #core: ClientCore;
  readonly #isSerializable: boolean;
  readonly #contested: Uint8Array[] = [];
  #pauses = 0;
  #turn: Turn | undefined;
  /** The turn at the leader that the next attempt has, and a key of that leader's region. */
  #leaderTurn: { readonly id: number; readonly key: Uint8Array } | undefined;
  /** When the first lost attempt began that would gain from locks. */
  #firstLossMs = Infinity;
  /** Whether one of those attempts is known to have had a disadvantage, or the attempts are limited. */
  #isUrgent = false;
  #shortestRunMs = Infinity;
  #reservation: Reservation | undefined;
  #overruns = 0;

  constructor(core: ClientCore, isSerializable: boolean) {
    this.#core = core;
    this.#isSerializable = isSerializable;
  }

  /** The locks of the present attempt, unless its function has outlasted them. */
  get reservation(): Reservation | undefined {
    return this.#reservation?.isReleased === false ? this.#reservation : undefined;
  }

  /** The shortest run decides, because a busy machine can make any single run slow. */
  #fitsTurn(ranMs: number): boolean {
    return turnMsFor(Math.min(ranMs, this.#shortestRunMs)) <= TURN_MS_MAX;
  }

  /** Call this when the commit has taken over the locks. */
  noteCommitted(): void {
    this.#reservation = undefined;
  }

  endAttempt(): void {
    this.#overruns += Number(this.#reservation?.isReleased === true);
    this.#reservation?.release();
    this.#reservation = undefined;
    this.#endLeaderTurn();
  }

  close(): void {
    this.#reservation?.release();
    this.#endLeaderTurn();
    this.#turn?.leave();
  }

  /** A newcomer must not overtake the transactions that wait for their turn, or they could starve. It joins them instead. */
  keyThatOthersAwait(mutations: readonly Mutation[]): Uint8Array | undefined {
    const { turns } = this.#core;
    return this.#turn === undefined && !turns.isEmpty && mutations.length <= OWN_TURN_KEYS_MAX
      ? mutations.find(({ key }) => turns.isWanted(toLatin1(key)))?.key
      : undefined;
  }

  /** Waits behind the transactions that {@link keyThatOthersAwait} has found. */
  async joinOthers(
    attempt: Attempt,
    mutations: readonly Mutation[],
    key: Uint8Array,
    ranMs: number,
    limits: CallLimits,
  ): Promise<void> {
    await this.#takeTurn(mutations, key, limits);
    await this.awaitLeaderTurn(attempt, ranMs, limits);
  }

  /** Waits until other commits leave alone what an attempt has read. After any failure, the next attempt simply has no turn. */
  async awaitLeaderTurn(attempt: Attempt, ranMs: number, limits: CallLimits): Promise<void> {
    const core = this.#core;
    const { clock, rng } = core.env;
    const { reason, span, keys, ranges, hasRead } = attempt.oneRegion;
    if (reason !== undefined || span === undefined || !hasRead || !this.#fitsTurn(ranMs)) {
      return;
    }
    const turn = { id: 1 + rng.u32() * 2 ** 20 + rng.below(2 ** 20), key: span.first };
    const request = {
      id: turn.id,
      holdMs: Math.min(TURN_MS_MAX, turnMsFor(ranMs)),
      readKeys: [...this.#contested.slice(-1), ...keys].slice(0, TURN_KEYS_MAX),
      readRanges: ranges.ranges.slice(0, TURN_RANGES_MAX).map(wireRange),
      writtenKeys: attempt
        .mutations()
        .slice(0, TURN_KEYS_MAX)
        .map(({ key }) => key),
    };
    const askedMs = clock.monoMs();
    this.#leaderTurn = turn;
    const ask = (): Promise<boolean | undefined> =>
      core.run(AWAIT_TURN, { key: turn.key, request }, limits, ({ askAgain }) => askAgain);
    while (await ask().catch(() => false));
    // A line that moves is no sign of starvation.
    this.#firstLossMs += clock.monoMs() - askedMs;
  }

  /** Returns the id for a commit, which ends the turn, or 0. */
  takeLeaderTurnId(): number {
    const id = this.#leaderTurn?.id ?? 0;
    this.#leaderTurn = undefined;
    return id;
  }

  #endLeaderTurn(): void {
    const core = this.#core;
    const turn = this.#leaderTurn;
    if (turn !== undefined) {
      const request = { id: this.takeLeaderTurnId(), holdMs: 0, readKeys: [], readRanges: [], writtenKeys: [] };
      const limits = { ...limitsOf(core, TURN_MS_MAX), isStep: true };
      core.track(core.run(AWAIT_TURN, { key: turn.key, request }, limits, () => {})).catch(() => {});
    }
  }

  /** Keeps the current turn if it covers the keys, so that a conflict with another client does not cost the place in the line. */
  async #takeTurn(
    mutations: readonly Mutation[],
    contested: Uint8Array | undefined,
    limits: CallLimits,
  ): Promise<void> {
    const keys = new Set(mutations.length <= OWN_TURN_KEYS_MAX ? mutations.map(({ key }) => toLatin1(key)) : []);
    if (contested !== undefined) {
      keys.add(toLatin1(contested));
    }
    const held = this.#turn?.keys ?? [];
    if (![...keys].every((key) => held.includes(key))) {
      this.#turn?.leave();
      this.#turn = await this.#core.turns.take([...keys], this.#leftMs(limits), limits.signal);
    }
  }

  /** Resolves when the next attempt may begin. */
  async afterLoss(loss: Loss, limits: CallLimits): Promise<void> {
    const { attempt, mutations, conflict } = loss;
    const ranMs = loss.returnedMs - loss.calledMs;
    this.#shortestRunMs = Math.min(this.#shortestRunMs, ranMs);
    // A turn is cheaper than locks, unless the function is too slow for one or keeps missing it.
    // The reads of a first run may have waited for a connection.
    const ownMs = this.#contested.length === 0 ? ranMs - attempt.oneRegion.waitedMs : ranMs;
    if (conflict.lackedTurn === true && this.#fitsTurn(ownMs) && this.#contested.length < CONFLICTS_MAX) {
      this.#firstLossMs = Infinity;
    } else {
      this.#noteLoss(loss);
    }
    const conflicts = conflict.key === undefined ? 0 : this.#contested.push(conflict.key);
    await this.#pause(limits);
    const lostMs = this.#core.env.clock.monoMs() - this.#firstLossMs;
    await this.#takeTurn(mutations, conflict.key, limits);
    const isStarving =
      (conflicts >= RESERVE_AFTER.conflicts && lostMs >= RESERVE_AFTER.ms) ||
      (conflicts >= CONFLICTS_MAX && this.#isUrgent) ||
      (conflicts > 0 && lostMs >= RESERVE_AFTER.share * limits.timeoutMs);
    const holdMs = Math.ceil(2 * this.#shortestRunMs) + HOLD_MARGIN_MS;
    const isWanted = this.#leftMs(limits) > 0 && limits.signal?.aborted !== true;
    const isDue = isStarving && isWanted && holdMs <= HOLD_MS_MAX && this.#overruns < OVERRUNS_MAX;
    // While PD is down, a transaction that needs no timestamps has a better chance without locks.
    if (isDue && (attempt.oneRegion.reason ?? (await quickTimestamp(this.#core, limits))) !== undefined) {
      const start = conflict.key;
      if (attempt.oneRegion.reason === undefined && start !== undefined) {
        // A timestamp from before the region became versioned could neither read nor commit there.
        await switchOn(this.#core, { start, end: keyAfter(start) }, () => limits).catch(() => {});
      }
      const used = {
        written: mutations.map((write) => write.key),
        read: this.#isSerializable ? attempt.keysOnlyRead() : [],
        revisions: attempt.readSet.keys,
        ranges: this.#isSerializable ? attempt.readSet.ranges() : [],
        contested: this.#contested,
      };
      this.#reservation = await Reservation.take(this.#core, used, holdMs, limits);
    } else if (conflict.key !== undefined) {
      await this.awaitLeaderTurn(attempt, ranMs, limits);
    }
  }

  /** Short updates of a few keys have equal chances against each other, and together they are faster without locks. */
  #noteLoss({ attempt, mutations, conflict, isBlind, hasFewAttempts, calledMs, returnedMs }: Loss): void {
    const commitMs = this.#core.env.clock.monoMs() - returnedMs;
    const isSlow =
      this.#contested.length > 0 && this.#shortestRunMs >= Math.max(SLOW_RUN_MS, SLOW_RUN_COMMITS * commitMs);
    const keys = mutations.length + attempt.keysOnlyRead().length + attempt.readSet.scannedKeys;
    const hasDisadvantage = isBlind || isSlow || conflict.isPlainWriter === true || keys > IN_ORDER_KEYS_MAX;
    if (hasDisadvantage || conflict.mayBePlainWriter === true) {
      this.#firstLossMs = Math.min(this.#firstLossMs, calledMs);
      this.#isUrgent ||= hasDisadvantage || hasFewAttempts === true;
    }
  }

  /**
   * The pause grows with each conflict, which thins out the rivals. It shrinks again as the deadline approaches, so the transactions
   * that have waited longest get the most attempts.
   */
  async #pause(limits: CallLimits): Promise<void> {
    const { clock, rng } = this.#core.env;
    const { timeoutMs, signal } = limits;
    const leftMs = this.#leftMs(limits);
    const share = Math.max(LATE_PAUSE_SHARE, (2 * leftMs) / timeoutMs - 1);
    const ceilingMs = exponentialMs(PAUSE_BASE_MS, this.#pauses++, Math.min(PAUSE_MS_MAX, timeoutMs / 10)) * share;
    // The caller reports an abort.
    await sleep(clock, Math.max(0, Math.min(leftMs, rng.float() * ceilingMs)), 'client-txn-pause', signal).catch(
      () => {},
    );
  }

  #leftMs({ dueMs }: CallLimits): number {
    return dueMs - this.#core.env.clock.monoMs();
  }
}
