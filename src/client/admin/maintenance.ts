/** Maintenance of regions and stores: pausing, draining, making unavailable, resuming and reloading them. */
import { encodeRawKey, type RawKey } from '../kv/array-key.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { AfterDrain, MaintenanceMode } from '../../meta/maintenance.ts';
import type { ReplyOf, RequestOf } from '../../rpc/method.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import {
  type OperatorInfo,
  type RegionDetails,
  type StoreInfo,
  operatorFromWire,
  regionDetailsFromWire,
  storeInfoFromWire,
  refusalFromWire,
} from './admin-wire.ts';
import type { AdminCalls } from './calls.ts';
import { delay } from './poll.ts';
import { RefusedError, refusedError, ServerRefusedError } from '../core/errors.ts';
import { type CallOptions, requireTimeoutMs } from '../core/options.ts';
import { refuseAmbiguity, refuseStrayFields } from '../core/stray-fields.ts';

export type { AfterDrain, MaintenanceMode } from '../../meta/maintenance.ts';

type WireWhich = NonNullable<RequestOf<(typeof adminMethods)['setMaintenance']>['which']>;
type WireResult = ReplyOf<(typeof adminMethods)['setMaintenance']>['results'][number];

/** Selects one region by id, the region that contains a key, or all regions that overlap a range or a Partition's range. */
export type RegionChoice<Key = Uint8Array> =
  { readonly regionId: number } | { readonly key: Key } | { readonly range: KeyRange } | { readonly partition: string };

export interface SetMaintenanceOptions extends CallOptions {
  /** How long the `paused` or `unavailable` state lasts, in cluster time. By default, it lasts until it is changed. */
  readonly forMs?: number | undefined;
  /** The request is refused unless it selects exactly one region and that region has this maintenance version. 0 means never changed. */
  readonly expectVersion?: number | undefined;
  /** Makes the change even if another actor has locked the region, and releases that lock. */
  readonly force?: boolean | undefined;
  /** Pauses a paused region again after it is reloaded. */
  readonly keepPaused?: boolean | undefined;
  /** For `draining`, what the cluster does with each region once it has no keys left. Default: the earlier plan if any, else nothing. */
  readonly afterDrain?: AfterDrain | 'none' | undefined;
  /** Plans the change without starting it. The returned operators have id 0. */
  readonly dryRun?: boolean | undefined;
}

export interface SetStoreMaintenanceOptions extends CallOptions {
  /** How long the pause may last. Default: 30 minutes. */
  readonly forMs?: number | undefined;
  /** Makes the change even if regions would lose their majority without the store. */
  readonly force?: boolean | undefined;
  /** The request is refused unless the store's settings have this version. */
  readonly expectVersion?: number | undefined;
  /** How long to repeat a pause that is refused only because replicas on other stores are still catching up. Default: 0. */
  readonly retryMs?: number | undefined;
  /** Plans the change without making it. */
  readonly dryRun?: boolean | undefined;
}

/** The result for one region. */
export interface MaintenanceResult {
  /** The region before the change. */
  readonly region: RegionDetails;
  /** Undefined if the change was refused for this region, or if the region is already in the requested state. */
  readonly operator: OperatorInfo | undefined;
  readonly refusal: { readonly code: string; readonly message: string; readonly hint: string } | undefined;
}

export interface ReloadOptions extends CallOptions, Pick<SetMaintenanceOptions, 'keepPaused' | 'expectVersion'> {
  /** Reloads only regions that have a replica on this store. */
  readonly storeId?: number | undefined;
  /** Treats the data on that store as correct, and replaces replicas that differ from it. By default, the majority is correct. */
  readonly authoritative?: boolean | undefined;
}

/** The result for a region that a reload has processed. */
export interface ReloadResult {
  readonly regionId: number;
  readonly range: KeyRange;
  /** The region's state before the reload. */
  readonly from: string;
  /** Why the region was not reloaded, or undefined if it was. */
  readonly code: string | undefined;
  readonly message: string;
}

export interface ReloadInfo {
  readonly id: number;
  readonly state: 'running' | 'ended' | 'canceled';
  readonly by: string;
  readonly reason: string;
  readonly sinceUnixMs: number;
  readonly storeId: number | undefined;
  /** The region that is currently being reloaded. */
  readonly regionId: number | undefined;
  /** `total` counts the regions at the start, `done` those processed so far, and `failed` those processed but not reloaded. */
  readonly total: number;
  readonly done: number;
  readonly failed: number;
  /** The latest 64 results, oldest first. */
  readonly results: readonly ReloadResult[];
}

const SET_OPTIONS = ['forMs', 'expectVersion', 'dryRun', 'force', 'keepPaused', 'afterDrain'];
const PAUSE_RETRY_MS = 250;

export class Maintenance {
  readonly #calls: AdminCalls;

  constructor(calls: AdminCalls) {
    this.#calls = calls;
  }

  /**
   * Starts an operator for each region that is not in the requested state. The state is in effect once that operator has finished; see
   * `waitOperator`.
   * @param to a maintenance mode or an action. `resume` returns the region to service and continues an interrupted drain. `reload` takes
   *   one region and makes it unavailable until its replicas have been compared; it then resumes service automatically. `lock` prevents a
   *   region from being changed, split, merged or moved until the same actor sends `unlock`.
   * @throws RefusedError if the whole request is refused, or if it selects a single region and that region is refused
   */
  async set(
    which: RegionChoice<RawKey>,
    to: MaintenanceMode | 'resume' | 'reload' | 'lock' | 'unlock',
    options: SetMaintenanceOptions = {},
  ): Promise<readonly MaintenanceResult[]> {
    const results: MaintenanceResult[] = [];
    let wire = whichToWire(which);
    for (;;) {
      const request = {
        which: wire,
        to,
        forMs: options.forMs ?? 0,
        dryRun: options.dryRun ?? false,
        force: options.force ?? false,
        keepPaused: options.keepPaused ?? false,
        afterDrain: options.afterDrain ?? '',
        expectVersion: options.expectVersion,
      };
      // Refusals in later parts of a range are reported per region, because the caller must learn which operators have already started.
      const how = { once: true, known: SET_OPTIONS, keepsRefusal: results.length > 0 };
      const reply = await this.#calls.call(adminMethods.setMaintenance, request, options, how);
      if (reply.refusal !== undefined && reply.results.length === 0) {
        throw refusedError(reply.refusal);
      }
      results.push(...reply.results.map(resultFromWire));
      if (reply.rest === undefined) {
        return results;
      }
      wire = { $case: 'range', value: reply.rest };
    }
  }

  /**
   * Pauses a store, for example for a restart. PD moves leaders off the store, moves none to it, starts no operations on it, and does not
   * replace its replicas while it is down. The store can be stopped once `wait.storePaused` resolves. With `unavailable`, the store then
   * also closes its database; see `isClosed`. `available` ends both states.
   * @throws RefusedError, for example `WouldLoseQuorum`
   */
  async setStore(
    storeId: number,
    to: 'paused' | 'unavailable' | 'available',
    options: SetStoreMaintenanceOptions = {},
  ): Promise<StoreInfo> {
    const { forMs = 0, force = false, dryRun = false, expectVersion } = options;
    const request = { storeId, to, forMs, force, dryRun, expectVersion };
    const known = ['forMs', 'force', 'dryRun', 'expectVersion', 'retryMs'];
    const { core } = this.#calls;
    const retryUntilMs =
      core.env.clock.monoMs() + (requireTimeoutMs(options.retryMs === 0 ? undefined : options.retryMs, 'retryMs') ?? 0);
    for (;;) {
      try {
        const { store } = await this.#calls.change(adminMethods.setStoreMaintenance, request, options, known);
        if (store === undefined) {
          throw new ServerRefusedError('PD answered without the store');
        }
        return storeInfoFromWire(store);
      } catch (error) {
        // A new leader does not know yet how far its followers are, so this refusal is common just after the previous store's restart.
        const isTemporary = error instanceof RefusedError && error.details['passing'] === 'true';
        if (!isTemporary || core.env.clock.monoMs() >= retryUntilMs) {
          throw error;
        }
      }
      await delay(core, 'maintenance.setStore', PAUSE_RETRY_MS, options.signal);
    }
  }

  /**
   * Asks PD to reload every region that overlaps the ranges, one at a time. Use `wait.reloadEnded` to follow the progress.
   * @throws RefusedError, for example `ReloadInProgress`
   */
  async reload(ranges: readonly KeyRange[], options: ReloadOptions = {}): Promise<ReloadInfo> {
    const { storeId = 0, authoritative = false, keepPaused = false, expectVersion } = options;
    const request = { ranges: [...ranges], storeId, authoritative, keepPaused, expectVersion };
    const known = ['storeId', 'authoritative', 'keepPaused', 'expectVersion'];
    const reload = reloadFromWire(await this.#calls.change(adminMethods.startReload, request, options, known));
    if (reload === undefined) {
      throw new ServerRefusedError('PD answered without the reload');
    }
    return reload;
  }

  /** Returns the running or most recent reload, or undefined if there has never been one. */
  async reloadStatus(options?: CallOptions): Promise<ReloadInfo | undefined> {
    return reloadFromWire(await this.#calls.read(adminMethods.getReload, {}, options));
  }

  /** Cancels the running reload, if there is one. The region that is being reloaded resumes service automatically. */
  async cancelReload(options?: CallOptions): Promise<ReloadInfo | undefined> {
    return reloadFromWire(await this.#calls.change(adminMethods.cancelReload, {}, options));
  }
}

const reloadFromWire = ({ reload }: ReplyOf<(typeof adminMethods)['getReload']>): ReloadInfo | undefined =>
  reload && {
    ...reload,
    state: reload.state === 'running' || reload.state === 'canceled' ? reload.state : 'ended',
    storeId: reload.storeId || undefined,
    regionId: reload.regionId || undefined,
    results: reload.results.map(({ startKey, endKey, code, ...rest }) => ({
      ...rest,
      range: { start: startKey, end: endKey },
      code: code || undefined,
    })),
  };

function whichToWire(which: RegionChoice<RawKey>): WireWhich {
  const fields = ['regionId', 'key', 'range', 'partition'];
  refuseStrayFields('the target of maintenance.set', which, { fields, misplaced: SET_OPTIONS });
  refuseAmbiguity('maintenance.set', which, fields);
  if ('regionId' in which) {
    return { $case: 'regionId', value: which.regionId };
  }
  if ('key' in which) {
    return { $case: 'key', value: encodeRawKey(which.key) };
  }
  return 'range' in which
    ? { $case: 'range', value: { start: which.range.start, end: which.range.end } }
    : { $case: 'partition', value: which.partition };
}

function resultFromWire({ region, refusal, operator }: WireResult): MaintenanceResult {
  if (region === undefined) {
    throw new ServerRefusedError('PD answered without the region');
  }
  return {
    region: regionDetailsFromWire(region),
    operator: operator && operatorFromWire(operator),
    refusal: refusalFromWire(refusal),
  };
}
