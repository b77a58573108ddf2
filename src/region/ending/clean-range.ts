/**
 * Deletes data that no live region owns any more. A task is noted durably in the batch that gives the range up, runs in
 * bounded batches and is started again after a crash. Ranges of live regions are never touched: the region map is asked
 * in the same synchronous turn that submits a batch, so a batch either precedes everything a new owner writes, or is
 * not written.
 *
 * The peer that gave the range up may still be in the map for a moment; such a part is tried again a little later. A
 * part that stays covered has a new owner, who wiped it before moving in.
 *
 * A store that is being drained postpones its tasks while it has ample space, because its whole directory is about to be discarded.
 */
import { assert } from '../../base/assert.ts';
import { compareEnds, isEmptyRange, rangesOverlap, type KeyRange } from '../../base/key-range.ts';
import { FAMILIES, storedRanges } from '../../engine/families.ts';
import type { WriteBatch } from '../../env/engine.ts';
import { familyCursor } from '../../storage/pages.ts';
import { cleanTasks, listCleanTasks } from '../../storage/region-records.ts';
import { isBiased } from '../bias.ts';
import type { StoreContext } from '../context.ts';
import { deleteInJob, writeBatch } from '../jobs/engine-steps.ts';
import { JobQueue } from '../jobs/job-queue.ts';

/** Pause before a task starts and between looks at parts that are still covered. */
const RETRY_MS = 50;
const POSTPONE_MS = 2_000;
/** Looks after which a covered part counts as owned by somebody else. */
const TRIES_MAX = 100;

type CleanContext = Pick<
  StoreContext,
  'config' | 'engine' | 'write' | 'abort' | 'log' | 'meta' | 'clock' | 'router' | 'failpoints' | 'cluster'
>;

interface Task {
  readonly id: number;
  readonly range: KeyRange;
  /** Parts that still have to be looked at. */
  remaining: KeyRange[];
  tries: number;
  isStarted: boolean;
  /** A snapshot waits for the range. */
  isAwaited?: boolean;
  /** An earlier process began the task, and the engine no longer knows what that one has deleted. */
  readonly isResumed?: boolean;
}

export class RangeCleaner {
  readonly #ctx: CleanContext;
  readonly #queue: JobQueue;
  readonly #tasks = new Map<number, Task>();
  #nextId = 1;
  #isStopped = false;

  constructor(ctx: CleanContext) {
    this.#ctx = ctx;
    this.#queue = new JobQueue(ctx, 'cleaning ranges');
  }

  /** Tasks noted and not finished. */
  get pending(): number {
    return this.#tasks.size;
  }

  /** Notes a task in `batch`; it must be started once the batch is durable. */
  add(batch: WriteBatch, range: KeyRange): number {
    let id = this.#nextId;
    while (cleanTasks.read(this.#ctx.engine, id) !== undefined) {
      // Tasks of an earlier process that are not taken up yet.
      id++;
    }
    this.#nextId = id + 1;
    cleanTasks.put(batch, id, { range });
    this.#tasks.set(id, { id, range, remaining: [range], tries: 0, isStarted: false });
    return id;
  }

  start(taskId: number): void {
    const task = this.#tasks.get(taskId);
    assert(task !== undefined && !task.isStarted, 'unknown or started clean task', { taskId });
    task.isStarted = true;
    this.#schedule(task);
  }

  /** Asking also ends the postponement of the task. */
  isCleaning(range: KeyRange): boolean {
    for (const task of this.#tasks.values()) {
      if (task.remaining.some((part) => rangesOverlap(part, range))) {
        task.isAwaited = true;
        return true;
      }
    }
    return false;
  }

  /** Takes up the tasks a crash interrupted, then looks for data in gaps between regions. Call it with the map complete. */
  async resume(): Promise<void> {
    for await (const page of listCleanTasks(this.#ctx.engine)) {
      for (const [id, { range }] of page) {
        if (!this.#tasks.has(id)) {
          this.#tasks.set(id, { id, range, remaining: [range], tries: 0, isStarted: true, isResumed: true });
          this.#schedule(this.#tasks.get(id) as Task);
        }
        this.#nextId = Math.max(this.#nextId, id + 1);
      }
    }
    await this.#cleanGaps();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#queue.stop();
  }

  /** Garbage outside every region can be left by a crash between giving a range up and noting it. */
  async #cleanGaps(): Promise<void> {
    const { engine, meta } = this.#ctx;
    const gaps: KeyRange[] = [];
    let start: Uint8Array | undefined = new Uint8Array(0);
    for (const region of meta.initialized()) {
      if (!isEmptyRange({ start, end: region.range.start }) && region.range.start.length > 0) {
        gaps.push({ start, end: region.range.start });
      }
      start = region.range.end;
      if (start.length === 0) {
        start = undefined;
        break;
      }
    }
    if (start !== undefined) {
      gaps.push({ start, end: new Uint8Array(0) });
    }
    for (const gap of gaps) {
      if (this.isCleaning(gap)) {
        continue;
      }
      if (await this.#hasAny(gap)) {
        const batch = engine.createBatch();
        const id = this.add(batch, gap);
        await writeBatch(this.#ctx, batch);
        this.start(id);
      }
    }
  }

  async #hasAny(gap: KeyRange): Promise<boolean> {
    for (const cursor = familyCursor(this.#ctx.engine, FAMILIES, gap); !cursor.isDone;) {
      if ((await cursor.next({ limit: 1, keysOnly: true })).entries.length > 0) {
        return true;
      }
    }
    return false;
  }

  #schedule(task: Task, delayMs: number = RETRY_MS): void {
    this.#ctx.clock.setTimer(
      delayMs,
      () => {
        if (!this.#isStopped) {
          this.#queue.push(() => this.#run(task));
        }
      },
      'clean-range',
    );
  }

  async #run(task: Task): Promise<void> {
    const { isDraining, space } = this.#ctx.cluster;
    if (isDraining && space.measured.isAmple && task.isAwaited !== true) {
      this.#schedule(task, POSTPONE_MS);
      return;
    }
    const covered: KeyRange[] = [];
    for (const part of task.remaining) {
      covered.push(...(await this.#cleanPart(task, part)));
    }
    task.remaining = covered;
    task.tries++;
    if (covered.length > 0 && task.tries < TRIES_MAX) {
      this.#schedule(task);
      return;
    }
    this.#ctx.failpoints.hit('clean::before-forget');
    const batch = this.#ctx.engine.createBatch();
    cleanTasks.delete(batch, task.id);
    await writeBatch(this.#ctx, batch);
    this.#tasks.delete(task.id);
    if (task.isResumed === true && covered.length === 0) {
      storedRanges(task.range).forEach((range) => this.#ctx.engine.garbage?.measured(range, 0));
    }
    this.#ctx.router.toStore({ type: 'range-cleaned', range: task.range });
  }

  /** The first stretch at or after `start` that no live region owns; collects what was passed over. */
  #freeStretch(part: KeyRange, covered: KeyRange[]): KeyRange | undefined {
    let { start } = part;
    for (const region of this.#ctx.meta.overlapping(part)) {
      const { range } = region;
      if (!isEmptyRange({ start, end: range.start }) && range.start.length > 0) {
        return { start, end: range.start };
      }
      const isLast = compareEnds(range.end, part.end) >= 0;
      covered.push({ start, end: isLast ? part.end : range.end });
      if (isLast) {
        return undefined;
      }
      start = range.end;
    }
    return { start, end: part.end };
  }

  /** Deletes the free stretches of a part; returns those that are covered by live regions. */
  async #cleanPart(task: Task, part: KeyRange): Promise<KeyRange[]> {
    const { meta, config, failpoints } = this.#ctx;
    const covered: KeyRange[] = [];
    let rest: KeyRange | undefined = part;
    while (rest !== undefined) {
      this.#queue.checkpoint();
      const stretch = this.#freeStretch(rest, covered);
      if (stretch === undefined) {
        break;
      }
      const limit = isBiased(failpoints, 'bias::small-clean-batch') ? 1 : config.cleanBatchKeys;
      const isClean = await deleteInJob(this.#ctx, storedRanges(stretch), this.#queue, {
        batchKeys: limit,
        isReplica: true,
        mayWrite: () => {
          if (meta.overlapping(stretch).length > 0) {
            // The map changed while the keys were read.
            return false;
          }
          failpoints.hit('clean::before-batch');
          return true;
        },
        onWritten: () => failpoints.hit('clean::after-batch'),
      });
      const isLast = isClean && compareEnds(stretch.end, part.end) >= 0;
      rest = isLast ? undefined : { start: isClean ? stretch.end : stretch.start, end: part.end };
    }
    this.#ctx.log.debug({ task: task.id, covered: covered.length }, 'cleaned a part of a range');
    return covered;
  }
}
