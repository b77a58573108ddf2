/**
 * What somebody has written of a Partition, while an Assignment changes its document: a file with this and the Assignment
 * means the same at every moment of the transition, also on another cluster.
 */
import type { Assignment, Partition, PartitionSpec, PodAssignment } from './resource.ts';

/** Undefined for a Partition that the Assignment has made. */
export function writtenSpec({ meta, spec }: Partition, lock: Assignment | undefined): PartitionSpec | undefined {
  const { spec: transition, status } = lock ?? {};
  switch (transition?.type) {
    case 'InWorkerMerge':
      return status?.merge?.mergedName === meta.name
        ? undefined
        : { ...spec, pods: spec.pods.map((pod) => (pod.type === 'proxy' ? { ...pod, type: 'primary' } : pod)) };
    case 'InWorkerSplit':
      return status?.split?.names.includes(meta.name) === true ? undefined : spec;
    case 'InterWorkerMove': {
      const others = spec.pods.filter(({ name }) => name !== transition.from && name !== transition.to);
      const primary: PodAssignment = { name: transition.from, type: 'primary' };
      return status?.phase === '' ? spec : { ...spec, pods: [primary, ...others] };
    }
    default:
      return spec;
  }
}
