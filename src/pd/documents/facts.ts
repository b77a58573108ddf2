/** The cluster state that reconcilers and admission may read: the region map, pods and running operators. It is a view, not a copy. */
import { equalBytes } from '../../base/bytes.ts';
import type { StoreId } from '../../base/ids.ts';
import { type KeyRange, compareEnds, rangeContains } from '../../base/key-range.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import { isPaused, isUp } from '../cluster/store-info.ts';
import type { PlacementConfig } from '../defaults.ts';
import { findPeerOnStore, isInJointState } from '../../meta/region.ts';
import { chooseTarget } from '../schedule/checker/placement-choice.ts';
import { safetyOf } from '../schedule/filter/relocation.ts';
import type { Result } from '../schedule/verdict.ts';
import type { OperatorController } from '../schedule/operator/controller.ts';
import type { Operator } from '../schedule/operator/operator.ts';

/** The label of a store that names its pod. */
export const POD_LABEL = 'name';

export function podNameOf(labels: readonly { readonly key: string; readonly value: string }[]): string | undefined {
  return labels.find((label) => label.key.toLowerCase() === POD_LABEL)?.value;
}

export class Facts {
  readonly wallMs: number;
  readonly #cluster: Cluster;
  readonly #controller: OperatorController;
  readonly #monoMs: number;
  readonly #stores = new Map<string, StoreId>();
  readonly #pods = new Map<StoreId, string>();

  constructor(
    cluster: Cluster,
    controller: OperatorController,
    now: { readonly wallMs: number; readonly monoMs: number },
  ) {
    this.#cluster = cluster;
    this.#controller = controller;
    this.wallMs = now.wallMs;
    this.#monoMs = now.monoMs;
    for (const info of cluster.stores()) {
      const { store } = info.record;
      const pod = podNameOf(store.labels);
      if (pod !== undefined && store.state !== 'tombstone') {
        this.#pods.set(store.id, pod);
        if (isUp(info) || !this.#stores.has(pod)) {
          this.#stores.set(pod, store.id);
        }
      }
    }
  }

  get config(): PlacementConfig {
    return this.#cluster.config;
  }

  get pods(): readonly string[] {
    return [...this.#stores.keys()].sort();
  }

  /** Returns the regions that overlap the range, in key order; undefined while a part of the range is in no known region. */
  regionsIn(range: KeyRange): readonly RegionInfo[] | undefined {
    const found = this.#cluster.tree.overlaps(range);
    let at: Uint8Array | undefined;
    for (const { region } of found) {
      if (at === undefined ? !rangeContains(region.range, range.start) : !equalBytes(at, region.range.start)) {
        return undefined;
      }
      at = region.range.end;
    }
    return at === undefined || compareEnds(at, range.end) < 0 ? undefined : found;
  }

  regionAt(key: Uint8Array): RegionInfo | undefined {
    return this.#cluster.tree.find(key);
  }

  storeOfPod(pod: string): StoreId | undefined {
    return this.#stores.get(pod);
  }

  podOfStore(store: StoreId): string | undefined {
    return this.#pods.get(store);
  }

  /** Whether the store is up, has reported recently, and is not paused. */
  isUsable(store: StoreId): boolean {
    return this.#cluster.isUsable(store, this.#monoMs) && !this.isPaused(store);
  }

  /** Whether an administrator has paused the store. */
  isPaused(store: StoreId): boolean {
    return isPaused(this.#cluster.store(store));
  }

  /** Whether the store is being drained and is still reachable. */
  isLeaving(store: StoreId): boolean {
    return (
      this.#cluster.store(store)?.record.store.state === 'offline' &&
      this.#cluster.liveness(store, this.#monoMs) === 'up'
    );
  }

  /** How a pod was lost, if it was. A paused pod is expected to return. */
  lossOf(pod: string): 'removed' | 'down' | undefined {
    const store = this.storeOfPod(pod);
    // A name that no store has, not even a removed one, may be passing from one store to another.
    if (store === undefined) {
      return this.#cluster.stores().some(({ record }) => podNameOf(record.store.labels) === pod)
        ? 'removed'
        : undefined;
    }
    if (this.#cluster.store(store)?.record.physicallyDestroyed === true) {
      return 'removed';
    }
    return this.#cluster.liveness(store, this.#monoMs) === 'down' && !this.isPaused(store) ? 'down' : undefined;
  }

  runningOn(info: RegionInfo): Operator | undefined {
    return this.#controller.runningOn(info.region.id);
  }

  /** Ranks the stores of the region as the destination of a merge. */
  safetyOf(info: RegionInfo): number {
    return this.#cluster.isFullyReplicated(info) && !isInJointState(info.region) ? safetyOf(this.#cluster, info) : 0;
  }

  /** The store that would take the replica that is on `store`. */
  spareStore(info: RegionInfo, store: StoreId): Result<StoreId> {
    return chooseTarget(this.#cluster, info, findPeerOnStore(info.region, store), this.#monoMs, () => true);
  }

  sizeOf(range: KeyRange): number {
    return this.#cluster.tree.overlaps(range).reduce((sum, info) => sum + info.sizeBytes, 0);
  }
}
