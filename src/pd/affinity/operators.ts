/** Starts the merges and the splits that affinities and task groups need. */
import type { RegionId } from '../../base/ids.ts';
import type { BusyPartition } from '../cluster/busy-partitions.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import type { Coordinator } from '../schedule/coordinator.ts';
import { leftAsItIs } from '../schedule/maintenance-rules.ts';
import type { OperatorController } from '../schedule/operator/controller.ts';
import type { Made, Maker, OperatorFactory } from '../schedule/operator/create.ts';
import { nextRound, planRange, storeObstacle } from '../schedule/range-merge.ts';
import type { Refusal, Result } from '../schedule/verdict.ts';
import { evenKeys } from './boundaries.ts';
import { rangeOf } from './runs.ts';

export const AFFINITY_MAKER = 'affinity';

/** A region is split into at most this many partitions for the tasks of a group. */
const PARTS_MAX = 8;

const MERGE: Maker = { name: AFFINITY_MAKER, kind: 'merge', priority: 'medium' };
const SPLIT: Maker = { name: AFFINITY_MAKER, kind: 'split', priority: 'medium' };

export interface AffinityScheduling {
  readonly coordinator: Coordinator;
  readonly controller: OperatorController;
  readonly factory: OperatorFactory;
}

const offer = (controller: OperatorController, made: Result<Made>): Refusal | undefined =>
  made.type === 'refused' ? made.refusal : made.value && controller.offer(made.value);

/** It stands in for the split that a store would make, so it does not depend on the switches of scheduling. */
export function splitAt(
  { controller, factory }: AffinityScheduling,
  info: RegionInfo,
  keys: readonly Uint8Array[],
): Refusal | undefined {
  const isFree = keys.length > 0 && controller.runningOn(info.region.id) === undefined;
  return isFree ? offer(controller, factory.split(info, keys, SPLIT)) : undefined;
}

/** Starts a split for a task group, and returns its keys. It is in the middle for an older task, which reports no keys. */
export function splitForTasks(
  { coordinator, controller, factory }: AffinityScheduling,
  info: RegionInfo,
  { keys: sample, tasks }: BusyPartition,
): Uint8Array[] | undefined {
  const { claims } = coordinator.mergeContext().cluster;
  const keys = evenKeys(sample ?? [], info.region.range, Math.min(tasks, PARTS_MAX));
  const isFree =
    (sample === undefined || keys.length > 0) &&
    (claims.pinnedReason(info) ?? claims.heldReason(info) ?? leftAsItIs(info)) === undefined &&
    controller.runningOn(info.region.id) === undefined;
  return isFree && offer(controller, factory.split(info, keys, SPLIT)) === undefined ? keys : undefined;
}

/**
 * Starts the next round of merges that make the regions one, and returns why it could not.
 * @param edgesOf returns the keys at which a region must first be separated from the data of other transactions
 */
export function mergeRun(
  scheduling: AffinityScheduling,
  regions: readonly RegionInfo[],
  affinitySizeMaxBytes: number,
  edgesOf: (info: RegionInfo) => readonly Uint8Array[],
): Refusal | undefined {
  const { coordinator, controller, factory } = scheduling;
  const general = coordinator.mergeContext();
  const isMerging = ({ region }: RegionInfo): boolean => controller.runningOn(region.id)?.maker === AFFINITY_MAKER;
  if (general.stopped !== undefined || regions.some(isMerging)) {
    return general.stopped;
  }
  const shared = regions.find((info) => edgesOf(info).length > 0);
  if (shared !== undefined) {
    return splitAt(scheduling, shared, edgesOf(shared));
  }
  // Only a split that someone has requested is respected for `split-merge-interval`.
  const context = {
    ...general,
    affinitySizeMaxBytes,
    splitAtMs: (id: RegionId) => (coordinator.splitCause(id) === 'admin' ? general.splitAtMs(id) : undefined),
  };
  const plan = planRange(context, rangeOf(regions));
  const { merges, alignments, obstacle } = nextRound(context, plan);
  const infoOf = (id: number): RegionInfo => regions.find(({ region }) => region.id === id) as RegionInfo;
  const refusals = merges.map(([source, target]) =>
    offer(controller, factory.merge(infoOf(source), infoOf(target), MERGE)),
  );
  for (const [info, anchor] of alignments) {
    refusals.push(offer(controller, factory.align(info, anchor, MERGE)));
    if (refusals.at(-1) === undefined) {
      general.runs.noteAlignment(info, general.nowMs);
    }
  }
  if (refusals.includes(undefined)) {
    plan.groups.forEach((group) => general.runs.adopt(group, general.nowMs));
    return undefined;
  }
  return refusals[0] ?? obstacle ?? storeObstacle(context, plan.groups);
}
