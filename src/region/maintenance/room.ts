/**
 * Disks that are nearly full. A single one runs full and its store steps aside, while the others serve. If they are so many
 * that a region would lose its majority, it stores no more values, and the rest of the room is left for deletes.
 */
import { type StoreId, storeId } from '../../base/ids.ts';
import type { WriteOp } from '../../codec/command.ts';
import type { RegionError } from '../../codec/region-error.ts';
import { isVoterRole, type Region } from '../../meta/region.ts';
import { isWoundDown } from '../../meta/versioning.ts';
import type { ClusterView } from '../cluster-view.ts';
import { storesValue } from './gate.ts';

export function refusedForRoom(
  region: Region,
  ops: readonly WriteOp[],
  full: readonly StoreId[],
): RegionError | undefined {
  if (full.length === 0 || !ops.some(storesValue)) {
    return undefined;
  }
  const voters = region.peers.filter(({ role }) => isVoterRole(role)).map(({ storeId }) => storeId);
  const storeIds = voters.filter((id) => full.includes(id));
  return storeIds.length * 2 < voters.length
    ? undefined
    : { type: 'disk-full', storeIds, reason: 'less than storage.reserve is free; reads and deletes continue' };
}

export const keepsOldValues = ({ versioning }: Region): boolean => versioning !== undefined && !isWoundDown(versioning);

/** A deletion in a versioned region copies its values before the engine frees the originals, so it may use only a part of the reserve. */
export function refusedCopy(
  region: Region,
  bytes: number,
  { copyBudgetBytes }: Pick<ClusterView, 'copyBudgetBytes'>,
  store: number,
): RegionError | undefined {
  return bytes > copyBudgetBytes && keepsOldValues(region)
    ? {
        type: 'disk-full',
        storeIds: [storeId(store)],
        reason: `region ${region.id} keeps deleted values for transactions and backups, and there is no space for them; delete less in one call, or repeat the deletion after transactions.history (10 minutes by default) without transactions or backups`,
      }
    : undefined;
}
