/** Documents that are not true and do not become so by themselves, for whoever asks what is wrong with the cluster. */
import type { Problem } from '../cluster/statistics.ts';
import type { Condition, Resource } from './resource.ts';
import type { ResourceStore } from './resource-store.ts';

const PROBLEMS_MAX = 16;
/** Other conditions pass, or are as wanted. */
const LASTING = ['Unhealthy', 'Blocked', 'Stalled'] as const;
const lastingType = ({ type }: Condition): (typeof LASTING)[number] | undefined => LASTING.find((one) => one === type);

export function documentProblems(store: ResourceStore): Problem[] {
  const found: Problem[] = [];
  const seen = new Set<string>();
  const look = (resource: Resource): void => {
    for (const condition of resource.status.conditions) {
      const { message } = condition;
      const type = lastingType(condition);
      // An Assignment repeats what its Partition says.
      if (type !== undefined && !seen.has(message) && found.length < PROBLEMS_MAX) {
        seen.add(message);
        const { kind, meta } = resource;
        found.push({
          code: `${kind}${type}`,
          message: `${kind} ${meta.name}: ${message}`,
          hint: `see "braid ctl describe ${kind.toLowerCase()} ${meta.name}"`,
        });
      }
    }
  };
  store.partitions().forEach(look);
  store.activeAssignments().forEach(look);
  return found;
}
