/** Counts, logs and remembers the path that a source replica took through its merge. The stores of one merge can take different paths. */
import type { RegionId } from '../../base/ids.ts';
import { MERGE_PATH_MESSAGE, type MergePath, type MergePathFields } from '../../meta/merge-path.ts';
import type { Replica } from '../replica.ts';
import { describeCatchUp, describeReplica } from './describe.ts';

export function recordPath(source: Replica, target: RegionId, path: MergePath): void {
  const { counters, endedMerges } = source.ctx.meta;
  const catchUp = path === 'catch-up' ? describeCatchUp(source) : undefined;
  const { entries, missing } = catchUp ?? { entries: 0, missing: 0 };
  counters.merges[path]++;
  counters.mergeCatchUpEntries += entries;
  const planned = source.merge.pending?.target;
  endedMerges.add({ targetId: target, planned, path, source: describeReplica(source, 'merged'), catchUp });
  const fields: MergePathFields = { source: source.regionId, target, path, entries, missing };
  source.log.info({ ...fields }, MERGE_PATH_MESSAGE);
}
