/**
 * Decides automatically to merge two small Partitions, and writes an Assignment for it, as a user could. The decision is therefore
 * visible, can be deleted, and is executed like any other Assignment.
 */
import { isLeftNeighbour } from '../../base/key-range.ts';
import { type MergeCheckContext, mergeChecks } from '../schedule/checker/merge-checks.ts';
import type { Facts } from './facts.ts';
import { chooseMergeTarget } from './merge-phase.ts';
import { isSameRange } from './partition-phase.ts';
import { type Partition, primaryOf } from './resource.ts';
import { type ResourceStore, servingPartitions } from './resource-store.ts';

/** The name prefix of the Assignments that the assigner creates. */
export const ASSIGNER_PREFIX = 'auto-merge-';

/** The pin checks, which the assigner ignores: the region of a Partition is pinned against all other automatic changes. */
const PIN_CHECKS: ReadonlySet<string> = new Set(['source-not-pinned', 'target-not-pinned']);

/** Returns the next Assignment to apply; undefined while an automatic merge is active, or if no Partitions are small enough. */
export function proposeMerge(store: ResourceStore, merge: MergeCheckContext, facts: Facts): unknown {
  if (store.activeAssignments().some(({ meta }) => meta.name.startsWith(ASSIGNER_PREFIX))) {
    return undefined;
  }
  const partitions = servingPartitions(store);
  for (const [i, left] of partitions.entries()) {
    const right = partitions[i + 1];
    if (right !== undefined && fits(left, right, store, merge, facts)) {
      return {
        kind: 'Assignment',
        metadata: { name: `${ASSIGNER_PREFIX}${store.version + 1}` },
        spec: {
          type: 'InWorkerMerge',
          mergeParams: { partitions: [left.meta.name, right.meta.name], gapPolicy: 'reject', strict: true },
        },
      };
    }
  }
  return undefined;
}

/** Whether two Partitions are adjacent, on the same pod, idle, and small enough by the rules for all automatic merges. */
function fits(
  left: Partition,
  right: Partition,
  store: ResourceStore,
  merge: MergeCheckContext,
  facts: Facts,
): boolean {
  const [first, second] = [left, right].map(({ spec }) => facts.regionAt(spec.range.start));
  return (
    isLeftNeighbour(left.spec.range, right.spec.range) &&
    primaryOf(left.spec) !== undefined &&
    primaryOf(left.spec) === primaryOf(right.spec) &&
    [left, right].every(
      ({ status, spec, meta }) => status.ready && spec.pods.length === 1 && store.lockOf(meta.name) === undefined,
    ) &&
    first !== undefined &&
    second !== undefined &&
    isSameRange(first, left.spec.range) &&
    isSameRange(second, right.spec.range) &&
    (chooseMergeTarget([left, right], [first, second], facts) === right
      ? mergeChecks(merge, first.region.id, second.region.id, true)
      : mergeChecks(merge, second.region.id, first.region.id, true)
    ).every(({ name, refusal }) => refusal === undefined || PIN_CHECKS.has(name))
  );
}
