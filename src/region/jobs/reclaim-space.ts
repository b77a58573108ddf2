/**
 * Gives the disk back what deleted and replaced records take. LevelDB does it by itself only where much is written
 * later; what was deleted last stays. Whoever knows how much of a range lives says so here, and a range that takes much
 * more is compacted: one at a time, in small steps with rests between them, and not while the store has much to write.
 * Nothing of it is replicated or noted on disk; after a restart regions are measured again.
 */
import { equalBytes } from '../../base/bytes.ts';
import { logIndex, type RegionId } from '../../base/ids.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import { raftLogMark, regionLocalRoom } from '../../engine/keyspace.ts';
import { sleep } from '../../env/clock.ts';
import type { StoreContext } from '../context.ts';
import { writeBatch } from './engine-steps.ts';
import { JobQueue } from './job-queue.ts';
import { middleOf } from './middle-key.ts';

/** Garbage below this, or below this part of what lives, is left to later writes. */
const GARBAGE_BYTES_MIN: number = MIB;
const GARBAGE_SHARE_MIN = 1 / 4;
/** Deleted log entries that are worth a compaction of the logs. */
const LOG_GARBAGE_BYTES: number = 16 * MIB;
/** Logs found at the start are compacted if they take more than this: what of it lives is not known. */
const OLD_LOGS_BYTES: number = 32 * MIB;
/** A step compacts a range of about this size: below half a second, during which writes are slower. */
const STEP_BYTES: number = 16 * MIB;
/** The store has much to write if it is more than this between two looks. */
const BUSY_BYTES: number = MIB;
const LOOK_MS = 1_000;
/** Looks after which a step is taken although the store is busy, or given up because a view is still open. */
const LOOKS_MAX = 300;
/** Ranges waiting; one that is dropped comes again when it is measured next. */
const WAITING_MAX = 4_096;

/** Deleted keys that are worth a prompt compaction: a scan takes some milliseconds to step over them. */
const EMPTIED_KEYS_MIN = 10_000;
const EMPTIED_RUNS_MAX = 64;

/** Cuts of one region's log are remembered together up to this size. */
const CUT_BYTES: number = 8 * MIB;
/** Less than a table of LevelDB, so that none lies between two marks. */
const MARK_BYTES: number = 4 * MIB;

type SpaceContext = Pick<StoreContext, 'engine' | 'write' | 'clock' | 'abort' | 'log'>;

/** Deleted log entries of one region. */
interface Cut {
  first: number;
  last: number;
  bytes: number;
}

interface Emptied {
  range: KeyRange;
  keys: number;
}

export class SpaceReclaimer {
  readonly #ctx: SpaceContext;
  readonly #queue: JobQueue;
  readonly #urgent: JobQueue;
  readonly #stopping: AbortController = new AbortController();
  #logGarbageBytes = 0;
  #cuts: Map<RegionId, Cut[]> = new Map();
  /** Garbage in the logs at which they are looked at next. */
  #logDueBytes = LOG_GARBAGE_BYTES;
  #isLogWaiting = false;
  /** What range deletions have emptied since their last compaction. Adjacent ranges are joined. */
  #emptied: Emptied[] = [];

  constructor(ctx: SpaceContext) {
    this.#ctx = ctx;
    this.#queue = new JobQueue(ctx, 'reclaiming space');
    this.#urgent = new JobQueue(ctx, 'compacting deleted ranges');
  }

  /** Looks at what an earlier process left in the logs. */
  start(): void {
    if (this.#ctx.engine.reusesSpace) {
      return;
    }
    this.#queue.push(async () => {
      if ((await this.#ctx.engine.approximateSize(regionLocalRoom())) > OLD_LOGS_BYTES) {
        await this.#compact(regionLocalRoom());
      }
    });
  }

  /** A range of stored keys was found to hold `liveBytes`. */
  measured(range: KeyRange, liveBytes: number): void {
    if (this.#ctx.engine.reusesSpace || this.#queue.length >= WAITING_MAX) {
      return;
    }
    this.#queue.push(async () => {
      const garbage = (await this.#ctx.engine.approximateSize(range)) - liveBytes;
      if (garbage >= Math.max(GARBAGE_BYTES_MIN, liveBytes * GARBAGE_SHARE_MIN)) {
        await this.#compact(range);
      }
    });
  }

  /**
   * A range deletion has emptied a range of stored keys. Scans that reach its edge step over all deleted keys, so it is
   * compacted even while the store is busy.
   */
  emptied(range: KeyRange, keys: number): void {
    if (this.#ctx.engine.reusesSpace) {
      return;
    }
    const run = this.#emptied.find((other) => equalBytes(other.range.end, range.start)) ?? { range, keys: 0 };
    if (!this.#emptied.includes(run) && this.#emptied.push(run) > EMPTIED_RUNS_MAX) {
      this.#emptied.shift();
    }
    const wasDue = run.keys >= EMPTIED_KEYS_MIN;
    run.range = { start: run.range.start, end: range.end };
    run.keys += keys;
    if (!wasDue && run.keys >= EMPTIED_KEYS_MIN) {
      this.#urgent.push(async () => {
        await this.#pause();
        this.#emptied = this.#emptied.filter((other) => other !== run);
        await writeBatch(this.#ctx, this.#ctx.engine.createBatch());
        await this.#compact(run.range, 'urgent');
      });
    }
  }

  /** Entries of some region's log were deleted. */
  logCut(region: RegionId, first: number, last: number, bytes: number): void {
    if (this.#ctx.engine.reusesSpace) {
      return;
    }
    if (last > first) {
      const cuts = this.#cuts.get(region);
      const newest = cuts?.at(-1);
      if (cuts === undefined) {
        this.#cuts.set(region, [{ first, last, bytes }]);
      } else if (newest !== undefined && newest.bytes + bytes <= CUT_BYTES) {
        newest.first = Math.min(newest.first, first);
        newest.last = Math.max(newest.last, last);
        newest.bytes += bytes;
      } else {
        cuts.push({ first, last, bytes });
      }
    }
    this.#logGarbageBytes += bytes;
    this.#lookAtLogs();
  }

  #lookAtLogs(): void {
    if (this.#isLogWaiting || this.#logGarbageBytes < this.#logDueBytes) {
      return;
    }
    this.#isLogWaiting = true;
    this.#queue.push(async () => {
      // Entries in use are copied: the more there are, the more garbage has to come together first.
      const worthwhile = GARBAGE_SHARE_MIN * (await this.#ctx.engine.approximateSize(regionLocalRoom()));
      if (this.#logGarbageBytes >= worthwhile) {
        await this.#waitForQuiet();
        // What is deleted from here on may be missed, and counts for the next time.
        this.#logGarbageBytes = 0;
        await this.#markCuts();
        await this.#compact(regionLocalRoom());
      }
      this.#logDueBytes = Math.max(LOG_GARBAGE_BYTES, worthwhile);
      this.#isLogWaiting = false;
      this.#lookAtLogs();
    });
  }

  /**
   * What was deleted while a view was open may lie at LevelDB's lowest level by now, which is compacted only together
   * with something above it. So something is deleted once more at both ends of each cut, and in between.
   */
  async #markCuts(): Promise<void> {
    const batch = this.#ctx.engine.createBatch();
    for (const [region, cuts] of this.#cuts) {
      for (const { first, last, bytes } of cuts) {
        const steps = Math.max(1, Math.ceil(bytes / MARK_BYTES));
        for (let step = 0; step <= steps; step++) {
          batch.del(raftLogMark(region, logIndex(first + Math.floor(((last - 1 - first) * step) / steps))));
        }
      }
    }
    this.#cuts = new Map();
    await writeBatch(this.#ctx, batch);
  }

  /** Resolves when nothing is waiting or running. */
  async idle(): Promise<void> {
    await Promise.all([this.#queue.idle(), this.#urgent.idle()]);
  }

  /** Ends behind the running step and waits for that. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    await Promise.all([this.#queue.stop(), this.#urgent.stop()]);
  }

  async #compact(range: KeyRange, priority: 'urgent' | 'when-quiet' = 'when-quiet'): Promise<void> {
    const { engine, log } = this.#ctx;
    const deletedBy = engine.lastWrite;
    const before = await engine.approximateSize(range);
    const rest = [range];
    for (let part = rest.pop(); part !== undefined; part = rest.pop()) {
      const size = await engine.approximateSize(part);
      const middle = size > STEP_BYTES ? middleOf(part) : undefined;
      if (middle !== undefined) {
        rest.push({ start: middle, end: part.end }, { start: part.start, end: middle });
      } else if (size > 0 || part === range) {
        // The estimate knows nothing of what LevelDB still holds in memory; a compaction takes that along.
        await (priority === 'urgent' ? this.#urgent.checkpoint() : this.#waitForQuiet());
        await this.#step(part, deletedBy);
      }
    }
    const freedBytes = before - (await engine.approximateSize(range));
    log.debug({ freedBytes }, 'reclaimed the space of deleted data');
  }

  async #step(range: KeyRange, deletedBy: number | undefined): Promise<void> {
    for (let look = 1; !(await this.#ctx.engine.compact(range, deletedBy)) && look < LOOKS_MAX; look++) {
      await this.#pause();
    }
  }

  /** Rests, and goes on resting while the store has much to write. */
  async #waitForQuiet(): Promise<void> {
    const { engine } = this.#ctx;
    let isBusy = true;
    for (let look = 0; isBusy && look < LOOKS_MAX; look++) {
      const before = engine.bytesWritten;
      await this.#pause();
      isBusy = engine.bytesWritten - before > BUSY_BYTES;
    }
  }

  async #pause(): Promise<void> {
    await sleep(this.#ctx.clock, LOOK_MS, 'reclaim-space', this.#stopping.signal).catch(() => {
      // The store is stopping, which the next line sees.
    });
    this.#queue.checkpoint();
  }
}
