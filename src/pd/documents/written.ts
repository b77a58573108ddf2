/**
 * Reconstructs the spec of a Partition as the user wrote it, while an Assignment changes the document. A file with this spec and the
 * Assignment has the same meaning at every point of the transition, even on another cluster.
 */
import type { Assignment, Partition, PartitionSpec, PodAssignment } from './resource.ts';

/** Returns the spec as the user wrote it; undefined for a Partition that the Assignment has created. */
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
