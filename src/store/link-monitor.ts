/**
 * Measures the links to the stores that PD names, from their heartbeats (`region/hibernation/liveness.ts`). This store only reports
 * what it sees, because the fault may be its own. Silence is counted in ticks, so a pause of this store counts against no other.
 */
import type { StoreLivenessBody } from '../codec/peer-message.ts';
import { HEALTH_MEMORY_MS, SLOW_FACTOR, type StoreObservation } from '../meta/store-health.ts';
import type { StoreContext } from '../region/context.ts';
import { roundTripOf } from '../region/hibernation/liveness.ts';

/** Round trips are reported for this period. */
const WINDOW_MS = 5_000;
const SAMPLES_MIN = 4;
/** A lapse is a silence that can cause an election. It is an outage if it lasts this many election timeouts. */
const OUTAGE_TIMEOUTS = 2.5;
/** Beyond the second one, lapses that follow each other faster count as one, so that a bad minute does not cost the longest probation. */
const RELAPSE_AFTER_MS = 10_000;

/** The clocks of two stores may drift apart this fast, so the shortest transit time is forgotten at this rate. */
const DRIFT = 0.0002;

interface Sample {
  readonly atMs: number;
  readonly roundTripMs: number;
  readonly inboundDelayMs: number;
  readonly sentBytes: number;
}

class Link {
  last: StoreLivenessBody | undefined;
  samples: Sample[] = [];
  baselineMs: number | undefined;
  /** The least difference between the arrival of a heartbeat and the time on its sender's clock. */
  transitMs = Infinity;
  silentMs = 0;
  unansweredMs = 0;
  unreachableMs = 0;
  /** Set until it answers, if it has not answered yet or if no other store answered either. */
  isExcused = true;
  lapses = 0;
  outages = 0;
  recoveredAtMs = -Infinity;
}

type Context = Pick<StoreContext, 'config' | 'liveness'> & {
  readonly leaseClock: { nowMs(): number };
  readonly transport?: Pick<StoreContext['transport'], 'sentBytes'>;
};

export class LinkMonitor {
  readonly #ctx: Context;
  readonly #timeoutMs: number;
  #links = new Map<number, Link>();

  constructor(ctx: Context) {
    this.#ctx = ctx;
    this.#timeoutMs = ctx.config.tickMs * ctx.config.electionTicks;
  }

  /** Replaces the stores to measure. */
  watch(stores: readonly number[]): void {
    this.#links = new Map(stores.map((id) => [id, this.#links.get(id) ?? new Link()]));
  }

  tick(): void {
    const { config, liveness } = this.#ctx;
    const isIsolated = [...this.#links.values()].every(({ unansweredMs }) => unansweredMs >= this.#timeoutMs / 2);
    for (const [id, link] of this.#links) {
      liveness.need(id, config.electionTicks);
      link.isExcused ||= isIsolated && !this.#isLapsing(link);
      link.unansweredMs += config.tickMs;
      link.silentMs += config.tickMs;
      link.transitMs += DRIFT * config.tickMs;
      link.unreachableMs = link.silentMs < OUTAGE_TIMEOUTS * this.#timeoutMs ? link.unreachableMs + config.tickMs : 0;
    }
  }

  hear(from: number, heartbeat: StoreLivenessBody): void {
    const known = this.#links.get(from);
    if (known === undefined) {
      return;
    }
    // A restart is not an outage, and it may have been the repair.
    const link = known.last?.life === heartbeat.life ? known : new Link();
    this.#links.set(from, link);
    const { support } = heartbeat;
    const isNewAnswer = support?.heardSentAtMs !== link.last?.support?.heardSentAtMs;
    link.last = heartbeat;
    link.silentMs = 0;
    if (!isNewAnswer || support?.heardLife !== this.#ctx.liveness.incarnation) {
      return;
    }
    const nowMs = this.#ctx.leaseClock.nowMs();
    this.#noteAnswer(link, nowMs);
    const roundTripMs = roundTripOf(heartbeat, nowMs);
    if (roundTripMs !== undefined) {
      link.baselineMs = Math.min(link.baselineMs ?? Infinity, roundTripMs);
      link.transitMs = Math.min(link.transitMs, nowMs - heartbeat.sentAtMs);
      const inboundDelayMs = Math.floor(nowMs - heartbeat.sentAtMs - link.transitMs);
      const sentBytes = this.#ctx.transport?.sentBytes?.(from) ?? 0;
      link.samples = [...recentSamples(link, nowMs), { atMs: nowMs, roundTripMs, inboundDelayMs, sentBytes }];
    }
  }

  #noteAnswer(link: Link, nowMs: number): void {
    const stableMs = nowMs - link.unansweredMs - link.recoveredAtMs;
    if (this.#isLapsing(link)) {
      const counted = (count: number): number => count + Number(count < 2 || stableMs >= RELAPSE_AFTER_MS);
      link.lapses = counted(link.lapses);
      link.outages = link.unansweredMs < OUTAGE_TIMEOUTS * this.#timeoutMs ? link.outages : counted(link.outages);
      link.recoveredAtMs = nowMs;
    } else if (stableMs >= HEALTH_MEMORY_MS) {
      link.lapses = 0;
      link.outages = 0;
    }
    link.isExcused = false;
    link.unansweredMs = 0;
    link.unreachableMs = 0;
  }

  #isLapsing({ isExcused, unansweredMs }: Link): boolean {
    return !isExcused && unansweredMs >= this.#timeoutMs;
  }

  /** Returns the stores that may take the leaders of a starved store, or undefined unless most stores answer and are far less late. */
  punctualStores(ownLateMs: number): number[] | undefined {
    // A heartbeat from before the last tick may predate a stall of all stores.
    const punctual = [...this.#links].filter(
      ([, { last, silentMs, unansweredMs }]) =>
        silentMs <= this.#ctx.config.tickMs &&
        unansweredMs < this.#timeoutMs &&
        last &&
        SLOW_FACTOR * (last.health?.lateMs ?? 0) < ownLateMs,
    );
    return 2 * punctual.length > this.#links.size
      ? punctual.flatMap(([id, { last }]) => (last?.health?.hasShed === true ? [] : [id]))
      : undefined;
  }

  #summarize(samples: readonly Sample[]): Partial<StoreObservation> {
    const [first, last] = [samples[0] as Sample, samples.at(-1) as Sample];
    const sorted = (of: keyof Sample): number[] => samples.map((sample) => sample[of]).sort((a, b) => a - b);
    // A store that is late itself cannot tell whose fault a wait is.
    const typical = this.#ctx.liveness.health().lateMs > 0 ? 0 : Math.ceil(0.75 * samples.length) - 1;
    const roundTrips = sorted('roundTripMs');
    return {
      fastestMs: roundTrips[0],
      typicalMs: roundTrips[typical],
      inboundDelayMs: sorted('inboundDelayMs')[typical],
      sentBytesPerSecond: Math.round((1000 * (last.sentBytes - first.sentBytes)) / Math.max(1, last.atMs - first.atMs)),
    };
  }

  observations(): StoreObservation[] {
    const nowMs = this.#ctx.leaseClock.nowMs();
    return Array.from(this.#links, ([storeId, link]) => {
      const { baselineMs, silentMs, unreachableMs, lapses, outages } = link;
      const samples = recentSamples(link, nowMs);
      const times = samples.length >= SAMPLES_MIN && { ...this.#summarize(samples), baselineMs };
      const stableMs = this.#isLapsing(link) ? 0 : lapses > 0 ? Math.floor(nowMs - link.recoveredAtMs) : undefined;
      const incarnation = link.last?.life ?? 0;
      return { storeId, incarnation, ...times, silentMs, unreachableMs, lapses, outages, stableMs };
    });
  }
}

const recentSamples = ({ samples }: Link, nowMs: number): Link['samples'] =>
  samples.filter(({ atMs }) => nowMs - atMs <= WINDOW_MS);
