/**
 * The one way of a store's batches to its engine: in order, with their completions in the same order. Batches that
 * nobody waits for are kept back a moment. Only appends to the logs overtake them: what is applied late is applied again
 * after a crash, and the cut of a log stays behind it.
 */
import { KIB } from '../base/units.ts';
import type { Clock, TimerId } from '../env/clock.ts';
import type { Engine, WriteBatch, WriteOrder } from '../env/engine.ts';
import type { Failpoints } from '../env/failpoints.ts';
import { isBiased } from '../region/bias.ts';

/** How long a write that nobody waits for is kept back, so that more can join it. */
export const LAZY_WRITE_MS = 20;
/** Each region's write brings an apply state of its own, so those of a crowd are kept back several times, unless one is in a hurry. */
export const CROWD_WRITES = 8;
export const CROWD_WAITS_MAX = 5;
/** Such writes share a batch until it has this size. */
const SHARED_OPERATIONS = 256;
const SHARED_BYTES: number = 128 * KIB;
/** Delay of `bias.ts`, for tests only. */
const LATE_COMPLETION_MS = 15;

export interface StoreWriterOptions {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly failpoints: Failpoints;
  /** A stopped store hears of nothing any more. */
  readonly isStopped: () => boolean;
  /** Runs what follows a durable batch. */
  readonly run: (done: () => void) => void;
  /** A write failed: what is on disk is not known, the store must end. */
  readonly onFailure: (error: unknown) => void;
}

export class StoreWriter {
  readonly #options: StoreWriterOptions;
  #lazy: { readonly fill: (batch: WriteBatch) => void; readonly done: () => void }[] = [];
  #timer: TimerId | undefined;
  #waitsLeft = 0;
  #isDropping = false;
  /** Completions that a test holds back, in order. */
  readonly #late: (() => void)[] = [];

  constructor(options: StoreWriterOptions) {
    this.#options = options;
  }

  /** Writes synced, behind everything written before; `done` runs when it is durable. */
  write(batch: WriteBatch, done: () => void): void {
    const { failpoints } = this.#options;
    failpoints.hit('write::before-flush');
    if (!batch.isAppend) {
      this.flush();
    }
    failpoints.hit('write::before-submit');
    this.#submit(batch, 'ordered', () => {
      failpoints.hit('write::before-done');
      done();
      failpoints.hit('write::after-done');
    });
  }

  /** Writes within a tenth of a second what `fill` adds to a batch then. */
  writeLazily(fill: (batch: WriteBatch) => void, done: () => void): void {
    if (this.#isDropping) {
      return;
    }
    this.#lazy.push({ fill, done });
    if (isBiased(this.#options.failpoints, 'bias::write-at-once')) {
      this.flush();
      return;
    }
    if (this.#timer === undefined) {
      this.#waitsLeft = CROWD_WAITS_MAX;
      this.#wait();
    }
  }

  /** What is kept back does not wait for a crowd. */
  hurry(): void {
    this.#waitsLeft = 0;
  }

  #wait(): void {
    const decide = (): void => {
      this.#timer = undefined;
      if (--this.#waitsLeft > 0 && this.#lazy.length >= CROWD_WRITES) {
        this.#wait();
      } else {
        this.flush();
      }
    };
    this.#timer = this.#options.clock.setTimer(LAZY_WRITE_MS, decide, 'lazy-writes');
  }

  /** What is kept back, now or later, is never written. */
  drop(): void {
    this.#isDropping = true;
    this.#lazy = [];
    this.flush();
  }

  /** Nothing is kept back any more. */
  flush(): void {
    if (this.#timer !== undefined) {
      this.#options.clock.clearTimer(this.#timer);
      this.#timer = undefined;
    }
    if (this.#lazy.length > 0) {
      const lazy = this.#lazy;
      this.#lazy = [];
      this.#options.failpoints.hit('lazy::before-submit');
      for (let at = 0; at < lazy.length;) {
        const batch = this.#options.engine.createBatch();
        const from = at;
        while (at < lazy.length && batch.count < SHARED_OPERATIONS && batch.bytes < SHARED_BYTES) {
          lazy[at++]?.fill(batch);
        }
        const written = lazy.slice(from, at);
        this.#submit(batch, 'yields', () => written.forEach(({ done }) => done()));
      }
    }
  }

  #submit(batch: WriteBatch, order: WriteOrder, done: () => void): void {
    const { engine, isStopped } = this.#options;
    engine.write(batch, order).then(
      () => {
        if (!isStopped()) {
          this.#complete(done);
        }
      },
      (error: unknown) => this.#fail(error),
    );
  }

  #fail(error: unknown): void {
    if (!this.#options.isStopped()) {
      this.#options.onFailure(error);
    }
  }

  /** Hears of a durable batch now or, when a test wants it, a little later; the order of batches stays. */
  #complete(done: () => void): void {
    const { failpoints, clock, isStopped, run } = this.#options;
    if (this.#late.length > 0) {
      this.#late.push(done);
    } else if (isBiased(failpoints, 'bias::late-completion')) {
      this.#late.push(done);
      const release = (): void => {
        for (const each of this.#late.splice(0)) {
          if (!isStopped()) {
            run(each);
          }
        }
      };
      clock.setTimer(LATE_COMPLETION_MS, release, 'late-completion');
    } else {
      run(done);
    }
  }
}
