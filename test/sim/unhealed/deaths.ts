/** Kills stores permanently where every region can survive it, and checks what PD and the leaders do afterwards (K1 to K3). */
import type { StoreId } from '../../../src/base/ids.ts';
import type { PeerChange, RegionHeartbeatReply } from '../../../src/meta/heartbeat.ts';
import { formatRegion, type Region } from '../../../src/meta/region.ts';
import type { Operator } from '../../../src/pd/schedule/operator/operator.ts';
import { changePeers } from '../../../src/region/membership/change-peers.ts';
import type { FullCluster, Machine } from '../full-cluster.ts';
import { WorldError } from '../world-error.ts';

/** The simulated PD's `step-store-silent`, plus the time for an election and a report. */
const NOTICE_MS = 5_000 + 4_000;
/** The simulated PD's `store-disconnected`. */
const DISCONNECTED_MS = 3_000;

const hasMajority = ({ peers }: Region, isAlive: (store: number) => boolean): boolean =>
  ['incoming-voter', 'demoting-voter']
    .map((joint) => peers.filter(({ role }) => role === 'voter' || role === joint))
    .every((side) => side.filter(({ storeId }) => isAlive(storeId)).length * 2 > side.length);

const changesOf = ({ step }: RegionHeartbeatReply): readonly PeerChange[] =>
  step.type === 'change-peer' ? [step.change] : step.type === 'change-peer-joint' ? step.changes : [];

function storesNeeded({ currentStep: step, mergeProgress }: Operator): readonly number[] {
  if (step?.type === 'merge-region' && mergeProgress.type !== 'prepared') {
    return step.target.peers.map(({ storeId }) => storeId);
  }
  if (step?.type === 'add-learner' || step?.type === 'promote-learner') {
    return [step.storeId];
  }
  return step?.type === 'transfer-leader' ? [step.toStore] : [];
}

export class Deaths {
  readonly #cluster: FullCluster;
  readonly #diedAtMs = new Map<number, number>();
  readonly #hopelessSinceMs = new Map<Operator, number>();
  readonly #commands: RegionHeartbeatReply[] = [];
  /** The stores that were dead when the administrator last set the number of replicas. */
  #deadAtChange: readonly number[] = [];
  #wrongRemoval: string | undefined;

  constructor(cluster: FullCluster) {
    this.#cluster = cluster;
    cluster.onCommand = (command) => {
      this.#commands.push(command);
      this.#checkRemoval(command);
    };
  }

  readonly isAlive = (store: number): boolean => !this.#diedAtMs.has(store);

  /** Returns false if the death itself could cost a majority, also in a membership that a leader has already been asked for. */
  kill({ id, storeId }: Machine): boolean {
    const survives = (store: number): boolean => store !== storeId && this.isAlive(store);
    const regions = [...this.#cluster.machines.values()]
      .flatMap(({ store }) => store?.status() ?? [])
      .map(({ region }) => region)
      .filter(({ peers }) => peers.length > 0);
    const requested = regions.flatMap((region) =>
      this.#commands
        .filter(({ regionId, epoch }) => regionId === region.id && epoch.confVer === region.epoch.confVer)
        .map((command) => changePeers(region, changesOf(command)))
        .flatMap((result) => (result.type === 'refused' ? [] : [result.region])),
    );
    if (!this.isAlive(storeId) || ![...regions, ...requested].every((region) => hasMajority(region, survives))) {
      return false;
    }
    this.#diedAtMs.set(storeId, this.#cluster.scheduler.nowMs);
    this.#cluster.crashStore(id, 'kill');
    return true;
  }

  /** Call this before the number of replicas is set. A region with a surplus may have an operator from before the deaths. */
  beforeReplicasChange(replicas: number): void {
    if (this.#operators().length === 0 && this.#cluster.ledRegions().every(({ peers }) => peers.length <= replicas)) {
      this.#deadAtChange = [...this.#diedAtMs.keys()];
    }
  }

  check(): void {
    const cluster = this.#cluster;
    const lost = cluster.ledRegions().find((region) => !hasMajority(region, this.isAlive));
    if (lost !== undefined) {
      throw new WorldError('K1', `${formatRegion(lost)} has lost its live majority\n${cluster.describe()}`);
    }
    if (this.#wrongRemoval !== undefined) {
      throw new WorldError('K2', this.#wrongRemoval);
    }
    for (const operator of this.#operators()) {
      const dead = storesNeeded(operator).find((store) => this.#isLongDead(store));
      if (dead !== undefined) {
        throw new WorldError('K3', `"${operator.brief}" still waits for the dead store ${dead}`);
      }
      if (this.#isHopelessRemoval(operator)) {
        throw new WorldError('K3', `"${operator.brief}" would leave no live majority, and has not ended`);
      }
    }
  }

  /** The leader refuses such a step every time, and the operator keeps the region from being repaired. */
  #isHopelessRemoval(operator: Operator): boolean {
    const step = operator.currentStep;
    const region = this.#cluster.ledRegions().find(({ id }) => id === operator.regionId);
    if (step?.type !== 'remove-peer' || region === undefined) {
      return false;
    }
    const peers = region.peers.filter(({ storeId }) => storeId !== step.storeId);
    if (hasMajority({ ...region, peers }, this.isAlive)) {
      return false;
    }
    const { nowMs } = this.#cluster.scheduler;
    const sinceMs = this.#hopelessSinceMs.get(operator) ?? nowMs;
    this.#hopelessSinceMs.set(operator, sinceMs);
    return nowMs - sinceMs > NOTICE_MS;
  }

  #isLongDead(store: number): boolean {
    return this.#cluster.scheduler.nowMs - (this.#diedAtMs.get(store) ?? Infinity) > NOTICE_MS;
  }

  #operators(): readonly Operator[] {
    return this.#cluster.pdLeader.watched?.placement.controller.running() ?? [];
  }

  #checkRemoval(command: RegionHeartbeatReply): void {
    const [change] = changesOf(command);
    const operator = this.#operators().find(({ regionId }) => regionId === command.regionId);
    const map = this.#cluster.pdLeader.watched?.placement.cluster;
    const info = map?.tree.get(command.regionId);
    if (change?.type !== 'remove' || change.peer.role !== 'voter' || operator?.maker !== 'replica-checker' || !info) {
      return;
    }
    // A constraint may ask for the very store that is dead.
    const isFree = map?.rulesOf(info).rules.every(({ constraints }) => constraints.length === 0) === true;
    const wasDisconnected = (store: StoreId): boolean =>
      !this.isAlive(store) && operator.created.monoMs - (map?.store(store)?.seenAtMs ?? 0) > DISCONNECTED_MS;
    const dead = info.region.peers.find(
      ({ role, storeId }) => role === 'voter' && (this.#deadAtChange.includes(storeId) || wasDisconnected(storeId)),
    );
    if (isFree && dead !== undefined && this.isAlive(change.peer.storeId)) {
      this.#wrongRemoval ??= `"${operator.brief}" keeps the voter on the dead store ${dead.storeId}`;
    }
  }
}
