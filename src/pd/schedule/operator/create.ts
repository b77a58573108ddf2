/**
 * Makes operators: turns a wish ("move", "merge", "repair by replacing") into steps for the region as it is known now.
 * Every wish that cannot be met is refused with a reason; nothing is started here.
 */
import { formatNumberOf } from '../../../base/units.ts';
import { compareBytes } from '../../../base/bytes.ts';
import { type StoreId, peerId } from '../../../base/ids.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { rangeContains } from '../../../base/key-range.ts';
import {
  changeMaintenance,
  type MaintenanceChange,
  type MaintenanceLock,
  maintenanceOf,
} from '../../../meta/maintenance.ts';
import { type Region, findPeerOnStore, isInJointState, SPLIT_KEYS_MAX } from '../../../meta/region.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { type RegionInfo, isDown, isPending, votersOf } from '../../cluster/region-info.ts';
import { distance } from '../../cluster/store-info.ts';
import { isSilent } from '../checker/peer-condition.ts';
import { checkRelocation, movedRoles, type Purpose, type Roles, rolesOf } from '../filter/relocation.ts';
import { checkHealthy, checkLeaderTarget, checkPeerTarget } from '../filter/store-filter.ts';
import { maintenanceRefusal, refusedMerge, refusedSteps } from '../maintenance-rules.ts';
import type { RoleChange } from '../outcome/goal.ts';
import { jointState, noCandidate, noIds, noLeader } from '../region-refusals.ts';
import { type Refusal, type Result, ok, refuse, refused } from '../verdict.ts';
import { buildSteps, refOf, type WantedRole } from './builder.ts';
import type { OperatorController } from './controller.ts';
import { isAligned } from './merge-pair.ts';
import type { Operator, OperatorKind, OperatorPlan, Priority } from './operator.ts';
import type { Step } from './step.ts';
import type { OperatorGroup } from './waiting-queue.ts';

/** Who makes an operator and how urgent it is. */
export interface Maker {
  readonly name: string;
  readonly kind: OperatorKind;
  readonly priority: Priority;
  /** Decides which costs a move may have. By default, it follows from the kind and the priority. */
  readonly purpose?: Purpose | undefined;
  /** The store that leads after a change of the replicas. By default, the leader stays if it can. */
  readonly leader?: StoreId | undefined;
  /** Given by whoever asked. */
  readonly note?: string;
  /** The id of the operator that is resumed. */
  readonly operatorId?: number | undefined;
}

export interface FactoryOptions {
  readonly cluster: Cluster;
  readonly controller: OperatorController;
  readonly nowMs: () => number;
  /** A fresh cluster-wide id; undefined when none is reserved at the moment. */
  readonly takeId: () => number | undefined;
}

/** What somebody wants a region to be. */
export interface MaintenanceWish extends Omit<MaintenanceChange, 'changeId' | 'holder' | 'lock'> {
  /** Default: a new one. */
  readonly changeId?: string;
  /** The lock it is made under; empty without one. */
  readonly holder?: string;
  /** A lock that the change takes; its holder is the change. */
  readonly lock?: Omit<MaintenanceLock, 'holder'>;
}

/** No operator: the region is already as wished. */
export type Made = OperatorGroup | undefined;

export class OperatorFactory {
  readonly #cluster: Cluster;
  readonly #controller: OperatorController;
  readonly #nowMs: () => number;
  readonly #takeId: () => number | undefined;

  constructor(options: FactoryOptions) {
    this.#cluster = options.cluster;
    this.#controller = options.controller;
    this.#nowMs = options.nowMs;
    this.#takeId = options.takeId;
  }

  /** Replaces the peer on `from` by one on `to` in the same role. */
  move(info: RegionInfo, from: StoreId, to: StoreId, maker: Maker): Result<Made> {
    const peer = findPeerOnStore(info.region, from);
    if (peer === undefined) {
      return refused(peerNotFound(info.region, from));
    }
    if (from === to) {
      return ok(undefined);
    }
    const present = findPeerOnStore(info.region, to);
    if (present !== undefined && (present.role !== 'learner' || peer.role === 'learner')) {
      return refused(peerExists(info.region, to));
    }
    if (present !== undefined && isPending(info, present)) {
      // A learner that an earlier operator left behind may be promoted, but not before it has the data.
      return refused(peerPending(info.region, to));
    }
    const refusal = checkPeerTarget(this.#cluster, to, this.#nowMs());
    if (refusal !== undefined) {
      return refused(refusal);
    }
    const wanted = movedRoles(info, from, to);
    return this.reshape(info, wanted, `move region ${info.region.id} from store ${from} to store ${to}`, maker);
  }

  addPeer(info: RegionInfo, store: StoreId, role: WantedRole, maker: Maker): Result<Made> {
    const present = findPeerOnStore(info.region, store);
    if (present !== undefined && (present.role === role || role === 'learner')) {
      return refused(peerExists(info.region, store));
    }
    if (present !== undefined && isPending(info, present)) {
      return refused(peerPending(info.region, store));
    }
    const refusal = checkPeerTarget(this.#cluster, store, this.#nowMs());
    if (refusal !== undefined) {
      return refused(refusal);
    }
    const wanted = rolesOf(info).set(store, role);
    return this.reshape(info, wanted, `add ${role} of region ${info.region.id} on store ${store}`, maker);
  }

  removePeer(info: RegionInfo, store: StoreId, maker: Maker): Result<Made> {
    if (findPeerOnStore(info.region, store) === undefined) {
      return refused(peerNotFound(info.region, store));
    }
    const wanted = movedRoles(info, store, undefined);
    return this.reshape(info, wanted, `remove peer of region ${info.region.id} from store ${store}`, maker);
  }

  /** @param isUrgent also where the placement rules want no lead */
  transferLeader(info: RegionInfo, to: StoreId, maker: Maker, isUrgent = false): Result<Made> {
    const peer = findPeerOnStore(info.region, to);
    if (peer === undefined) {
      return refused(peerNotFound(info.region, to));
    }
    if (info.leader?.storeId === to) {
      return ok(undefined);
    }
    if (peer.role === 'learner' || peer.role === 'demoting-voter') {
      return refused(
        refuse('NotAVoter', `the peer of region ${info.region.id} on store ${to} is a ${peer.role}`, 'choose a voter', {
          region_id: info.region.id,
          store_id: to,
        }),
      );
    }
    if (isDown(info, peer)) {
      return refused(
        refuse('DownPeer', `the peer of region ${info.region.id} on store ${to} is down`, 'choose another store', {
          region_id: info.region.id,
          store_id: to,
        }),
      );
    }
    const refusal = checkLeaderTarget(this.#cluster, to, this.#nowMs());
    if (refusal !== undefined) {
      return refused(refusal);
    }
    if (!isUrgent && !this.#cluster.rulesLetLead(info, to)) {
      return refused(
        refuse(
          'RuleBroken',
          `no placement rule allows the leader of region ${info.region.id} on store ${to}`,
          `choose another store, or check the rules: braid ctl explain region ${info.region.id}`,
          { region_id: info.region.id, store_id: to },
        ),
      );
    }
    const steps: Step[] = [{ type: 'transfer-leader', toStore: to, candidates: [] }];
    return this.#single(info, steps, ['leader'], `transfer leader of region ${info.region.id} to store ${to}`, maker);
  }

  /** Splits at the given keys; no keys means in the middle. Keys outside the region or at its start are refused. */
  split(info: RegionInfo, keys: readonly Uint8Array[], maker: Maker): Result<Made> {
    const { region } = info;
    const sorted = [...keys].sort(compareBytes);
    const distinct = sorted.filter((key, i) => i === 0 || !equalBytes(key, sorted[i - 1] as Uint8Array));
    if (distinct.length > SPLIT_KEYS_MAX) {
      return refused(refuse('InvalidArgument', `${distinct.length} split keys`, `give at most ${SPLIT_KEYS_MAX} keys`));
    }
    for (const key of distinct) {
      if (!rangeContains(region.range, key) || equalBytes(key, region.range.start) || key.length === 0) {
        return refused(
          refuse(
            'KeyNotInRegion',
            `a split key is not inside region ${region.id}`,
            'locate the key to find its region',
            {
              region_id: region.id,
            },
          ),
        );
      }
    }
    const steps: Step[] = [{ type: 'split-region', range: region.range, keys: distinct }];
    const brief = `split region ${region.id} ${distinct.length === 0 ? 'in the middle' : `at ${formatNumberOf(distinct.length, 'key')}`}`;
    return this.#single(info, steps, ['split'], brief, maker);
  }

  /** Gives the replicas on these stores their roles, and leaves the others as they are. */
  changeRoles(info: RegionInfo, changes: readonly RoleChange[], brief: string, maker: Maker): Result<Made> {
    const wanted = rolesOf(info);
    for (const [store, role] of changes) {
      if (role === 'none') {
        wanted.delete(store);
      } else {
        wanted.set(store, role);
      }
    }
    return this.reshape(info, wanted, brief, maker);
  }

  /** Lets people rest, drain, take away, lock or reload a region, or have it serve again. */
  maintain(info: RegionInfo, wish: MaintenanceWish, maker: Maker): Result<Made> {
    const { region } = info;
    if (wish.lock !== undefined && isInJointState(region)) {
      // Nobody could bring it out of there as long as the lock holds.
      return refused(jointState(region));
    }
    const changeWith = (changeId: string): MaintenanceChange => ({
      ...wish,
      changeId,
      holder: wish.holder ?? (wish.lock === undefined ? '' : changeId),
      lock: wish.lock === undefined ? undefined : { ...wish.lock, holder: changeId },
    });
    const before = maintenanceOf(region);
    // Judged without an id: regions of a range that need no change must not use up the ids of those behind them.
    const result = changeMaintenance(region.id, before, changeWith('planned'), { ms: 0, keys: info.keys });
    switch (result.type) {
      case 'same':
        return ok(undefined);
      case 'refused':
        return refused(maintenanceRefusal(result.code, result.message, region));
      case 'changed': {
        const changeId = wish.changeId ?? this.#takeId()?.toString();
        if (changeId === undefined) {
          return refused(noIds());
        }
        const change = changeWith(changeId);
        const { mode, version, lock } = result.maintenance;
        const isUnlocked = before.lock !== undefined && before.mode === mode;
        const plain = isUnlocked ? 'unlock' : `${before.mode} -> ${mode}`;
        const what = lock === undefined ? plain : lock.kind === 'reload' ? 'reload' : 'lock';
        const brief = `maintenance of region ${region.id}: ${what}, version ${version}`;
        return this.#single(info, [{ type: 'set-maintenance', range: region.range, change }], ['region'], brief, maker);
      }
    }
  }

  /** Ends a joint state that was left behind. */
  leaveJoint(info: RegionInfo, maker: Maker): Result<Made> {
    const promotes = info.region.peers.filter((peer) => peer.role === 'incoming-voter').map(refOf);
    const demotes = info.region.peers.filter((peer) => peer.role === 'demoting-voter').map(refOf);
    if (promotes.length + demotes.length === 0) {
      return ok(undefined);
    }
    const steps: Step[] = [];
    if (demotes.some((ref) => ref.storeId === info.leader?.storeId)) {
      const to = this.#leaderAfterJoint(info);
      if (to === undefined) {
        return refused(noCandidate(info.region));
      }
      steps.push({ type: 'transfer-leader', toStore: to, candidates: [] });
    }
    steps.push({ type: 'leave-joint', promotes, demotes });
    return this.#single(info, steps, ['region'], `leave joint state of region ${info.region.id}`, maker);
  }

  /** Returns the healthiest remaining voter, even an unusable one: a region must not stay between two memberships (pd issue 5788). */
  #leaderAfterJoint(info: RegionInfo): StoreId | undefined {
    const [cluster, nowMs] = [this.#cluster, this.#nowMs()];
    const voters = votersOf(info.region);
    const answering = voters.filter((peer) => !isSilent(info, peer, { cluster, nowMs }));
    const usable = answering.filter(({ storeId }) => checkLeaderTarget(cluster, storeId, nowMs) === undefined);
    const healthy = usable.find(({ storeId }) => checkHealthy(cluster, storeId) === undefined);
    return (healthy ?? usable[0] ?? answering[0] ?? voters[0])?.storeId;
  }

  /** Moves a region to the stores of the anchor, for a later merge. It counts against the limits of merges. */
  align(info: RegionInfo, anchor: RegionInfo, maker: Maker): Result<Made> {
    const wanted = rolesOf(anchor);
    const built = this.#build(info, wanted, maker);
    const brief = `align region ${info.region.id} with stores ${[...wanted.keys()].join(', ')}`;
    return built.type === 'refused'
      ? built
      : this.#single(info, built.value, ['merge', ...kindsOf(built.value)], brief, maker, wanted);
  }

  /** The two operators of a merge. The caller has made sure that the regions may be merged. */
  merge(source: RegionInfo, target: RegionInfo, maker: Maker): Result<OperatorGroup> {
    const unequal = refusedMerge(source, target);
    if (unequal !== undefined) {
      return refused(unequal);
    }
    for (const info of [source, target]) {
      if (isInJointState(info.region)) {
        return refused(jointState(info.region));
      }
    }
    let align: readonly Step[] = [];
    if (!isAligned(source.region, target.region)) {
      const built = this.#build(source, rolesOf(target), maker);
      if (built.type === 'refused') {
        return built;
      }
      align = built.value;
    }
    const kinds: OperatorKind[] = ['merge', ...kindsOf(align)];
    const brief = `merge region ${source.region.id} into region ${target.region.id}`;
    const ends = { source: source.region, target: target.region };
    const sourceOperator = this.#make(
      {
        ...plan(source, maker, brief, kinds),
        roles: rolesOf(target),
        steps: [...align, { type: 'merge-region', ...ends }],
      },
      maker.operatorId,
    );
    const targetOperator = this.#make({
      ...plan(target, maker, brief, kinds),
      steps: [{ type: 'merge-region-passive', ...ends }],
    });
    return sourceOperator === undefined || targetOperator === undefined
      ? refused(noIds())
      : ok(this.#controller.pair(sourceOperator, targetOperator));
  }

  /** Brings the region to exactly these peers. */
  reshape(info: RegionInfo, wanted: ReadonlyMap<StoreId, WantedRole>, brief: string, maker: Maker): Result<Made> {
    if (info.leader === undefined) {
      return refused(noLeader(info.region));
    }
    const built = this.#build(info, wanted, maker);
    if (built.type === 'refused') {
      return built;
    }
    return built.value.length === 0
      ? ok(undefined)
      : this.#single(info, built.value, kindsOf(built.value), brief, maker, wanted);
  }

  #build(info: RegionInfo, wanted: ReadonlyMap<StoreId, WantedRole>, maker: Maker): Result<Step[]> {
    const cluster = this.#cluster;
    const refusal = checkRelocation(cluster, info, wanted, maker.purpose ?? purposeOf(maker), this.#nowMs());
    if (refusal !== undefined) {
      return refused(refusal);
    }
    return buildSteps(
      { region: info, wanted, leader: maker.leader, joint: cluster.config.jointConsensus },
      {
        takePeerId: () => {
          const id = this.#takeId();
          return id === undefined ? undefined : peerId(id);
        },
        mayLead: (store) =>
          checkLeaderTarget(cluster, store, this.#nowMs()) === undefined && cluster.rulesLetLead(info, store),
        isAvoided: (store) => cluster.health.get(store)?.rank !== undefined,
        leaderCount: (store) => cluster.tree.ofStore(store).leaders.size,
        distance: (a, b) => {
          const [first, second] = [cluster.store(a), cluster.store(b)];
          return first === undefined || second === undefined
            ? cluster.config.locationLabels.length
            : distance(first.record.store, second.record.store, cluster.config.locationLabels);
        },
      },
    );
  }

  #single(
    info: RegionInfo,
    steps: readonly Step[],
    kinds: readonly OperatorKind[],
    brief: string,
    maker: Maker,
    wanted?: Roles,
  ): Result<Made> {
    if (info.leader === undefined) {
      return refused(noLeader(info.region));
    }
    const untouchable = refusedSteps(info, steps);
    if (untouchable !== undefined) {
      return refused(untouchable);
    }
    const roles = steps.some(({ type }) => type === 'add-learner') ? wanted : undefined;
    const operator = this.#make({ ...plan(info, maker, brief, kinds), steps, roles }, maker.operatorId);
    return operator === undefined ? refused(noIds()) : ok([operator]);
  }

  #make(operatorPlan: OperatorPlan, resumedId?: number): Operator | undefined {
    const id = resumedId ?? this.#takeId();
    return id === undefined ? undefined : this.#controller.make(id, operatorPlan);
  }
}

function plan(
  info: RegionInfo,
  maker: Maker,
  brief: string,
  kinds: readonly OperatorKind[],
): Omit<OperatorPlan, 'steps'> {
  return {
    region: info,
    maker: maker.name,
    brief,
    kinds: [...new Set([maker.kind, ...kinds])],
    priority: maker.priority,
    ...(maker.note === undefined ? {} : { note: maker.note }),
  };
}

/** A checker gives a high priority to what a region needs, and a lower one to improvements. */
function purposeOf({ kind, priority }: Maker): Purpose {
  if (kind === 'replica' && priority === 'high') {
    return 'repair';
  }
  return kind === 'admin' ? 'request' : kind === 'merge' ? 'merge' : 'optional';
}

const kindsOf = (steps: readonly Step[]): OperatorKind[] =>
  steps.map(({ type }) => (type === 'transfer-leader' ? 'leader' : 'region'));

const peerNotFound = (region: Region, store: StoreId): Refusal =>
  refuse('PeerNotFound', `region ${region.id} has no peer on store ${store}`, 'show the region to see its peers', {
    region_id: region.id,
    store_id: store,
  });

const peerExists = (region: Region, store: StoreId): Refusal =>
  refuse('PeerExists', `region ${region.id} already has a peer on store ${store}`, 'choose another store', {
    region_id: region.id,
    store_id: store,
  });

const peerPending = (region: Region, store: StoreId): Refusal =>
  refuse(
    'PendingPeer',
    `the learner of region ${region.id} on store ${store} is still catching up`,
    'wait until it has caught up',
    { region_id: region.id, store_id: store },
  );
