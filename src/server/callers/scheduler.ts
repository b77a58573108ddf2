/**
 * Gives out a store's event loop to its callers. Each turn of the loop starts one slice of their work and no more, so Raft's messages
 * and timers never wait long. Within a slice, the caller that has used the least goes first.
 *
 * Work continues after its start, in the thread pool or in the Raft log. So each kind of work also has a window, which limits what is
 * in flight. All costs are the estimated microseconds of `costs.ts`.
 */
import { BoundedQueue } from '../../base/bounded-queue.ts';
import type { Clock } from '../../env/clock.ts';
import { type Period, Window, type WindowUser } from './window.ts';

export const SLICE_US = 4_000;
/** A caller runs for this long before the next one is chosen. */
const QUANTUM_US = 250;
/** What a caller used while the store had time to spare counts against it up to this much. */
const DEBT_US_MAX: number = 4 * SLICE_US;
/** Work that waits for something else leaves its window after a while, so full windows are checked at this interval. */
const RECHECK_MS = 20;
/** While callers share a store, its slices shrink until a whole turn of the event loop takes about this long. */
const TURN_US = 5_000;
const SLICE_US_MIN: number = SLICE_US / 8;
const SHARED_MS = 1_000;
const LONG_TASK_MS = 20;
const PAUSE_MS_MAX = 500;

type Windows = Readonly<Record<'keepAlive' | 'read' | 'write' | 'page', Window>>;

/** First pages and later pages queue separately, so that neither many new reads nor a few long ones hold up the others. */
export type WorkKind = keyof Windows | 'laterPage' | 'decode';

export interface Task {
  /** It is called once, and must lead to a call of {@link Scheduler.finish} with the same grant. */
  start(grant: Grant): void;
}

/** A task with its place in a queue, and later in a window. */
export interface Grant {
  readonly task: Task;
  readonly queue: Queue;
  costUs: number;
  period: Period | undefined;
}

/** The work of one kind and one caller, in the order of its arrival. */
class Queue implements WindowUser {
  readonly waiting: BoundedQueue<Grant> = new BoundedQueue(Number.MAX_SAFE_INTEGER);
  readonly flow: Flow;
  readonly window: Window;
  /** This much may start in each turn even if the slice is used up, so that a light caller does not wait at all. */
  readonly allowanceUs: number;
  /** Nothing starts while this is set. Only other work of the same caller may clear it. */
  isHeld = false;
  /** Nothing starts for a while after a task that has blocked the event loop. */
  isPaused = false;
  inFlightUs = 0;
  period: Period | undefined;
  /** The last turn in which work started, and the cost of that work. */
  turn = 0;
  turnUs = 0;

  constructor(flow: Flow, window: Window, allowanceUs: number) {
    this.flow = flow;
    this.window = window;
    this.allowanceUs = allowanceUs;
  }

  get isReady(): boolean {
    return this.waiting.length > 0 && this.isOpen;
  }

  get isOpen(): boolean {
    return !this.isHeld && !this.isPaused && this.window.admits(this);
  }
}

/** The work of one caller. */
export class Flow {
  readonly queues: Readonly<Record<WorkKind, Queue>>;
  readonly #rotation: Queue[];
  waiting = 0;
  /** The caller's position in the fair order. It advances with the work that is done for the caller. */
  virtualUs = 0;
  usedUs = 0;

  constructor(windows: Windows) {
    this.queues = {
      keepAlive: new Queue(this, windows.keepAlive, 1_000),
      read: new Queue(this, windows.read, 100),
      write: new Queue(this, windows.write, 100),
      page: new Queue(this, windows.page, 100),
      decode: new Queue(this, windows.read, 0),
      laterPage: new Queue(this, windows.page, 100),
    };
    this.#rotation = [this.queues.laterPage, this.queues.page, this.queues.read, this.queues.write, this.queues.decode];
  }

  get isReady(): boolean {
    return this.queues.keepAlive.isReady || this.#rotation.some(({ isReady }) => isReady);
  }

  /** Keep-alives come first, and the other kinds take turns. The flow must be ready. */
  nextQueue(): Queue {
    if (this.queues.keepAlive.isReady) {
      return this.queues.keepAlive;
    }
    const at = this.#rotation.findIndex(({ isReady }) => isReady);
    this.#rotation.push(...this.#rotation.splice(at, 1));
    return this.#rotation.at(-1) as Queue;
  }
}

export class Scheduler {
  readonly #clock: Clock;
  readonly #windows: Windows = {
    keepAlive: new Window(32_000),
    read: new Window(32_000),
    write: new Window(32_000),
    // Each page occupies a thread however small it is, and the Raft log needs threads too.
    page: new Window(8_000, 400),
  };
  readonly #backlogged = new Set<Flow>();
  #virtualUs = 0;
  #turn = 0;
  #spentUs = 0;
  #sliceUs: number = SLICE_US;
  /** The start of the last turn, if that used up its slice. */
  #fullTurnMs: number | undefined;
  #lastFlow: Flow | undefined;
  #sharedUntilMs = -Infinity;
  #isTurnScheduled = false;
  #isRecheckScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  newFlow(): Flow {
    return new Flow(this.#windows);
  }

  /** Starts the task, either before it returns or in a later turn. */
  submit(flow: Flow, kind: WorkKind, task: Task, costUs: number, nowMs: number): void {
    const queue = flow.queues[kind];
    const grant: Grant = { task, queue, costUs, period: undefined };
    const hasTime =
      this.#spentUs < this.#sliceUs || (queue.turn === this.#turn ? queue.turnUs : 0) + costUs <= queue.allowanceUs;
    if (hasTime && queue.waiting.length === 0 && queue.isOpen) {
      this.#start(grant, nowMs);
      return;
    }
    queue.waiting.forcePush(grant);
    if (flow.waiting++ === 0) {
      flow.virtualUs = Math.min(Math.max(flow.virtualUs, this.#virtualUs), this.#virtualUs + DEBT_US_MAX);
      this.#backlogged.add(flow);
    }
    this.#scheduleTurn();
  }

  /** Corrects the cost of a task that has started and not finished. */
  addCost(grant: Grant, costUs: number): void {
    grant.queue.window.resize(grant.period as Period, grant.costUs, grant.costUs + costUs);
    grant.costUs += costUs;
    this.#spend(grant.queue, costUs);
  }

  /** Charges time that a task takes of this store's event loop, but not of its window. */
  addLocalCost({ queue }: Grant, costUs: number): void {
    this.#spend(queue, costUs);
  }

  finish({ queue, period, costUs }: Grant): void {
    queue.window.leave(period as Period, costUs);
    if (this.#backlogged.size > 0) {
      this.#scheduleTurn();
    }
  }

  /**
   * Runs work that cannot be divided, and finishes its grant. A Raft message needs several turns to leave the process, so a long
   * task is followed by an equally long pause of its queue.
   */
  runUndivided(grant: Grant, work: () => void): void {
    const startMs = this.#clock.monoMs();
    work();
    const tookMs = this.#clock.monoMs() - startMs;
    if (tookMs >= LONG_TASK_MS) {
      const resume = (): void => {
        grant.queue.isPaused = false;
        this.#scheduleTurn();
      };
      grant.queue.isPaused = true;
      this.#clock.setTimer(Math.min(tookMs, PAUSE_MS_MAX), resume, 'caller-pause');
    }
    this.finish(grant);
  }

  #start(grant: Grant, nowMs: number): void {
    const { queue, costUs } = grant;
    if (queue.flow !== this.#lastFlow) {
      this.#lastFlow = queue.flow;
      this.#sharedUntilMs = nowMs + SHARED_MS;
    }
    grant.period = queue.window.enter(queue, costUs, nowMs);
    this.#spend(queue, costUs);
    grant.task.start(grant);
  }

  #spend(queue: Queue, costUs: number): void {
    queue.turnUs = (queue.turn === this.#turn ? queue.turnUs : 0) + costUs;
    queue.turn = this.#turn;
    queue.flow.virtualUs += costUs;
    queue.flow.usedUs += costUs;
    this.#spentUs += costUs;
    // Under a light load, many turns share a slice. That saves each of them a callback.
    if (this.#spentUs > this.#sliceUs / 4) {
      this.#scheduleTurn();
    }
  }

  #scheduleTurn(): void {
    if (!this.#isTurnScheduled) {
      this.#isTurnScheduled = true;
      this.#clock.defer(() => this.#runTurn(), 'caller-turn');
    }
  }

  #runTurn(): void {
    const startMs = this.#clock.monoMs();
    this.#resizeSlice(startMs);
    this.#turn++;
    this.#spentUs = 0;
    Object.values(this.#windows).forEach((window) => window.expire(startMs));
    for (let flow = this.#nextFlow(); flow !== undefined; flow = this.#nextFlow()) {
      this.#runQuantum(flow, startMs);
      // The estimates can be too low, for example on a slow machine.
      this.#spentUs = Math.max(this.#spentUs, 1_000 * (this.#clock.monoMs() - startMs));
    }
    this.#fullTurnMs = this.#spentUs >= this.#sliceUs ? startMs : undefined;
    // The next turn is scheduled last, so that it follows the store's round for the work that has just started.
    this.#isTurnScheduled = false;
    if (this.#spentUs > this.#sliceUs / 4) {
      this.#scheduleTurn();
    } else if (this.#backlogged.size > 0 && !this.#isRecheckScheduled) {
      this.#isRecheckScheduled = true;
      const recheck = (): void => {
        this.#isRecheckScheduled = false;
        this.#scheduleTurn();
      };
      this.#clock.setTimer(RECHECK_MS, recheck, 'caller-recheck');
    }
  }

  /** The estimates miss what work causes later, and how fast the machine is. A lone caller gains more from large batches. */
  #resizeSlice(nowMs: number): void {
    if (nowMs >= this.#sharedUntilMs) {
      this.#sliceUs = SLICE_US;
    } else if (this.#fullTurnMs !== undefined) {
      const factor = 1_000 * (nowMs - this.#fullTurnMs) > TURN_US ? 0.8 : 1.1;
      this.#sliceUs = Math.min(SLICE_US, Math.max(SLICE_US_MIN, factor * this.#sliceUs));
    }
  }

  #nextFlow(): Flow | undefined {
    let next: Flow | undefined;
    for (const flow of this.#spentUs < this.#sliceUs ? this.#backlogged : []) {
      if ((next === undefined || flow.virtualUs < next.virtualUs) && flow.isReady) {
        next = flow;
      }
    }
    return next;
  }

  #runQuantum(flow: Flow, nowMs: number): void {
    // A caller earns no credit while its windows are full.
    this.#virtualUs = Math.max(this.#virtualUs, flow.virtualUs);
    flow.virtualUs = this.#virtualUs;
    const queue = flow.nextQueue();
    for (const endUs = this.#spentUs + QUANTUM_US; this.#spentUs < endUs && queue.isReady;) {
      if (--flow.waiting === 0) {
        this.#backlogged.delete(flow);
      }
      this.#start(queue.waiting.shift() as Grant, nowMs);
    }
  }
}
