/** Says what a repair, or the relief of a full store, is waiting for. `ctl check` and `ctl explain` show these texts. */
import { type StoreId, regionId, storeId } from '../../base/ids.ts';
import { formatBytes, formatDurationMs } from '../../base/units.ts';
import { type RegionInfo, peerOn } from '../cluster/region-info.ts';
import type { Problem } from '../cluster/statistics.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { isLowOnSpace, isPaused, spareBytes } from '../cluster/store-info.ts';
import { chooseTarget } from './checker/placement-choice.ts';
import type { Coordinator } from './coordinator.ts';
import { checkPeerTarget } from './filter/store-filter.ts';
import type { OperatorController } from './operator/controller.ts';
import { describeProgress } from './operator/progress.ts';
import { moveObstacle } from './filter/move-obstacle.ts';
import { balancingSpaceBytes } from './scheduler/balance-region.ts';
import type { SwitchName, Switches } from './switches.ts';

export interface Scheduling {
  readonly cluster: Cluster;
  readonly controller: OperatorController;
  readonly coordinator: Coordinator;
  readonly switches: Switches;
}

/** The regions that are examined for an explanation. Monitors ask every second. */
const EXAMINED_MAX = 256;

function inactivity({ switches, coordinator }: Scheduling, name: SwitchName): string | undefined {
  if (!switches.isOn(name)) {
    return `switch ${name} on: braid ctl scheduler resume ${name}`;
  }
  const idle = coordinator.idleReason(name);
  return idle === undefined ? undefined : `${name} is idle: ${idle}`;
}

/** Returns the next step for a region that lacks a healthy replica. */
export function repairHint(
  scheduling: Scheduling,
  info: RegionInfo,
  nowMs: number,
  downStore: StoreId | undefined = info.downPeers[0]?.peer.storeId,
): string {
  const { cluster, controller, coordinator } = scheduling;
  const [pending] = info.pendingPeers;
  const running = controller.runningOn(info.region.id);
  if (info.leader === undefined) {
    return 'it needs a leader first: check that most of its stores are up';
  }
  if (running !== undefined) {
    return `wait: ${describeProgress(running)}`;
  }
  if (downStore !== undefined) {
    return absenceHint(scheduling, info, downStore, nowMs);
  }
  const blocked = coordinator.misplacedReason(info.region.id);
  if (blocked !== undefined) {
    return `${blocked.message}; ${blocked.hint}`;
  }
  if (pending !== undefined) {
    const { receivingSnapshots = 0, applyingSnapshots = 0 } = cluster.store(pending.storeId)?.stats ?? {};
    return receivingSnapshots + applyingSnapshots > 0
      ? `wait: store ${pending.storeId} is receiving snapshots`
      : `wait until store ${pending.storeId} has caught up; if it does not, check it and its link to store ${info.leader.storeId}`;
  }
  return inactivity(scheduling, 'replica-checker') ?? 'wait: the repair starts when the limits of operators allow it';
}

/** Says how to bring back a replica that does not answer, and promises a replacement only if PD will make one. */
function absenceHint(scheduling: Scheduling, info: RegionInfo, id: StoreId, nowMs: number): string {
  const { cluster, coordinator } = scheduling;
  if (isPaused(cluster.store(id))) {
    return `store ${id} is paused, so its replica is not replaced; when it is back, run: braid ctl maintenance resume --store ${id}`;
  }
  const liveness = cluster.liveness(id, nowMs);
  if (liveness === 'up') {
    return `store ${id} is running, so its replica is not replaced: check its log and its link to the leader's store`;
  }
  const { storeDownMs, errorReplaceAfterMs } = cluster.config;
  const afterMs = cluster.health.get(id)?.state === 'disk-failed' ? errorReplaceAfterMs : storeDownMs;
  const hasTarget = chooseTarget(cluster, info, peerOn(info, id), nowMs, () => true).type === 'ok';
  const replacement =
    liveness === 'down'
      ? (coordinator.misplacedReason(info.region.id)?.message ?? 'its replica is about to be replaced')
      : `its replica is replaced if this lasts for ${formatDurationMs(afterMs)}`;
  const outlook = hasTarget
    ? (inactivity(scheduling, 'replica-checker') ?? replacement)
    : 'no other store can take its replica';
  return `${cluster.health.get(id)?.hint || `check store ${id}`}; ${outlook}`;
}

/** Returns the next step for a store that is low on space. */
export function lowSpaceHint(scheduling: Scheduling, id: StoreId, nowMs: number): string {
  const { cluster, controller } = scheduling;
  const leaving = controller
    .running()
    .find(({ steps }) => steps.some((step) => step.type === 'remove-peer' && step.storeId === id));
  if (leaving !== undefined) {
    return `wait: ${describeProgress(leaving)}`;
  }
  const store = cluster.store(id);
  const reclaimableBytes = store?.stats?.reclaimableBytes;
  if (
    store !== undefined &&
    reclaimableBytes !== undefined &&
    spareBytes(store, cluster.config) + reclaimableBytes >= 0
  ) {
    return `wait: it is freeing ${formatBytes(reclaimableBytes)} of replicas that have left`;
  }
  const regions = [...cluster.tree.ofStore(id).peers]
    .slice(0, EXAMINED_MAX)
    .flatMap((region) => cluster.tree.get(region) ?? []);
  if (regions.length === 0) {
    return 'free space on its disk: it holds no replicas';
  }
  const targets = cluster
    .stores()
    .filter((info) => checkPeerTarget(cluster, info.record.store.id, nowMs) === undefined)
    .filter((info) => !isLowOnSpace(info, cluster.config));
  let reason =
    targets.length === 0 ? 'no other store can take its replicas' : 'the stores that have space hold the same regions';
  for (const target of targets) {
    const to = target.record.store.id;
    for (const info of regions.filter((one) => peerOn(one, to) === undefined)) {
      const obstacle =
        info.sizeBytes > balancingSpaceBytes(cluster, target)
          ? 'does not fit there'
          : moveObstacle(cluster, info, id, to, nowMs);
      if (obstacle === undefined) {
        return (
          inactivity(scheduling, 'balance-region') ??
          'wait: its replicas move to other stores until it has enough space'
        );
      }
      reason = `region ${info.region.id} cannot move to store ${to}, because it ${obstacle}`;
    }
  }
  return `add a store or free space: ${reason}`;
}

/** Replaces the general hint of a problem that PD solves automatically with the state of that work. */
export function withWaitReason(scheduling: Scheduling, problem: Problem, nowMs: number): Problem {
  const { code, regionId: region = 0, storeId: store = 0 } = problem;
  if (code === 'StoreLowOnSpace') {
    return { ...problem, hint: lowSpaceHint(scheduling, storeId(store), nowMs) };
  }
  const info = code === 'RegionUnderReplicated' ? scheduling.cluster.tree.get(regionId(region)) : undefined;
  return info === undefined ? problem : { ...problem, hint: repairHint(scheduling, info, nowMs) };
}
