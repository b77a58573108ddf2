/** Chooses the replica for a read with `read: 'nearest'`: one in the client's zone, and otherwise the one with the shortest round trip. */
import type { StoreId } from '../../base/ids.ts';
import type { Clock } from '../../env/clock.ts';
import { isVoterRole, type Peer } from '../../meta/region.ts';
import type { ChannelPool } from './channel-pool.ts';
import type { Locator } from './locator.ts';
import type { CachedRegion } from './region-cache.ts';

/** How often the round trip to a store is measured, and a region without a replica in the zone is looked up, while reads need them. */
const REFRESH_MS = 10_000;
/** The shortest of these samples counts, so that one pause of a store does not send its readers to another zone. */
const SAMPLES_MAX = 3;

interface Distance {
  measuredAtMs: number;
  samplesMs: readonly number[];
}

export class NearestReplicas {
  readonly #clock: Clock;
  readonly #zone: string | undefined;
  readonly #pool: ChannelPool;
  readonly #locator: Pick<Locator, 'zoneOf'>;
  readonly #distances: Map<StoreId, Distance> = new Map();
  readonly #checkedAtMs: WeakMap<CachedRegion, number> = new WeakMap();

  constructor(clock: Clock, zone: string | undefined, pool: ChannelPool, locator: Pick<Locator, 'zoneOf'>) {
    this.#clock = clock;
    this.#zone = zone;
    this.#pool = pool;
    this.#locator = locator;
  }

  /** Returns undefined if no store of the region is reachable, or none has been measured yet. */
  choose(entry: CachedRegion): Peer | undefined {
    const { peers } = entry.region;
    const inZone =
      this.#zone === undefined
        ? []
        : peers.filter(({ storeId }) => this.#locator.zoneOf(storeId) === this.#zone && this.#isUp(storeId));
    if (inZone.length > 0) {
      // A learner beside a voter is usually a replica that is still being copied.
      return inZone.find(({ role }) => isVoterRole(role)) ?? inZone[0];
    }
    const nowMs = this.#clock.monoMs();
    this.#lookForNewReplicas(entry, nowMs);
    let nearest: Peer | undefined;
    let shortestMs = Infinity;
    for (const peer of peers) {
      const roundTripMs = this.#isUp(peer.storeId) ? this.#roundTripMs(peer.storeId, nowMs) : Infinity;
      if (roundTripMs < shortestMs) {
        [nearest, shortestMs] = [peer, roundTripMs];
      }
    }
    return nearest;
  }

  #isUp(store: StoreId): boolean {
    const conn = this.#pool.conn(store);
    conn.probeIfDue();
    return conn.isAvailable;
  }

  /** Stores check only the version of the epoch, so no refusal tells the client that a nearer replica was added. */
  #lookForNewReplicas(entry: CachedRegion, nowMs: number): void {
    const checkedAtMs = this.#checkedAtMs.get(entry);
    if (checkedAtMs === undefined || nowMs - checkedAtMs >= REFRESH_MS) {
      this.#checkedAtMs.set(entry, nowMs);
      entry.needsReload ||= checkedAtMs !== undefined;
    }
  }

  #roundTripMs(store: StoreId, nowMs: number): number {
    const distance = this.#distances.get(store) ?? { measuredAtMs: -Infinity, samplesMs: [] };
    if (nowMs - distance.measuredAtMs >= REFRESH_MS) {
      this.#distances.set(store, distance);
      distance.measuredAtMs = nowMs;
      void this.#measure(store, distance);
    }
    return Math.min(...distance.samplesMs);
  }

  async #measure(store: StoreId, distance: Distance): Promise<void> {
    const roundTripMs = await this.#pool.conn(store).measureRoundTrip();
    if (roundTripMs === undefined) {
      // The store is measured again as soon as it is reachable.
      distance.measuredAtMs = this.#pool.isAvailable(store) ? distance.measuredAtMs : -Infinity;
    } else {
      distance.samplesMs = [...distance.samplesMs.slice(1 - SAMPLES_MAX), roundTripMs];
    }
  }
}
