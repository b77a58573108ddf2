/**
 * One heartbeat for all sleeping regions that two stores share. Silence is counted in ticks, as Raft counts it: a store that
 * stood still does not take the others for dead.
 */
import { peerId, regionId, storeId } from '../../base/ids.ts';
import type { PeerMessage, PeerMessageBody } from '../../codec/peer-message.ts';
import type { Rng } from '../../env/rng.ts';
import type { Peer } from '../../meta/region.ts';
import type { RaftstoreConfig } from '../config.ts';

interface Other {
  /** Of its process; 0 while it is silent. */
  life: number;
  /** {@link Pulses.changes} when this life was first heard, or heard again. */
  since: number;
  heardTick: number;
  dozes: boolean;
  /** Somebody here depends on its pulses until this tick … */
  neededUntil: number;
  /** … and somebody there on ours. */
  askedUntil: number;
}

export interface PulsesOptions {
  readonly storeId: number;
  readonly config: RaftstoreConfig;
  readonly rng: Rng;
  /** On this store. */
  readonly regions: () => number;
  readonly send: (message: PeerMessage) => void;
}

/** Beyond so many regions sleeps grow with their number, so that no more of them end in a second; up to a limit. */
const REGIONS_OF_SHORTEST_SLEEP = 2000;
const SLEEP_GROWTH_MAX = 10;

const wholeStore = (id: number): Peer => ({ id: peerId(0), storeId: storeId(id), role: 'voter' });

export class Pulses {
  readonly #options: PulsesOptions;
  readonly #others: Map<number, Other> = new Map();
  #life = 0;
  #tick = 0;
  #changes = 0;
  #allDoze = false;

  constructor(options: PulsesOptions) {
    this.#options = options;
  }

  /** Tells this start of the store from every other: after a restart it leads nothing, however quickly it was back. */
  get life(): number {
    this.#life ||= 1 + this.#options.rng.below(2 ** 30);
    return this.#life;
  }

  /** Grows whenever a store falls silent, is heard again or has restarted. */
  get changes(): number {
    return this.#changes;
  }

  /** Every store that sleepers here depend on is heard, and its followers sleep through writes (`doze.ts`). */
  get allDoze(): boolean {
    return this.#allDoze;
  }

  /** No replica sleeps longer: one that was removed without hearing of it has to ask some time whether it is still wanted. */
  get sleepTicksMax(): number {
    const { config, regions } = this.#options;
    const growth = Math.min(SLEEP_GROWTH_MAX, Math.max(1, regions() / REGIONS_OF_SHORTEST_SLEEP));
    return Math.ceil((growth * config.abnormalLeaderMissingMs) / config.tickMs);
  }

  /** 0 for a silent store. */
  lifeOf(store: number): number {
    return this.#others.get(store)?.life ?? 0;
  }

  /** Whether the store is heard, and in one life without a break since {@link changes} had this value. */
  isSteady(store: number, changes: number): boolean {
    const other = this.#others.get(store);
    return other !== undefined && other.life !== 0 && other.since <= changes;
  }

  silentTicks(store: number): number {
    return this.#tick - (this.#others.get(store)?.heardTick ?? 0);
  }

  /** Asks for the pulses of a store for as long as a replica may sleep. */
  need(store: number): void {
    const other = this.#other(store);
    other.neededUntil = Math.max(other.neededUntil, this.#tick + this.sleepTicksMax);
  }

  hear(store: number, { life, asks, dozes }: Extract<PeerMessageBody, { type: 'pulse' }>): void {
    const other = this.#other(store);
    other.dozes = dozes;
    this.#allDoze &&= dozes;
    other.heardTick = this.#tick;
    if (asks) {
      other.askedUntil = this.#tick + this.#options.config.electionTicks;
    }
    if (other.life !== life) {
      other.life = life;
      other.since = ++this.#changes;
    }
  }

  /** @returns whether something was sent */
  tick(): boolean {
    const { electionTicks, heartbeatTicks } = this.#options.config;
    const tick = ++this.#tick;
    let hasSent = false;
    this.#allDoze = true;
    for (const [store, other] of this.#others) {
      if (other.life !== 0 && tick - other.heardTick >= electionTicks) {
        other.life = 0;
        this.#changes++;
      }
      const asks = tick <= other.neededUntil;
      this.#allDoze &&= !asks || (other.life !== 0 && other.dozes);
      if (tick % heartbeatTicks === 0 && (asks || tick <= other.askedUntil)) {
        this.#send(store, asks);
        hasSent = true;
      }
    }
    return hasSent;
  }

  #send(store: number, asks: boolean): void {
    this.#options.send({
      regionId: regionId(0),
      from: wholeStore(this.#options.storeId),
      to: wholeStore(store),
      epoch: { confVer: 0, version: 0 },
      range: undefined,
      body: { type: 'pulse', life: this.life, asks, dozes: true },
    });
  }

  #other(store: number): Other {
    let other = this.#others.get(store);
    if (other === undefined) {
      other = { life: 0, since: 0, heardTick: 0, dozes: false, neededUntil: 0, askedUntil: 0 };
      this.#others.set(store, other);
    }
    return other;
  }
}
