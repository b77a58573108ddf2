/**
 * Runs asynchronous jobs of one kind, one at a time. Read this file first: all slow work on behalf of regions is such a job,
 * and the replicas go on meanwhile. Jobs whose length grows with a region take turns ({@link JobQueue.giveWay}).
 *
 * ```text
 *  replica             job queue                     engine
 *   │ ── job ─────────▶ │ waits for those before it    │
 *   │                   │ ── one bounded step ───────▶ │
 *   │                   │ ◀──────────────── durable ── │  … until done, or the store stops
 *   │ ◀── message ───── │
 * ```
 */
import { EngineClosedError } from '../../env/engine.ts';
import type { StoreContext } from '../context.ts';
import { stopFromJob } from './engine-failure.ts';

export type Job = () => Promise<void>;

/** A turn installs about 64 MiB. A region of the usual size needs a few, and a small one does not wait for all of them. */
export const TURN_STEPS = 32;

/** Thrown inside a job by {@link JobQueue.checkpoint} when the store is stopping. */
class Stopped extends Error {}

export class JobQueue {
  readonly #ctx: Pick<StoreContext, 'abort'>;
  readonly #name: string;
  #jobs: Job[] = [];
  #running: Promise<void> | undefined;
  #isStopping = false;
  #steps = 0;
  /** Puts the running job at the end of the queue, where `resume` continues it. */
  #requeue: (resume: () => void) => void = () => {};

  constructor(ctx: Pick<StoreContext, 'abort'>, name: string) {
    this.#ctx = ctx;
    this.#name = name;
  }

  /** Jobs waiting or running. */
  get length(): number {
    return this.#jobs.length + (this.#running === undefined ? 0 : 1);
  }

  push(job: Job): void {
    if (this.#isStopping) {
      return;
    }
    this.#jobs.push(job);
    this.#running ??= this.#drain();
  }

  /** Ends the current job here if the store is stopping. Jobs call it between their steps. */
  checkpoint(): void {
    if (this.#isStopping) {
      throw new Stopped();
    }
  }

  /** A {@link checkpoint} at which the running job lets the waiting ones go first, once it has had its turn. */
  async giveWay(): Promise<void> {
    if (++this.#steps >= TURN_STEPS && this.#jobs.length > 0) {
      await new Promise<void>((resume) => this.#requeue(resume));
    }
    this.checkpoint();
  }

  /** Resolves when nothing is waiting or running. */
  async idle(): Promise<void> {
    while (this.#running !== undefined) {
      await this.#running;
    }
  }

  /** Forgets waiting jobs, ends the running one at its next step and waits for it. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#jobs = [];
    await this.idle();
  }

  /** Settles when the job ends or gives way. */
  #runTurn(job: Job): Promise<void> {
    return new Promise((endTurn, fail) => {
      this.#steps = 0;
      const whole = job();
      whole.then(endTurn, fail);
      this.#requeue = (resume): void => {
        this.#jobs.push(() => {
          resume();
          return whole;
        });
        endTurn();
      };
    });
  }

  async #drain(): Promise<void> {
    for (let job = this.#jobs.shift(); job !== undefined; job = this.#jobs.shift()) {
      try {
        await this.#runTurn(job);
      } catch (cause) {
        if (!(cause instanceof Stopped) && !(cause instanceof EngineClosedError)) {
          this.#isStopping = true;
          this.#jobs = [];
          stopFromJob(this.#ctx, `a background job of the store failed: ${this.#name}`, cause);
        }
      }
    }
    this.#running = undefined;
  }
}
