/** Asks every store directly for its load, and keeps an hour of it. The history therefore continues while PD has no leader. */
import type { StoreInfo } from '../../client/admin/admin-wire.ts';
import type { LoadCounters, LoadProbe } from '../../client/admin/load-probe.ts';
import type { ClientEnv } from '../../client/core/store-conn.ts';
import { LOAD_KEPT_MS, LOAD_STEP_MS, type LoadRow, type Traffic } from '../model.ts';
import { Tracked } from '../observe/tracked.ts';
import { type Interval, loadOf } from './rates.ts';

export type Probe = Pick<LoadProbe, 'read' | 'close'>;
type Clock = ClientEnv['clock'];

interface PolledStore {
  readonly id: number;
  readonly probe: Probe;
  address: string;
  /** Its answer in the latest round, if it gave one. */
  counters?: LoadCounters | undefined;
}

/** Returns the readings of this round and the one before, if both come from one run of the store. */
async function read(store: PolledStore): Promise<Interval | undefined> {
  const before = store.counters;
  const answer = await store.probe.read(store);
  const after = answer === 'unreachable' ? undefined : answer;
  store.counters = after;
  return before && after && before.startUnixMs === after.startUnixMs ? { before, after } : undefined;
}

export class LoadMonitor {
  readonly rows: Tracked<LoadRow> = new Tracked();
  /** What the regions have reported to PD since the latest row. The next row records it. */
  traffic: Traffic | undefined;
  readonly #clock: Clock;
  readonly #newProbe: () => Probe;
  readonly #stores = new Map<number, PolledStore>();
  #timer: ReturnType<Clock['setTimer']> | undefined;
  #rounds = 0;

  constructor(clock: Clock, newProbe: () => Probe) {
    this.#clock = clock;
    this.#newProbe = newProbe;
    this.#schedule(LOAD_STEP_MS);
  }

  /** Replaces the stores to ask. */
  follow(listed: readonly Pick<StoreInfo, 'id' | 'address'>[]): void {
    for (const { id, probe } of this.#stores.values()) {
      if (!listed.some((one) => one.id === id)) {
        probe.close();
        this.#stores.delete(id);
      }
    }
    for (const { id, address } of listed) {
      this.#stores.getOrInsertComputed(id, () => ({ id, address, probe: this.#newProbe() })).address = address;
    }
  }

  close(): void {
    if (this.#timer !== undefined) {
      this.#clock.clearTimer(this.#timer);
      this.#timer = undefined;
    }
    this.follow([]);
  }

  #schedule(afterMs: number): void {
    this.#timer = this.#clock.setTimer(afterMs, () => void this.#round(), 'dashboard-load');
  }

  async #round(): Promise<void> {
    const [unixMs, nextMs] = [this.#clock.wallMs(), this.#clock.monoMs() + LOAD_STEP_MS];
    const stores = [...this.#stores.values()];
    const intervals = (await Promise.all(stores.map(read))).filter((interval) => interval !== undefined);
    this.rows.put({
      id: ++this.#rounds,
      unixMs,
      traffic: this.traffic,
      cluster: intervals.length === 0 ? undefined : loadOf(intervals),
      stores: Object.fromEntries(intervals.map((interval) => [interval.after.storeId, loadOf([interval])])),
      missing: stores.filter(({ counters }) => counters === undefined).map(({ id }) => id),
    });
    this.rows.keep(LOAD_KEPT_MS / LOAD_STEP_MS);
    this.traffic = undefined;
    if (this.#timer !== undefined) {
      this.#schedule(Math.max(0, nextMs - this.#clock.monoMs()));
    }
  }
}
