/** Counts running operators for the limits, which the patrol checks thousands of times a second. */
import type { StoreId } from '../../../base/ids.ts';
import type { Operator, OperatorKind } from './operator.ts';

/** Returns the stores of both regions for the source operator of an automatic merge, and none for any other operator. */
export function storesOfMerge(operator: Operator): StoreId[] {
  const step = operator.steps.at(-1);
  return step?.type === 'merge-region' && operator.limitKind === 'merge'
    ? [...new Set([...step.source.peers, ...step.target.peers].map(({ storeId }) => storeId))]
    : [];
}

export class RunningCounts {
  readonly #byKind = new Map<OperatorKind, number>();
  readonly #mergesByStore = new Map<StoreId, number>();

  ofKind(kind: OperatorKind): number {
    return this.#byKind.get(kind) ?? 0;
  }

  mergesOn(store: StoreId): number {
    return this.#mergesByStore.get(store) ?? 0;
  }

  add(operator: Operator, change: 1 | -1): void {
    this.#byKind.set(operator.limitKind, this.ofKind(operator.limitKind) + change);
    for (const store of storesOfMerge(operator)) {
      this.#mergesByStore.set(store, this.mergesOn(store) + change);
    }
  }
}
