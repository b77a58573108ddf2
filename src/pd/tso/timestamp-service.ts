/** Hands out timestamps, and keeps a durable window ahead of them. */
import { AppError } from '../../base/app-error.ts';
import { assert } from '../../base/assert.ts';
import { sleep } from '../../env/clock.ts';
import type { AllocationConfig } from '../defaults.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { ProcessManager } from '../time/process-manager.ts';
import { LOGICAL_MAX, type Timestamp, TimestampOracle, composeTimestamp } from './timestamp-oracle.ts';

/** The service cannot give timestamps at the moment. */
export class TimestampUnavailableError extends AppError {
  constructor() {
    super('TimestampUnavailable', 'no timestamps are reserved', { retry: 'backoff', hint: 'try again' });
  }
}

export class TimestampService {
  readonly #ctx: LeaderContext;
  readonly #config: AllocationConfig;
  readonly #processes: ProcessManager;
  readonly #oracle: TimestampOracle;
  #extendingTso: Promise<void> | undefined;
  /** The first timestamp of this leadership minus the monotonic clock at that time. */
  #tsoBaseMs = Number.NEGATIVE_INFINITY;

  constructor(ctx: LeaderContext, config: AllocationConfig, processes: ProcessManager) {
    this.#ctx = ctx;
    this.#config = config;
    this.#processes = processes;
    this.#oracle = new TimestampOracle(ctx.log.state.tsoSavedMs, config.tsoWindowMs);
  }

  /** Reserves the first window of this leadership. */
  async start(): Promise<void> {
    const planned = this.#oracle.plan(this.#timeForTimestamps(this.#ctx.log.state.tsoSavedMs));
    this.#tsoBaseMs = planned.physical - this.#ctx.env.clock.monoMs();
    await this.#ctx.log.propose({ type: 'extend-tso', savedMs: planned.save });
    this.#oracle.start(planned);
  }

  /** The present as a timestamp: every timestamp that is given out later is larger. */
  get latest(): bigint {
    return composeTimestamp(this.#oracle.latest);
  }

  /** The last of `count` timestamps. @throws TimestampUnavailableError, NotLeaderError */
  async allocate(count: number): Promise<Timestamp> {
    assert(count >= 1 && count <= LOGICAL_MAX, 'timestamp count out of range', { count });
    for (let round = 0; round < this.#config.tsoWaitRoundsMax && !this.#ctx.isClosed; round++) {
      // A lease that has just run out may come back at the next answer of the majority.
      if (this.#ctx.isLeading) {
        const verdict = this.#oracle.serve(count);
        if (verdict.type === 'ok') {
          return verdict.last;
        }
        this.tick();
      }
      if (this.#extendingTso === undefined) {
        await sleep(this.#ctx.env.clock, this.#config.tsoUpdateMs, 'pd-tso-wait');
      } else {
        await this.#extendingTso;
      }
    }
    this.#ctx.requireLead();
    throw new TimestampUnavailableError();
  }

  /**
   * Timestamps follow cluster time. Until it is known they continue from the last ones: the clock of this process alone may
   * be hours off, and what a timestamp has reached once is never taken back. Only a new service has nothing else.
   */
  #timeForTimestamps(savedMs: number): number {
    const { clock } = this.#ctx.env;
    return this.#processes.nowMs() ?? (savedMs === 0 ? clock.wallMs() : clock.monoMs() + this.#tsoBaseMs);
  }

  tick(): void {
    const save = this.#oracle.tick(this.#timeForTimestamps(this.#ctx.log.state.tsoSavedMs));
    if (save !== undefined && this.#extendingTso === undefined) {
      this.#extendingTso = this.#ctx.log
        .propose({ type: 'extend-tso', savedMs: save })
        .then((result) => {
          if (result.type === 'done') {
            this.#oracle.extend(save);
          }
        })
        .finally(() => {
          this.#extendingTso = undefined;
        });
      this.#ctx.inBackground(this.#extendingTso);
    }
  }
}
