/**
 * Carries out the actions of a schedule. Faults of machines, disks and the network, and the administrators, are the same with either
 * PD. A subclass says how they reach its cluster, and adds the faults that only its PD and its transport have.
 *
 * ```text
 * Nemesis ─┬─ machine-faults, disk-faults, network-faults, administrators
 *          ├─ ScriptedPdNemesis   region-actions, message-faults, ordeals, damaged-disks, storage-faults, …
 *          └─ RealPdNemesis       pd-requests, pd-faults, connection-faults, editor
 * ```
 */
import type { SimConfig } from '../case.ts';
import type { ClusterWorld } from '../cluster-world.ts';
import type { Cluster } from '../cluster.ts';
import type { CrashKind } from '../memory/crash-model.ts';
import { Administrators } from './administrators.ts';
import { actOnDisk } from './disk-faults.ts';
import type { Action } from './faults.ts';
import type { MaintenanceRequests, NemesisHost } from './host.ts';
import { actOnMachine } from './machine-faults.ts';
import { actOnNetwork } from './network-faults.ts';

export abstract class Nemesis<C extends Cluster = Cluster> implements NemesisHost<C> {
  readonly cluster: C;
  readonly config: SimConfig;
  abstract readonly maintenance: MaintenanceRequests;
  readonly #world: ClusterWorld<C>;
  readonly #administrators: Administrators = new Administrators(this);

  constructor(world: ClusterWorld<C>) {
    this.#world = world;
    this.cluster = world.cluster;
    this.config = world.simCase.config;
  }

  /** Returns the machines that have a process which can crash. */
  abstract processes(): number[];
  abstract crash(id: number, kind: CrashKind): void;
  abstract reboot(id: number): void;
  /** Returns whether the regions can afford to lose the disk of this machine now. If so, it counts as lost until it is replaced. */
  abstract claimDisk(id: number): boolean;
  /** Replaces the store of a claimed disk with an empty one. */
  abstract replaceDisk(id: number): void;
  /** Cuts the links between the nodes that `isCut` selects. A node is the number of a machine; PD and clients have other numbers. */
  abstract cut(action: Action, isCut: (from: number, to: number) => boolean): void;
  abstract setDelay(delayMs: readonly [number, number]): void;
  abstract replayMail(count: number, seed: number): void;
  /** Returns false if this PD does not have the action. */
  protected abstract actWithPd(action: Action): boolean;

  act(action: Action): void {
    const isKnown =
      this.actWithPd(action) ||
      this.#administrators.act(action) ||
      actOnMachine(this, action) ||
      actOnNetwork(this, action) ||
      actOnDisk(this, action);
    if (!isKnown) {
      throw new Error(`the fault ${action.kind} does not exist with the ${this.config.pd} PD`);
    }
  }

  isolate(action: Action, id: number): void {
    this.cut(action, (from, to) => from === id || to === id);
  }

  /** Ends all faults. */
  heal(): void {
    this.#world.endFaults();
    this.cluster.failpoints.clear();
    for (const machine of this.cluster.machines.values()) {
      machine.disk.setBehavior({ writeDelayMs: [0.1, 1], readDelayMs: [0.02, 0.2] });
      machine.rate = 1;
      machine.clock.setRate(1);
    }
  }

  count(action: string): void {
    this.#world.count(action);
  }

  say({ kind, forMs }: Pick<Action, 'kind' | 'forMs'>, text: string, lane: number = 0): void {
    this.count(kind);
    this.#world.story.fault(text, lane, forMs);
  }

  later(forMs: number, undo: () => void): void {
    this.#world.later(forMs, undo);
  }

  soon(ms: number, act: () => void): void {
    this.cluster.scheduler.at(ms, () => this.#world.isOver || act(), { node: 0, kind: 'nemesis:on' });
  }
}
