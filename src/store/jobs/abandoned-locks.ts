/** Resolves the locks that no request waits for. A watcher sees the secondaries of a dead client's commit only after that. */
import { copyBytes, EMPTY_BYTES, equalBytes, toLatin1 } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import { MIB } from '../../base/units.ts';
import { sleep } from '../../env/clock.ts';
import type { Lock } from '../../meta/txn.ts';
import type { StoreContext } from '../../region/context.ts';
import { JobQueue } from '../../region/jobs/job-queue.ts';
import { refusedRead } from '../../region/maintenance/gate.ts';
import { StateIndex } from '../../storage/state-index.ts';
import { lockInfoOf, readStates } from '../../storage/versions.ts';
import { keyOfText } from '../../base/key-texts.ts';

/** A younger lock most likely has a live client. An older one is left to the garbage collection. */
const AGE_MS_MIN = 2_000;
const AGE_MS_MAX = 120_000;
const KEYS_PER_READ = 64;
const BYTES_PER_READ: number = MIB;
const LOCKS_PER_TURN = 512;
/** A search visits every lock of the store. With very many locks, it would otherwise run without a break and delay all callers. */
const SEARCHED_LOCKS_PER_SECOND = 10_000;
const KEYS_PER_RESOLUTION = 2048;
const TRANSACTIONS_MAX = 64;

/** The locks of a large transaction differ only in their keys, so they share one of these. */
interface Seen {
  readonly atMs: number;
  /** It is read once, when the lock is old enough. */
  readonly lock?: Lock;
}

/** A lock that is old enough. Its key is in Latin-1. */
interface Due {
  readonly key: string;
  readonly entry: { readonly bytes: number };
}

const resolvesAlike = (a: Lock, b: Lock): boolean =>
  a.startTs === b.startTs &&
  a.type === b.type &&
  a.ttlMs === b.ttlMs &&
  a.minCommitTs === b.minCommitTs &&
  equalBytes(a.primary, b.primary);

type Context = Pick<StoreContext, 'engine' | 'clock' | 'meta' | 'locks' | 'abort'>;

export class AbandonedLocks {
  readonly #ctx: Context;
  readonly #isLeader: (region: RegionId) => boolean;
  readonly #jobs: JobQueue;
  /** By the entries of the {@link StateIndex}. */
  readonly #seen = new WeakMap<object, Seen>();
  #searchedAtMs = -Infinity;

  constructor(ctx: Context, isLeader: (region: RegionId) => boolean) {
    this.#ctx = ctx;
    this.#isLeader = isLeader;
    this.#jobs = new JobQueue(ctx, 'resolving abandoned locks');
  }

  /** Call this regularly. */
  tick(): void {
    const { engine, clock } = this.#ctx;
    const pauseMs = (1000 * (StateIndex.of(engine)?.locked.size ?? 0)) / SEARCHED_LOCKS_PER_SECOND;
    if (this.#jobs.length === 0 && clock.monoMs() >= this.#searchedAtMs + pauseMs) {
      this.#searchedAtMs = clock.monoMs();
      this.#jobs.push(async () => {
        const groups = await this.#find();
        while (groups.length > 0) {
          await Promise.all(groups.splice(0, TRANSACTIONS_MAX).map((locks) => this.#resolve(locks)));
        }
      });
    }
  }

  /** It does not wait for calls to other stores. */
  stop(): void {
    void this.#jobs.stop();
  }

  /** Returns the prewritten locks that are due, grouped by their transactions. */
  async #find(): Promise<Due[][]> {
    const { engine, clock } = this.#ctx;
    const nowMs = clock.monoMs();
    const justSeen: Seen = { atMs: nowMs };
    const isServed = this.#servedKeys();
    const groups = new Map<bigint, Due[]>();
    const group = (due: Due): void => {
      const lock = this.#seen.get(due.entry)?.lock;
      if (lock !== undefined && lock.type !== 'pessimistic') {
        groups.getOrInsert(lock.startTs, []).push(due);
      }
    };
    const unread: Due[] = [];
    const locked = StateIndex.of(engine)?.locked;
    // New locks may arrive as fast as this loop visits them.
    let left = locked?.size ?? 0;
    for (const [key, entry] of locked ?? []) {
      if (left === 0) {
        break;
      }
      if (left-- % LOCKS_PER_TURN === 0) {
        await sleep(clock, 0, 'abandoned-locks');
        this.#jobs.checkpoint();
      }
      const seen = this.#seen.get(entry);
      if (seen === undefined) {
        this.#seen.set(entry, justSeen);
      } else if (nowMs - seen.atMs >= AGE_MS_MIN && nowMs - seen.atMs <= AGE_MS_MAX && isServed(key)) {
        if (seen.lock === undefined) {
          unread.push({ key, entry });
        } else {
          group({ key, entry });
        }
      }
    }
    for (let at = 0; at < unread.length;) {
      this.#jobs.checkpoint();
      let bytesBefore = 0;
      const some = unread
        .slice(at, at + KEYS_PER_READ)
        .filter(({ entry: { bytes } }) => (bytesBefore += bytes) - bytes < BYTES_PER_READ);
      at += some.length;
      await this.#read(some);
      some.forEach(group);
    }
    return [...groups.values()];
  }

  /** Returns a test for whether this store leads a key. It looks a region up only when the keys leave the last one. */
  #servedKeys(): (key: string) => boolean {
    let last: { readonly start: string; readonly end: string; readonly isServed: boolean } | undefined;
    return (key) => {
      if (last === undefined || key < last.start || (last.end !== '' && key >= last.end)) {
        const region = this.#ctx.meta.regionOfKey(keyOfText(key));
        last = region && {
          start: toLatin1(region.range.start),
          end: toLatin1(region.range.end),
          isServed: this.#isLeader(region.id) && refusedRead(region) === undefined,
        };
      }
      return last?.isServed === true;
    };
  }

  async #read(locks: readonly Due[]): Promise<void> {
    const states = await readStates(
      this.#ctx.engine,
      locks.map(({ key }) => keyOfText(key)),
    );
    let last: Required<Seen> | undefined;
    for (const [i, { entry }] of locks.entries()) {
      const lock = states[i]?.lock;
      if (lock !== undefined) {
        if (last === undefined || !resolvesAlike(last.lock, lock)) {
          // The keys in a lock share their memory with its value, which may be large.
          const own = lockInfoOf(EMPTY_BYTES, { ...lock, primary: copyBytes(lock.primary), secondaries: [] });
          last = { atMs: (this.#seen.get(entry) as Seen).atMs, lock: own };
        }
        this.#seen.set(entry, last);
      }
    }
  }

  /** Stops at the first step if the transaction is alive. */
  async #resolve(locks: readonly Due[]): Promise<void> {
    for (let at = 0, areGone = true; at < locks.length && areGone; at += KEYS_PER_RESOLUTION) {
      this.#jobs.checkpoint();
      const some = locks
        .slice(at, at + KEYS_PER_RESOLUTION)
        .map(({ key, entry }) => ({ ...(this.#seen.get(entry)?.lock as Lock), key: keyOfText(key) }));
      areGone = await this.#ctx.locks.resolver.resolve(some, false);
    }
  }
}
