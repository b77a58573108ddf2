/** Resolves the locks that no request waits for. A watcher sees the secondaries of a dead client's commit only after that. */
import { copyBytes } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import { rangeContains } from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import { sleep } from '../../env/clock.ts';
import type { Region } from '../../meta/region.ts';
import type { LockInfo } from '../../meta/txn.ts';
import type { StoreContext } from '../../region/context.ts';
import { JobQueue } from '../../region/jobs/job-queue.ts';
import { refusedRead } from '../../region/maintenance/gate.ts';
import { byTransaction } from '../../region/txn/lock-waits.ts';
import { StateIndex } from '../../storage/state-index.ts';
import { lockInfoOf, readStates } from '../../storage/versions.ts';

/** A younger lock most likely has a live client. An older one is left to the garbage collection. */
const AGE_MS_MIN = 2_000;
const AGE_MS_MAX = 120_000;
const KEYS_PER_READ = 64;
const BYTES_PER_READ: number = MIB;
const LOCKS_PER_TURN = 2048;
const KEYS_PER_RESOLUTION = 2048;
const TRANSACTIONS_MAX = 64;

interface Seen {
  readonly atMs: number;
  /** It is read once, when the lock is old enough. */
  lock?: LockInfo | undefined;
}

type Context = Pick<StoreContext, 'engine' | 'clock' | 'meta' | 'locks' | 'abort'>;

export class AbandonedLocks {
  readonly #ctx: Context;
  readonly #isLeader: (region: RegionId) => boolean;
  readonly #jobs: JobQueue;
  /** By the entries of the {@link StateIndex}. */
  readonly #seen = new WeakMap<object, Seen>();

  constructor(ctx: Context, isLeader: (region: RegionId) => boolean) {
    this.#ctx = ctx;
    this.#isLeader = isLeader;
    this.#jobs = new JobQueue(ctx, 'resolving abandoned locks');
  }

  /** Call this regularly. */
  tick(): void {
    if (this.#jobs.length === 0) {
      this.#jobs.push(async () => {
        const groups = [...byTransaction(await this.#find())];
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

  async #find(): Promise<LockInfo[]> {
    const { engine, clock, meta } = this.#ctx;
    const nowMs = clock.monoMs();
    const due: { readonly key: Uint8Array; readonly seen: Seen; readonly bytes: number }[] = [];
    let region: Region | undefined;
    const locked = StateIndex.of(engine)?.locked;
    // New locks may arrive as fast as this loop visits them.
    let left = locked?.size ?? 0;
    for (const [text, entry] of locked ?? []) {
      if (left === 0) {
        break;
      }
      if (left-- % LOCKS_PER_TURN === 0) {
        await sleep(clock, 0, 'abandoned-locks');
        this.#jobs.checkpoint();
      }
      const seen = this.#seen.get(entry);
      if (seen === undefined) {
        this.#seen.set(entry, { atMs: nowMs });
      } else if (nowMs - seen.atMs >= AGE_MS_MIN && nowMs - seen.atMs <= AGE_MS_MAX) {
        const key = seen.lock?.key ?? Buffer.from(text, 'latin1');
        region = region !== undefined && rangeContains(region.range, key) ? region : meta.regionOfKey(key);
        if (region !== undefined && this.#isLeader(region.id) && refusedRead(region) === undefined) {
          due.push({ key, seen, bytes: entry.bytes });
        }
      }
    }
    const unread = due.filter(({ seen }) => seen.lock === undefined);
    for (let at = 0; at < unread.length; ) {
      this.#jobs.checkpoint();
      let bytesBefore = 0;
      const some = unread
        .slice(at, at + KEYS_PER_READ)
        .filter(({ bytes }) => (bytesBefore += bytes) - bytes < BYTES_PER_READ);
      at += some.length;
      const states = await readStates(
        engine,
        some.map(({ key }) => key),
      );
      for (const [i, { key, seen }] of some.entries()) {
        const lock = states[i]?.lock;
        // The keys in a lock share their memory with its value, which may be large.
        seen.lock = lock && lockInfoOf(key, { ...lock, primary: copyBytes(lock.primary), secondaries: [] });
      }
    }
    return due.flatMap(({ seen: { lock } }) => (lock === undefined || lock.type === 'pessimistic' ? [] : [lock]));
  }

  /** Stops at the first step if the transaction is alive. */
  async #resolve(locks: readonly LockInfo[]): Promise<void> {
    for (let at = 0, areGone = true; at < locks.length && areGone; at += KEYS_PER_RESOLUTION) {
      this.#jobs.checkpoint();
      areGone = await this.#ctx.locks.resolver.resolve(locks.slice(at, at + KEYS_PER_RESOLUTION), false);
    }
  }
}
