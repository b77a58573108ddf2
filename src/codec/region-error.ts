/**
 * Why a store did not serve a request of a region, in domain form (the content of errorpb.Error). `error-wire.ts` maps
 * it to and from bytes. Every variant means that the request had no effect, except `undetermined-result`.
 */
import { unreachable } from '../base/assert.ts';
import { escapeKey } from '../base/bytes.ts';
import type { PeerId, RegionId, StoreId } from '../base/ids.ts';
import { type KeyRange, formatRange } from '../base/key-range.ts';
import { type Peer, type Region, formatRegion } from '../meta/region.ts';
import { formatMaintenanceError } from './maintenance-error.ts';

export type RegionError =
  /** `leader` is undefined during an election or a transfer. */
  | { readonly type: 'not-leader'; readonly regionId: RegionId; readonly leader: Peer | undefined }
  | { readonly type: 'region-not-found'; readonly regionId: RegionId }
  | {
      readonly type: 'key-not-in-region';
      readonly key: Uint8Array;
      readonly regionId: RegionId;
      readonly range: KeyRange;
    }
  /** Regions that now cover the requested one's old range as far as this store knows, its own first; may be empty. */
  | { readonly type: 'epoch-not-match'; readonly currentRegions: readonly Region[] }
  /** Only for sustained overload: some clients back off for seconds or give up. */
  | { readonly type: 'server-is-busy'; readonly reason: string; readonly backoffMs: number }
  /** The proposal lost its place in the log to a change of leadership. With `writeToken`, the write was older than the leader's term. */
  | { readonly type: 'stale-command'; readonly writeToken?: number }
  | { readonly type: 'store-not-match'; readonly requestStoreId: StoreId; readonly actualStoreId: StoreId }
  | { readonly type: 'raft-entry-too-large'; readonly regionId: RegionId; readonly entrySizeBytes: number }
  | { readonly type: 'read-index-not-ready'; readonly regionId: RegionId; readonly reason: string }
  | { readonly type: 'proposal-in-merging-mode'; readonly regionId: RegionId }
  /** The replica exists but has not received its first snapshot. */
  | { readonly type: 'region-not-initialized'; readonly regionId: RegionId }
  | { readonly type: 'disk-full'; readonly storeIds: readonly StoreId[]; readonly reason: string }
  | { readonly type: 'recovery-in-progress'; readonly regionId: RegionId }
  /** The replica was removed and added again under another id. */
  | { readonly type: 'mismatch-peer-id'; readonly requestPeerId: PeerId; readonly storePeerId: PeerId }
  /**
   * People have put the region into a state that does not take the request, or the store cannot use its disk. `access` is what
   * the request wanted; always `read` for `StorageError`, which does not depend on it.
   */
  | {
      readonly type: 'maintenance';
      readonly code: MaintenanceCode;
      readonly regionId: RegionId;
      readonly access: 'read' | 'write';
      /** Unix milliseconds of cluster time. */
      readonly sinceMs: number;
      /** 0 if nobody said when it ends. */
      readonly resumeAtMs: number;
      readonly by: string;
      readonly reason: string;
    }
  /** The request may or may not have taken effect. */
  | { readonly type: 'undetermined-result'; readonly message: string }
  /** Anything without a field of its own, e.g. while a snapshot is applied; the text says what. */
  | { readonly type: 'message'; readonly message: string };

export type RegionErrorType = RegionError['type'];

export const MAINTENANCE_CODES = [
  'MaintenancePaused',
  'MaintenanceDraining',
  'MaintenanceUnavailable',
  'StorageError',
] as const;

export type MaintenanceCode = (typeof MAINTENANCE_CODES)[number];

/** Returns the text for logs and users, or with `isForWire` for `errorpb.Error.message`. */
export function formatRegionError(error: RegionError, isForWire: boolean = false): string {
  switch (error.type) {
    case 'not-leader':
      return error.leader === undefined
        ? `peer is not leader of region ${error.regionId}, leader may be unknown`
        : `peer is not leader of region ${error.regionId}, leader is peer ${error.leader.id} on store ${error.leader.storeId}`;
    case 'region-not-found':
      return `region ${error.regionId} is not found on this store`;
    case 'key-not-in-region':
      return `key ${escapeKey(error.key)} is not in region ${error.regionId} ${formatRange(error.range)}`;
    case 'epoch-not-match':
      return error.currentRegions.length === 0
        ? 'the epoch of the region has changed'
        : `the epoch of the region has changed, current: ${error.currentRegions.map(formatRegion).join(' ')}`;
    case 'server-is-busy':
      return `server is busy: ${error.reason}`;
    case 'stale-command':
      return 'the command was dropped by a change of leadership';
    case 'store-not-match':
      return `the request is for store ${error.requestStoreId}, this is store ${error.actualStoreId}`;
    case 'raft-entry-too-large':
      return `the write of ${error.entrySizeBytes} bytes to region ${error.regionId} exceeds the maximum size of a Raft entry`;
    case 'read-index-not-ready':
      return `region ${error.regionId} cannot serve reads now: ${error.reason}`;
    case 'proposal-in-merging-mode':
      return `region ${error.regionId} is being merged and currently accepts no writes`;
    case 'region-not-initialized':
      return `the replica of region ${error.regionId} is not initialized yet`;
    case 'disk-full':
      return `disk is full on store ${error.storeIds.join(', ')}: ${error.reason}`;
    case 'recovery-in-progress':
      return `region ${error.regionId} is being recovered`;
    case 'mismatch-peer-id':
      return `the request is for peer ${error.requestPeerId}, this store has peer ${error.storePeerId}`;
    case 'maintenance':
      return formatMaintenanceError(error, isForWire);
    case 'undetermined-result':
    case 'message':
      return error.message;
    default:
      return unreachable(error);
  }
}

/** TiKV's protocol has no error for this, so it travels as a message. Released versions use the same words. */
export const otherClusterError = (requested: string, own: string): RegionError => ({
  type: 'message',
  message: `the request is for cluster ${requested}, this is cluster ${own}`,
});

export const isOtherClusterError = (error: RegionError): boolean =>
  error.type === 'message' && /the request is for cluster \d+, this is cluster \d+/.test(error.message);
