/** Finds the region of a call and the address of a store. It keeps the region cache filled from PD, with few lookups at a time. */
import { compareBytes, EMPTY_BYTES } from '../../base/bytes.ts';
import type { RegionId, StoreId } from '../../base/ids.ts';
import type { TimerId } from '../../env/clock.ts';
import type { RegionRoute } from '../../meta/heartbeat.ts';
import type { Peer, Region, Store } from '../../meta/region.ts';
import { UNREACHABLE_METADATA } from '../../rpc/client-id.ts';
import { backoffMs } from './backoff.ts';
import type { Call } from './call.ts';
import { LOOKUP_REGIONS, LOOKUPS_MAX, PD_TRY_TIMEOUT_MS, RELOADS_MAX, STORE_BACKOFF_CAP_MS } from './defaults.ts';
import { briefOf, ClusterMismatchError, UnavailableError, UnsupportedError } from './errors.ts';
import type { PdClient } from './pd-client.ts';
import { type CachedRegion, RegionCache } from './region-cache.ts';
import type { ClientEnv } from './store-conn.ts';
import type { Tracer } from './trace.ts';
import { warnOnce } from '../../env/real/real-process.ts';

/** A region whose leader is unknown is asked for again no sooner than this. */
const RELOAD_INTERVAL_MS = 100;

/** While PD is down, all regions share one attempt at this interval, because each attempt opens a connection. */
const PROBE_INTERVAL_MS = 500;

/** A frozen PD fails a lookup only after seconds. After this time, calls try the other replicas of their old routes meanwhile. */
const LOOKUP_LATE_MS = 250;

const DROPPED_ROUTES_MAX = 1024;

const ZONE_RETRY_MS = 10_000;

export interface LocatorOptions {
  readonly env: ClientEnv;
  readonly pd: PdClient;
  readonly regionCacheMax: number;
  readonly zone?: string | undefined;
  readonly tracer?: Tracer | undefined;
}

/** The router, which gets the waiting calls back. */
export interface LocatorOwner {
  dispatch(call: Call): void;
  retryLater(call: Call, cause: unknown): void;
  fail(call: Call, error: unknown): void;
  /** Asks these stores for the region of the call. It never rejects. */
  askStores(stores: readonly StoreId[], call: Call): Promise<Region | undefined>;
  /** Whether the client is closed and no call is left. */
  isFinished(): boolean;
}

export class Locator {
  readonly cache: RegionCache;
  readonly #env: ClientEnv;
  readonly #pd: PdClient;
  readonly #tracer: Tracer | undefined;
  readonly #owner: LocatorOwner;
  /** Regions fetched by one look-up: as many as the cache can take without giving up the one that was asked for. */
  readonly #lookupRegions: number;
  /** Calls whose region is not cached. */
  #waiting: Call[] = [];
  /** Calls whose region is being asked for. */
  readonly #lookups = new Set<Call>();
  readonly #lateLookups = new Set<Call>();
  #lookupFailures = 0;
  #lookupTimer: TimerId | undefined;
  readonly #reloading = new Map<RegionId, number>();
  readonly #addresses = new Map<StoreId, string>();
  readonly #zones = new Map<StoreId, string | undefined>();
  readonly #zone: string | undefined;
  /** The calls whose region is being asked for at the stores. */
  readonly #storeLookups = new Set<Call>();
  #isPrefetching = false;
  #zoneCheckAtMs = 0;
  #hasReloadFailed = false;
  #probeAtMs = 0;
  /** Routes that a store has refuted. They are better than none if PD turns out to be down. */
  readonly #dropped = new Map<RegionId, { readonly region: Region; readonly rotation: number }>();

  constructor(options: LocatorOptions, owner: LocatorOwner) {
    this.#env = options.env;
    this.#pd = options.pd;
    this.#tracer = options.tracer;
    this.#owner = owner;
    this.#zone = options.zone;
    this.#lookupRegions = Math.max(1, Math.min(LOOKUP_REGIONS, Math.floor(options.regionCacheMax / 2)));
    this.cache = new RegionCache(options.regionCacheMax);
  }

  /** Whether PD failed to answer the last request for a region, or is late with an answer. */
  get isPdDown(): boolean {
    return this.#lookupFailures > 0 || this.#hasReloadFailed || this.#lateLookups.size > 0;
  }

  cached({ kind, args }: Call): CachedRegion | undefined {
    const key = kind.routingKey(args);
    return kind.isDescending?.(args) === true ? this.cache.locateBefore(key) : this.cache.locate(key);
  }

  /** Keeps the call until its region is cached, and then dispatches it. */
  lookUp(call: Call): void {
    call.phase = 'routing';
    this.#waiting.push(call);
    this.#pumpLookups();
    if (call.maxStaleMs !== undefined && this.isPdDown) {
      this.askStores(call);
    }
  }

  /** Takes the region of a nearest read from the stores: from those of the zone, which answer sooner than PD, or from any without PD. */
  askStores(call: Call): void {
    if (call.maxStaleMs !== undefined && this.#storeLookups.size < LOOKUPS_MAX && !this.#storeLookups.has(call)) {
      void this.#askStores(call);
    }
  }

  async #askStores(asking: Call): Promise<void> {
    const isNear = (store: StoreId): boolean => this.#zone !== undefined && this.zoneOf(store) === this.#zone;
    const known = [...this.#addresses.keys()];
    const far = this.isPdDown ? known.filter((store) => !isNear(store)) : [];
    this.#storeLookups.add(asking);
    const region = await this.#owner.askStores([...known.filter(isNear), ...far], asking);
    this.#storeLookups.delete(asking);
    if (region !== undefined && this.isPdDown) {
      // A store that is cut off can only serve the regions as it knows them, even if the client has seen newer ones.
      this.cache.replace(region);
    } else if (region !== undefined) {
      this.cache.insert(region, this.cache.byId(region.id)?.leader);
    }
    const isFound = (call: Call): boolean =>
      call.phase === 'routing' && call.maxStaleMs !== undefined && this.cached(call) !== undefined;
    const found = new Set(this.#waiting.filter(isFound));
    const rest = this.#waiting.filter((call) => !found.has(call));
    // A call whose region no store has goes last, so that it does not keep the others from asking.
    this.#waiting = [...rest.filter((call) => call !== asking), ...rest.filter((call) => call === asking)];
    found.forEach((call) => call.phase === 'routing' && this.#owner.dispatch(call));
    if (region !== undefined && this.isPdDown) {
      this.#askStoresForWaiting();
    }
  }

  #askStoresForWaiting(): void {
    this.#waiting.forEach((call) => call.phase === 'routing' && this.askStores(call));
  }

  zoneOf(store: StoreId): string | undefined {
    return this.#zones.get(store);
  }

  /** Keeps a route that was dropped from the cache after `peer` refused a call. The call may end before PD is known to be down. */
  keepAsFallback({ region }: CachedRegion, peer: Peer): void {
    this.#dropped.delete(region.id);
    this.#dropped.set(region.id, { region, rotation: region.peers.findIndex(({ id }) => id === peer.id) + 1 });
    const [oldest] = this.#dropped.keys();
    if (this.#dropped.size > DROPPED_ROUTES_MAX && oldest !== undefined) {
      this.#dropped.delete(oldest);
    }
  }

  knownAddress(store: StoreId): string | undefined {
    return this.#addresses.get(store);
  }

  forgetAddress(store: StoreId): void {
    this.#addresses.delete(store);
  }

  /** Forgets the waiting calls. The router ends them. */
  stop(): void {
    this.#env.clock.clearTimer(this.#lookupTimer);
    this.#lookupTimer = undefined;
    this.#waiting = [];
  }

  #pumpLookups(): void {
    if (this.#lookupTimer !== undefined) {
      return;
    }
    // After a failure one look-up at a time finds out whether PD is back.
    const most = this.#lookupFailures > 0 ? 1 : LOOKUPS_MAX;
    const free = most - this.#lookups.size;
    if (free <= 0) {
      return;
    }
    const candidates = this.#waiting.filter((call) => call.phase === 'routing' && !this.#lookups.has(call));
    // Spread over the list: neighbours are often answered by the same look-up.
    const step = Math.max(1, Math.floor(candidates.length / free));
    for (let i = 0; i < candidates.length && this.#lookups.size < most; i += step) {
      void this.#lookup(candidates[i] as Call);
    }
  }

  async #lookup(asking: Call): Promise<void> {
    this.#lookups.add(asking);
    const onLate = (): void => {
      this.#lateLookups.add(asking);
      this.#restoreDroppedRoutes();
      for (const call of this.#waiting.splice(0)) {
        if (call.phase === 'routing' && !this.#retriesOnOldRoute(call)) {
          this.#waiting.push(call);
        }
      }
      this.#askStoresForWaiting();
    };
    const timer = this.#env.clock.setTimer(LOOKUP_LATE_MS, onLate, 'client-lookup');
    let failure: unknown;
    try {
      const { kind, args } = asking;
      if (kind.isDescending?.(args) === true) {
        await this.loadBefore(kind.routingKey(args), PD_TRY_TIMEOUT_MS);
      } else {
        await this.load(kind.routingKey(args), this.#lookupRegions, PD_TRY_TIMEOUT_MS);
      }
    } catch (cause) {
      failure = cause;
    }
    this.#env.clock.clearTimer(timer);
    this.#lateLookups.delete(asking);
    this.#lookups.delete(asking);
    if (this.#owner.isFinished()) {
      return;
    }
    const waiting = this.#waiting.filter((call) => call.phase === 'routing');
    this.#waiting = [];
    if (failure instanceof ClusterMismatchError || failure instanceof UnsupportedError) {
      waiting.forEach((call) => call.phase === 'routing' && this.#owner.fail(call, failure));
      return;
    }
    if (failure !== undefined) {
      this.#lookupFailures++;
      const delayMs = backoffMs(this.#env.rng, this.#lookupFailures, STORE_BACKOFF_CAP_MS);
      const attempts = this.#lookupFailures;
      const what = 'the region lookup';
      this.#tracer?.emit({ type: 'retry', what, attempts, delayMs, reason: briefOf(failure) });
      for (const call of waiting) {
        call.cause = failure;
      }
      this.#restoreDroppedRoutes();
      this.#waiting = waiting.filter((call) => !this.#retriesOnOldRoute(call));
      this.#askStoresForWaiting();
      this.#lookupTimer ??= this.#env.clock.setTimer(
        delayMs,
        () => {
          this.#lookupTimer = undefined;
          this.#pumpLookups();
        },
        'client-lookup',
      );
      return;
    }
    this.#lookupFailures = 0;
    this.#hasReloadFailed = false;
    for (const call of waiting) {
      if (this.cached(call) !== undefined) {
        this.#owner.dispatch(call);
      } else if (call === asking) {
        // PD knows no region here, or an older one than the cache does.
        const what = new UnavailableError(`PD has no current region for ${call.describe()}`);
        this.#owner.retryLater(call, what);
      } else {
        this.#waiting.push(call);
      }
    }
    this.#pumpLookups();
  }

  /** After a failed or late lookup, puts the dropped routes back into the cache, each starting at its next replica. */
  #restoreDroppedRoutes(): void {
    for (const { region, rotation } of this.#dropped.values()) {
      const restored = this.cache.byId(region.id) === undefined ? this.cache.insert(region, undefined) : undefined;
      if (restored !== undefined) {
        restored.rotation = rotation;
        restored.needsReload = true;
      }
    }
    this.#dropped.clear();
  }

  #retriesOnOldRoute(call: Call): boolean {
    if (this.cached(call) === undefined) {
      return false;
    }
    this.#owner.retryLater(call, call.cause);
    return true;
  }

  /** Fetches the region that contains `key` and some that follow, and caches them. */
  async load(key: Uint8Array, count: number, timeoutMs: number): Promise<void> {
    for (const route of await this.#pd.scanRegions(key, EMPTY_BYTES, count, timeoutMs)) {
      this.#learn(route);
    }
  }

  /** Fetches the region of the keys directly below `end`, which must not be empty. */
  async loadBefore(end: Uint8Array, timeoutMs: number): Promise<void> {
    const at = await this.#pd.getRegion(end, timeoutMs);
    const route =
      at !== undefined && compareBytes(at.region.range.start, end) === 0
        ? await this.#pd.getPreviousRegion(end, timeoutMs)
        : at;
    this.#learn(route);
  }

  /** Asks for a region again while calls continue with what is known. */
  reload(entry: CachedRegion): void {
    const { id, range } = entry.region;
    const notBefore = this.#reloading.get(id) ?? 0;
    const nowMs = this.#env.clock.monoMs();
    if (nowMs < notBefore || (this.#hasReloadFailed && nowMs < this.#probeAtMs)) {
      return;
    }
    if (this.#reloading.size >= RELOADS_MAX) {
      for (const [other, until] of this.#reloading) {
        if (until <= nowMs) {
          this.#reloading.delete(other);
        }
      }
      if (this.#reloading.size >= RELOADS_MAX) {
        return;
      }
    }
    entry.needsReload = false;
    this.#probeAtMs = nowMs + PROBE_INTERVAL_MS;
    this.#reloading.set(id, Infinity);
    const done = (): void => {
      this.#reloading.set(id, this.#env.clock.monoMs() + RELOAD_INTERVAL_MS);
    };
    this.#pd.getRegion(range.start, PD_TRY_TIMEOUT_MS, this.#hasReloadFailed).then(
      (route) => {
        done();
        this.#lookupFailures = 0;
        this.#hasReloadFailed = false;
        this.#learn(route);
      },
      () => {
        // The cached view stays; the next failed try asks again.
        this.#hasReloadFailed = true;
        done();
      },
    );
  }

  async addressOf(store: StoreId, refresh: boolean): Promise<string> {
    const known = this.#addresses.get(store);
    if (known === undefined) {
      return this.#askAddress(store);
    }
    if (refresh && !this.#hasReloadFailed) {
      // The next try uses what comes back; this one does not wait for a PD that may be down.
      this.#askAddress(store, { [UNREACHABLE_METADATA]: 'true' }).catch(() => {});
    }
    return known;
  }

  async #askAddress(store: StoreId, metadata?: Record<string, string>): Promise<string> {
    const found = await this.#pd.getStore(store, PD_TRY_TIMEOUT_MS, metadata);
    if (found.state === 'tombstone') {
      this.#addresses.delete(store);
      throw new UnavailableError(`store ${store} has been removed from the cluster`);
    }
    this.#noteStore(store, found);
    return found.address;
  }

  /** Warns once if no store has the client's zone. Nearest reads would otherwise silently go to other zones. */
  checkZone(): void {
    const nowMs = this.#env.clock.monoMs();
    if (nowMs < this.#zoneCheckAtMs) {
      return;
    }
    this.#zoneCheckAtMs = nowMs + ZONE_RETRY_MS;
    const warn = (stores: readonly Store[]): void => {
      this.#zoneCheckAtMs = Infinity;
      this.#noteStores(stores);
      const zones = new Set([...this.#zones.values()].filter((zone) => zone !== undefined));
      if (!zones.has(this.#zone ?? '')) {
        const known =
          zones.size === 0 ? 'No store has a label "zone"' : `The zones are ${[...zones].sort().join(', ')}`;
        const text = `No store is in the zone "${this.#zone}", so nearest reads choose a replica by its round trip. ${known}.`;
        warnOnce('BRAID_UNKNOWN_ZONE', text);
      }
    };
    this.#pd.getAllStores(PD_TRY_TIMEOUT_MS).then(warn, () => {});
  }

  #noteStore(id: StoreId, { address, labels }: Store): void {
    this.#addresses.set(id, address);
    this.#zones.set(id, labels.find(({ key }) => key === 'zone')?.value);
  }

  #noteStores(stores: readonly Store[]): void {
    stores.filter(({ state }) => state !== 'tombstone').forEach((store) => this.#noteStore(store.id, store));
  }

  /** Caches a route, and fetches the addresses of its stores if any is unknown. */
  #learn(route: RegionRoute | undefined): void {
    if (route !== undefined) {
      this.cache.insert(route.region, route.leader);
      if (!route.region.peers.every(({ storeId }) => this.#addresses.has(storeId))) {
        void this.loadStores();
      }
    }
  }

  /** Learns the addresses and zones of all stores at once, so that a leader may move while PD is down. It never rejects. */
  async loadStores(): Promise<void> {
    if (!this.#isPrefetching) {
      this.#isPrefetching = true;
      // A failure does no harm, because the first call to a store asks for its address itself.
      this.#noteStores(await this.#pd.getAllStores(PD_TRY_TIMEOUT_MS).catch(() => []));
      this.#isPrefetching = false;
    }
  }
}
