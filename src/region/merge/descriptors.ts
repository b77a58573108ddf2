/**
 * How the commands of a merge change region descriptors: pure functions that return a new descriptor or a named refusal.
 * They run on the proposer as a forecast and in apply as the decision, so they depend on nothing but their arguments.
 */
import { isLeftNeighbour } from '../../base/key-range.ts';
import type { Region } from '../../meta/region.ts';
import { type Refused, refused } from '../refusal.ts';
import { mergedVersioning } from '../../meta/versioning.ts';

export type RegionResult = { readonly type: 'ok'; readonly region: Region } | Refused;

/** The source after PrepareMerge. The larger confVer kills conf changes proposed concurrently behind it in the log. */
export const prepareMergeRegion = (region: Region): Region => ({
  ...region,
  epoch: { confVer: region.epoch.confVer + 1, version: region.epoch.version + 1 },
});

/** A merging source as clients knew it: PrepareMerge moved its version by one and left its range alone. */
export const beforePrepare = (merging: Region): Region => ({
  ...merging,
  epoch: { confVer: merging.epoch.confVer - 1, version: merging.epoch.version - 1 },
});

/** The source after RollbackMerge. The larger version makes a duplicate of the rollback fail its epoch check. */
export const rollbackMergeRegion = (region: Region): Region => ({
  ...region,
  epoch: { confVer: region.epoch.confVer, version: region.epoch.version + 1 },
});

/** The target after CommitMerge: the source's range joined on, the larger of both versions plus one. */
export function extendByMerge(target: Region, source: Region): RegionResult {
  if (target.id === source.id) {
    return refused('NotSiblings', `region ${target.id} cannot be merged into itself`);
  }
  const epoch = {
    confVer: target.epoch.confVer,
    version: Math.max(target.epoch.version, source.epoch.version) + 1,
  };
  const versioning = mergedVersioning(target, source);
  const merged = { ...target, ...(versioning && { versioning }) };
  if (isLeftNeighbour(target.range, source.range)) {
    return { type: 'ok', region: { ...merged, range: { start: target.range.start, end: source.range.end }, epoch } };
  }
  if (isLeftNeighbour(source.range, target.range)) {
    return { type: 'ok', region: { ...merged, range: { start: source.range.start, end: target.range.end }, epoch } };
  }
  return refused('NotSiblings', `regions ${source.id} and ${target.id} are not adjacent`);
}
