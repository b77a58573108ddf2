/** Counts and logs the path that a source replica took through its merge. The stores of one merge can take different paths. */
import type { RegionId } from '../../base/ids.ts';
import { MERGE_PATH_MESSAGE, type MergePath, type MergePathFields } from '../../meta/merge-path.ts';
import type { Replica } from '../replica.ts';

export function recordPath(source: Replica, target: RegionId, path: MergePath): void {
  const { counters } = source.ctx.meta;
  const backlog = path === 'catch-up' ? source.merge.backlog : undefined;
  const { entries, missing } = backlog ?? { entries: 0, missing: 0 };
  counters.merges[path]++;
  counters.mergeCatchUpEntries += entries;
  const fields: MergePathFields = { source: source.regionId, target, path, entries, missing };
  source.log.info({ ...fields }, MERGE_PATH_MESSAGE);
}
