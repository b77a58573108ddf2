/**
 * Asks every store directly for its load, and keeps an hour of it. The same calls reveal a dead store long before PD misses its
 * heartbeats. They do not pass through PD's leader, so the history continues while PD has none.
 */
import type { ClientEnv } from '../../client/core/store-conn.ts';
import { LOAD_KEPT_MS, LOAD_STEP_MS, type LoadPoint, type MissingLoad } from '../model.ts';
import { PolledStore, type Probe, type StoreListing } from './polled-store.ts';
import { type Interval, loadOf } from './rates.ts';

const TICK_MS = 1_000;
const TICKS_PER_POINT = LOAD_STEP_MS / TICK_MS;
/** While no page is open, stores are asked only at this tick of each point. It leaves them three seconds to answer. */
const UNWATCHED_TICK = 2;

type Clock = ClientEnv['clock'];

export class LoadMonitor {
  /** Whether a page is open. */
  isWatched = false;
  readonly #clock: Clock;
  readonly #newProbe: () => Probe;
  readonly #stores = new Map<number, { readonly store: PolledStore; readonly points: LoadPoint[] }>();
  readonly #clusterPoints: LoadPoint[] = [];
  #timer: ReturnType<Clock['setTimer']>;
  #ticks = 0;

  constructor(clock: Clock, newProbe: () => Probe) {
    this.#clock = clock;
    this.#newProbe = newProbe;
    this.#timer = this.#schedule();
  }

  /** Calls `list` and polls the stores that it returns from then on. */
  async follow<Store extends StoreListing>(list: () => Promise<readonly Store[]>): Promise<readonly Store[]> {
    // The time is taken first, so that a slow answer cannot make a heartbeat look newer than it is.
    const listedMs = this.#clock.monoMs();
    const listed = await list();
    for (const [id, { store }] of this.#stores) {
      if (!listed.some((one) => one.id === id)) {
        store.close();
        this.#stores.delete(id);
      }
    }
    for (const one of listed) {
      const entry = this.#stores.get(one.id) ?? { store: new PolledStore(one.id, this.#newProbe()), points: [] };
      entry.store.update(one, listedMs);
      this.#stores.set(one.id, entry);
    }
    return listed;
  }

  missing(): MissingLoad[] {
    return [...this.#stores].flatMap(([storeId, { store }]) =>
      store.missing ? [{ storeId, reason: store.missing }] : [],
    );
  }

  /** Returns the points of a store, or of the whole cluster, oldest first. */
  history(periodMs: number, storeId?: number): LoadPoint[] {
    const points = storeId === undefined ? this.#clusterPoints : (this.#stores.get(storeId)?.points ?? []);
    const sinceUnixMs = this.#clock.wallMs() - periodMs;
    return points.filter(({ unixMs }) => unixMs >= sinceUnixMs);
  }

  close(): void {
    this.#clock.clearTimer(this.#timer);
    for (const { store } of this.#stores.values()) {
      store.close();
    }
  }

  #schedule(): ReturnType<Clock['setTimer']> {
    return this.#clock.setTimer(TICK_MS, () => this.#tick(), 'dashboard-load');
  }

  #tick(): void {
    this.#timer = this.#schedule();
    const phase = ++this.#ticks % TICKS_PER_POINT;
    if (phase === 0) {
      this.#addPoints();
    }
    for (const { store } of this.#stores.values()) {
      store.tick(this.#clock.monoMs(), this.isWatched || phase === UNWATCHED_TICK);
    }
  }

  #addPoints(): void {
    const unixMs = this.#clock.wallMs();
    const add = (points: LoadPoint[], intervals: readonly Interval[]): void => {
      points.push(intervals.length === 0 ? { unixMs } : { unixMs, ...loadOf(intervals) });
      if (points.length > LOAD_KEPT_MS / LOAD_STEP_MS) {
        points.shift();
      }
    };
    const all: Interval[] = [];
    for (const { store, points } of this.#stores.values()) {
      const interval = store.takeInterval();
      const own = interval === undefined ? [] : [interval];
      add(points, own);
      all.push(...own);
    }
    add(this.#clusterPoints, all);
  }
}
