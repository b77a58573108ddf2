/**
 * Adds the jump of this leadership to the timeline (`meta/timeline.ts`), and says which physical part timestamps should have now.
 *
 * A new leader gives out timestamps before it knows the cluster time. It first stores its jump without a time, and completes it
 * from its monotonic clock when the time is known. Stores are told only of complete and durable jumps, which never change.
 */
import { caughtUpMs, ESTIMATE_UNTIL_MS, type Jump, JUMPS_MAX, physicalAt, type Timeline } from '../../meta/timeline.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { ProcessManager } from '../time/process-manager.ts';

export class TimelineManager {
  readonly #ctx: LeaderContext;
  readonly #processes: ProcessManager;
  readonly #earlier: readonly Jump[];
  readonly #startedMs: number;
  /** Until the cluster time is known, its time is the last one that an earlier leader has reported. */
  #own: Jump;
  #isKnown = false;
  #saving: Promise<unknown> | undefined;

  /** @param fromMs the physical part of the first timestamp of this leadership */
  constructor(ctx: LeaderContext, processes: ProcessManager, fromMs: number) {
    const { jumps, timeReservedMs } = ctx.log.state;
    this.#ctx = ctx;
    this.#processes = processes;
    this.#earlier = jumps.filter(({ timeMs }) => timeMs !== 0).slice(1 - JUMPS_MAX);
    this.#startedMs = ctx.env.clock.monoMs();
    this.#own = {
      sinceMs: jumps.find(({ timeMs }) => timeMs === 0)?.sinceMs ?? fromMs,
      fromMs,
      timeMs: timeReservedMs === 0 ? fromMs : timeReservedMs,
      untilMs: ESTIMATE_UNTIL_MS,
    };
  }

  /** The first timestamp may be given out when this has resolved. */
  async start(): Promise<void> {
    await this.#save({ ...this.#own, timeMs: 0 });
  }

  /** The last jump is an estimate while the cluster time is not known. */
  get jumps(): readonly Jump[] {
    return [...this.#earlier, this.#own];
  }

  /** Returns the cluster time, or, while that is not known, an estimate that leaves out how long PD was down. */
  nowMs(): number {
    return this.#processes.nowMs() ?? this.#own.timeMs + this.#ledMs();
  }

  physicalMs(): number {
    this.#complete();
    return physicalAt(this.#own, this.nowMs());
  }

  /** Returns what stores may rely on. */
  async report(): Promise<Timeline> {
    this.#complete();
    if (this.#saving === undefined) {
      return { jumps: this.#earlier, knownBeforeMs: this.#own.sinceMs, isComplete: false };
    }
    await this.#saving;
    return { jumps: this.jumps, knownBeforeMs: this.#ctx.log.state.tsoSavedMs, isComplete: true };
  }

  #ledMs(): number {
    return Math.floor(this.#ctx.env.clock.monoMs() - this.#startedMs);
  }

  #complete(): void {
    const nowMs = this.#isKnown ? undefined : this.#processes.nowMs();
    if (nowMs !== undefined) {
      const timeMs = nowMs - this.#ledMs();
      this.#own = { ...this.#own, timeMs, untilMs: Math.max(nowMs, caughtUpMs(this.#own.fromMs, timeMs)) };
      this.#isKnown = true;
    }
    if (this.#saving === undefined && this.#isKnown) {
      this.#saving = this.#save(this.#own).catch((error: unknown) => {
        this.#saving = undefined;
        throw error;
      });
      this.#ctx.inBackground(this.#saving);
    }
  }

  #save(own: Jump): Promise<unknown> {
    return this.#ctx.log.propose({ type: 'set-timeline', jumps: [...this.#earlier, own] });
  }
}
