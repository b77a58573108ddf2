/**
 * Looks at the cluster once for all open pages and tells them what has changed. It asks like any client, so a member that
 * does not lead shows the same. While nobody watches it looks just often enough for the history.
 */
import { sumOf } from '../../base/sum.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { CheckReport, ClusterEvent } from '../../client/admin/admin-wire.ts';
import { briefOf } from '../../client/core/errors.ts';
import type { Values } from '../commands.ts';
import type { LoadMonitor } from '../load/load-monitor.ts';
import {
  type EventRow,
  type Frame,
  type HeatAnswer,
  heatOf,
  type OperatorRow,
  type Span,
  type Summary,
  type ViewAnswer,
} from '../model.ts';
import { overlapping } from '../spans.ts';
import { HeatHistory, SAMPLE_MS } from './heat-history.ts';
import { RegionMirror } from './region-mirror.ts';
import { operatorRow } from './rows.ts';
import { Tracked } from './tracked.ts';

const TICK_MS = 500;
const UNWATCHED_MS = SAMPLE_MS / 2;
/** The leader goes through all regions and calls every store for a summary, so that is asked for less often where there are many. */
const SUMMARY_MS = 900;
const SUMMARY_MS_PER_REGION = 0.3;
const SUMMARY_MS_PER_STORE = 200;
/** A look that takes longer is reported before it has failed. PD alone waits up to three seconds for a frozen store. */
const PATIENCE_MS = 5_000;
/** Each of these merges makes PD ask its stores in every look. */
const MERGES_ASKED_MAX = 3;
const HOTTEST_MAX = 10;
const HEAT_ROWS_MAX = 128;
const EVENTS_KEPT = 2_000;
const OPERATORS_KEPT = 500;

/** What the observer asks PD in the same way as a command does. */
export interface Questions {
  /** The findings of `ctl check`. */
  health(): Promise<CheckReport>;
  /** An operator with the reports of its stores, or undefined if PD no longer knows it. */
  operator(id: number): Promise<OperatorRow | undefined>;
}

export class Observer {
  readonly #admin: AdminClient;
  readonly #load: LoadMonitor;
  readonly #ask: Questions;
  readonly #regions: RegionMirror;
  readonly #operators = new Tracked<OperatorRow>();
  readonly #events = new Tracked<EventRow>();
  readonly #heat = new HeatHistory();
  readonly #watchers = new Set<(frame: string) => void>();
  readonly #timer: NodeJS.Timeout;
  #summary: Summary | undefined;
  #summaryMs = -Infinity;
  #storeIds: readonly number[] = [];
  #merges: readonly OperatorRow[] = [];
  #eventCursor = { afterSequence: 0, afterTerm: 0 };
  #eventCount = 0;
  #finishedUnixMs = 0;
  #lookMs = -Infinity;
  #isLooking = false;
  #seenUnixMs = 0;
  #trouble: string | undefined;

  constructor(admin: AdminClient, load: LoadMonitor, ask: Questions) {
    this.#ask = ask;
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

  heat(span: Span, periodMs: number, measure: string): HeatAnswer {
    const { ordered } = this.#regions;
    const hottest = ordered
      .slice(...overlapping(ordered, span))
      .filter((row) => heatOf(measure, row) > 0)
      .sort((a, b) => heatOf(measure, b) - heatOf(measure, a))
      .slice(0, HOTTEST_MAX);
    return {
      ...this.#heat.map(ordered, { ...span, sinceUnixMs: Date.now() - periodMs, rowsMax: HEAT_ROWS_MAX }),
      hottest,
    };
  }

  /** Returns what is remembered about the region, store or operator among the values of a view. */
  about(values: Values, periodMs: number): Omit<ViewAnswer, 'outputs'> {
    const what = (['region', 'store', 'operator'] as const).find((name) => name in values);
    const id = Number(what && values[what]);
    const named = new RegExp(`\\b${what} ${id}\\b`);
    const events = what
      ? this.#events.all().filter((event) => event[`${what}Id`] === id || named.test(event.message))
      : [];
    const rows = what === 'store' ? this.#load.rows.all().filter(({ unixMs }) => unixMs >= Date.now() - periodMs) : [];
    const load = rows.map((row) => ({ ...row, cluster: undefined, stores: { [id]: row.stores[id] } }));
    return { events: events.reverse(), load, storeIds: this.#storeIds };
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #tick(): void {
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
      // The check can wait for a frozen store. It comes first, so that everything else is as new as its findings.
      const health = await this.#readHealth();
      const events = await this.#readEvents();
      // A wave of elections must not keep a border from moving.
      const urgent = events.filter(({ type }) => type === 'split' || type === 'merge');
      await this.#regions.refresh([...events, ...urgent].flatMap(({ regionId }) => regionId ?? []));
      await this.#readOperators();
      await this.#readStores(health);
      await this.#readMerges();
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

  /** Asks the stores of the oldest running merges, which may be stuck, or else of the latest one. Only they know how far CatchUpLogs is. */
  async #readMerges(): Promise<void> {
    const all = this.#watchers.size === 0 ? [] : this.#operators.all().filter(({ kind }) => kind === 'merge');
    const running = all.sort((a, b) => a.startUnixMs - b.startUnixMs).filter(({ isOpen }) => isOpen);
    const chosen = running.length > 0 ? running.slice(0, MERGES_ASKED_MAX) : all.slice(-1);
    this.#merges = await Promise.all(chosen.map(async (row) => (await this.#ask.operator(row.id)) ?? row));
  }

  /** Returns the findings of `ctl check`, unless the summary is recent enough or has no reader. */
  async #readHealth(): Promise<CheckReport | undefined> {
    const costMs = this.#regions.ordered.length * SUMMARY_MS_PER_REGION + this.#storeIds.length * SUMMARY_MS_PER_STORE;
    if (this.#watchers.size === 0) {
      // The next visitor must not be told the health of long ago.
      this.#summary = undefined;
    } else if (this.#summary === undefined || this.#lookMs - this.#summaryMs >= Math.max(SUMMARY_MS, costMs)) {
      this.#summaryMs = this.#lookMs;
      return this.#ask.health();
    }
    return undefined;
  }

  async #readStores(health: CheckReport | undefined): Promise<void> {
    if (health === undefined && this.#summary !== undefined) {
      return;
    }
    const stores = await this.#admin.stores();
    this.#load.follow(stores);
    this.#storeIds = stores.map(({ id }) => id);
    if (health !== undefined) {
      const { members, regions, problems, warnings = [] } = health;
      this.#summary = {
        members,
        regions,
        problems,
        stores,
        unanswered: warnings.filter(({ code }) => code === 'NoAnswer'),
      };
    }
  }

  #noteHeat(events: readonly ClusterEvent[]): void {
    const { ordered } = this.#regions;
    this.#heat.sample(ordered, Date.now());
    this.#load.traffic = {
      read: sumOf(ordered, ({ read }) => read),
      written: sumOf(ordered, ({ written }) => written),
    };
    for (const { type, regionId = 0, unixMs } of events) {
      const region = this.#regions.rows.get(regionId);
      if ((type === 'split' || type === 'merge') && region !== undefined) {
        this.#heat.mark(type, region, unixMs);
      }
    }
  }

  #rows(which: 'everything' | 'takeChanges'): Partial<Frame> {
    return {
      regions: this.#regions.rows[which](),
      operators: this.#operators[which](),
      events: this.#events[which](),
      load: this.#load.rows[which](),
      merges: this.#merges,
    };
  }

  #frame(parts: Partial<Frame>): string {
    const frame: Frame = {
      unixMs: Date.now(),
      seenUnixMs: this.#seenUnixMs,
      trouble: this.#trouble,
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
