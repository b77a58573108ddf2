/** Notices regions that PD keeps copying to a store from which it has removed them, because two controllers undo each other. */
import type { RegionId, StoreId } from '../../base/ids.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { Problem } from '../cluster/statistics.ts';
import { settingsOf } from '../cluster/store-info.ts';
import { dropOldest } from '../drop-oldest.ts';
import type { Operator } from './operator/operator.ts';
import type { RuleSet } from './placement/rule-set.ts';

const RETURNS_MIN = 3;
/** This is longer than the time for which balancing avoids a store that a region has left. */
const FORGET_MS = 600_000;
const REPLICAS_MAX = 10_000;
const REPORTED_MAX = 8;
/** Administrators ask for the moves of these makers. */
const DELIBERATE: ReadonlySet<string> = new Set(['shuffle-region', 'random-merge', 'scatter-region']);

interface Trips {
  readonly regionId: RegionId;
  readonly storeId: StoreId;
  readonly atMs: number;
  readonly returns: number;
  readonly remover: string;
  readonly adder: string;
}

export class ReturningRegions {
  /** The oldest entry is first. */
  readonly #trips = new Map<string, Trips>();
  #rules: RuleSet | undefined;
  #storeVersions = 0;

  /** Call when an operator has ended. Its finished steps count even if it has failed. */
  note(cluster: Cluster, { regionId, maker, kinds, steps, currentIndex }: Operator, atMs: number): void {
    this.#forgetIfReconfigured(cluster);
    for (const step of steps.slice(0, currentIndex)) {
      if (step.type !== 'add-learner' && step.type !== 'remove-peer') {
        continue;
      }
      const { storeId } = step;
      const key = `${regionId} ${storeId}`;
      const known = this.#trips.get(key);
      const old = known !== undefined && atMs - known.atMs < FORGET_MS ? known : undefined;
      this.#trips.delete(key);
      // A request or the loss of the store explains the move, so the count starts again.
      if (kinds.includes('admin') || DELIBERATE.has(maker) || !cluster.isUsable(storeId, atMs)) {
        continue;
      }
      if (step.type === 'remove-peer') {
        this.#trips.set(key, { regionId, storeId, returns: 0, adder: '', ...old, atMs, remover: maker });
      } else if (old !== undefined) {
        this.#trips.set(key, { ...old, atMs, returns: old.returns + 1, adder: maker });
      }
    }
    dropOldest(this.#trips, REPLICAS_MAX);
  }

  /** An administrator also moves regions by changing the rules, or the labels and weights of stores. */
  #forgetIfReconfigured(cluster: Cluster): void {
    const storeVersions = cluster.stores().reduce((sum, store) => sum + settingsOf(store).version, 0);
    if (cluster.rules !== this.#rules || storeVersions !== this.#storeVersions) {
      this.#trips.clear();
      this.#rules = cluster.rules;
      this.#storeVersions = storeVersions;
    }
  }

  problems({ tree }: Cluster, nowMs: number): Problem[] {
    const current = [...this.#trips.values()].filter(
      ({ returns, atMs, regionId }) => returns >= RETURNS_MIN && nowMs - atMs < FORGET_MS && tree.get(regionId),
    );
    return [...new Map(current.map((trips) => [trips.regionId, trips])).values()]
      .slice(0, REPORTED_MAX)
      .map(({ regionId, storeId, returns, remover, adder }) => ({
        code: 'RegionKeepsReturning',
        message: `region ${regionId} has returned ${returns} times to store ${storeId}: ${remover} moves it away, and ${adder} moves it back`,
        hint: `see why: braid ctl explain region ${regionId}; to stop it, pause one of them: braid ctl scheduler pause ${remover === 'replica-checker' || remover === 'learner-checker' ? adder : remover}`,
        regionId,
        storeId,
      }));
  }
}
