/** Says what the moves of a new Assignment cost, as far as the regions show it now. */
import { peerOn } from '../cluster/region-info.ts';
import { movedRoles, relocationWarnings, rolesOf } from '../schedule/filter/relocation.ts';
import type { EvacuationView } from './evacuation.ts';
import { chooseMergeTarget } from './merge-phase.ts';
import type { AssignmentSpec } from './resource.ts';
import type { ResourceView } from './resource-store.ts';
import { rangeOfParts, sortedParts } from './admission.ts';

export function assignmentWarnings(
  spec: AssignmentSpec,
  view: ResourceView,
  { cluster, facts, nowMs }: Omit<EvacuationView, 'store'>,
): string[] {
  if (spec.type === 'InWorkerSplit') {
    return [];
  }
  const parts = spec.type === 'InWorkerMerge' ? sortedParts(view, spec) : [view.partition(spec.partition)];
  const range = rangeOfParts(parts);
  const regions = range && facts.regionsIn(range);
  if (parts === undefined || regions === undefined) {
    return [];
  }
  if (spec.type === 'InWorkerMerge') {
    const part = chooseMergeTarget(
      parts.filter((one) => one !== undefined),
      regions,
      facts,
    );
    const target = facts.regionAt(part.spec.range.start);
    return relocationWarnings(cluster, target ? regions.map((info) => [info, rolesOf(target)]) : [], nowMs);
  }
  const pod = facts.storeOfPod(spec.type === 'New' ? spec.primary : spec.to);
  const moves = regions.flatMap((info) => {
    const from = spec.type === 'New' ? info.leader?.storeId : facts.storeOfPod(spec.from);
    if (pod === undefined || from === undefined) {
      return [];
    }
    // A pod that already votes receives nothing, but the replica of the pod that a move leaves goes to a spare store.
    const isVoter = peerOn(info, pod)?.role === 'voter';
    const spare = isVoter && spec.type === 'InterWorkerMove' ? facts.spareStore(info, from) : undefined;
    const to = spare?.type === 'ok' ? spare.value : isVoter ? from : pod;
    return [[info, movedRoles(info, from, to)] as const];
  });
  return relocationWarnings(cluster, moves, nowMs);
}
