/**
 * Computes the next step for a Partition. The goal is one region with exactly its range, with replicas and leader where the document
 * specifies, and a status that shows the progress. Each step is a stateless function of the document and the region map.
 */
import { compareBytes } from '../../base/bytes.ts';
import type { StoreId } from '../../base/ids.ts';
import { type KeyRange, compareEnds, formatRange, rangesEqual } from '../../base/key-range.ts';
import { type MaintenanceMode, maintenanceOf } from '../../meta/maintenance.ts';
import { type Peer, isInJointState } from '../../meta/region.ts';
import type { Author } from '../cluster/events.ts';
import { type RegionInfo, isPending, peerOn, votersOf } from '../cluster/region-info.ts';
import { rolesOf } from '../schedule/filter/relocation.ts';
import type { WantedRole } from '../schedule/operator/builder.ts';
import { checkCanCatchUp } from '../schedule/operator/copy-progress.ts';
import type { Facts } from './facts.ts';
import {
  type Condition,
  type ConditionType,
  type Partition,
  type PartitionStatus,
  type PodAssignment,
  type PodStatus,
  conditionsEqual,
  primaryOf,
} from './resource.ts';

/** An operator that a document asks for. */
export type OperatorRequest =
  | { readonly type: 'split'; readonly region: RegionInfo; readonly keys: readonly Uint8Array[] }
  | { readonly type: 'merge'; readonly source: RegionInfo; readonly target: RegionInfo }
  | { readonly type: 'transfer'; readonly region: RegionInfo; readonly to: StoreId }
  | {
      readonly type: 'reshape';
      readonly region: RegionInfo;
      readonly wanted: ReadonlyMap<StoreId, WantedRole>;
      readonly brief: string;
    }
  /** Moves the replica to another store, which the placement logic chooses. */
  | { readonly type: 'replace'; readonly region: RegionInfo; readonly store: StoreId }
  | {
      readonly type: 'maintain';
      readonly region: RegionInfo;
      readonly to: MaintenanceMode;
      /** The author of the document that specifies this mode. */
      readonly author: Author | undefined;
    }
  | { readonly type: 'cancel'; readonly region: RegionInfo };

export interface PartitionStep {
  readonly status: PartitionStatus;
  /** The requested operator. It is executed only if the status is unchanged. */
  readonly operatorRequest: OperatorRequest | undefined;
}

export const condition = (type: ConditionType, message: string): Condition => ({ type, message });

// ------------------------------------------------------------------------------------------------ one region per range

export type Shape =
  | { readonly type: 'one'; readonly region: RegionInfo }
  | { readonly type: 'wait'; readonly condition: Condition }
  | { readonly type: 'operator-request'; readonly operatorRequest: OperatorRequest };

/** Splits at the boundaries of a range, then merges the regions inside it, until one region has exactly this range. */
export function shapeOf(range: KeyRange, facts: Facts): Shape {
  const regions = facts.regionsIn(range);
  const [first, last] = [regions?.[0], regions?.at(-1)];
  if (regions === undefined || first === undefined || last === undefined) {
    return waiting(`no region is known for a part of ${formatRange(range)}`);
  }
  const keys: Uint8Array[] = [];
  if (compareBytes(first.region.range.start, range.start) < 0) {
    keys.push(range.start);
  }
  const isCutAtEnd = compareEnds(range.end, last.region.range.end) < 0;
  if (isCutAtEnd && (keys.length === 0 || first === last)) {
    keys.push(range.end);
  }
  if (keys.length > 0) {
    const region = compareBytes(first.region.range.start, range.start) < 0 ? first : last;
    return whenFree(region, facts, range, { type: 'split', region, keys });
  }
  if (first === last) {
    return { type: 'one', region: first };
  }
  const second = regions[1] as RegionInfo;
  const order = facts.safetyOf(first) - facts.safetyOf(second) || first.sizeBytes - second.sizeBytes;
  const [source, target] = order <= 0 ? [first, second] : [second, first];
  const busy = regions.find((info) => facts.runningOn(info) !== undefined || info.merging);
  return busy === undefined
    ? whenFree(source, facts, range, { type: 'merge', source, target })
    : { type: 'wait', condition: boundariesMissing(range) };
}

const waiting = (message: string): Shape => ({ type: 'wait', condition: condition('WaitingForRegions', message) });

function whenFree(info: RegionInfo, facts: Facts, range: KeyRange, operatorRequest: OperatorRequest): Shape {
  if (info.leader === undefined) {
    return waiting(`region ${info.region.id} has no known leader`);
  }
  if (info.merging || facts.runningOn(info) !== undefined) {
    return { type: 'wait', condition: boundariesMissing(range) };
  }
  return { type: 'operator-request', operatorRequest };
}

const boundariesMissing = (range: KeyRange): Condition =>
  condition('WaitingForRegions', `no region has exactly the range ${formatRange(range)} yet`);

// ---------------------------------------------------------------------------------------------------------- next step

/** Returns the next status, and the operator to run if the status is unchanged. */
export function stepPartition(partition: Partition, facts: Facts): PartitionStep {
  const { spec, status } = partition;
  const shape = shapeOf(spec.range, facts);
  if (shape.type !== 'one') {
    const conditions = [shape.type === 'wait' ? shape.condition : boundariesMissing(spec.range)];
    // The status says where the range is served, so it is kept while a region is briefly unknown.
    return {
      status: { ...status, conditions },
      operatorRequest: shape.type === 'operator-request' ? shape.operatorRequest : undefined,
    };
  }
  const { region } = shape;
  if (region.leader === undefined) {
    const conditions = [condition('WaitingForRegions', `region ${region.region.id} has no known leader`)];
    return { status: { ...status, conditions }, operatorRequest: undefined };
  }
  const step = isMoving(partition) ? stepPods(partition, region, facts) : stepWords(partition, region, facts);
  const { maintenance } = spec;
  const { mode } = maintenanceOf(region.region);
  if (maintenance === undefined || maintenance === mode) {
    return step;
  }
  // The maintenance mode, which blocks or admits clients, is changed before anything is moved.
  const missing = condition('WaitingForRegions', `region ${region.region.id} is ${mode}, not ${maintenance} yet`);
  return {
    status: { ...step.status, ready: false, conditions: [...step.status.conditions, missing] },
    operatorRequest: { type: 'maintain', region, to: maintenance, author: partition.meta.author },
  };
}

/** Whether pods are tracked individually: if the document lists them, and while an Assignment moves the Partition between pods. */
function isMoving({ spec, status }: Partition): boolean {
  const primary = primaryOf(spec);
  return (
    spec.form === 'pods' ||
    spec.pods.length > 1 ||
    status.pods.some(([name, value]) => name !== primary && value !== 'primary')
  );
}

/** Returns the old status object if nothing changed, so that the caller sees immediately that there is nothing to write. */
function statusOf(
  before: PartitionStatus,
  ready: boolean,
  pods: PartitionStatus['pods'],
  conditions: readonly Condition[],
): PartitionStatus {
  const same =
    before.ready === ready &&
    conditionsEqual(before.conditions, conditions) &&
    before.pods.length === pods.length &&
    before.pods.every(([name, value], i) => name === pods[i]?.[0] && value === pods[i]?.[1]);
  return same ? before : { ready, pods, conditions };
}

const isLeaderOn = (info: RegionInfo, store: StoreId | undefined): boolean =>
  store !== undefined && info.leader?.storeId === store && !isInJointState(info.region);

/** Steps a Partition written with `primary`. It is ready once its region is served there, and stays ready during elections. */
function stepWords(partition: Partition, region: RegionInfo, facts: Facts): PartitionStep {
  const { spec, status } = partition;
  const pod = primaryOf(spec);
  const store = pod === undefined ? undefined : facts.storeOfPod(pod);
  const isThere = pod === undefined || isLeaderOn(region, store);
  const conditions = pod === undefined ? [] : unhealthy([pod], facts);
  const mustMove = store !== undefined && !isThere && conditions.length === 0;
  const plan = mustMove ? bringPrimary(region, store, undefined, facts) : {};
  // A pod that no longer exists serves nothing, regardless of its previous status.
  const pods: PartitionStatus['pods'] =
    pod === undefined || store === undefined
      ? []
      : isThere
        ? [[pod, 'primary']]
        : status.pods.filter(([name]) => name === pod);
  const ready = isThere || (status.ready && pods.length > 0);
  return {
    status: statusOf(status, ready, pods, plan.conditions ?? conditions),
    operatorRequest: plan.operatorRequest,
  };
}

/** Returns conditions for unhealthy pods, even while an operator runs, because it may wait a long time for one of them. */
function unhealthy(pods: readonly string[], facts: Facts): Condition[] {
  return pods.flatMap((pod) => {
    const store = facts.storeOfPod(pod);
    const what =
      store === undefined
        ? `no store is named ${pod} any longer`
        : facts.isLeaving(store)
          ? `pod ${pod} (store ${store}) is being drained`
          : facts.isPaused(store)
            ? `pod ${pod} (store ${store}) is paused`
            : `pod ${pod} (store ${store}) is unreachable`;
    return store !== undefined && facts.isUsable(store) ? [] : [condition('Unhealthy', what)];
  });
}

/** What a Partition needs next. */
interface PodPlan {
  readonly operatorRequest?: OperatorRequest;
  readonly conditions?: readonly Condition[];
  /** A leaving pod that keeps its replica but is no longer listed in the status. */
  readonly kept?: string;
}

/** Conditions are stored, so this one has only the rates of an abandoned copy, which no longer change. */
const notCaughtUp = (region: RegionInfo, store: StoreId, subject: string): Condition =>
  condition('NotCaughtUp', checkCanCatchUp(region, store)?.message ?? `${subject} is still catching up`);

/**
 * Makes the replica on `store` the leader. `demoted` is the store whose replica becomes a learner when the new primary takes over
 * its vote. If it is undefined, the current leader keeps or loses its vote, depending on the number of voters.
 */
function bringPrimary(region: RegionInfo, store: StoreId, demoted: StoreId | undefined, facts: Facts): PodPlan {
  const id = region.region.id;
  if (!facts.isUsable(store)) {
    return { conditions: [condition('Unhealthy', `store ${store} is unreachable`)] };
  }
  if (isInJointState(region.region) || facts.runningOn(region) !== undefined || region.merging) {
    return {};
  }
  const peer = peerOn(region, store);
  if (peer !== undefined && isPending(region, peer)) {
    return { conditions: [notCaughtUp(region, store, `the replica of region ${id} on store ${store}`)] };
  }
  if (peer?.role === 'voter') {
    return { operatorRequest: { type: 'transfer', region, to: store } };
  }
  const wanted = rolesOf(region);
  wanted.set(store, 'voter');
  const leaving = demoted ?? region.leader?.storeId;
  if (demoted !== undefined) {
    wanted.set(demoted, 'learner');
  } else if (leaving !== undefined && votersOf(region.region).length >= facts.config.maxReplicas) {
    wanted.delete(leaving);
  }
  const brief = `transfer leader of region ${id} to store ${store}`;
  return { operatorRequest: { type: 'reshape', region, wanted, brief } };
}

// ------------------------------------------------------------------------------------------------------- assigned pods

/** Steps a Partition written with `assignedPods`, in which every pod has its own status. */
function stepPods(partition: Partition, region: RegionInfo, facts: Facts): PartitionStep {
  const { spec, status } = partition;
  const before = new Map(status.pods);
  const pods = podsNow(partition, region, facts);
  const now = new Map(pods);
  const primary = primaryOf(spec);
  // A Partition with a scalar status is ready as long as some pod serves it.
  const ready =
    spec.form === 'pods'
      ? primary !== undefined && now.get(primary) === 'primary'
      : [...now.values()].includes('primary');
  const names = spec.pods.map(({ name }) => name);
  const plan = planPods(partition, region, before, facts);
  const next = statusOf(status, ready, plan.kept === undefined ? pods : pods.filter(([name]) => name !== plan.kept), [
    ...unhealthy(names, facts),
    ...(plan.conditions ?? []),
    ...votingFollowers(partition, region, facts),
  ]);
  return { status: next, operatorRequest: plan.operatorRequest };
}

/** Reports the followers that vote in place of another store. If every pod holds a replica, there is no such store. */
function votingFollowers({ spec }: Partition, { region }: RegionInfo, facts: Facts): Condition[] {
  const voters = votersOf(region).map(({ storeId }) => facts.podOfStore(storeId));
  return (spec.form === 'pods' && facts.pods.length > region.peers.length ? spec.pods : [])
    .filter(({ name, type }) => type === 'follower' && voters.includes(name))
    .map(({ name }) => condition('ReplicaKept', `pod ${name} votes until another store can take its vote`));
}

/** Returns the current status of each pod in the spec and of each pod that is leaving. */
function podsNow(partition: Partition, region: RegionInfo, facts: Facts): (readonly [string, PodStatus])[] {
  const { spec, status } = partition;
  const before = new Map(status.pods);
  const primary = primaryOf(spec);
  const isTaken = isLeaderOn(region, primary === undefined ? undefined : facts.storeOfPod(primary));
  const pods = new Map<string, PodStatus>();
  // Pods stay in the order in which they were added, so that the status is stable from step to step.
  for (const pod of new Set([...before.keys(), ...spec.pods.map(({ name }) => name)])) {
    const store = facts.storeOfPod(pod);
    const peer = store === undefined ? undefined : peerOn(region, store);
    const entry = spec.pods.find(({ name }) => name === pod);
    if (entry !== undefined) {
      pods.set(pod, podStatus(entry, peer, before.get(pod), region, isTaken));
    } else if (peer !== undefined) {
      // A pod that is no longer in the spec is shown until its replica is removed.
      pods.set(pod, 'unassigning');
    }
  }
  return [...pods];
}

function podStatus(
  entry: PodAssignment,
  peer: Peer | undefined,
  before: PodStatus | undefined,
  region: RegionInfo,
  isTaken: boolean,
): PodStatus {
  const holdsData = peer !== undefined && !isPending(region, peer);
  switch (entry.type) {
    case 'primary':
      // The new primary keeps its previous status until it is the leader. After that, an election does not reset the status.
      if (isTaken || (before === 'primary' && peer !== undefined)) {
        return 'primary';
      }
      return before === 'follower' || (before === undefined && holdsData) ? 'follower' : 'starting';
    case 'proxy':
      return !isTaken && (before === 'primary' || before === 'follower') ? before : 'proxy';
    case 'follower':
      if (before === 'primary' && !isTaken) {
        return 'primary';
      }
      return holdsData && before !== undefined ? 'follower' : 'starting';
  }
}

function planPods(
  partition: Partition,
  region: RegionInfo,
  before: ReadonlyMap<string, PodStatus>,
  facts: Facts,
): PodPlan {
  const { spec } = partition;
  const primary = primaryOf(spec) as string;
  const store = facts.storeOfPod(primary);
  if (store === undefined) {
    return {};
  }
  // If the primary is unusable, the current leader still adds the other pods. Otherwise no pod could ever take over.
  if (!isLeaderOn(region, store) && facts.isUsable(store)) {
    return planPrimary(partition, region, before, store, facts);
  }
  if (facts.runningOn(region) !== undefined || region.merging) {
    return {};
  }
  const missing = spec.pods.find(
    ({ name, type }) => type === 'follower' && isMissing(region, facts.storeOfPod(name), facts),
  );
  if (missing !== undefined) {
    const to = facts.storeOfPod(missing.name) as StoreId;
    const wanted = rolesOf(region).set(to, 'learner');
    const brief = `add follower of region ${region.region.id} on store ${to}`;
    return { operatorRequest: { type: 'reshape', region, wanted, brief } };
  }
  const slow = spec.pods.find(({ name }) => {
    const on = facts.storeOfPod(name);
    const peer = on === undefined || !facts.isUsable(on) ? undefined : peerOn(region, on);
    return peer !== undefined && isPending(region, peer);
  });
  if (slow !== undefined) {
    return { conditions: [notCaughtUp(region, facts.storeOfPod(slow.name) as StoreId, `pod ${slow.name}`)] };
  }
  return planLeaving(partition, region, before, facts);
}

const isMissing = (region: RegionInfo, store: StoreId | undefined, facts: Facts): boolean =>
  store !== undefined && facts.isUsable(store) && peerOn(region, store) === undefined;

/** Plans for a primary that is not the leader yet. It may take over only if it is already a follower, or if no other pod was primary. */
function planPrimary(
  partition: Partition,
  region: RegionInfo,
  before: ReadonlyMap<string, PodStatus>,
  store: StoreId,
  facts: Facts,
): PodPlan {
  const { spec } = partition;
  const primary = primaryOf(spec) as string;
  const old = [...before].find(([, value]) => value === 'primary')?.[0];
  const isHandover = old !== undefined && old !== primary;
  if (isHandover && before.get(primary) !== 'follower') {
    const text = `pod ${primary} can become primary once it is a follower; it is ${before.get(primary) ?? 'not assigned'}`;
    return { conditions: [condition('NotCaughtUp', text)] };
  }
  const oldStore = old === undefined ? undefined : facts.storeOfPod(old);
  const staysAs = spec.pods.find(({ name }) => name === old)?.type;
  const demoted =
    isHandover && staysAs !== undefined && oldStore !== undefined && peerOn(region, oldStore)?.role === 'voter'
      ? oldStore
      : undefined;
  return bringPrimary(region, store, demoted, facts);
}

/** Removes the replica of a pod that was shown as `unassigning`. A voter that is still needed is replaced first. */
function planLeaving(
  partition: Partition,
  region: RegionInfo,
  before: ReadonlyMap<string, PodStatus>,
  facts: Facts,
): PodPlan {
  for (const [pod, value] of before) {
    const store = facts.storeOfPod(pod);
    const peer = store === undefined ? undefined : peerOn(region, store);
    if (
      value !== 'unassigning' ||
      store === undefined ||
      peer === undefined ||
      partition.spec.pods.some(({ name }) => name === pod)
    ) {
      continue;
    }
    if (peer.role === 'learner' || votersOf(region.region).length > facts.config.maxReplicas) {
      const wanted = rolesOf(region);
      wanted.delete(store);
      const brief = `remove region ${region.region.id} from store ${store}`;
      return { operatorRequest: { type: 'reshape', region, wanted, brief } };
    }
    // A learner left by an administrator or an earlier step is promoted before this voter is removed.
    const learner = region.region.peers.find(
      (other) => other.role === 'learner' && !isPending(region, other) && other.storeId !== store,
    );
    if (learner !== undefined) {
      const wanted = rolesOf(region).set(learner.storeId, 'voter');
      wanted.delete(store);
      const brief = `replace store ${store} of region ${region.region.id} with store ${learner.storeId}`;
      return { operatorRequest: { type: 'reshape', region, wanted, brief } };
    }
    if (facts.spareStore(region, store).type === 'ok') {
      return { operatorRequest: { type: 'replace', region, store } };
    }
    const text = `pod ${pod} keeps an ordinary replica of region ${region.region.id}: no other store could take it`;
    return { conditions: [condition('ReplicaKept', text)], kept: pod };
  }
  return {};
}

export const isSameRange = (info: RegionInfo | undefined, range: KeyRange): boolean =>
  info !== undefined && rangesEqual(info.region.range, range);
