/**
 * Acts for all contenders that one connection has for one lock; the file to read first. A loop compares the connection's claims with
 * what its contenders need, and asks the store to change them (`kv/lock`).
 *
 * ```text
 * our claims ─► does the first hold the lock? ─► grant it, with the record's revision as the fencing token
 *     ▲      └► remove those we have left, renew the others, add new ones ─► one call
 *     └──────────── its answer, or that of the call that waits for our turn ◄──┘
 * ```
 *
 * After an unknown outcome, the next answer shows what has happened. Each attempt to add a claim uses a new id.
 */
import { onAbort } from '../../base/abort.ts';
import { toLatin1 } from '../../base/bytes.ts';
import { CLAIMS_MAX } from '../../codec/lock-record.ts';
import type { LockReply } from '../../rpc/services/data.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import { ClientClosedError, QueueFullError } from '../core/errors.ts';
import { Alarm } from './alarm.ts';
import { backgroundLimits, isTemporary, pauseAfterFailure, queueOf, queueRenewal } from './background.ts';
import { AWAIT_TURN, CHANGE_CLAIMS, type LockArgs, notALock } from './lock-calls.ts';
import type { LockKey } from './lock-feed.ts';
import type { Tenure } from './tenure.ts';

export interface Contender {
  readonly tenure: Tenure;
  readonly value: string | undefined;
  /** If false, the contender takes only a free lock. */
  readonly waits: boolean;
  /** The id of its newest claim. */
  id: string;
  state: 'new' | 'queued' | 'holding';
  /** If true, the lock is held for a function, and only the end of that function releases it. */
  readonly isScoped: boolean;
  grant(token: bigint): void;
  /** Without an error, it means that the lock is taken and the contender does not wait. */
  refuse(error?: Error): void;
}

interface Departure {
  readonly id: string;
  readonly done: () => void;
}

/** The connection's claims at one revision of the record. */
interface Claims {
  readonly ids: ReadonlySet<string>;
  readonly holder: string | undefined;
  readonly revision: bigint;
}

const claimsOf = ({ ids, holds, revision }: LockReply): Claims => ({
  ids: new Set(ids),
  holder: holds ? ids[0] : undefined,
  revision: BigInt(revision),
});

const TURN_WAIT_MS = 2_000;
/** The store does not let a connection wait for its own claim, so the loop asks this often whether a lost one has expired. */
const LOST_CHECK_MS = 250;

export class LockQueue {
  readonly #lock: LockKey;
  readonly #alarm: Alarm;
  /** The ids of this queue's claims begin with it. */
  readonly #idPrefix: string;
  readonly #contenders = new Set<Contender>();
  readonly #departures = new Set<Departure>();
  /** Holders that may still be stopping their work, each with the time by which its claim has expired. */
  readonly #lost = new Map<Contender, number>();
  readonly #ended: Promise<void>;
  #claimCount = 0;
  #changedMs = 0;
  #claims: Claims = { ids: new Set(), holder: undefined, revision: 0n };
  /** The claims may have changed in a way that no answer has shown. */
  #isStale = false;
  /** Cancels the wait for our turn, while one is in flight. */
  #turn: AbortController | undefined;
  /** The answer to that wait. It is not applied on arrival, because the loop may be in the middle of a change. */
  #awaited: Claims | undefined;
  #isClosing = false;
  /** The last holder's tenure, if it was not renewed in time. */
  #overdue: Tenure | undefined;
  /** Ends the wait of a cleanup that has let the renewals of other locks go first. */
  #cleanup: AbortController | undefined;

  static of(lock: LockKey): LockQueue {
    return (lock.core.lockQueues.get(toLatin1(lock.key)) as LockQueue | undefined) ?? new LockQueue(lock);
  }

  private constructor(lock: LockKey) {
    const { rng, clock } = lock.core.env;
    this.#lock = lock;
    this.#alarm = new Alarm(clock);
    this.#idPrefix = `${rng.u32().toString(36)}${rng.u32().toString(36)}-`;
    this.#ended = this.#run();
  }

  join(contender: Contender): void {
    this.#contenders.add(contender);
    this.#cleanup?.abort();
    this.#alarm.wake();
  }

  /** Stops renewing a claim without removing it. */
  abandon(contender: Contender): void {
    this.#contenders.delete(contender);
    this.#overdue = contender.tenure.leftMs <= 0 ? contender.tenure : undefined;
    this.#lost.set(contender, this.#lock.core.env.clock.monoMs() + contender.tenure.ttlMs);
    this.#alarm.wake();
  }

  /** Resolves when the claim is gone. If the cluster does not answer in time, it resolves anyway, and the claim expires. */
  leave(contender: Contender): Promise<void> {
    const { env, options } = this.#lock.core;
    if (!this.#contenders.delete(contender) && !this.#lost.delete(contender)) {
      return Promise.resolve();
    }
    this.#alarm.wake();
    return new Promise((resolve) => {
      const done = (): void => {
        env.clock.clearTimer(timer);
        this.#departures.delete(departure);
        resolve();
      };
      const departure = { id: contender.id, done };
      const timer = env.clock.setTimer(Math.min(options.timeoutMs, contender.tenure.ttlMs), done, 'client-unlock');
      this.#departures.add(departure);
    });
  }

  close(): Promise<void> {
    this.#isClosing = true;
    this.#cleanup?.abort();
    for (const contender of this.#contenders) {
      if (contender.state === 'holding') {
        contender.tenure.end('has ended, because the client was closed');
      } else {
        contender.refuse(
          new ClientClosedError(`waiting for the lock ${keyText(this.#lock.key)}: the client is closed`),
        );
      }
    }
    for (const contender of this.#lost.keys()) {
      if (!contender.isScoped) {
        void this.leave(contender);
      }
    }
    this.#alarm.wake();
    return this.#ended;
  }

  async #run(): Promise<void> {
    const { core, key } = this.#lock;
    const { clock } = core.env;
    core.lockQueues.set(toLatin1(key), this);
    core.consumers.add(this);
    const forget = onAbort(core.destroyed, () => void this.close());
    for (let failures = 0; ;) {
      // Callers that were just answered often release or lock again immediately, and one write then serves them all.
      await new Promise<void>((resolve) => clock.defer(resolve, 'client-lock'));
      if (this.#isClosing) {
        void this.close();
      }
      for (const [contender, expiredMs] of this.#lost) {
        if (clock.monoMs() >= expiredMs || !this.#claims.ids.has(contender.id)) {
          this.#lost.delete(contender);
        }
      }
      const awaitsRelease = this.#lost.size > 0 && !this.#isClosing;
      if (core.destroyed.aborted || (this.#contenders.size + this.#departures.size === 0 && !awaitsRelease)) {
        break;
      }
      try {
        await this.#step();
        failures = 0;
      } catch (error) {
        this.#noteFailure(error as Error);
        await pauseAfterFailure(core, failures++, core.destroyed);
      }
    }
    forget();
    this.#lost.clear();
    this.#departures.forEach(({ done }) => done());
    this.#turn?.abort();
    core.lockQueues.delete(toLatin1(key));
    core.consumers.delete(this);
  }

  async #step(): Promise<void> {
    if (!this.#isStale) {
      if (this.#awaited !== undefined && this.#awaited.revision > this.#claims.revision) {
        this.#claims = this.#awaited;
      }
      this.#awaited = undefined;
      if (this.#answer()) {
        return;
      }
    }
    const { ids, holder } = this.#claims;
    const contenders = [...this.#contenders];
    const checkAtMs = this.#lost.size > 0 && contenders.length > 0 ? this.#changedMs + LOST_CHECK_MS : Infinity;
    const renewAtMs = contenders.reduce((first, { tenure }) => Math.min(first, tenure.renewAtMs), checkAtMs);
    const isAsWanted = contenders.length + this.#lost.size === ids.size && contenders.every(({ id }) => ids.has(id));
    if (this.#isStale || !isAsWanted || this.#lock.core.env.clock.monoMs() >= renewAtMs) {
      if (contenders.length === 0 && this.#overdue !== undefined && !this.#isClosing) {
        return this.#cleanUp(this.#overdue);
      }
      const holding = isAsWanted ? contenders.find(({ state }) => state === 'holding') : undefined;
      return holding === undefined ? this.#change(contenders) : this.#renew(holding);
    }
    if (holder === undefined && this.#turn === undefined) {
      void this.#awaitTurn();
    }
    return this.#alarm.wait(Math.min(renewAtMs, ...this.#lost.values()));
  }

  /** Tells the callers what the claims mean for them. Returns whether one of them has been answered. */
  #answer(): boolean {
    const { ids, holder, revision } = this.#claims;
    let hasAnswered = false;
    for (const contender of this.#contenders) {
      const isFirst = contender.id === holder;
      if (contender.state === 'holding') {
        if (!isFirst) {
          contender.tenure.end('has expired or was deleted');
          hasAnswered = true;
        }
      } else if (isFirst && contender.tenure.leftMs > contender.tenure.ttlMs / 2) {
        contender.state = 'holding';
        contender.grant(revision);
        hasAnswered = true;
      } else if (ids.has(contender.id)) {
        contender.state = 'queued';
      }
    }
    for (const { id, done } of this.#departures) {
      if (!ids.has(id)) {
        done();
        hasAnswered = true;
      }
    }
    return hasAnswered;
  }

  /** If the client has lost locks because it has too many, removing their claims must not cost it the others. */
  #cleanUp(tenure: Tenure): Promise<void> {
    const { core, key } = this.#lock;
    const { signal } = (this.#cleanup = new AbortController());
    const run = (): Promise<void> => this.#change([...this.#contenders]);
    return core.tenureRenewals.run({ ...queueOf(core, tenure, [key]), dueMs: -Infinity, signal, run });
  }

  async #renew({ tenure }: Contender): Promise<void> {
    const { core, key } = this.#lock;
    try {
      await queueRenewal(core, tenure, [key], () => this.#change([...this.#contenders]));
    } catch (error) {
      // The end of the holder's tenure is no failure for the other contenders.
      if (error !== tenure.signal.reason) {
        throw error;
      }
    }
  }

  /** Every call renews all of our claims, except the lost ones. */
  async #change(contenders: readonly Contender[]): Promise<void> {
    const { core, key } = this.#lock;
    const { ids } = this.#claims;
    const sentMs = core.env.clock.monoMs();
    const renewed = new Set(contenders.map(({ id }) => id).filter((id) => this.#isStale || ids.has(id)));
    const joining = contenders.filter(({ id }) => !renewed.has(id));
    const added = joining.map((contender) => {
      contender.id = `${this.#idPrefix}${++this.#claimCount}`;
      return { id: contender.id, ttlMs: contender.tenure.ttlMs, waits: contender.waits, value: contender.value };
    });
    const kept = new Set([...renewed, ...[...this.#lost.keys()].map(({ id }) => id)]);
    const args = this.#args({ added, renewed: [...renewed], removed: [...ids].filter((id) => !kept.has(id)) });
    this.#changedMs = sentMs;
    this.#isStale = false;
    const reply = await core.run(CHANGE_CLAIMS, args, this.#limits(), (answer) => answer);
    if (reply.isOtherData) {
      throw notALock(key);
    }
    this.#claims = claimsOf(reply);
    for (const contender of contenders.filter((one) => this.#contenders.has(one))) {
      if (this.#claims.ids.has(contender.id)) {
        contender.tenure.noteRenewed(sentMs);
      } else if (!renewed.has(contender.id)) {
        const full = `the lock ${keyText(key)} already has ${CLAIMS_MAX} contenders, which is the limit`;
        contender.refuse(
          contender.waits ? new QueueFullError(full, { hint: 'try again later, or use several locks' }) : undefined,
        );
      }
    }
  }

  /** It runs beside the loop, which must remain free to renew and to remove claims. */
  async #awaitTurn(): Promise<void> {
    const { core } = this.#lock;
    const { signal } = (this.#turn = new AbortController());
    const limits = this.#limits();
    const args = this.#args({ waitMs: TURN_WAIT_MS, revision: String(this.#claims.revision) });
    try {
      const longer = { ...limits, dueMs: limits.dueMs + TURN_WAIT_MS, signal };
      this.#awaited = await core.run(AWAIT_TURN, args, longer, claimsOf);
      this.#isStale ||= this.#awaited.revision === 0n;
    } catch {
      // The loop's own call meets any error that lasts.
      this.#isStale = true;
    }
    this.#turn = undefined;
    this.#alarm.wake();
  }

  #args(given: Partial<LockArgs>): LockArgs {
    const { key } = this.#lock;
    return { key, owner: this.#idPrefix, added: [], renewed: [], removed: [], waitMs: 0, revision: '0', ...given };
  }

  #noteFailure(error: Error): void {
    this.#isStale = true;
    for (const contender of this.#contenders) {
      contender.tenure.failure = error;
      if (contender.state !== 'holding' && !isTemporary(error)) {
        contender.refuse(error);
      }
    }
    if (!isTemporary(error)) {
      this.#departures.forEach(({ done }) => done());
    }
  }

  /** A waiter with a short TTL must not cut the renewals of the holder short. */
  #limits(): CallLimits {
    const contenders = [...this.#contenders];
    const attemptMs =
      contenders.find(({ state }) => state === 'holding')?.tenure.attemptMs ??
      contenders.reduce((least, { tenure }) => Math.min(least, tenure.attemptMs), Infinity);
    return backgroundLimits(this.#lock.core, attemptMs);
  }
}
