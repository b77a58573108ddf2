/** Deletes a range in key order, in short steps. Each step has its own deadline, so only a lack of progress times out. */
import { compareEnds, isEmptyRange, type KeyRange, rangeCovers } from '../../base/key-range.ts';
import { laterTs } from '../../meta/timestamp.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { DATA_DELETE_RANGE, type DeletionStep } from './data-calls.ts';
import type { DeleteRangeProgress } from './kv-types.ts';

export interface DeletionPlan {
  readonly core: ClientCore;
  /** The range in raw keys. */
  readonly range: KeyRange;
  /** Returns the limits for one step. */
  readonly limits: () => CallLimits;
  readonly onProgress: ((progress: DeleteRangeProgress) => void) | undefined;
}

interface Step extends DeletionStep {
  readonly regionEnd: Uint8Array;
}

const step = ({ core, limits }: DeletionPlan, range: KeyRange): Promise<Step> =>
  core.run(DATA_DELETE_RANGE, { range }, limits(), (done, { region }) => ({ ...done, regionEnd: region.range.end }));

/** The next scan of this client then requests the emptied regions simultaneously. */
function noteEmptied({ core, range }: DeletionPlan, key: Uint8Array): void {
  const cached = core.router.cache.locate(key);
  if (cached !== undefined && rangeCovers(range, cached.region.range)) {
    cached.scannedEntries = 0;
  }
}

export async function deleteRange(plan: DeletionPlan): Promise<{ regionsDone: number; revision: bigint | undefined }> {
  if (isEmptyRange(plan.range)) {
    return { regionsDone: 0, revision: undefined };
  }
  const { end } = plan.range;
  plan.core.outsideWrites.announce([{ key: plan.range.start, end, condition: 'present' }]);
  let start: Uint8Array | undefined = plan.range.start;
  let regionsDone = 0;
  let keysDeleted: number | undefined = 0;
  let newest = 0n;
  while (start !== undefined) {
    const { revision, resumeKey, keys, regionEnd }: Step = await step(plan, { start, end });
    if (resumeKey === undefined) {
      noteEmptied(plan, start);
    }
    newest = laterTs(newest, revision ?? 0n);
    regionsDone += resumeKey === undefined ? 1 : 0;
    keysDeleted = keysDeleted === undefined || keys === undefined ? undefined : keysDeleted + keys;
    start = resumeKey ?? (compareEnds(regionEnd, end) >= 0 ? undefined : regionEnd);
    plan.onProgress?.({ regionsDone, doneBelow: start, keysDeleted });
  }
  return { regionsDone, revision: newest === 0n ? undefined : newest };
}
