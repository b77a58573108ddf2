/**
 * Disks that are nearly full. A single one runs full and its store steps aside, while the others serve. If they are so many
 * that a region would lose its majority, it stores no more values, and the rest of the room is left for deletes.
 */
import type { StoreId } from '../../base/ids.ts';
import type { WriteOp } from '../../codec/command.ts';
import type { RegionError } from '../../codec/region-error.ts';
import { isVoterRole, type Region } from '../../meta/region.ts';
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
