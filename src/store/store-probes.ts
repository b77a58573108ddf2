/**
 * Measures how the stores that PD names answer this one. Probes travel with the Raft messages, so they meet the same delays, and
 * they do not wake any region. This store only reports what it sees, because the fault may be its own.
 */
import type { ProbeBody } from '../codec/peer-message.ts';
import type { Clock } from '../env/clock.ts';
import type { Rng } from '../env/rng.ts';
import { HEALTH_MEMORY_MS, type HealthReport, type StoreObservation } from '../meta/store-health.ts';

/** The interval varies between this and its double, so that probes do not keep meeting one phase of a CPU quota. */
const INTERVAL_MIN_MS = 200;
/** Round trips and CPU time are reported for this period. */
const WINDOW_MS = 5_000;
const SAMPLES_MIN = 4;
const SAMPLES_MAX = 32;
/** A store that was heard within this time counts as present. */
const PRESENT_MS = 1_500;
const OUTAGE_MS = 2_500;
/** Beyond the second one, outages that follow each other faster count as one, so that a bad minute does not cost the longest probation. */
const RELAPSE_AFTER_MS = 10_000;
/** A longer step between two ticks means that this store was paused, which says nothing about the others. */
const STEP_MAX_MS = 500;

class ProbedStore {
  incarnation = 0;
  /** What its last probe or answer has said. */
  isPunctual = false;
  samples: { readonly atMs: number; readonly roundTripMs: number }[] = [];
  /** The running time of this store since the last answer, and since the last probe from there. */
  unansweredMs = 0;
  unheardMs = Infinity;
  unreachableMs = 0;
  /** Set until it answers, if it has not answered yet or if no other store answered either. */
  isExcused = true;
  outages = 0;
  recoveredAtMs = -Infinity;

  get isInOutage(): boolean {
    return !this.isExcused && this.unansweredMs >= OUTAGE_MS;
  }
}

export interface StoreProbesOptions {
  readonly clock: Pick<Clock, 'monoMs' | 'cpuMs'>;
  readonly rng: Rng;
  readonly incarnation: number;
  readonly isPunctual?: () => boolean;
  readonly send: (stores: Iterable<number>, body: ProbeBody) => void;
}

export class StoreProbes {
  readonly #options: StoreProbesOptions;
  #stores = new Map<number, ProbedStore>();
  #tickMs: number | undefined;
  #dueMs = 0;
  #cpu: { readonly atMs: number; readonly usedMs: number }[] = [];

  constructor(options: StoreProbesOptions) {
    this.#options = options;
  }

  /** Replaces the stores to probe. */
  watch(stores: readonly number[]): void {
    this.#stores = new Map(stores.map((id) => [id, this.#stores.get(id) ?? new ProbedStore()]));
  }

  tick(nowMs: number): void {
    const stepMs = Math.min(nowMs - (this.#tickMs ?? nowMs), STEP_MAX_MS);
    this.#tickMs = nowMs;
    if (this.#stores.size === 0) {
      return;
    }
    const stores = [...this.#stores.values()];
    const isIsolated = stores.every(({ unansweredMs }) => unansweredMs >= PRESENT_MS);
    for (const store of stores) {
      store.isExcused ||= isIsolated && !store.isInOutage;
      store.unansweredMs += stepMs;
      store.unheardMs += stepMs;
      store.unreachableMs = store.unheardMs < OUTAGE_MS ? store.unreachableMs + stepMs : 0;
    }
    if (nowMs >= this.#dueMs) {
      const { clock, rng, incarnation, send } = this.#options;
      this.#dueMs = nowMs + INTERVAL_MIN_MS * (1 + rng.float());
      this.#cpu = [...recent(this.#cpu, nowMs), { atMs: nowMs, usedMs: clock.cpuMs?.() ?? 0 }];
      const sentAtMs = Math.floor(clock.monoMs());
      send(this.#stores.keys(), {
        type: 'probe',
        incarnation,
        sentAtMs,
        isAnswer: false,
        isPunctual: this.#isPunctual,
      });
    }
  }

  hear(from: number, probe: ProbeBody): void {
    const { clock, incarnation, send } = this.#options;
    if (!probe.isAnswer) {
      send([from], { ...probe, incarnation, isAnswer: true, isPunctual: this.#isPunctual });
    }
    let store = this.#stores.get(from);
    if (store === undefined) {
      return;
    }
    // A restart is not an outage, and it may have been the repair.
    if (store.incarnation !== probe.incarnation) {
      store = new ProbedStore();
      store.incarnation = probe.incarnation;
      this.#stores.set(from, store);
    }
    store.isPunctual = probe.isPunctual;
    if (!probe.isAnswer) {
      store.unheardMs = 0;
      return;
    }
    const nowMs = clock.monoMs();
    if (store.isInOutage) {
      const outages = rememberedOutages(store, nowMs);
      if (outages < 2 || nowMs - store.unansweredMs - store.recoveredAtMs >= RELAPSE_AFTER_MS) {
        store.outages = outages + 1;
      }
      store.recoveredAtMs = nowMs;
    }
    store.isExcused = false;
    store.unansweredMs = 0;
    store.unreachableMs = 0;
    const sample = { atMs: nowMs, roundTripMs: Math.max(0, Math.floor(nowMs) - probe.sentAtMs) };
    store.samples = [...recent(store.samples, nowMs), sample].slice(-SAMPLES_MAX);
  }

  get #isPunctual(): boolean {
    return this.#options.isPunctual?.() ?? true;
  }

  /** Returns the probed stores that answer, and that have enough CPU time. */
  punctualStores(): number[] {
    return [...this.#stores].flatMap(([id, store]) =>
      store.isPunctual && store.unansweredMs < PRESENT_MS ? [id] : [],
    );
  }

  get storeCount(): number {
    return this.#stores.size;
  }

  report(): HealthReport {
    const { clock, incarnation } = this.#options;
    const nowMs = clock.monoMs();
    const [first, last] = [this.#cpu[0], this.#cpu.at(-1)];
    const share = first && last && first !== last ? (last.usedMs - first.usedMs) / (last.atMs - first.atMs) : 0;
    return {
      incarnation,
      cpuPercent: Math.round(100 * share),
      observations: Array.from(this.#stores, ([id, store]) => observationOf(id, store, nowMs)),
    };
  }
}

const recent = <T extends { readonly atMs: number }>(samples: readonly T[], nowMs: number): T[] =>
  samples.filter(({ atMs }) => nowMs - atMs <= WINDOW_MS);

const rememberedOutages = ({ outages, recoveredAtMs }: ProbedStore, nowMs: number): number =>
  nowMs - recoveredAtMs < HEALTH_MEMORY_MS ? outages : 0;

function observationOf(storeId: number, store: ProbedStore, nowMs: number): StoreObservation {
  const roundTrips = recent(store.samples, nowMs)
    .map(({ roundTripMs }) => roundTripMs)
    .sort((a, b) => a - b);
  const outages = rememberedOutages(store, nowMs);
  return {
    storeId,
    incarnation: store.incarnation,
    ...(roundTrips.length >= SAMPLES_MIN && {
      fastestMs: roundTrips[0],
      typicalMs: roundTrips[Math.ceil(0.75 * roundTrips.length) - 1],
    }),
    unreachableMs: Math.floor(store.unreachableMs),
    outages,
    stableMs: store.isInOutage ? 0 : outages > 0 ? Math.floor(nowMs - store.recoveredAtMs) : undefined,
  };
}
