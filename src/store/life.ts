/**
 * The life of a store inside its process. A disk that fails ends the store, not the process: the database is closed,
 * opened anew after a pause, checked as at every start, and serves again.
 *
 * ```text
 *             fail                  closed                 pause over            opened
 *  serving ─────────► closing ────────────────► resting ───────────────► opening ───────► serving
 *                        │                         ▲                        │  │
 *                        │ cannot be closed        └── cannot be opened yet ┘  │ never will
 *                        └────────────────────────► onEnd ◄────────────────────┘
 * ```
 *
 * Nothing is tried again on a database that has failed: whatever it was asked for last is open, and only a new look at the
 * disk tells. People may ask for the same way, to work on the disk; the store then rests until they say otherwise.
 */
import type { Env } from '../env/env.ts';
import type { TimerId } from '../env/clock.ts';

/** Pauses between attempts: the first, the growth, the longest, and the part that chance adds or takes. */
const PAUSE_MS = 500;
const PAUSE_GROWTH = 1.5;
const PAUSE_MS_MAX = 30_000;
const PAUSE_JITTER = 0.2;
/** A store that fails again sooner has not recovered: the pauses go on growing, and it counts as failing since the first time. */
const STEADY_MS = 60_000;
/** A disk that hangs may keep a database open for ever; only the end of the process lets go of it then. */
const CLOSE_MS_MAX = 30_000;

const AWAY = 'an administrator made this store unavailable';

/** What ends with its database. */
export interface LivingStore {
  /** In the turn of the call: nothing is promised, acknowledged or written any more. */
  abandon(reason: string): void;
  /** Resolves when the database is closed. */
  release(): Promise<void>;
  /** Why its disk is of no use to it any more; may say so before the store serves. */
  readonly failure: string | undefined;
}

/** Why there is no store at present. */
export interface StorageFault {
  readonly reason: string;
  /** Monotonic time since when no store has served for long. */
  readonly sinceMs: number;
  /** Attempts to open the database since then. */
  readonly attempts: number;
}

export interface StoreLifeOptions<Store extends LivingStore> {
  readonly env: Pick<Env, 'clock' | 'rng' | 'log'>;
  /** Opens the database and checks it as at a start. Leaves nothing open if it fails. */
  readonly open: () => Promise<Store>;
  /** The store that was opened takes over. */
  readonly onServing: (store: Store) => void;
  /** Whether an attempt that failed so may succeed later. */
  readonly mayPass: (error: unknown) => boolean;
  /** There will be no store in this process any more. */
  readonly onEnd: (error: unknown) => void;
  /** A fault began, changed or ended. */
  readonly onChange: () => void;
}

export class StoreLife<Store extends LivingStore> {
  readonly #options: StoreLifeOptions<Store>;
  /** Since the process began: failures of the disk, and attempts to open the database after them. */
  readonly counts: { failures: number; attempts: number } = { failures: 0, attempts: 0 };
  #store: Store;
  #fault: StorageFault | undefined;
  /** The fault before, until the store has served for long enough. */
  #past: StorageFault | undefined;
  #servesSinceMs: number;
  #timer: TimerId | undefined;
  #isStopped = false;
  #phase: 'serving' | 'closing' | 'resting' | 'opening' = 'serving';
  /** People want the database closed. */
  #isAway = false;
  #work: Promise<void> = Promise.resolve();

  /** @param first serves already */
  constructor(options: StoreLifeOptions<Store>, first: Store) {
    this.#options = options;
    this.#store = first;
    this.#servesSinceMs = options.env.clock.monoMs();
  }

  /** The store that serves, or the one that served last. */
  get store(): Store {
    return this.#store;
  }

  get fault(): StorageFault | undefined {
    return this.#fault;
  }

  get isServing(): boolean {
    return this.#phase === 'serving';
  }

  /** The database was closed because people wanted it so, and is not open again yet. */
  get isClosed(): boolean {
    return this.#fault === undefined && (this.#phase === 'resting' || this.#phase === 'opening');
  }

  /** Whether people want the database closed; may be said again and again. What is being closed or opened ends first. */
  setAway(isAway: boolean): void {
    if (this.#isStopped || isAway === this.#isAway) {
      return;
    }
    this.#isAway = isAway;
    if (this.#phase === 'resting') {
      this.#clearTimer();
      this.#rest();
    } else if (this.#phase === 'serving') {
      this.#work = this.#leave();
    }
  }

  #leave(): Promise<void> {
    this.#phase = 'closing';
    this.#store.abandon(AWAY);
    return this.#close(this.#store);
  }

  #clearTimer(): void {
    this.#options.env.clock.clearTimer(this.#timer);
    this.#timer = undefined;
  }

  /** The disk of `store` has failed. Once for each store; in the turn of the call it serves no more. */
  fail(store: Store, reason: string): void {
    if (this.#isStopped || !this.isServing || store !== this.#store) {
      return;
    }
    const { clock, log } = this.#options.env;
    const nowMs = clock.monoMs();
    const past = nowMs - this.#servesSinceMs < STEADY_MS ? this.#past : undefined;
    this.#fault = { reason, sinceMs: past?.sinceMs ?? nowMs, attempts: past?.attempts ?? 0 };
    this.counts.failures++;
    log.error({ reason }, 'storage failed: the store stops serving and reopens its database');
    this.#phase = 'closing';
    store.abandon(reason);
    this.#options.onChange();
    this.#work = this.#close(store);
  }

  /** Opens nothing any more; resolves when nothing is being opened or closed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#clearTimer();
    await this.#work;
  }

  async #close(store: Store): Promise<void> {
    const { env, onEnd } = this.#options;
    const stuck = env.clock.setTimer(
      CLOSE_MS_MAX,
      () => onEnd(new Error(`the database cannot be closed: ${this.#fault?.reason ?? AWAY}`)),
      'store-close',
    );
    try {
      await store.release();
    } catch (error) {
      onEnd(error);
      return;
    } finally {
      env.clock.clearTimer(stuck);
    }
    this.#rest();
  }

  #rest(): void {
    this.#phase = 'resting';
    if (this.#isStopped) {
      return;
    }
    const { clock, rng, log } = this.#options.env;
    if (this.#isAway) {
      // Nothing is assumed of a disk that people work on.
      this.#fault = undefined;
      log.info({}, 'the store is unavailable: its database is closed');
      this.#options.onChange();
      return;
    }
    const fault = this.#fault ?? { reason: AWAY, sinceMs: clock.monoMs(), attempts: 0 };
    const jitter = 1 + PAUSE_JITTER * (2 * rng.float() - 1);
    this.#timer = clock.setTimer(
      Math.min(PAUSE_MS_MAX, PAUSE_MS * PAUSE_GROWTH ** fault.attempts * jitter),
      () => {
        this.#timer = undefined;
        this.#work = this.#open(fault);
      },
      'store-reopen',
    );
  }

  async #open(fault: StorageFault): Promise<void> {
    const { env, open, mayPass, onServing, onEnd, onChange } = this.#options;
    const attempts = fault.attempts + 1;
    this.counts.attempts += Number(this.#fault !== undefined);
    this.#phase = 'opening';
    try {
      const store = await open();
      this.#store = store;
      this.#servesSinceMs = env.clock.monoMs();
      this.#past = { ...fault, attempts };
      this.#fault = undefined;
      this.#phase = 'serving';
      if (this.#isAway) {
        await this.#leave();
        return;
      }
      if (store.failure !== undefined) {
        this.fail(store, store.failure);
        return;
      }
      onServing(store);
      env.log.info({ attempts, reason: fault.reason }, 'storage has recovered, and the store is serving again');
      onChange();
    } catch (error) {
      if (!mayPass(error)) {
        onEnd(error);
        return;
      }
      const reason = error instanceof Error ? error.message : String(error);
      env.log.warn({ attempts, reason }, 'the database cannot be opened yet');
      this.#fault = { ...fault, reason, attempts };
      onChange();
      this.#rest();
    }
  }
}
