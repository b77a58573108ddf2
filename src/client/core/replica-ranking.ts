/**
 * Ranks the replicas that may serve a read with `read: 'follower'` or `'nearest'`. A call tries them in that order, and then the leader.
 *
 *   follower: the voters other than the leader, in random order
 *   nearest:  the replicas in the client's zone; without any, those whose round trip is shorter than the leader's, or else the leader
 *
 * A replica that has refused a read, or was silent, is avoided for a while. A nearest read still tries one of them if all are avoided, because its bound may be larger.
 */
import type { StoreId } from '../../base/ids.ts';
import { isVoterRole, type Peer } from '../../meta/region.ts';
import type { Call } from './call.ts';
import type { ChannelPool } from './channel-pool.ts';
import type { Locator } from './locator.ts';
import type { CachedRegion } from './region-cache.ts';
import type { ClientEnv } from './store-conn.ts';

/** How often the round trip to a store is measured, and a region is looked up, while reads need them. */
const REFRESH_MS = 10_000;
/** The least time between two such lookups for follower reads, so that readers of many regions do not burden PD. */
const FOLLOWER_LOOKUP_MS = 1_000;
/** The shortest of these samples counts, so that one pause of a store does not send its readers to another zone. */
const SAMPLES_MAX = 3;
const AVOID_MS = 2_000;

interface Distance {
  measuredAtMs: number;
  samplesMs: readonly number[];
}

export class ReplicaRanking {
  readonly #env: ClientEnv;
  readonly #zone: string | undefined;
  readonly #pool: ChannelPool;
  readonly #locator: Pick<Locator, 'zoneOf' | 'checkZone'>;
  readonly #distances: Map<StoreId, Distance> = new Map();
  readonly #checkedAtMs: WeakMap<CachedRegion, number> = new WeakMap();
  readonly #avoidedUntilMs: WeakMap<CachedRegion, Map<StoreId, number>> = new WeakMap();
  /** Each client has its own order of the stores in its zone, so that the clients share them. */
  readonly #preferences: Map<StoreId, number> = new Map();
  #followerLookupAtMs = -Infinity;

  constructor(
    env: ClientEnv,
    zone: string | undefined,
    pool: ChannelPool,
    locator: Pick<Locator, 'zoneOf' | 'checkZone'>,
  ) {
    this.#env = env;
    this.#zone = zone;
    this.#pool = pool;
    this.#locator = locator;
  }

  /** Returns the next replica for a call, or undefined if only the leader is left. */
  choose(entry: CachedRegion, call: Call): Peer | undefined {
    const avoidedUntilMs = this.#avoidedUntilMs.get(entry);
    const nowMs = avoidedUntilMs === undefined ? 0 : this.#env.clock.monoMs();
    const ranked = call.read === 'nearest' ? this.#near(entry) : this.#followers(entry, call);
    const untried = ranked.filter(({ storeId }) => !call.refusedBy.includes(storeId));
    const untilMs = ({ storeId }: Peer): number => avoidedUntilMs?.get(storeId) ?? 0;
    const usable = untried.filter((peer) => nowMs >= untilMs(peer));
    if (call.read === 'nearest') {
      return (
        usable[0] ?? (call.refusedBy.length === 0 ? untried.sort((a, b) => untilMs(a) - untilMs(b))[0] : undefined)
      );
    }
    // The reads of one message share a read index, so the reads of one turn go to the same follower.
    const shared = usable.find(({ storeId }) => this.#pool.conn(storeId).isAboutToSend);
    return shared ?? (usable.length === 0 ? undefined : this.#env.rng.pick(usable));
  }

  noteRefusal(entry: CachedRegion, call: Call, { storeId }: Peer): void {
    const avoidedUntilMs = this.#avoidedUntilMs.get(entry) ?? new Map<StoreId, number>();
    this.#avoidedUntilMs.set(entry, avoidedUntilMs.set(storeId, this.#env.clock.monoMs() + AVOID_MS));
    call.refusedBy = [...call.refusedBy, storeId];
    // Each replica is tried only once, so these retries cannot go round in a circle.
    call.immediate = 0;
  }

  #followers(entry: CachedRegion, { kind, args }: Call): Peer[] {
    const { region, leader } = entry;
    const nowMs = this.#env.clock.monoMs();
    if (nowMs >= this.#followerLookupAtMs && this.#reloadIfDue(entry, nowMs)) {
      this.#followerLookupAtMs = nowMs + FOLLOWER_LOOKUP_MS;
    }
    return region.peers.filter(
      (peer) =>
        peer !== leader &&
        isVoterRole(peer.role) &&
        this.#isUp(peer.storeId) &&
        kind.avoids?.(args, peer.storeId) !== true,
    );
  }

  #near(entry: CachedRegion): Peer[] {
    const { peers } = entry.region;
    if (this.#zone !== undefined) {
      const inZone = peers.filter(({ storeId }) => this.#locator.zoneOf(storeId) === this.#zone && this.#isUp(storeId));
      if (inZone.length > 0) {
        // A learner beside a voter is usually a replica that is still being copied.
        const rankOf = ({ role, storeId }: Peer): number => Number(!isVoterRole(role)) + this.#preferenceOf(storeId);
        return inZone.sort((a, b) => rankOf(a) - rankOf(b));
      }
      this.#locator.checkZone();
    }
    const nowMs = this.#env.clock.monoMs();
    this.#reloadIfDue(entry, nowMs);
    const byDistance = peers
      .map((peer) => ({ peer, ms: this.#isUp(peer.storeId) ? this.#roundTripMs(peer.storeId, nowMs) : Infinity }))
      .filter(({ ms }) => ms < Infinity)
      .sort((a, b) => a.ms - b.ms)
      .map(({ peer }) => peer);
    const leaderAt = byDistance.findIndex(({ id }) => id === entry.leader?.id);
    return leaderAt < 0 ? byDistance : byDistance.slice(0, Math.max(1, leaderAt));
  }

  #preferenceOf(store: StoreId): number {
    return this.#preferences.getOrInsertComputed(store, () => this.#env.rng.float());
  }

  #isUp(store: StoreId): boolean {
    const conn = this.#pool.conn(store);
    conn.probeIfDue();
    return conn.isAvailable && !conn.isSilent;
  }

  /** Returns whether the region will be looked up. No refusal tells a reader at replicas of an added replica or of a new leader. */
  #reloadIfDue(entry: CachedRegion, nowMs: number): boolean {
    const checkedAtMs = this.#checkedAtMs.get(entry);
    const isDue = checkedAtMs !== undefined && nowMs - checkedAtMs >= REFRESH_MS;
    if (checkedAtMs === undefined || isDue) {
      this.#checkedAtMs.set(entry, nowMs);
    }
    entry.needsReload ||= isDue;
    return isDue;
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
