/** Runs PD's periodic work while the member leads. The interval of a task may change while it waits. */
import type { TimerId } from '../../env/clock.ts';
import type { LeaderContext } from '../leader-context.ts';

interface Task {
  readonly intervalMs: () => number;
  readonly tag: string;
  readonly run: () => void;
  armedMs: number;
  timer: TimerId | undefined;
}

export class PeriodicTasks {
  readonly #ctx: LeaderContext;
  readonly #tasks: Task[] = [];

  constructor(ctx: LeaderContext) {
    this.#ctx = ctx;
  }

  add(intervalMs: () => number, tag: string, run: () => void): void {
    const task: Task = { intervalMs, tag, run, armedMs: 0, timer: undefined };
    this.#tasks.push(task);
    this.#arm(task);
  }

  /** Restarts the tasks whose interval has changed. */
  updateIntervals(): void {
    for (const task of this.#tasks) {
      if (task.timer !== undefined && task.armedMs !== task.intervalMs()) {
        this.#ctx.env.clock.clearTimer(task.timer);
        this.#arm(task);
      }
    }
  }

  stop(): void {
    for (const task of this.#tasks) {
      this.#ctx.env.clock.clearTimer(task.timer);
      task.timer = undefined;
    }
  }

  #arm(task: Task): void {
    if (this.#ctx.isClosed) {
      return;
    }
    task.armedMs = task.intervalMs();
    const fire = (): void => {
      task.timer = undefined;
      if (this.#ctx.isLeading) {
        this.#ctx.act(task.run);
      }
      this.#arm(task);
    };
    task.timer = this.#ctx.env.clock.setTimer(task.armedMs, fire, task.tag);
  }
}
