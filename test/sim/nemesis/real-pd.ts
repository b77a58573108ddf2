/** The nemesis of a cluster with the real PD. It asks for changes through the SDK, and PD replaces the disks that it destroys. */
import type { AdminClient } from '../../../src/client/admin/admin.ts';
import { RefusedError } from '../../../src/client/core/errors.ts';
import type { Peer } from '../../../src/meta/region.ts';
import type { ClusterWorld } from '../cluster-world.ts';
import { errorCode } from '../full-clients.ts';
import type { FullCluster } from '../full-cluster.ts';
import type { CrashKind } from '../memory/crash-model.ts';
import { actOnConnections } from './connection-faults.ts';
import type { Action } from './faults.ts';
import { Nemesis } from './nemesis.ts';
import { actOnPd } from './pd-faults.ts';
import { PdMaintenance } from './pd-maintenance.ts';
import { askPd } from './pd-requests.ts';

/** A lost store is declared dead this long after it was wiped, as an operator would do. */
const DECLARE_DEAD_MS = 500;
const REPAIR_CHECK_MS = 1_000;
const KEEP_UP_MS = 200;

export class RealPdNemesis extends Nemesis<FullCluster> {
  readonly admin: AdminClient;
  readonly maintenance: PdMaintenance;
  /** The requests that turn a scheduler off. One that is still being retried would undo a later request. */
  readonly switchRequests: Promise<unknown>[] = [];
  /** Whether a disk is lost, and some region does not have all its replicas again yet. */
  isDegraded = false;

  constructor(world: ClusterWorld<FullCluster>, admin: AdminClient) {
    super(world);
    this.admin = admin;
    this.maintenance = new PdMaintenance(this);
  }

  protected actWithPd(action: Action): boolean {
    return (
      askPd(this, action) || this.maintenance.act(action) || actOnPd(this, action) || actOnConnections(this, action)
    );
  }

  /** Counts how a request ends. */
  ask(what: string, request: Promise<unknown>): void {
    request.then(
      () => this.count(what),
      (error: unknown) => this.count(`${what}:${error instanceof RefusedError ? error.reason : errorCode(error)}`),
    );
  }

  processes(): number[] {
    return [...this.cluster.machines.values()].filter(({ host }) => host !== undefined).map(({ id }) => id);
  }

  crash(id: number, kind: CrashKind): void {
    this.cluster.crashStore(id, kind);
  }

  reboot(id: number): void {
    this.cluster.bootStore(id);
  }

  /** Cuts the links between the hosts whose names `isCut` selects. */
  cutHosts(forMs: number, isCut: (from: string, to: string) => boolean): void {
    const { blocks } = this.cluster.network;
    blocks.add(isCut);
    this.later(forMs, () => blocks.delete(isCut));
  }

  cut({ forMs }: Action, isCut: (from: number, to: number) => boolean): void {
    this.cutHosts(forMs, (from, to) => isCut(this.cluster.nodeOf(from), this.cluster.nodeOf(to)));
  }

  setDelay(delayMs: readonly [number, number]): void {
    const { network } = this.cluster;
    network.config = { ...network.config, delayMs };
  }

  replayMail(count: number): void {
    this.cluster.replayMail(count);
  }

  override heal(): void {
    const { cluster } = this;
    super.heal();
    cluster.network.blocks.clear();
    cluster.network.lostReplies.clear();
    cluster.network.config = { delayMs: [0.2, 2], retransmitChance: 0, resetChance: 0 };
    cluster.pdRate = 1;
    cluster.pdHost?.clock.setRate(1);
    cluster.pdDisk.setBehavior({ writeDelayMs: [0.1, 1] });
    // An injected disk fault may strike long after all others have ended.
    cluster.keepUp(KEEP_UP_MS);
  }

  /** Only one copy of three may be lost, so every region must have all its replicas. */
  claimDisk(id: number): boolean {
    if (this.isDegraded || this.maintenance.isEditing || !this.#isFullyReplicated()) {
      this.count('over-budget');
      return false;
    }
    this.isDegraded = true;
    this.cluster.machine(id).isDamaged = true;
    return true;
  }

  replaceDisk(id: number): void {
    const { storeId } = this.cluster.machine(id);
    this.cluster.wipe(id);
    this.later(DECLARE_DEAD_MS, () => this.reboot(id));
    void this.#retire(storeId);
  }

  /** Declares a store dead. The next disk may be lost once no region lists that store. */
  async #retire(storeId: number): Promise<void> {
    const { cluster, admin } = this;
    const declare = (): Promise<unknown> => admin.setStoreState(storeId, 'removing', { physicallyDestroyed: true });
    do {
      await cluster.sleep(DECLARE_DEAD_MS);
    } while ((await declare().catch(() => 'failed')) === 'failed');
    const isListed = (): boolean => cluster.ledRegions().some(({ peers }) => peers.some((p) => p.storeId === storeId));
    while (isListed() || !this.#isFullyReplicated()) {
      await cluster.sleep(REPAIR_CHECK_MS);
    }
    this.isDegraded = false;
  }

  /** Returns whether each region has three replicas or more, which are all voters, are up, and have their data. */
  #isFullyReplicated(): boolean {
    const { cluster } = this;
    const regions = cluster.ledRegions();
    const isServing = (id: number, { storeId, role }: Peer): boolean => {
      const replicas = cluster.machineOfStore(storeId)?.store?.status() ?? [];
      return role === 'voter' && replicas.some(({ region, state }) => region.id === id && state === 'normal');
    };
    const isTiled = regions.every(({ range }, n) => Buffer.compare(range.start, regions.at(n - 1)!.range.end) === 0);
    return (
      isTiled &&
      regions[0]?.range.start.length === 0 &&
      regions.every(({ id, peers }) => peers.length >= 3 && peers.every((peer) => isServing(id, peer)))
    );
  }
}
