/**
 * Looks at the cluster once for all open pages and tells them what has changed. It asks like any client, so a member that
 * does not lead shows the same. While nobody watches it looks just often enough for the history.
 */
import type { AdminClient } from '../../client/admin/admin.ts';
import type { ClusterEvent, StoreInfo } from '../../client/admin/admin-wire.ts';
import { briefOf } from '../../client/core/errors.ts';
import type { LoadMonitor } from '../load/load-monitor.ts';
import type { EventRow, Frame, HeatMap, OperatorRow, Span, Summary } from '../model.ts';
import { HeatHistory, SAMPLE_MS } from './heat-history.ts';
import { RegionMirror } from './region-mirror.ts';
import { operatorRow } from './rows.ts';
import { Tracked } from './tracked.ts';

const TICK_MS = 500;
const UNWATCHED_MS = SAMPLE_MS / 2;
/** The leader goes through all regions for a summary, so that is asked for less often where there are many. */
const SUMMARY_MS = 900;
const SUMMARY_MS_PER_REGION = 0.3;
/** A look that takes longer is reported before it has failed. */
const PATIENCE_MS = 3_000;
const EVENTS_KEPT = 2_000;
const OPERATORS_KEPT = 500;

export class Observer {
  readonly #admin: AdminClient;
  readonly #load: LoadMonitor;
  readonly #regions: RegionMirror;
  readonly #operators = new Tracked<OperatorRow>();
  readonly #events = new Tracked<EventRow>();
  readonly #heat = new HeatHistory();
  readonly #watchers = new Set<(frame: string) => void>();
  readonly #timer: NodeJS.Timeout;
  #summary: Summary | undefined;
  #summaryMs = -Infinity;
  #eventCursor = { afterSequence: 0, afterTerm: 0 };
  #eventCount = 0;
  #finishedUnixMs = 0;
  #lookMs = -Infinity;
  #isLooking = false;
  #seenUnixMs = 0;
  #trouble: string | undefined;

  constructor(admin: AdminClient, load: LoadMonitor) {
    this.#load = load;
    this.#admin = admin;
    this.#regions = new RegionMirror(admin);
    this.#timer = setInterval(() => this.#tick(), TICK_MS);
  }

  /** Sends everything as JSON, then changes, until the function that comes back is called. */
  watch(send: (frame: string) => void): () => void {
    this.#watchers.add(send);
    send(this.#frame({ summary: this.#summary, ...this.#rows('everything') }));
    this.#tick();
    return () => this.#watchers.delete(send);
  }

  heat(span: Span, periodMs: number, rowsMax: number): HeatMap {
    return this.#heat.map(this.#regions.ordered, { ...span, sinceUnixMs: Date.now() - periodMs, rowsMax });
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #tick(): void {
    this.#load.isWatched = this.#watchers.size > 0;
    const sinceMs = performance.now() - this.#lookMs;
    if (this.#isLooking) {
      if (sinceMs > PATIENCE_MS) {
        this.#trouble ??= 'the PD leader is unreachable';
      }
      this.#tell({});
    } else if (this.#watchers.size > 0 || sinceMs >= UNWATCHED_MS) {
      void this.#look();
    }
  }

  async #look(): Promise<void> {
    this.#isLooking = true;
    this.#lookMs = performance.now();
    const before = this.#summary;
    try {
      const events = await this.#readEvents();
      // A wave of elections must not keep a border from moving.
      const urgent = events.filter(({ type }) => type === 'split' || type === 'merge');
      await this.#regions.refresh([...events, ...urgent].flatMap(({ regionId }) => regionId ?? []));
      await this.#readOperators();
      await this.#readSummary();
      this.#noteHeat(events);
      this.#seenUnixMs = Date.now();
      this.#trouble = undefined;
    } catch (error) {
      this.#trouble = briefOf(error);
    }
    this.#isLooking = false;
    this.#tell({ summary: this.#summary === before ? undefined : this.#summary, ...this.#rows('takeChanges') });
  }

  async #readEvents(): Promise<readonly ClusterEvent[]> {
    const { events, term } = await this.#admin.events(this.#eventCursor);
    if (term !== this.#eventCursor.afterTerm) {
      // Another leader has its own numbers and its own clock.
      this.#eventCursor = { afterSequence: 0, afterTerm: term };
      this.#finishedUnixMs = 0;
    }
    for (const event of events) {
      this.#events.put({ ...event, id: ++this.#eventCount });
      this.#eventCursor.afterSequence = event.sequence;
    }
    this.#events.keep(EVENTS_KEPT);
    return events;
  }

  async #readOperators(): Promise<void> {
    const open = this.#operators.all().filter(({ isOpen }) => isOpen);
    const sinceUnixMs = open.reduce((ms, row) => Math.min(ms, row.finishedUnixMs ?? ms), this.#finishedUnixMs);
    // In this order, an operator that ends between the two calls is in both answers instead of in none.
    const running = await this.#admin.operators();
    const ended = await this.#admin.finishedOperators({ sinceUnixMs, limit: OPERATORS_KEPT });
    this.#finishedUnixMs = ended[0]?.finishedUnixMs ?? this.#finishedUnixMs;
    // A merge is a pair of operators, of which the source's tells the whole story.
    const told = [...running, ...ended.toReversed()].filter(({ isMergeTarget }) => !isMergeTarget);
    const ids = new Set(told.map(({ id }) => id));
    for (const { id } of open) {
      if (!ids.has(id)) {
        this.#operators.remove(id);
      }
    }
    for (const operator of told) {
      this.#operators.put(operatorRow(operator));
    }
    this.#operators.keep(OPERATORS_KEPT, ({ isOpen }) => !isOpen);
  }

  async #readSummary(): Promise<void> {
    const intervalMs = Math.max(SUMMARY_MS, this.#regions.ordered.length * SUMMARY_MS_PER_REGION);
    if (this.#watchers.size === 0) {
      // The next visitor must not be told the health of long ago.
      this.#summary = undefined;
      await this.#readStores();
    } else if (this.#summary === undefined || this.#lookMs - this.#summaryMs >= intervalMs) {
      const [{ members, regions, problems }, stores] = await Promise.all([this.#admin.status(), this.#readStores()]);
      this.#summary = { members, regions, problems, stores };
      this.#summaryMs = this.#lookMs;
    }
  }

  #readStores(): Promise<readonly StoreInfo[]> {
    return this.#load.follow(() => this.#admin.stores());
  }

  #noteHeat(events: readonly ClusterEvent[]): void {
    this.#heat.sample(this.#regions.ordered, Date.now());
    for (const { type, regionId = 0, unixMs } of events) {
      const region = this.#regions.rows.get(regionId);
      if ((type === 'split' || type === 'merge') && region !== undefined) {
        this.#heat.mark(type, region, unixMs);
      }
    }
  }

  #rows(which: 'everything' | 'takeChanges'): Partial<Frame> {
    return { regions: this.#regions.rows[which](), operators: this.#operators[which](), events: this.#events[which]() };
  }

  #frame(parts: Partial<Frame>): string {
    const frame: Frame = {
      unixMs: Date.now(),
      seenUnixMs: this.#seenUnixMs,
      trouble: this.#trouble,
      missingLoad: this.#load.missing(),
      ...parts,
    };
    return JSON.stringify(frame);
  }

  #tell(parts: Partial<Frame>): void {
    let frame: string | undefined;
    for (const send of this.#watchers) {
      frame ??= this.#frame(parts);
      send(frame);
    }
  }
}
