/**
 * What disks may lose, and what is done about it. Chance must not destroy data that the design does not promise to
 * keep: at most a minority of the voters of any region may be on damaged disks at a time, and the next disk is damaged
 * only once the checker itself (nobody's report) sees every region free of the lost copies. Runs over budget damage
 * whatever they like; there the verdict is "refuse or stay unavailable, never lie".
 *
 * The atlas also plays the operator and the placement service of a cluster with lost stores: a damaged store is
 * retired with its id, an empty one joins under a new id, and regions are replicated to it.
 */
import { peerId, storeId } from '../../../src/base/ids.ts';
import { CorruptionError, EngineOpenError, EnginePoisonedError } from '../../../src/env/engine.ts';
import { isInJointState, type Region } from '../../../src/meta/region.ts';
import { StoreRolledBackError } from '../../../src/store/bootstrap.ts';
import { knownRegions } from '../liveness.ts';
import type { ScriptedHost } from './host.ts';
import { repairOf, VOTERS_WANTED } from './repair.ts';

/** How often repairs go one step. */
const REPAIR_MS = 150;
/** From the loss of a store to the arrival of an empty one. */
const REPLACE_MS = 100;

export class FaultAtlas {
  readonly #host: ScriptedHost;
  readonly #isOverBudget: boolean;
  /** Stores whose copies may be lost, retired ones included, until every region does without them. */
  readonly #damaged: Set<number> = new Set();
  #isTicking = false;

  constructor(host: ScriptedHost, isOverBudget: boolean) {
    this.#host = host;
    this.#isOverBudget = isOverBudget;
    const { cluster } = host;
    cluster.mayRefuse = (store, error) => {
      if (error instanceof EnginePoisonedError && cluster.mayStop.has(store)) {
        // An injected fault struck while the store was starting; whoever watches processes starts it again.
        cluster.endFailedStart(store);
        cluster.scheduler.at(REPLACE_MS, () => host.reboot(store), { node: 0, kind: 'reboot' });
        return true;
      }
      const isRefusal =
        error instanceof EngineOpenError || error instanceof StoreRolledBackError || error instanceof CorruptionError;
      if (!isRefusal || !this.#damaged.has(store)) {
        return false;
      }
      host.count(error instanceof StoreRolledBackError ? 'refused-rolled-back' : 'refused-damaged');
      this.#replaceLater(store);
      return true;
    };
    cluster.onStop = (store, cause) => {
      if (cause instanceof CorruptionError && this.#damaged.has(store)) {
        host.count('stopped-by-damage');
        this.#replaceLater(store);
      }
    };
  }

  /** Whether copies are lost that were not replaced yet. Membership is left to repairs meanwhile. */
  get isDegraded(): boolean {
    return this.#damaged.size > 0 && !this.#isOverBudget;
  }

  /** Takes a store into the books if its disk may be damaged now; false if the budget does not allow it. */
  claim(store: number): boolean {
    if (!this.#isOverBudget && !this.#fits(store)) {
      this.#host.count('over-budget');
      return false;
    }
    this.#damaged.add(store);
    this.#host.cluster.mayStop.add(store);
    this.#startTicking();
    return true;
  }

  /** The damage did not destroy anything after all. */
  release(store: number): void {
    this.#damaged.delete(store);
  }

  isDamaged(store: number): boolean {
    return this.#damaged.has(store);
  }

  /** The store is gone for ever; an empty one takes its place. */
  replace(store: number): void {
    const { cluster } = this.#host;
    if ([...cluster.machines.keys()].some((id) => id === store)) {
      cluster.retire(store);
      cluster.addStore();
    }
  }

  /** No new faults from now on: what is damaged is replaced. */
  finish(): void {
    for (const store of this.#damaged) {
      this.replace(store);
    }
  }

  /** Whether every region does without the damaged stores. */
  get isRepaired(): boolean {
    const { cluster } = this.#host;
    for (const { store } of cluster.machines.values()) {
      // A store that is down may know a region that nobody else knows.
      if (store === undefined) {
        return false;
      }
      for (const { region } of store.status()) {
        const voters = region.peers.filter((p) => p.role === 'voter');
        if (
          isInJointState(region) ||
          region.peers.some((p) => this.#damaged.has(p.storeId)) ||
          (region.peers.length > 0 && voters.length < VOTERS_WANTED)
        ) {
          return false;
        }
      }
    }
    return this.#allRetired();
  }

  /** Whether every region keeps a majority of undamaged voters without this store, whatever changes are under way. */
  #fits(store: number): boolean {
    const { cluster } = this.#host;
    if (this.#damaged.has(store) || this.#host.openMembershipChanges() > 0) {
      return false;
    }
    for (const machine of cluster.machines.values()) {
      // A store that is down knows descriptors that nobody can read now: wait for it.
      if (machine.store === undefined) {
        return false;
      }
      for (const { region, isChanging } of knownRegions(machine.store)) {
        if (isChanging) {
          // Its request may have been answered long ago: a leader that is cut off says that it does not know.
          return false;
        }
        const voters = region.peers.filter((p) => p.role === 'voter');
        // A learner may be a voter in a moment.
        const lost = region.peers.filter((p) => p.storeId === store || this.#damaged.has(p.storeId)).length;
        if (isInJointState(region) || lost > Math.floor((voters.length - 1) / 2)) {
          return false;
        }
      }
    }
    return true;
  }

  #replaceLater(store: number): void {
    this.#host.cluster.scheduler.at(REPLACE_MS, () => this.replace(store), { node: 0, kind: 'replace-store' });
  }

  #startTicking(): void {
    if (!this.#isTicking) {
      this.#isTicking = true;
      this.#tick();
    }
  }

  #tick(): void {
    if (this.#damaged.size === 0 || this.isRepaired) {
      if (this.#damaged.size > 0) {
        this.#host.count('re-replicated');
      }
      this.#damaged.clear();
      this.#isTicking = false;
      return;
    }
    for (const region of this.#host.cluster.ledRegions()) {
      this.#repairStep(region);
    }
    this.#host.cluster.scheduler.at(REPAIR_MS, () => this.#tick(), { node: 0, kind: 'repair' });
  }

  #allRetired(): boolean {
    const gone = new Set<number>(this.#host.cluster.retired.keys());
    return [...this.#damaged].every((store) => gone.has(store));
  }

  /** One step towards replacing the peers of a region that are gone. */
  #repairStep(region: Region): void {
    const { cluster } = this.#host;
    const isGone = (id: number): boolean => !cluster.machines.has(storeId(id)) || this.#damaged.has(id);
    const free = [...cluster.machines.keys()].filter((id) => cluster.isUp(id) && !isGone(id));
    const changes = repairOf(region, isGone, free, () => peerId(cluster.nextId()));
    if (changes !== undefined) {
      this.#host.fire(region.id, { type: 'change-peer', changes }, 'repair');
    }
  }
}
