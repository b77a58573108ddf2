/** What the report of a region's leader means for an operator that copies the region. */
import type { StoreId } from '../../../base/ids.ts';
import { CANNOT_CATCH_UP_HINT, describeCopy, type ReplicaCopy } from '../../../meta/replica-copy.ts';
import type { RegionInfo } from '../../cluster/region-info.ts';
import { type Refusal, refuse } from '../verdict.ts';
import type { Operator } from './operator.ts';

/** Returns the copy that the operator's current step waits for. */
export const awaitedCopy = ({ currentStep: step }: Operator, info: RegionInfo | undefined): ReplicaCopy | undefined =>
  step?.type === 'add-learner' ? info?.copies?.find(({ storeId }) => storeId === step.storeId) : undefined;

export function copyProgress(operator: Operator, info: RegionInfo | undefined): string | undefined {
  const copy = awaitedCopy(operator, info);
  const countBefore = (end: number): number =>
    operator.steps.slice(0, end).filter(({ type }) => type === 'add-learner').length;
  return copy && describeCopy(copy, { before: countBefore(operator.currentIndex), count: countBefore(Infinity) });
}

/** Refuses a store to which the leader has abandoned a copy of the region, until the leader is willing to try again. */
export function checkCanCatchUp(info: RegionInfo, store: StoreId): Refusal | undefined {
  const copy = info.copies?.find(({ storeId, phase }) => storeId === store && phase === 'abandoned');
  const details = { region_id: info.region.id, store_id: store };
  return copy && refuse('CannotCatchUp', describeCopy(copy), CANNOT_CATCH_UP_HINT, details);
}
