/** Counts running operators for the limits, which the patrol checks thousands of times a second. */
import type { StoreId } from '../../../base/ids.ts';
import type { IncomingBytes } from '../../cluster/incoming-bytes.ts';
import type { Operator, OperatorKind } from './operator.ts';
import { LARGE_COST, limitUses } from './store-limit.ts';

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
  readonly #copies = new Map<OperatorKind, Map<StoreId, number>>([
    ['replica', new Map()],
    ['region', new Map()],
  ]);

  readonly #incomingBytes: IncomingBytes;

  constructor(incomingBytes: IncomingBytes) {
    this.#incomingBytes = incomingBytes;
  }

  ofKind(kind: OperatorKind): number {
    return this.#byKind.get(kind) ?? 0;
  }

  mergesOn(store: StoreId): number {
    return this.#mergesByStore.get(store) ?? 0;
  }

  /** Returns how many large replicas are being copied to the store before one of this kind. A repair waits only for repairs. */
  copiesTo(store: StoreId, kind: OperatorKind): number {
    const costOf = (each: OperatorKind): number => this.#copies.get(each)?.get(store) ?? 0;
    return (costOf('replica') + (kind === 'replica' ? 0 : costOf('region'))) / LARGE_COST;
  }

  add(operator: Operator, change: 1 | -1): void {
    // An alignment takes the place of a merge, which has two operators.
    this.#byKind.set(operator.limitKind, this.ofKind(operator.limitKind) + change * (operator.isAlignment ? 2 : 1));
    const copies = this.#copies.get(operator.limitKind);
    for (const { storeId, direction, tokens } of limitUses(operator.steps, operator.sizeBytes)) {
      if (direction === 'add') {
        this.#incomingBytes.add(storeId, operator.sizeBytes, change);
        copies?.set(storeId, (copies.get(storeId) ?? 0) + change * Math.max(COPY_COST_MIN, tokens));
      }
    }
    for (const store of storesOfMerge(operator)) {
      this.#mergesByStore.set(store, this.mergesOn(store) + change);
    }
  }
}
