/**
 * Limits how many tasks of one kind, such as renewals, run at a time. Thousands of tasks that start together also finish together,
 * and then all of them are late. Each region has its own queue, so that one that does not answer delays no other. A queue runs
 * more tasks as long as that does not make them slower, so distance does not limit its rate.
 */
import { onAbort } from '../../base/abort.ts';
import { BoundedQueue } from '../../base/bounded-queue.ts';
import type { Clock } from '../../env/clock.ts';
import { BraidError } from './errors.ts';

const RUNNING_MIN = 2;
/** A task that is slower than the fastest one by this share of its timeout shows that the client or the store is saturated. */
const QUEUED_SHARE = 1 / 32;
/** A task is late if it has less time left than this many times the mean duration. */
const DURATION_MARGIN = 1.5;
const DURATION_SAMPLES = 16;

export interface QueuedTask<R> {
  /** Names the region, and anything else in which the tasks of one queue must agree. */
  readonly queue: string;
  readonly timeoutMs: number;
  /** If the task is unlikely to finish by this time, those that can still meet their deadlines run first. */
  readonly dueMs: number;
  /** When it aborts, the task runs immediately. */
  readonly signal: AbortSignal | undefined;
  /**
   * @param progressMs from when the timeout counts: when the task was queued or, if that is later, when a task of its queue last
   *   succeeded. At least half of the timeout is left.
   */
  run(progressMs: number): Promise<R>;
}

interface Waiter {
  readonly dueMs: number;
  start: (() => void) | undefined;
}

class Queue {
  running = 0;
  /** How many tasks may run in addition to the queue's share. */
  extra = 0;
  succeededMs = 0;
  /** The error of the last task that ran out of time. */
  timeout: Error | undefined;
  /** Each waiter belongs to a lease, a lock or a watch that the application holds. */
  readonly waiting = new BoundedQueue<Waiter>(Number.MAX_SAFE_INTEGER);
  /** The waiters that were passed over. The last one has the most time left. */
  readonly #late: Waiter[] = [];
  #fastestMs = Infinity;
  #meanMs = 0;

  noteSuccess(tookMs: number, timeoutMs: number, nowMs: number): void {
    this.succeededMs = nowMs;
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
    this.#meanMs += (tookMs - this.#meanMs) / DURATION_SAMPLES;
    if (tookMs > this.#fastestMs + QUEUED_SHARE * timeoutMs) {
      this.extra = Math.max(0, this.extra - 1);
    } else if (this.waiting.length > 0) {
      this.extra++;
    }
  }

  next(nowMs: number): Waiter | undefined {
    const isLate = ({ dueMs, start }: Waiter): boolean =>
      start !== undefined && dueMs < nowMs + DURATION_MARGIN * this.#meanMs;
    let waiter = this.#late.pop() ?? this.waiting.shift();
    while (waiter !== undefined && isLate(waiter) && this.waiting.length > 0) {
      this.#late.push(waiter);
      waiter = this.waiting.shift();
    }
    return waiter;
  }
}

export class RegionQueues {
  readonly #clock: Clock;
  readonly #shared: number;
  readonly #queues = new Map<string, Queue>();

  /** @param shared how many tasks may run however slow they are; the queues get equal shares of it */
  constructor(clock: Clock, shared: number) {
    this.#clock = clock;
    this.#shared = shared;
  }

  run<R>(task: QueuedTask<R>): Promise<R> {
    const { dueMs, signal } = task;
    const queuedMs = this.#clock.monoMs();
    const queue = this.#queues.getOrInsertComputed(task.queue, () => new Queue());
    if ((queue.waiting.length === 0 && this.#hasRoom(queue)) || signal?.aborted === true) {
      return this.#execute(queue, task, queuedMs);
    }
    return new Promise((resolve) => {
      const start = (): void => {
        waiter.start = undefined;
        forget?.();
        resolve(this.#execute(queue, task, queuedMs));
      };
      const waiter: Waiter = { dueMs, start };
      const forget = signal && onAbort(signal, start);
      queue.waiting.forcePush(waiter);
    });
  }

  #hasRoom({ running, extra }: Queue): boolean {
    return running < Math.max(RUNNING_MIN, this.#shared / this.#queues.size) + extra;
  }

  async #execute<R>(queue: Queue, task: QueuedTask<R>, queuedMs: number): Promise<R> {
    const startedMs = this.#clock.monoMs();
    const sinceMs = Math.max(queuedMs, queue.succeededMs);
    const isOverdue = (): boolean => this.#clock.monoMs() >= sinceMs + task.timeoutMs && task.signal?.aborted !== true;
    if (queue.timeout !== undefined && isOverdue()) {
      // Running all waiters now would flood a store that is already too slow.
      throw queue.timeout;
    }
    queue.running++;
    try {
      const result = await task.run(Math.max(sinceMs, startedMs - task.timeoutMs / 2));
      const nowMs = this.#clock.monoMs();
      queue.noteSuccess(nowMs - startedMs, task.timeoutMs, nowMs);
      return result;
    } catch (error) {
      queue.extra = Math.max(0, queue.extra - 0.5);
      if (isOverdue() && error instanceof BraidError && error.retryable) {
        queue.timeout = error;
      }
      throw error;
    } finally {
      queue.running--;
      this.#startWaiters(queue);
      if (queue.running === 0) {
        this.#queues.delete(task.queue);
      }
    }
  }

  #startWaiters(queue: Queue): void {
    while (this.#hasRoom(queue)) {
      const waiter = queue.next(this.#clock.monoMs());
      if (waiter === undefined) {
        return;
      }
      waiter.start?.();
    }
  }
}
