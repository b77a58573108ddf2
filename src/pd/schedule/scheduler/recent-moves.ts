/**
 * Where regions were moved away from, by a scheduler that evens something out or by an administrator. Nobody who evens
 * out something else brings them back at once: two parts with different aims would undo each other's work for ever.
 */
import type { RegionId, StoreId } from '../../../base/ids.ts';
import type { RegionInfo } from '../../cluster/region-info.ts';
import { dropOldest } from '../../drop-oldest.ts';
import type { Operator } from '../operator/operator.ts';

/** How long the lead, or a replica, is not brought back to where it was. */
const LEAD_MS = 60_000;
const REPLICA_MS = 300_000;
/** In the pause between two bursts, a hot region looks cold, and balancing would undo what the last burst needed. */
const FOR_LOAD_MS = 600_000;
/** After such a move, the load is expected to return for this long. */
const RETURNING_LOAD_MS = 86_400_000;
/** Moves remembered; the oldest go first. */
const MOVES_MAX = 10_000;

type What = 'lead' | 'replica';

export class RecentMoves {
  readonly #untilMs = new Map<string, number>();

  /** `info`: the region before the operator does anything. */
  note(operator: Operator, info: RegionInfo | undefined, nowMs: number): void {
    const left = info?.leader?.storeId;
    const isForLoad = operator.maker === 'hot-region';
    if (isForLoad) {
      this.#add(`load ${operator.regionId}`, nowMs + FOR_LOAD_MS);
      this.#add('load any', nowMs + RETURNING_LOAD_MS);
    }
    for (const step of operator.steps) {
      if (step.type === 'remove-peer') {
        this.#add(keyOf('replica', operator.regionId, step.storeId), nowMs + REPLICA_MS);
      } else if (step.type === 'transfer-leader' && left !== undefined) {
        this.#add(keyOf('lead', operator.regionId, left), nowMs + (isForLoad ? RETURNING_LOAD_MS : LEAD_MS));
      }
    }
  }

  #add(key: string, untilMs: number): void {
    this.#untilMs.delete(key);
    this.#untilMs.set(key, untilMs);
    dropOldest(this.#untilMs, MOVES_MAX);
  }

  wasMovedForLoad(region: RegionId | 'any', nowMs: number): boolean {
    return nowMs < (this.#untilMs.get(`load ${region}`) ?? -Infinity);
  }

  /** Whether the region's lead, or its replica, left the store a short time ago. */
  hasLeft(what: What, region: RegionId, store: StoreId, nowMs: number): boolean {
    return nowMs < (this.#untilMs.get(keyOf(what, region, store)) ?? Number.NEGATIVE_INFINITY);
  }
}

const keyOf = (what: What, region: RegionId, store: StoreId): string => `${what} ${region} ${store}`;
