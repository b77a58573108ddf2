/** The nemesis of a cluster with the scripted PD. It plays PD's part, and asks the leaders of regions directly. */
import type { Request } from '../../../jepsen-lite/history.ts';
import { regionId } from '../../../src/base/ids.ts';
import type { AdminRequestBody } from '../../../src/region/messages.ts';
import type { LiteWorld } from '../lite-world.ts';
import type { CrashKind } from '../memory/crash-model.ts';
import type { StoreCluster } from '../store-cluster.ts';
import { actCapture } from './capture-actions.ts';
import { Crowds } from './crowds.ts';
import { damageDisk } from './damaged-disks.ts';
import { actExile } from './exile.ts';
import { FaultAtlas } from './fault-atlas.ts';
import type { Action, FaultKind } from './faults.ts';
import { pick, type ScriptedHost } from './host.ts';
import { LeaderMaintenance } from './leader-maintenance.ts';
import { actOnMessages } from './message-faults.ts';
import { Nemesis } from './nemesis.ts';
import { actOrdeal } from './ordeals.ts';
import { actOutlive } from './outlive.ts';
import { RegionActions } from './region-actions.ts';
import { actOnStorage } from './storage-faults.ts';

/** These kinds change which stores replicate a region. While replicas are lost, that is left to the repairs. */
const MEMBERSHIP: readonly FaultKind[] = [
  'merge',
  'retarget',
  'move',
  'learner',
  'joint',
  'leave-joint',
  'lag',
  'forsake',
];

export class ScriptedPdNemesis extends Nemesis<StoreCluster> implements ScriptedHost {
  readonly atlas: FaultAtlas = new FaultAtlas(this, this.config.isOverBudget);
  readonly crowds: Crowds = new Crowds(this);
  readonly maintenance: LeaderMaintenance;
  /** The stores that no client reaches, and those whose answers to clients are lost. */
  readonly unreachable: Set<number> = new Set();
  readonly mute: Set<number> = new Set();
  readonly writing: ScriptedHost['writing'];
  readonly #world: LiteWorld;
  readonly #others = [this.crowds, new RegionActions(this)];
  #openChanges = 0;

  constructor(world: LiteWorld) {
    super(world);
    this.#world = world;
    this.writing = (store, pairs) => world.writing(store, pairs);
    this.maintenance = new LeaderMaintenance(world, this);
  }

  protected actWithPd(action: Action): boolean {
    return (
      (this.atlas.isDegraded && MEMBERSHIP.includes(action.kind)) ||
      this.#actOnClients(action) ||
      [actExile, actOutlive, actCapture, actOnMessages, actOnStorage, actOrdeal].some((act) => act(this, action)) ||
      this.#others.some((faults) => faults.act(action)) ||
      damageDisk(this, this.atlas, action)
    );
  }

  #actOnClients(action: Action): boolean {
    const { kind, a, b, forMs } = action;
    if (kind !== 'cut-clients' && kind !== 'lose-replies') {
      return false;
    }
    const ids = [...this.cluster.machines.keys()];
    const hit = b % 2 === 0 ? ids : [pick(ids, a)!];
    const set = kind === 'cut-clients' ? this.unreachable : this.mute;
    this.say(action, kind === 'cut-clients' ? 'clients are cut off' : 'answers to clients get lost');
    hit.forEach((id) => set.add(id));
    this.later(forMs, () => hit.forEach((id) => set.delete(id)));
    return true;
  }

  processes(): number[] {
    return [...this.cluster.machines.keys()].filter((id) => this.cluster.isUp(id));
  }

  crash(id: number, kind: CrashKind): void {
    this.cluster.crash(id, kind);
  }

  /** A store that was retired meanwhile does not come back. */
  reboot(id: number): void {
    if (this.cluster.machineOfStore(id) !== undefined) {
      this.cluster.reboot(id);
    }
  }

  claimDisk(id: number): boolean {
    return this.atlas.claim(id);
  }

  replaceDisk(id: number): void {
    this.atlas.replace(id);
  }

  cut({ kind, forMs }: Action, isCut: (from: number, to: number) => boolean): void {
    const heal = this.cluster.drop(({ from, to }) => isCut(from.storeId, to.storeId), kind);
    this.later(forMs, heal);
  }

  /** The cluster checks that no message reaches a store that it knows to be isolated. */
  override isolate({ kind, forMs }: Action, id: number): void {
    this.later(forMs, this.cluster.isolate(id, kind));
  }

  setDelay(delayMs: readonly [number, number]): void {
    this.cluster.setNetwork({ delayMs });
  }

  replayMail(count: number, seed: number): void {
    for (let i = 0; i < count; i++) {
      this.cluster.replayOldMail(this.cluster.rng.fork(`old-${seed}-${i}`));
    }
  }

  override heal(): void {
    const { cluster } = this;
    super.heal();
    cluster.healNetwork();
    cluster.bias = undefined;
    cluster.links.healAll();
    cluster.delays.clear();
    cluster.setNetwork({ lossChance: 0, duplicateChance: 0, lateChance: 0, delayMs: [0.2, 2] });
    this.atlas.finish();
    for (const { id, disk } of [...cluster.machines.values()]) {
      disk.clearFaults();
      this.reboot(id);
    }
  }

  ask(request: Request): void {
    void this.#world.askOnce(request);
  }

  openMembershipChanges(): number {
    return this.#openChanges;
  }

  fire(region: number, body: AdminRequestBody, action: string): void {
    const { cluster } = this;
    const isChange = body.type === 'change-peer';
    this.#openChanges += isChange ? 1 : 0;
    const leader = cluster.leaderStore(region);
    const known = leader && cluster.store(leader).inspect().replicas.get(regionId(region))?.fsm.replica.region;
    cluster.admin(region, body).then(
      (outcome) => {
        // A request without an answer may still be executed, so it stays open.
        this.#openChanges -= isChange && outcome.type !== 'no-leader' ? 1 : 0;
        if (outcome.type !== 'ok') {
          const error = outcome.type === 'refused' ? outcome.error : outcome;
          this.count(`${action}:${outcome.type === 'rejected' ? outcome.refusal.code : error.type}`);
          return;
        }
        if (body.type === 'transfer-leader' && known) {
          this.#world.invariants.model.upkeep.onTransfer(known, body.peer.storeId !== leader);
        }
        this.count(action);
        this.#world.story.add(0, 'region', `${action} of r${region} done`);
      },
      () => {},
    );
  }
}
