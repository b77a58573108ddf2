/** Builders of the refusals a store gives to clients; one place so that every refusal carries what its remedy needs. */
import type { PeerId, RegionId } from '../base/ids.ts';
import type { RegionError } from '../codec/region-error.ts';
import { formatEpoch, type Peer, type Region } from '../meta/region.ts';
import type { StepRefusalCode } from '../meta/step-refusal.ts';
import type { AdminOutcome, AdminRefusal } from './messages.ts';
import type { StoreContext } from './context.ts';

export const notLeader = (region: RegionId, leader: Peer | undefined): RegionError => ({
  type: 'not-leader',
  regionId: region,
  leader,
});

export const regionNotFound = (region: RegionId): RegionError => ({ type: 'region-not-found', regionId: region });

export const regionNotInitialized = (region: RegionId): RegionError => ({
  type: 'region-not-initialized',
  regionId: region,
});

export const mismatchPeerId = (requestPeerId: PeerId, storePeerId: PeerId): RegionError => ({
  type: 'mismatch-peer-id',
  requestPeerId,
  storePeerId,
});

/** Own region first; an empty list tells the client to ask the placement service. */
export const epochNotMatch = (currentRegions: readonly Region[]): RegionError => ({
  type: 'epoch-not-match',
  currentRegions,
});

export const keyNotInRegion = (key: Uint8Array, region: Region): RegionError => ({
  type: 'key-not-in-region',
  key,
  regionId: region.id,
  range: region.range,
});

export const staleCommand = (): RegionError => ({ type: 'stale-command' });

export const serverIsBusy = (reason: string): RegionError => ({ type: 'server-is-busy', reason, backoffMs: 0 });

export const mergingMode = (region: RegionId): RegionError => ({ type: 'proposal-in-merging-mode', regionId: region });

export const readIndexNotReady = (region: RegionId, reason: string): RegionError => ({
  type: 'read-index-not-ready',
  regionId: region,
  reason,
});

/** The store of the replica cannot use its disk. */
export const storageError = (region: RegionId, reason: string): RegionError => ({
  type: 'maintenance',
  code: 'StorageError',
  regionId: region,
  access: 'read',
  sinceMs: 0,
  resumeAtMs: 0,
  by: '',
  reason,
});

export const entryTooLarge = (region: RegionId, sizeBytes: number): RegionError => ({
  type: 'raft-entry-too-large',
  regionId: region,
  entrySizeBytes: sizeBytes,
});

export const undetermined = (message: string): RegionError => ({ type: 'undetermined-result', message });

export const messageOnly = (message: string): RegionError => ({ type: 'message', message });

/** A change of the region that its descriptor does not allow. */
export interface Refused {
  readonly type: 'refused';
  readonly refusal: AdminRefusal;
}

export const refused = (code: StepRefusalCode, message: string): Refused => ({
  type: 'refused',
  refusal: { code, message },
});

export type AdminObstacle = Extract<AdminOutcome, { type: 'refused' }>;

/** An obstacle to an admin command: clients see `error`, operators the named reason. */
export const adminRefused = (
  code: StepRefusalCode,
  message: string,
  error: RegionError = messageOnly(message),
): AdminObstacle => ({ type: 'refused', error, refusal: { code, message } });

/** The named reason of any outcome but success. */
export function refusalOf(outcome: Exclude<AdminOutcome, { type: 'ok' }>): AdminRefusal {
  return outcome.type === 'rejected' ? outcome.refusal : (outcome.refusal ?? refusalOfError(outcome.error));
}

function refusalOfError(error: RegionError): AdminRefusal {
  switch (error.type) {
    case 'not-leader':
      return {
        code: 'NotLeader',
        message:
          error.leader === undefined
            ? `region ${error.regionId} has no leader here`
            : `the leader of region ${error.regionId} is peer ${error.leader.id} on store ${error.leader.storeId}`,
      };
    case 'region-not-found':
      return { code: 'RegionNotFound', message: `region ${error.regionId} is not on this store` };
    case 'region-not-initialized':
      return { code: 'NotInitialized', message: `the replica of region ${error.regionId} has no data yet` };
    case 'epoch-not-match': {
      const [region] = error.currentRegions;
      return {
        code: 'EpochNotMatch',
        message:
          region === undefined
            ? 'the region changed after the step was planned'
            : `region ${region.id} is at epoch ${formatEpoch(region.epoch)} now`,
      };
    }
    case 'proposal-in-merging-mode':
      return { code: 'Merging', message: `region ${error.regionId} is being merged` };
    case 'raft-entry-too-large':
      return {
        code: 'EntryTooLarge',
        message: `the command for region ${error.regionId} takes ${error.entrySizeBytes} bytes`,
      };
    case 'stale-command':
      return { code: 'Overtaken', message: 'the command was overwritten in the log' };
    case 'message':
      return { code: 'Refused', message: error.message };
    default:
      return { code: 'Refused', message: error.type };
  }
}

/** An epoch mismatch names at most this many regions on each side, because thousands of requests may get it together. */
const NEIGHBORS_MAX = 4;

/**
 * Names the replica's region, and then the regions of this store that a client needs to continue without PD: the neighbors, the
 * regions beyond them that may have been split off since the client's `version`, and the region of the request's `key`.
 */
export function epochNotMatchOf(
  replica: { readonly region: Region; readonly isInitialized: boolean; readonly ctx: Pick<StoreContext, 'meta'> },
  version: number = Infinity,
  key?: Uint8Array,
): RegionError {
  const { region, ctx } = replica;
  if (!replica.isInitialized) {
    return epochNotMatch([region]);
  }
  const others = new Set<Region | undefined>();
  for (const neighborOf of [
    ({ range }: Region) => (range.start.length === 0 ? undefined : ctx.meta.regionEndingAt(range.start)),
    ({ range }: Region) => (range.end.length === 0 ? undefined : ctx.meta.regionOfKey(range.end)),
  ]) {
    let next = neighborOf(region);
    others.add(next);
    for (let n = 0; n < NEIGHBORS_MAX && next !== undefined && next.epoch.version > version; n++) {
      others.add(next);
      next = neighborOf(next);
    }
  }
  others.add(key && ctx.meta.regionOfKey(key));
  return epochNotMatch([
    region,
    ...[...others].filter((one): one is Region => one !== undefined && one.id !== region.id),
  ]);
}

/** These refuse a commit without timestamps. Its handler recognizes them, and tells the client to continue with timestamps. */
export const PARTLY_VERSIONED: RegionError = { type: 'message', message: 'only some keys keep their old values' };
export const LOCKED: RegionError = { type: 'message', message: 'a key is locked' };
export const RANGES_UNCERTAIN: RegionError = { type: 'message', message: 'a range may have changed' };
