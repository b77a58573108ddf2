/**
 * Acts for all contenders that one connection has for one lock; the file to read first. A loop compares the record with what the
 * contenders need, and replaces it by compare-and-swap.
 *
 * ```text
 * record (lock-feed.ts) ─► is the first claim ours? ─► grant it, with the record's revision as the fencing token
 *        ▲              └► drop expired claims and those we have left, renew ours, append new ones ─► one write
 *        └──────────────────── the result of the write, a read after a failure, or the watch ◄────────────┘
 * ```
 *
 * An unknown outcome needs no special case, because the next read shows what has happened. Each attempt to append a claim uses a new
 * id, so a write that arrives late cannot bring back a holder that was replaced.
 */
import { onAbort } from '../../base/abort.ts';
import { toLatin1 } from '../../base/bytes.ts';
import { sleep } from '../../env/clock.ts';
import { backoffMs } from '../core/backoff.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import { ClientClosedError, QueueFullError } from '../core/errors.ts';
import { BATCHED_WRITE } from '../kv/data-calls.ts';
import type { DataWrite } from '../kv/records.ts';
import { backgroundLimits, isTemporary, pauseAfterFailure } from './background.ts';
import { LockFeed, type LockKey } from './lock-feed.ts';
import { type Claim, encodeClaims, recordOf } from './lock-record.ts';
import type { Tenure } from './tenure.ts';

export interface Contender {
  readonly tenure: Tenure;
  readonly value: string | undefined;
  /** If false, the contender takes only a free lock. */
  readonly waits: boolean;
  readonly startedMs: number;
  /** The id of its newest claim. */
  id: string;
  state: 'new' | 'queued' | 'holding';
  grant(token: bigint): void;
  /** Without an error, it means that the lock is taken and the contender does not wait. */
  refuse(error?: Error): void;
}

interface Departure {
  readonly id: string;
  readonly done: () => void;
}

/** Every change rewrites the whole record. */
export const CLAIMS_MAX = 1_024;
/** The watch stays open this long for the next contender. */
const LINGER_MS = 1_000;
const CONFLICT_PAUSE_MS_MAX = 100;

export class LockQueue {
  readonly #lock: LockKey;
  readonly #feed: LockFeed;
  /** The ids of this queue's claims begin with it. */
  readonly #idPrefix: string;
  readonly #contenders = new Set<Contender>();
  readonly #departures = new Set<Departure>();
  readonly #ended: Promise<void>;
  #claimCount = 0;
  #conflicts = 0;
  #usedMs = 0;
  #isClosing = false;

  static of(lock: LockKey): LockQueue {
    return (lock.core.lockQueues.get(toLatin1(lock.key)) as LockQueue | undefined) ?? new LockQueue(lock);
  }

  private constructor(lock: LockKey) {
    const { rng } = lock.core.env;
    this.#lock = lock;
    this.#feed = new LockFeed(lock);
    this.#idPrefix = `${rng.u32().toString(36)}${rng.u32().toString(36)}-`;
    this.#ended = this.#run();
  }

  join(contender: Contender): void {
    this.#contenders.add(contender);
    this.#feed.wake();
  }

  /** Resolves when the claim is gone. If the cluster does not answer in time, it resolves anyway, and the claim expires. */
  leave(contender: Contender): Promise<void> {
    const { env, options } = this.#lock.core;
    this.#contenders.delete(contender);
    this.#usedMs = env.clock.monoMs();
    this.#feed.wake();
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
    for (const contender of this.#contenders) {
      if (contender.state === 'holding') {
        contender.tenure.end('was released, because the client was closed');
      } else {
        contender.refuse(
          new ClientClosedError(`waiting for the lock ${keyText(this.#lock.key)}: the client is closed`),
        );
      }
    }
    this.#feed.wake();
    return this.#ended;
  }

  async #run(): Promise<void> {
    const { core, key } = this.#lock;
    const { clock } = core.env;
    core.lockQueues.set(toLatin1(key), this);
    core.consumers.add(this);
    const forget = onAbort(core.destroyed, () => void this.close());
    for (let failures = 0; ; ) {
      // Callers that were just answered often release or lock again immediately, and one write then serves them all.
      await new Promise<void>((resolve) => clock.defer(resolve, 'client-lock'));
      if (this.#isClosing) {
        void this.close();
      }
      if (core.destroyed.aborted || clock.monoMs() >= this.#endsAtMs()) {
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
    this.#departures.forEach(({ done }) => done());
    this.#feed.close();
    core.lockQueues.delete(toLatin1(key));
    core.consumers.delete(this);
  }

  #endsAtMs(): number {
    if (this.#contenders.size + this.#departures.size > 0) {
      return Infinity;
    }
    return this.#feed.isWatching && !this.#isClosing ? this.#usedMs + LINGER_MS : Number.NEGATIVE_INFINITY;
  }

  async #step(): Promise<void> {
    const feed = this.#feed;
    if (feed.isStale) {
      return feed.read(this.#limits());
    }
    feed.catchUp();
    if (this.#answer()) {
      return;
    }
    const claims = this.#plan();
    if (claims !== undefined) {
      return this.#write(claims);
    }
    if (this.#departures.size > 0) {
      // The plan has refused a contender.
      return;
    }
    const [holder] = feed.record.claims;
    const contenders = [...this.#contenders].filter(({ state }) => state !== 'new');
    const untilMs = Math.min(this.#endsAtMs(), ...contenders.map(({ tenure }) => tenure.renewAtMs));
    const isBlocked = contenders.length > 0 && holder?.id.startsWith(this.#idPrefix) !== true;
    return isBlocked ? feed.follow(untilMs) : feed.wait(untilMs);
  }

  /** Tells the callers what the record means for them. Returns whether one of them has been answered. */
  #answer(): boolean {
    const { claims, revision } = this.#feed.record;
    const ids = new Set(claims.map(({ id }) => id));
    let hasAnswered = false;
    for (const contender of this.#contenders) {
      const isFirst = contender.id === claims[0]?.id;
      if (contender.state === 'holding') {
        if (!isFirst) {
          contender.tenure.end('has expired or was deleted');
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

  /** Returns the claims that the record should have, or undefined if it needs no write. Every write renews all of our claims. */
  #plan(): readonly Claim[] | undefined {
    const feed = this.#feed;
    const nowMs = this.#lock.core.env.clock.monoMs();
    const wanted = new Set([...this.#contenders].map(({ id }) => id));
    const claims = feed.record.claims
      .filter((claim) => (claim.id.startsWith(this.#idPrefix) ? wanted.has(claim.id) : !feed.hasExpired(claim)))
      .map((claim) => (wanted.has(claim.id) ? { ...claim, expiresAt: 0 } : claim));
    const present = new Set(claims.map(({ id }) => id));
    const kept = claims.length;
    let isDue = kept < feed.record.claims.length;
    for (const contender of this.#contenders) {
      const { tenure, waits, value } = contender;
      if (present.has(contender.id)) {
        isDue ||= nowMs >= tenure.renewAtMs;
      } else if (claims.length < (waits ? CLAIMS_MAX : 1)) {
        contender.id = `${this.#idPrefix}${++this.#claimCount}`;
        // If the claim is ever seen in the record, this write has put it there.
        tenure.noteRenewed(nowMs);
        claims.push({ id: contender.id, ttlMs: tenure.ttlMs, expiresAt: 0, value });
        isDue = true;
      } else if (feed.readAtMs < contender.startedMs) {
        // The claims that are in the way may be gone or expired.
        feed.isStale = true;
      } else if (claims.length === kept) {
        const full = `the lock ${keyText(this.#lock.key)} already has ${CLAIMS_MAX} contenders, which is the limit`;
        contender.refuse(
          waits ? new QueueFullError(full, { hint: 'try again later, or use several locks' }) : undefined,
        );
      }
    }
    return isDue ? claims : undefined;
  }

  async #write(claims: readonly Claim[]): Promise<void> {
    const { core, key } = this.#lock;
    const { clock, rng } = core.env;
    const feed = this.#feed;
    const { claims: before, revision } = feed.record;
    const write: DataWrite = {
      key,
      value: claims.length === 0 ? undefined : encodeClaims(claims),
      // The key disappears if all contenders die.
      ttlMs: Math.max(0, ...claims.map(({ ttlMs }) => ttlMs)),
      condition: before.length === 0 ? { type: 'absent' } : { type: 'revision', revision },
    };
    const renewed = [...this.#contenders];
    const sentMs = clock.monoMs();
    const result = await core.run(BATCHED_WRITE, [write], this.#limits(), (written) => written);
    if (result.written) {
      feed.record = recordOf(claims, result.revision ?? 0n);
      renewed.forEach(({ tenure }) => tenure.noteRenewed(sentMs));
      this.#conflicts = 0;
      return;
    }
    feed.adopt(result.previous[0]);
    // All others wait for the holder, so it never pauses. A pause makes the record stale, so every other attempt has none.
    if (++this.#conflicts % 2 === 0 && feed.record.claims[0]?.id.startsWith(this.#idPrefix) === false) {
      await sleep(clock, backoffMs(rng, this.#conflicts / 2, CONFLICT_PAUSE_MS_MAX), 'client-lock');
    }
  }

  #noteFailure(error: Error): void {
    this.#feed.isStale = true;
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

  #limits(): CallLimits {
    const attemptMs = [...this.#contenders].reduce((least, { tenure }) => Math.min(least, tenure.attemptMs), Infinity);
    return backgroundLimits(this.#lock.core, attemptMs);
  }
}
