/** The latest merges that ended on this store. A merged source is destroyed, so only this record can say what it did. */
import type { MergePath } from '../../meta/merge-path.ts';
import type { CatchUp, MergeAttempt, MergeReplica } from '../../meta/merge-progress.ts';
import type { Region } from '../../meta/region.ts';

const KEPT_MAX = 1_024;

export interface EndedMerge {
  readonly targetId: number;
  /** The target that PrepareMerge named. It is undefined if the source never applied PrepareMerge. */
  readonly planned: Region | undefined;
  readonly path: MergePath;
  readonly source: MergeReplica;
  readonly catchUp: CatchUp | undefined;
}

export const isTargetOf = (attempt: MergeAttempt, target: Region | undefined): boolean =>
  target?.id === attempt.targetId &&
  target.epoch.version === attempt.targetVersion &&
  target.epoch.confVer === attempt.targetConfVer;

export class EndedMerges {
  readonly #merges: EndedMerge[] = [];

  add(merge: EndedMerge): void {
    if (this.#merges.push(merge) > KEPT_MAX) {
      this.#merges.shift();
    }
  }

  /** A source can be rolled back many times, but is merged only once, and last. */
  find(attempt: MergeAttempt): EndedMerge | undefined {
    return this.#merges.find(
      ({ source, targetId, planned, path }) =>
        source.regionId === attempt.sourceId &&
        (path === 'rollback' ? isTargetOf(attempt, planned) : targetId === attempt.targetId),
    );
  }
}
