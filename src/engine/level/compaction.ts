/**
 * Frees the space of deleted and replaced records. LevelDB compacts only where much is written later, so what was deleted last
 * stays. The store reports how much of a range is live, and a range that takes much more is compacted: one at a time, in small
 * steps, and while the store has little to write. Nothing is stored about this: a region with pending work is measured again after a restart.
 */
import { equalBytes } from '../../base/bytes.ts';
import { logIndex, type RegionId } from '../../base/ids.ts';
import { type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import type { Emptied, Engine, GarbageReports } from '../../env/engine.ts';
import { raftLogMark, regionLocalRoom } from '../keyspace.ts';
import { type Clock, sleep } from '../../env/clock.ts';
import { middleOf } from './middle-key.ts';

/** Garbage below this part of what lives is left to later writes. */
const GARBAGE_SHARE_MIN = 1 / 4;
/** Deleted log entries that are worth a compaction of the logs, as a multiple of the least garbage of a range. */
const LOG_GARBAGE_FACTOR = 16;
/** Logs found at the start are compacted if they take more than this multiple: what of it lives is not known. */
const OLD_LOGS_FACTOR = 32;
/** A step compacts a range of about this size: below half a second, during which writes are slower. */
const STEP_BYTES: number = 16 * MIB;
/** The store has much to write if it is more than this between two checks. */
const BUSY_BYTES: number = MIB;
const CHECK_MS = 1_000;
/** Checks after which a step is taken although the store is busy, or given up because a view is still open. */
const CHECKS_MAX = 300;
/** Ranges waiting; one that is dropped comes again when it is measured next. */
const WAITING_MAX = 4_096;

/** Deleted keys that are worth a prompt compaction: a scan takes some milliseconds to step over them. */
const EMPTIED_KEYS_MIN = 10_000;
const EMPTIED_RUNS_MAX = 64;

/** Cuts of one region's log are remembered together up to this size. */
const CUT_BYTES: number = 8 * MIB;
/** Less than a table of LevelDB, so that none lies between two marks. */
const MARK_BYTES: number = 4 * MIB;

interface Compactable extends Pick<Engine, 'approximateSize' | 'createBatch' | 'write' | 'bytesWritten' | 'lastWrite'> {
  /** Does nothing and returns false while a snapshot from before the write `deletedBy` is open. */
  compact(range: KeyRange, deletedBy?: number): Promise<boolean>;
}

type Priority = 'urgent' | 'when-quiet';

/** Deleted log entries of one region. */
interface Cut {
  first: number;
  last: number;
  bytes: number;
}

interface EmptiedRun {
  range: KeyRange;
  keys: number;
}

export class Compactor implements GarbageReports {
  /** While this is set, no compaction waits for the writes to end. */
  needsSpace = false;
  readonly #engine: Compactable;
  readonly #clock: Clock;
  readonly #onFailure: (error: unknown) => void;
  readonly #garbageBytesMin: number;
  /** The newest job of each priority. */
  readonly #last: Record<Priority, Promise<void>> = { urgent: Promise.resolve(), 'when-quiet': Promise.resolve() };
  #jobs = 0;
  /** The measured ranges whose jobs have not finished. */
  readonly #pending = new Set<KeyRange & { readonly liveBytes: number }>();
  readonly #stopping: AbortController = new AbortController();
  #logGarbageBytes = 0;
  #cuts: Map<RegionId, Cut[]> = new Map();
  /** Garbage in the logs at which they are checked next. */
  #logDueBytes: number;
  #isLogWaiting = false;
  /** What range deletions have emptied since their last compaction. Adjacent ranges are joined. */
  #emptied: EmptiedRun[] = [];

  constructor(engine: Compactable, clock: Clock, onFailure: (error: unknown) => void, garbageBytesMin: number = MIB) {
    this.#garbageBytesMin = garbageBytesMin;
    this.#logDueBytes = LOG_GARBAGE_FACTOR * garbageBytesMin;
    this.#engine = engine;
    this.#clock = clock;
    this.#onFailure = onFailure;
  }

  storeStarted(): void {
    this.#enqueue('when-quiet', async () => {
      if ((await this.#engine.approximateSize(regionLocalRoom())) > OLD_LOGS_FACTOR * this.#garbageBytesMin) {
        await this.#compact(regionLocalRoom());
      }
    });
  }

  measured(range: KeyRange, liveBytes: number): void {
    if (this.#jobs >= WAITING_MAX) {
      return;
    }
    const pending = { ...range, liveBytes };
    this.#pending.add(pending);
    this.#enqueue('when-quiet', async () => {
      const garbage = (await this.#engine.approximateSize(range)) - liveBytes;
      if (garbage >= Math.max(this.#garbageBytesMin, liveBytes * GARBAGE_SHARE_MIN)) {
        await this.#compact(range);
      }
      this.#pending.delete(pending);
    });
  }

  /** Returns the size of the waiting ranges in which nothing is live. */
  async removedBytes(): Promise<number> {
    const removed = [...this.#pending].filter(({ liveBytes }) => liveBytes === 0);
    const sizes = await Promise.all(removed.map((range) => this.#engine.approximateSize(range)));
    return sizes.reduce((sum, bytes) => sum + bytes, 0);
  }

  isPending(range: KeyRange): boolean {
    return [...this.#pending].some((pending) => rangesOverlap(pending, range));
  }

  /**
   * A range deletion has emptied a range of stored keys. Scans that reach its edge step over all deleted keys, so it is
   * compacted even while the store is busy.
   */
  emptied({ keys, ...range }: Emptied): void {
    const run = this.#emptied.find((other) => equalBytes(other.range.end, range.start)) ?? { range, keys: 0 };
    if (!this.#emptied.includes(run) && this.#emptied.push(run) > EMPTIED_RUNS_MAX) {
      this.#emptied.shift();
    }
    const wasDue = run.keys >= EMPTIED_KEYS_MIN;
    run.range = { start: run.range.start, end: range.end };
    run.keys += keys;
    if (!wasDue && run.keys >= EMPTIED_KEYS_MIN) {
      this.#enqueue('urgent', async () => {
        await this.#pause();
        this.#emptied = this.#emptied.filter((other) => other !== run);
        await this.#engine.write(this.#engine.createBatch());
        await this.#compact(run.range, 'urgent');
      });
    }
  }

  logTruncated(region: RegionId, first: number, last: number, bytes: number): void {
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
    this.#checkLogs();
  }

  #checkLogs(): void {
    if (this.#isLogWaiting || this.#logGarbageBytes < this.#logDueBytes) {
      return;
    }
    this.#isLogWaiting = true;
    this.#enqueue('when-quiet', async () => {
      // Entries in use are copied: the more there are, the more garbage has to come together first.
      const worthwhile = GARBAGE_SHARE_MIN * (await this.#engine.approximateSize(regionLocalRoom()));
      if (this.#logGarbageBytes >= worthwhile) {
        await this.#waitForQuiet();
        // What is deleted from here on may be missed, and counts for the next time.
        this.#logGarbageBytes = 0;
        await this.#markCuts();
        await this.#compact(regionLocalRoom());
      }
      this.#logDueBytes = Math.max(LOG_GARBAGE_FACTOR * this.#garbageBytesMin, worthwhile);
      this.#isLogWaiting = false;
      this.#checkLogs();
    });
  }

  /**
   * What was deleted while a view was open may lie at LevelDB's lowest level by now, which is compacted only together
   * with something above it. So something is deleted once more at both ends of each cut, and in between.
   */
  async #markCuts(): Promise<void> {
    const batch = this.#engine.createBatch();
    for (const [region, cuts] of this.#cuts) {
      for (const { first, last, bytes } of cuts) {
        const steps = Math.max(1, Math.ceil(bytes / MARK_BYTES));
        for (let step = 0; step <= steps; step++) {
          batch.del(raftLogMark(region, logIndex(first + Math.floor(((last - 1 - first) * step) / steps))));
        }
      }
    }
    this.#cuts = new Map();
    await this.#engine.write(batch);
  }

  /** Resolves when nothing is waiting or running. */
  async idle(): Promise<void> {
    while (this.#jobs > 0) {
      await Promise.all(Object.values(this.#last));
    }
  }

  /** Waits for the running step, and drops the other work. */
  stop(): Promise<void> {
    this.#stopping.abort();
    return this.idle();
  }

  #enqueue(priority: Priority, job: () => Promise<void>): void {
    const { signal } = this.#stopping;
    this.#jobs++;
    this.#last[priority] = this.#last[priority]
      .then(() => (signal.aborted ? undefined : job()))
      .catch((error: unknown) => (signal.aborted ? undefined : this.#onFailure(error)))
      .finally(() => this.#jobs--);
  }

  async #compact(range: KeyRange, priority: Priority = 'when-quiet'): Promise<void> {
    const deletedBy = this.#engine.lastWrite;
    const rest = [range];
    for (let part = rest.pop(); part !== undefined; part = rest.pop()) {
      const size = await this.#engine.approximateSize(part);
      const middle = size > STEP_BYTES ? middleOf(part) : undefined;
      if (middle !== undefined) {
        rest.push({ start: middle, end: part.end }, { start: part.start, end: middle });
      } else if (size > 0 || part === range) {
        // The estimate knows nothing of what LevelDB still holds in memory; a compaction takes that along.
        await (priority === 'urgent' ? this.#stopping.signal.throwIfAborted() : this.#waitForQuiet());
        await this.#step(part, deletedBy);
      }
    }
  }

  async #step(range: KeyRange, deletedBy: number | undefined): Promise<void> {
    for (let check = 1; !(await this.#engine.compact(range, deletedBy)) && check < CHECKS_MAX; check++) {
      await this.#pause();
    }
  }

  /** Pauses, and keeps pausing while the store has much to write. */
  async #waitForQuiet(): Promise<void> {
    let isBusy = true;
    for (let check = 0; isBusy && check < CHECKS_MAX; check++) {
      const before = this.#engine.bytesWritten;
      await this.#pause();
      isBusy = !this.needsSpace && this.#engine.bytesWritten - before > BUSY_BYTES;
    }
  }

  #pause(): Promise<void> {
    return sleep(this.#clock, CHECK_MS, 'reclaim-space', this.#stopping.signal);
  }
}
