/** What every history has: its case, its counts, the faults that are still to end, and its result. A subclass says what happens. */
import { HistoryRecorder } from '../../jepsen-lite/history.ts';
import { InvariantError } from './invariants.ts';
import type { AnyCase, RunFailure, RunResult, RunStats } from './run-result.ts';
import type { Scheduler } from './scheduler.ts';
import { Story } from './story.ts';
import { WorldError } from './world-error.ts';

export interface RunOptions {
  /** Keeps the story for the trace page. */
  readonly trace?: boolean;
}

/** The processes of a world. */
interface Processes {
  readonly scheduler: Scheduler;
  /** Why processes have stopped unexpectedly. */
  readonly failStops: readonly string[];
}

export abstract class World<Case extends AnyCase> {
  readonly simCase: Case;
  readonly scheduler: Scheduler;
  readonly history: HistoryRecorder = new HistoryRecorder(() => Math.round(this.scheduler.nowMs * 1e6));
  readonly story: Story;
  readonly actions: Record<string, number> = {};
  readonly checks: Record<string, number> = {};
  /** How the operations of clients have ended. */
  readonly counts = { ok: 0, failed: 0, unknown: 0 };
  /** Whether the time of the load and the faults is over. */
  isOver = false;
  readonly #failStops: readonly string[];
  readonly #undo = new Set<() => void>();

  constructor(simCase: Case, { scheduler, failStops }: Processes, options: RunOptions) {
    this.simCase = simCase;
    this.scheduler = scheduler;
    this.#failStops = failStops;
    this.story = new Story(scheduler, options.trace === true);
  }

  abstract run(): Promise<void>;

  /** Describes the present state, for the message of a failure. */
  abstract describe(): string;

  /** Returns the statistics that only this kind of world has. */
  protected abstract stats(): Partial<RunStats>;

  count(action: string, times: number = 1): void {
    this.actions[action] = (this.actions[action] ?? 0) + times;
  }

  countCheck(name: string, times: number = 1): void {
    this.checks[name] = (this.checks[name] ?? 0) + times;
  }

  sleep(ms: number): Promise<void> {
    return this.scheduler.sleep(ms);
  }

  /** Runs events until the promise settles. */
  async pump<T>(promise: Promise<T>, limitMs: number, what: string): Promise<T> {
    if (!(await this.scheduler.settle(promise, limitMs))) {
      this.#failLiveness(`${what} took longer than ${limitMs} ms`);
    }
    return promise;
  }

  /** Runs events until `obstacle` names none. It is asked only every `everyMs`, because asking can cost more than the events. */
  async waitOut(obstacle: () => string | undefined, limitMs: number, everyMs: number): Promise<void> {
    let [reason, askedMs]: [string | undefined, number] = ['', -Infinity];
    const isGone = (): boolean => {
      if (this.scheduler.nowMs >= askedMs + everyMs) {
        [reason, askedMs] = [obstacle(), this.scheduler.nowMs];
      }
      return reason === undefined;
    };
    if (!(await this.scheduler.pump(isGone, this.scheduler.nowMs + limitMs))) {
      this.#failLiveness(`no rest within ${limitMs} ms: ${reason}`);
    }
  }

  #failLiveness(text: string): never {
    this.assertNoFailStop();
    throw new WorldError('liveness', `${text}\n${this.describe()}`);
  }

  assertNoFailStop(): void {
    if (this.#failStops.length > 0) {
      throw new WorldError('fail-stop', this.#failStops.join('; '));
    }
  }

  /** Carries out each action of the case at its time, counted from now. */
  schedule(act: (action: Case['schedule'][number]) => void): void {
    for (const action of this.simCase.schedule) {
      const name = { node: 0, kind: `nemesis:${action.kind}` };
      this.scheduler.at(action.atMs, () => this.isOver || act(action), name);
    }
  }

  /** Ends a fault after so long, or when all faults end. */
  later(forMs: number, undo: () => void): void {
    const heal = (): void => {
      if (this.#undo.delete(heal)) {
        undo();
      }
    };
    this.#undo.add(heal);
    this.scheduler.at(forMs, heal, { node: 0, kind: 'heal' });
  }

  endFaults(): void {
    this.isOver = true;
    this.#undo.forEach((heal) => heal());
    this.story.note('all faults healed');
  }

  async runToResult(): Promise<RunResult> {
    const failure = await this.run().then(
      () => undefined,
      (error: unknown) => this.failureOf(error),
    );
    const { steps, nowMs, trace } = this.scheduler;
    const own = this.stats();
    const checks = { ...own.checks, ...this.checks };
    return {
      case: this.simCase,
      failure,
      stats: { events: steps, virtualMs: nowMs, ...this.counts, actions: this.actions, ...own, checks },
      traceHash: trace.text,
      checkpoints: trace.checkpoints,
      history: this.history.events,
      timeline: this.story.entries,
      lanes: this.story.lanes(),
    };
  }

  protected failureOf(error: unknown): RunFailure {
    const when = { atMs: this.scheduler.nowMs, event: this.scheduler.steps };
    if (error instanceof WorldError || error instanceof InvariantError) {
      return { ...when, invariant: error.invariant, message: error.message };
    }
    if (this.#failStops.length > 0) {
      return { ...when, invariant: 'fail-stop', message: this.#failStops.join('; ') };
    }
    const message = error instanceof Error ? (error.stack ?? error.message) : String(error);
    return { ...when, invariant: 'crash', message };
  }
}
