/**
 * Removes the values of recorded regions as soon as they expire, so that watchers learn of it within a second. It works through the
 * store's {@link ExpiryQueue}, so the cost of a removal does not depend on the size of the region.
 */
import type { KeyRange } from '../../base/key-range.ts';
import { RateLimiter } from '../../base/rate-limiter.ts';
import { KIB, MIB } from '../../base/units.ts';
import { sleep, type TimerId } from '../../env/clock.ts';
import type { Region } from '../../meta/region.ts';
import type { ExpiryQueue, QueuedExpiry, RegionScan } from '../../region/changes/expiry-queue.ts';
import type { StoreContext } from '../../region/context.ts';
import { stopOnReadFailure } from '../../region/jobs/engine-failure.ts';
import { refusedRead } from '../../region/maintenance/gate.ts';
import { type ExpiryHost, readExpiries } from './ttl-sweep.ts';

const TICK_MS = 100;
const ENTRIES_PER_TICK = 4_096;
/** The keys of one removal fit into a Raft entry of about this size. */
const REMOVAL_BYTES: number = 256 * KIB;
/** An entry that is still queued after this time is probably stale, for example on a follower after a range deletion. */
const OVERDUE_MS_MAX = 30_000;
const SCAN_PAGE_KEYS = 1_024;
/** The rest of a larger watched range is left to the scan of its region. */
const WATCHED_PAGES_MAX = 16;
const SCAN_BYTES_PER_SECOND: number = 12 * MIB;
/** This burst lets the first watch of a full region scan it without a pause. */
const SCAN_BURST_MS = 10_000;
/** No watcher waits for the scan of a follower, so it pauses after each page. */
const FOLLOWER_PAUSE_MS = 50;
/** The scan of a large region lets others go first after so many pages. */
const TURN_PAGES = 128;

type Context = Pick<StoreContext, 'engine' | 'clock' | 'cluster' | 'meta' | 'abort'>;

export class WatchedExpiry {
  readonly #ctx: Context;
  readonly #host: ExpiryHost;
  readonly #queue: ExpiryQueue;
  readonly #limiter: RateLimiter = new RateLimiter(SCAN_BYTES_PER_SECOND, SCAN_BURST_MS);
  readonly #stopping: AbortController = new AbortController();
  #timer: TimerId | undefined;
  /** Regions and watched ranges are scanned side by side, one of each at a time. */
  readonly #running: Map<'regions' | 'ranges', Promise<void>> = new Map();

  constructor(ctx: Context, host: ExpiryHost) {
    this.#ctx = ctx;
    this.#host = host;
    this.#queue = ctx.meta.expiries;
  }

  start(): void {
    this.#queue.onWork = () => this.#arm();
    this.#arm();
  }

  /** Nothing is read or proposed after this has resolved. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#ctx.clock.clearTimer(this.#timer);
    await Promise.all(this.#running.values());
  }

  #arm(): void {
    const { size, scans, watchedRanges } = this.#queue;
    const hasWork = size > 0 || scans.size > 0 || watchedRanges.length > 0;
    if (hasWork && this.#timer === undefined && !this.#stopping.signal.aborted) {
      this.#timer = this.#ctx.clock.setTimer(TICK_MS, () => this.#tick(), 'watched-expiry');
    }
  }

  #tick(): void {
    const nowMs = this.#ctx.cluster.nowMs();
    if (nowMs !== undefined) {
      this.#removeDue(nowMs);
    }
    this.#keepRunning('ranges', () => this.#scanWatchedRanges());
    this.#keepRunning('regions', () => this.#scanRegions());
    this.#timer = undefined;
    this.#arm();
  }

  #removeDue(nowMs: number): void {
    const removals = new Map<Region, { readonly entries: QueuedExpiry[]; bytes: number }>();
    for (const entry of this.#queue.nextDue(nowMs, ENTRIES_PER_TICK)) {
      const region = this.#ctx.meta.regionOfKey(entry.key);
      entry.firstDueMs ??= nowMs;
      if (region === undefined || refusedRead(region) !== undefined || nowMs - entry.firstDueMs > OVERDUE_MS_MAX) {
        this.#queue.drop(entry, nowMs);
      } else if (!entry.isProposed && this.#host.isLeader(region.id)) {
        const removal = removals.getOrInsert(region, { entries: [], bytes: 0 });
        removal.entries.push(entry);
        removal.bytes += entry.key.length;
        if (removal.bytes >= REMOVAL_BYTES) {
          this.#propose(region, removal.entries);
          removals.delete(region);
        }
      }
    }
    for (const [region, { entries }] of removals) {
      this.#propose(region, entries);
    }
  }

  /** A removal that fails is proposed again at a later tick. */
  #propose(region: Region, entries: readonly QueuedExpiry[]): void {
    for (const entry of entries) {
      entry.isProposed = true;
    }
    this.#host.onExpired(region, entries, (isCommitted) => {
      for (const entry of entries) {
        entry.isProposed = false;
        if (isCommitted) {
          this.#queue.remove(entry);
        }
      }
    });
  }

  #keepRunning(kind: 'regions' | 'ranges', run: () => Promise<void>): void {
    if (this.#running.has(kind)) {
      return;
    }
    const onFailure = (cause: unknown): void => {
      if (!this.#stopping.signal.aborted) {
        stopOnReadFailure(this.#ctx, 'the values of a recorded region', cause);
      }
    };
    const running = run().catch(onFailure);
    this.#running.set(
      kind,
      running.finally(() => this.#running.delete(kind)),
    );
  }

  async #scanWatchedRanges(): Promise<void> {
    for (const range of this.#queue.watchedRanges.splice(0)) {
      let rest: KeyRange | undefined = range;
      for (let pages = 0; rest !== undefined && pages < WATCHED_PAGES_MAX; pages++) {
        ({ rest } = await this.#readPage(rest));
      }
    }
  }

  async #scanRegions(): Promise<void> {
    const { clock } = this.#ctx;
    const unfinished: RegionScan[] = [];
    const next = (): RegionScan | undefined => this.#takeScan(unfinished) ?? unfinished.shift();
    for (let scan = next(); scan !== undefined; scan = next()) {
      let rest: KeyRange | undefined = scan.range;
      for (let pages = 0; rest !== undefined && pages < TURN_PAGES; pages++) {
        const page = await this.#readPage(rest);
        rest = page.rest;
        const pauseMs = rest === undefined || this.#host.isLeader(scan.regionId) ? 0 : FOLLOWER_PAUSE_MS;
        const delayMs = Math.max(pauseMs, this.#limiter.delayMs(page.bytes, clock.monoMs()));
        await sleep(clock, delayMs, 'watched-expiry', this.#stopping.signal);
      }
      if (rest === undefined) {
        this.#queue.endScan(scan.regionId);
      } else {
        unfinished.push({ ...scan, range: rest });
      }
    }
  }

  /** Regions that this store leads come first. The scan of a paused region waits until it serves again. */
  #takeScan(unfinished: readonly RegionScan[]): RegionScan | undefined {
    const { scans } = this.#queue;
    const nowMs = this.#ctx.cluster.nowMs() ?? 0;
    let chosen: RegionScan | undefined;
    for (const scan of scans.values()) {
      const region = this.#ctx.meta.regions.get(scan.regionId);
      if (region === undefined) {
        scans.delete(scan.regionId);
        this.#queue.endScan(scan.regionId);
      } else if (
        scan.atMs <= nowMs &&
        refusedRead(region) === undefined &&
        unfinished.every(({ regionId }) => regionId !== region.id)
      ) {
        if (this.#host.isLeader(region.id)) {
          chosen = scan;
          break;
        }
        chosen ??= scan;
      }
    }
    if (chosen !== undefined) {
      scans.delete(chosen.regionId);
    }
    return chosen;
  }

  async #readPage(range: KeyRange): Promise<{ readonly bytes: number; readonly rest: KeyRange | undefined }> {
    this.#stopping.signal.throwIfAborted();
    const { expiries, bytes, next } = await readExpiries(this.#ctx.engine, range, SCAN_PAGE_KEYS);
    for (const expiry of expiries) {
      this.#queue.add(expiry);
    }
    return { bytes, rest: next && { start: next, end: range.end } };
  }
}
