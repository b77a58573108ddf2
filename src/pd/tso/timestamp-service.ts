/** Hands out timestamps, and keeps a durable window ahead of them. */
import { AppError } from '../../base/app-error.ts';
import { assert } from '../../base/assert.ts';
import { BoundedQueue } from '../../base/bounded-queue.ts';
import { tsOfTime } from '../../meta/timeline.ts';
import { earlierTs } from '../../meta/timestamp.ts';
import { sleep } from '../../env/clock.ts';
import type { AllocationConfig } from '../defaults.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { ProcessManager } from '../time/process-manager.ts';
import { LOGICAL_MAX, type Timestamp, TimestampOracle, composeTimestamp } from './timestamp-oracle.ts';
import { TimelineManager } from './timeline-manager.ts';
import { LeaseClock } from '../../raft/lease.ts';
import { CLOCK_RATIO_MIN } from '../../raft/lease-length.ts';
import { Readers } from '../gc/readers.ts';
import type { PdCommand } from '../state/pd-state.ts';

const UNCLAIMED_MAX = 1024;
/** The timeline says within this time when a timestamp was given out, also one of an earlier leader. */
const TIME_ERROR_MS = 1_000;

/** The service cannot give timestamps at the moment. */
export class TimestampUnavailableError extends AppError {
  constructor() {
    super('TimestampUnavailable', 'no timestamps are reserved', { retry: 'backoff', hint: 'try again' });
  }
}

export class TimestampService {
  readonly readers: Readers;
  readonly #ctx: LeaderContext;
  readonly #config: AllocationConfig;
  readonly #processes: ProcessManager;
  readonly #oracle: TimestampOracle;
  /** The ages that stores report include the time for which this machine was suspended, so this clock must count it too. */
  readonly #leaseClock: LeaseClock;
  readonly #unclaimed = new BoundedQueue<{ readonly leaseMs: number; readonly firstTs: bigint }>(UNCLAIMED_MAX);
  #extendingTso: Promise<void> | undefined;
  #timeline: TimelineManager | undefined;

  constructor(ctx: LeaderContext, config: AllocationConfig, processes: ProcessManager, historyMs: number) {
    this.readers = new Readers(ctx.env.clock, historyMs);
    this.#ctx = ctx;
    this.#config = config;
    this.#processes = processes;
    this.#leaseClock = new LeaseClock(ctx.env.clock);
    this.#oracle = new TimestampOracle(ctx.log.state.tsoSavedMs, config.tsoWindowMs);
  }

  /** Reserves the first window of this leadership. */
  async start(): Promise<void> {
    const { env, log } = this.#ctx;
    if (log.state.tsoSavedMs !== 0) {
      this.readers.takeOver(log.state.readersMs);
    }
    // The clock of this process may be hours off, and a timestamp is never taken back. Only a new cluster has nothing else.
    const planned = this.#oracle.plan(this.#processes.nowMs() ?? (log.state.tsoSavedMs === 0 ? env.clock.wallMs() : 0));
    this.#timeline = new TimelineManager(this.#ctx, this.#processes, planned.physical);
    await Promise.all([log.propose(this.#extension(planned.save)), this.#timeline.start()]);
    this.#oracle.start(planned);
  }

  #extension(savedMs: number): PdCommand {
    return { type: 'extend-tso', savedMs, readersMs: this.readers.leftMs() };
  }

  get timeline(): TimelineManager {
    assert(this.#timeline !== undefined, 'the timestamp service has started');
    return this.#timeline;
  }

  /** The present as a timestamp: every timestamp that is given out later is larger. */
  get latest(): bigint {
    return composeTimestamp(this.#oracle.latest);
  }

  /**
   * Returns a low timestamp from which on all were given out less than `ageMs` ago. The physical part of a timestamp is too coarse for
   * a TiKV client that begins just after a commit, so the moments of those clients' last requests are remembered.
   * @param ageMs as a store has measured it, whose clock may be as much faster than this one as leases tolerate
   */
  floorAt(ageMs: number): bigint {
    const sinceMs = this.#leaseClock.nowMs() - (ageMs > 0 ? ageMs * CLOCK_RATIO_MIN : 0);
    const next = this.#unclaimed.peek().find(({ leaseMs }) => leaseMs > sinceMs)?.firstTs ?? this.latest + 1n;
    const timeMs = this.#processes.nowMs();
    // The cluster time follows the monotonic clock, and may not have caught up with a suspension yet.
    const agoMs = this.#ctx.env.clock.monoMs() - sinceMs;
    return timeMs === undefined
      ? next
      : earlierTs(next, tsOfTime(this.timeline.jumps, Math.max(0, Math.ceil(timeMs - agoMs)) + TIME_ERROR_MS));
  }

  /**
   * Returns the last of `count` timestamps.
   * @param isUnclaimed the caller has sent no claim, so it is one of TiKV's clients
   * @throws TimestampUnavailableError, NotLeaderError
   */
  async allocate(count: number, isUnclaimed: boolean = false): Promise<Timestamp> {
    assert(count >= 1 && count <= LOGICAL_MAX, 'timestamp count out of range', { count });
    for (let round = 0; round < this.#config.tsoWaitRoundsMax && !this.#ctx.isClosed; round++) {
      // A lease that has just run out may come back at the next answer of the majority.
      if (this.#ctx.isLeading && this.tick()) {
        // The clock is read first, so that a pause cannot make the timestamps seem to be given out later.
        const leaseMs = isUnclaimed ? this.#leaseClock.nowMs() : 0;
        const verdict = this.#oracle.serve(count);
        if (verdict.type === 'ok') {
          if (isUnclaimed) {
            this.#noteUnclaimed(leaseMs, composeTimestamp(verdict.last) - BigInt(count - 1));
          }
          return verdict.last;
        }
      }
      if (this.#extendingTso === undefined) {
        await sleep(this.#ctx.env.clock, this.#config.tsoUpdateMs, 'pd-tso-wait');
      } else {
        await this.#extendingTso.catch((cause: unknown) => {
          // The outcome of the extension is unknown, but this caller has certainly got no timestamp.
          this.#ctx.requireLead();
          throw cause;
        });
      }
    }
    this.#ctx.requireLead();
    throw new TimestampUnavailableError();
  }

  #noteUnclaimed(leaseMs: number, firstTs: bigint): void {
    if (this.#unclaimed.isFull) {
      this.#unclaimed.shift();
    }
    this.#unclaimed.push({ leaseMs, firstTs });
  }

  /** Advances the timestamps. Returns false if they cannot reach the present before the window has been extended. */
  tick(): boolean {
    const physicalMs = this.timeline.physicalMs();
    const save = this.#oracle.tick(physicalMs);
    if (save !== undefined && this.#extendingTso === undefined) {
      this.#extendingTso = this.#ctx.log
        .propose(this.#extension(save))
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
    return physicalMs < this.#oracle.saved;
  }
}
