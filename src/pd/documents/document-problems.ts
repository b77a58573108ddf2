/** Reports, as cluster problems, the documents whose spec is not met and will not be met without intervention. */
import type { Problem } from '../cluster/statistics.ts';
import type { Condition, Resource } from './resource.ts';
import type { ResourceStore } from './resource-store.ts';

const PROBLEMS_MAX = 16;
/** The conditions that count as problems. The others are temporary or intended. */
const LASTING = ['Unhealthy', 'Blocked', 'Stalled'] as const;
const lastingType = ({ type }: Condition): (typeof LASTING)[number] | undefined => LASTING.find((one) => one === type);

export function documentProblems(store: ResourceStore): Problem[] {
  const found: Problem[] = [];
  const seen = new Set<string>();
  const look = (resource: Resource): void => {
    for (const condition of resource.status.conditions) {
      const { message } = condition;
      const type = lastingType(condition);
      // An Assignment repeats the conditions of its Partition, so duplicates are skipped.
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
