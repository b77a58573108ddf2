/**
 * PD's side of retiring redirects. Stores redirect requests for regions that changed or were merged away to the new location of the
 * keys, and list those regions in every report. A redirect is no longer needed when an Assignment says so or the threshold has
 * passed. PD then tells each store in the response to every report, until a report no longer lists the region. No state survives a
 * restart: a waiting Assignment asks again, and the threshold starts again.
 */
import type { RegionId, StoreId } from '../../base/ids.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { dropOldest } from '../drop-oldest.ts';
import type { Redirects } from './assignment-step.ts';

/** A request to retire redirects is dropped if it has not been repeated for this long. */
const WISH_MS_MAX = 60_000;
/** The maximum number of regions whose redirects are timed; the oldest are evicted first. */
const TIMED_MAX = 20_000;

interface RedirectRequest {
  readonly firstMs: number;
  lastMs: number;
}

export interface RedirectsOptions {
  readonly cluster: Cluster;
  /** Returns the monotonic time. */
  readonly nowMs: () => number;
  /** Whether a document decides when the redirects of this region end, so that the threshold does not apply. */
  readonly isKept: (region: RegionId) => boolean;
  /** Returns the regions for which documents make the store a proxy. */
  readonly proxiedOn: (store: StoreId) => readonly RegionId[];
}

const requestKey = (region: number, on?: StoreId): string => (on === undefined ? `${region}` : `${region}@${on}`);

export class ClusterRedirects implements Redirects {
  readonly #options: RedirectsOptions;
  /** The times at which the retirement of a region's redirects was requested, on all stores or on one. */
  readonly #requests = new Map<string, RedirectRequest>();
  /** The time at which a store first reported a region's redirects. */
  readonly #toldMs = new Map<RegionId, number>();

  constructor(options: RedirectsOptions) {
    this.#options = options;
  }

  retire(regions: readonly number[], on?: StoreId): void {
    const nowMs = this.#options.nowMs();
    for (const [region, { lastMs }] of this.#requests) {
      if (nowMs - lastMs > WISH_MS_MAX) {
        this.#requests.delete(region);
      }
    }
    for (const region of regions) {
      this.#requests.getOrInsert(requestKey(region, on), { firstMs: nowMs, lastMs: nowMs }).lastMs = nowMs;
    }
  }

  /** Ignores stores that are down or unreachable: they drop their redirects on their own, or report them when they are back. */
  areRetired(regions: readonly number[]): boolean {
    const { cluster, nowMs } = this.#options;
    return cluster
      .stores()
      .filter(({ record }) => cluster.isUsable(record.store.id, nowMs()))
      .every(
        // A store that has not reported to this PD leader yet may still redirect.
        ({ stats, seenAtMs }) =>
          stats !== undefined &&
          regions.every((region) => {
            const asked = this.#requests.get(requestKey(region));
            const isTold = stats.redirectedRegions === undefined || asked === undefined || seenAtMs >= asked.firstMs;
            return isTold && stats.redirectedRegions?.includes(region as RegionId) !== true;
          }),
      );
  }

  /** Returns the stores that still redirect requests for the region, according to their latest reports. */
  holders(region: number): StoreId[] {
    return this.#options.cluster
      .stores()
      .filter(({ stats }) => stats?.redirectedRegions?.includes(region as RegionId) === true)
      .map(({ record }) => record.store.id);
  }

  /** Returns the regions whose redirects a store should retire, for the response to its latest report. */
  toRetireOn(store: StoreId): readonly RegionId[] {
    const { cluster, nowMs, isKept } = this.#options;
    const now = nowMs();
    const reported = cluster.store(store)?.stats?.redirectedRegions ?? [];
    return reported.filter((region) => {
      if (this.#isUnwanted(region, store)) {
        return true;
      }
      const toldMs = this.#toldMs.get(region);
      if (toldMs === undefined) {
        this.#toldMs.set(region, now);
        dropOldest(this.#toldMs, TIMED_MAX);
        return false;
      }
      const isDue = now - toldMs >= cluster.config.proxyThresholdMs && !isKept(region);
      if (isDue) {
        // If the region changes again, the timer for its redirects restarts.
        this.#toldMs.delete(region);
      }
      return isDue;
    });
  }

  /** Returns the regions whose redirects the store must keep regardless of age, because the documents track their time. */
  toKeepOn(store: StoreId): readonly RegionId[] {
    const { cluster, isKept, proxiedOn } = this.#options;
    const reported = cluster.store(store)?.stats?.redirectedRegions ?? [];
    const changed = reported.filter((region) => isKept(region) && !this.#isUnwanted(region, store));
    return [...new Set([...changed, ...proxiedOn(store)])];
  }

  #isUnwanted(region: RegionId, store: StoreId): boolean {
    const sinceMs = this.#options.nowMs() - WISH_MS_MAX;
    return [requestKey(region), requestKey(region, store)].some(
      (key) => (this.#requests.get(key)?.lastMs ?? Number.NEGATIVE_INFINITY) >= sinceMs,
    );
  }
}
