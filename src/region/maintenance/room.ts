/**
 * The rules for disks that are nearly full. A single full store stops taking entries, while the others serve. If so many are full
 * that a region would lose its majority, it stores no more values, and the remaining space is left for deletes.
 */
import { type StoreId, storeId } from '../../base/ids.ts';
import { KIB, MIB } from '../../base/units.ts';
import type { WriteOp } from '../../codec/command.ts';
import type { RegionError } from '../../codec/region-error.ts';
import { isVoterRole, type Region } from '../../meta/region.ts';
import { isWoundDown } from '../../meta/versioning.ts';
import type { ClusterView } from '../cluster-view.ts';
import type { SpaceMeasurement } from '../write/space-budget.ts';
import { storesValue } from './gate.ts';

type Disks = Pick<ClusterView, 'fullStores' | 'space'>;

/** One plain deletion of up to this size is always tried. If the disk has no space for it, the store reopens with its ballast. */
const LAST_RESORT_BYTES: number = MIB;

const votersOf = ({ peers }: Region): StoreId[] =>
  peers.filter(({ role }) => isVoterRole(role)).map((peer) => peer.storeId);

/** Returns the selected stores if the other voters are no majority. */
function blockingStores(voters: readonly StoreId[], isSelected: (store: StoreId) => boolean): StoreId[] | undefined {
  const stores = voters.filter(isSelected);
  return stores.length * 2 < voters.length ? undefined : stores;
}

export function refusedForRoom(
  region: Region,
  ops: readonly WriteOp[],
  full: readonly StoreId[],
): RegionError | undefined {
  if (full.length === 0 || !ops.some(storesValue)) {
    return undefined;
  }
  const storeIds = blockingStores(votersOf(region), (id) => full.includes(id));
  return (
    storeIds && { type: 'disk-full', storeIds, reason: 'less than storage.reserve is free; reads and deletes continue' }
  );
}

export const keepsOldValues = ({ versioning }: Region): boolean => versioning !== undefined && !isWoundDown(versioning);

/** Whether this store is full, and the region has a majority of stores that are not. */
export const isFullMinority = (region: Region, { fullStores }: Disks, store: number): boolean =>
  fullStores.includes(storeId(store)) &&
  blockingStores(votersOf(region), (id) => fullStores.includes(id)) === undefined;

/** Whether this store must not write so many more bytes for a region, whose other stores can at least delete without it. */
export function isOutOfSpace(region: Region, { space, fullStores }: Disks, store: number, bytes: number = 0): boolean {
  if (space.measured.allowances.minority >= bytes) {
    return false;
  }
  const hasNoSpace = (id: StoreId): boolean =>
    id === store || (fullStores.includes(id) && (space.others.get(id) ?? 0) === 0);
  return blockingStores(votersOf(region), hasNoSpace) === undefined;
}

export interface Charge {
  readonly kind: 'put' | 'copy' | 'free';
  readonly bytes: number;
  /** The part of `bytes` that is copies of replaced values. */
  readonly copyBytes: number;
  /** The number of stores that may admit such copies at the same time, without knowing of each other. */
  readonly leaders: number;
  readonly isPlain: boolean;
}

/**
 * Returns how many times a write's copies must fit, because other leaders may admit as many at the same time. That is rare, so a
 * deletion counts on the reserve for theirs: all of them together must only fit in the `free` allowance. Followers report only
 * their `copy` allowance, so the same factor applies to them. It approaches `sharers` if the leader has much more space.
 */
function copyFactor({ allowances, lockedBytes }: SpaceMeasurement, { kind }: Charge, sharers: number): number {
  const [copyBytes, freeBytes] = [allowances.copy - lockedBytes, allowances.free - lockedBytes];
  return kind === 'copy' && copyBytes > 0 && copyBytes < freeBytes
    ? Math.max(1, (sharers * copyBytes) / freeBytes)
    : sharers;
}

/** Refuses a write that does not fit on the leader's disk, or on those of a majority. */
export function refusedCharge(region: Region, disks: Disks, store: number, charge: Charge): RegionError | undefined {
  const { space } = disks;
  const { allowances, lockedBytes } = space.measured;
  const { kind, bytes, copyBytes } = charge;
  const voters = votersOf(region);
  const factor = copyFactor(space.measured, charge, Math.min(charge.leaders, voters.length));
  // The other voters lead regions too, and may have admitted as much for this disk as this store has. Pending charges end with
  // the next measurement, so a client's retry passes if only they are in the way.
  const neededBytes = bytes + (factor - 1) * copyBytes + voters.length * space.pendingBytes;
  const own = [storeId(store)];
  let storeIds: StoreId[] | undefined;
  if (kind === 'free') {
    const isLastResort = charge.isPlain && space.pendingBytes === 0 && bytes <= LAST_RESORT_BYTES;
    storeIds = neededBytes <= allowances.free || isLastResort ? undefined : own;
  } else {
    const lacks = (allowance: number): boolean => neededBytes + lockedBytes > allowance;
    storeIds =
      lacks(allowances[kind]) &&
      (kind === 'copy' || lacks(allowances.minority) || !isFullMinority(region, disks, store))
        ? own
        : blockingStores(voters, (id) => lacks(id === store ? allowances.copy : space.allowanceOf(id)));
  }
  return storeIds && { type: 'disk-full', storeIds, reason: reasonOf(region, charge) };
}

function reasonOf({ id }: Region, { kind, bytes, copyBytes }: Charge): string {
  const need = `there is no space for the ${Math.ceil(bytes / KIB)} KiB that this call writes in region ${id}`;
  if (kind === 'put') {
    return `${need}; reads and deletes continue`;
  }
  return copyBytes === 0
    ? `${need}; change fewer keys in one call`
    : `${need}, which keeps deleted values for transactions, backups or watches; delete less at a time, or use deleteRange outside a transaction, which copies nothing once all snapshots, transactions and backups have ended (with TiKV's clients: after transactions.history, 10 minutes by default)`;
}
