/** Counts running operators for the limits, which the patrol checks thousands of times a second. */
import type { StoreId } from '../../../base/ids.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import type { Operator, OperatorKind } from './operator.ts';
import { LARGE_COST, type LimitUse, limitUses } from './store-limit.ts';

/** Even an empty replica costs a store several synced writes. */
const COPY_COST_MIN: number = LARGE_COST / 16;

/** Returns the old and new stores of the source of an automatic merge or alignment, and none for any other operator. */
export function storesOfMerge({ limitKind, isMergeTarget, stores, steps }: Operator): StoreId[] {
  return limitKind === 'merge' && !isMergeTarget
    ? [...stores, ...steps.flatMap((step) => (step.type === 'add-learner' ? step.storeId : []))]
    : [];
}

export class RunningCounts {
  readonly #byKind = new Map<OperatorKind, number>();
  readonly #mergesByStore = new Map<StoreId, number>();
  /** The cost of the running copies, by store, kind and size class. */
  readonly #copies = new Map<string, number>();
  readonly #cluster: Cluster;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** A region far above the split size takes so long to copy that it is counted apart from those of the usual size. */
  #keyOf({ storeId, sizeBytes }: LimitUse, kind: OperatorKind): string {
    return `${storeId} ${kind} ${sizeBytes > 2 * this.#cluster.config.regionMaxSizeBytes}`;
  }

  ofKind(kind: OperatorKind): number {
    return this.#byKind.get(kind) ?? 0;
  }

  mergesOn(store: StoreId): number {
    return this.#mergesByStore.get(store) ?? 0;
  }

  /** Returns how many large replicas are being copied to the store before one of this kind. A repair waits only for repairs. */
  copiesTo(use: LimitUse, kind: OperatorKind): number {
    const costOf = (each: OperatorKind): number => this.#copies.get(this.#keyOf(use, each)) ?? 0;
    return (costOf('replica') + (kind === 'replica' ? 0 : costOf('region'))) / LARGE_COST;
  }

  add(operator: Operator, change: 1 | -1): void {
    // An alignment takes the place of a merge, which has two operators.
    this.#byKind.set(operator.limitKind, this.ofKind(operator.limitKind) + change * (operator.isAlignment ? 2 : 1));
    for (const use of limitUses(operator.steps, operator.sizeBytes)) {
      if (use.direction === 'add') {
        const key = this.#keyOf(use, operator.limitKind);
        this.#cluster.incomingBytes.add(use.storeId, operator.regionId, operator.sizeBytes, change);
        this.#copies.set(key, (this.#copies.get(key) ?? 0) + change * Math.max(COPY_COST_MIN, use.tokens));
      }
    }
    for (const store of storesOfMerge(operator)) {
      this.#mergesByStore.set(store, this.mergesOn(store) + change);
    }
  }
}
