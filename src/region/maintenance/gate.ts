/**
 * What the mode of a region lets through. Pure functions of descriptor and request, asked by whoever takes requests; the
 * epoch makes the answer hold until the request is carried out.
 */
import type { WriteOp, AdminType } from '../../codec/command.ts';
import type { MaintenanceCode, RegionError } from '../../codec/region-error.ts';
import { maintenanceOf } from '../../meta/maintenance.ts';
import type { Region } from '../../meta/region.ts';
import type { AdminRefusal } from '../messages.ts';
import type { TxnCommand } from '../../codec/txn-command.ts';

function resting(region: Region, access: 'read' | 'write'): RegionError | undefined {
  const { mode } = maintenanceOf(region);
  return mode === 'paused' || mode === 'unavailable'
    ? refusalBy(region, mode === 'paused' ? 'MaintenancePaused' : 'MaintenanceUnavailable', access)
    : undefined;
}

function refusalBy(region: Region, code: MaintenanceCode, access: 'read' | 'write'): RegionError {
  const { sinceMs, resumeAtMs, by, reason } = maintenanceOf(region);
  return { type: 'maintenance', code, regionId: region.id, access, sinceMs, resumeAtMs, by, reason };
}

/**
 * Why nothing may be read now; undefined if it may.
 * @param isHistory only what was recorded of changes is read, which a pause leaves alone
 */
export const refusedRead = (region: Region, isHistory: boolean = false): RegionError | undefined =>
  isHistory && !isTakenAway(region) ? undefined : resting(region, 'read');

/** How long scans that were under way may go on in a region that was paused. */
export const SCAN_GRACE_MS = 60_000;

/**
 * Whether a scan may go on although its region is paused.
 * @param openedAt version of the epoch in which the region gave the scan its first page; undefined for any other read
 * @param nowMs cluster time
 */
export function hasGrace(region: Region, openedAt: number | undefined, nowMs: number | undefined): boolean {
  const { mode, sinceMs } = maintenanceOf(region);
  const isOlder = openedAt !== undefined && openedAt < region.epoch.version;
  return mode === 'paused' && isOlder && nowMs !== undefined && nowMs < sinceMs + SCAN_GRACE_MS;
}

/** A commit must always pass, because its transaction may already be committed elsewhere. */
const locksForPut = (command: TxnCommand): boolean =>
  command.type === 'prewrite' && command.mutations.some(({ op }) => op === 'put' || op === 'insert');

export const storesValue = (op: WriteOp): boolean =>
  op.type === 'put' ||
  op.type === 'increment' ||
  op.type === 'touch' ||
  (op.type === 'compare-and-swap' && !op.deletes) ||
  (op.type === 'txn' && locksForPut(op.command));

/** Why these operations may not be carried out now, all of them or none. */
export function refusedWrite(region: Region, ops: readonly WriteOp[]): RegionError | undefined {
  const refusal = resting(region, 'write');
  if (refusal !== undefined) {
    return refusal;
  }
  return maintenanceOf(region).mode === 'draining' && ops.some(storesValue)
    ? refusalBy(region, 'MaintenanceDraining', 'write')
    : undefined;
}

/** Whether the region may be split without anybody asking for it, and read for statistics. */
export const isOwnMaster = (region: Region): boolean => maintenanceOf(region).mode === 'available';

export const isPaused = (region: Region): boolean => maintenanceOf(region).mode === 'paused';

/** Nobody but a reload may touch the data. */
export const isTakenAway = (region: Region): boolean => maintenanceOf(region).mode === 'unavailable';

/** The region serves again when its replicas have been compared. */
export const isReloaded = (region: Region): boolean => maintenanceOf(region).lock?.kind === 'reload';

/** Commands that read or write data, or change what the region is. */
const NEEDS_DATA: ReadonlySet<AdminType> = new Set(['batch-split', 'prepare-merge']);

/** Why nobody may ask the leader to give up the lead; elections go on. */
export const refusedTransfer = (region: Region): AdminRefusal | undefined => lockRefusal(region);

function lockRefusal(region: Region): AdminRefusal | undefined {
  const { lock, by } = maintenanceOf(region);
  return lock === undefined
    ? undefined
    : {
        code: 'MaintenanceLocked',
        message: `region ${region.id} is locked by ${lock.kind === 'reload' ? 'a reload' : 'a lock'}${by === '' ? '' : ` of ${by}`}`,
      };
}

/** Why a command may not be proposed now. */
export function refusedCommand(region: Region, type: AdminType): AdminRefusal | undefined {
  const { lock, mode } = maintenanceOf(region);
  if (lock !== undefined && (NEEDS_DATA.has(type) || type === 'change-peer')) {
    return lockRefusal(region);
  }
  const isRead = type === 'compute-hash' && lock?.kind !== 'reload';
  return mode === 'unavailable' && (NEEDS_DATA.has(type) || isRead)
    ? { code: 'MaintenanceUnavailable', message: `region ${region.id} is unavailable` }
    : undefined;
}
