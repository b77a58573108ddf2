/** States of regions: resting, draining, taking away and resuming them, and what is in which state. */
import type { KeyRange } from '../../base/key-range.ts';
import type { AfterDrain, MaintenanceMode } from '../../meta/maintenance.ts';
import type { UnaryMethod } from '../../rpc/method.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import {
  type OperatorInfo,
  type RegionDetails,
  type StoreInfo,
  operatorFromWire,
  regionDetailsFromWire,
  storeInfoFromWire,
} from './admin-wire.ts';
import type { DocumentCalls } from './documents.ts';
import { refusedError, ServerRefusedError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import { refuseAmbiguity, refuseStrayFields } from '../core/stray-fields.ts';

export type { AfterDrain, MaintenanceMode } from '../../meta/maintenance.ts';

type RequestOf<M> = M extends UnaryMethod<infer Request, infer _Reply> ? Request : never;
type ReplyOf<M> = M extends UnaryMethod<infer _Request, infer Reply> ? Reply : never;
type WireWhich = NonNullable<RequestOf<(typeof adminMethods)['setMaintenance']>['which']>;
type WireResult = ReplyOf<(typeof adminMethods)['setMaintenance']>['results'][number];

/** One region, the region of a key, or all that have a part of a range or of the range of a Partition. */
export type RegionChoice =
  | { readonly regionId: number }
  | { readonly key: Uint8Array }
  | { readonly range: KeyRange }
  | { readonly partition: string };

export interface SetMaintenanceOptions extends CallOptions {
  /** How long, by the time of the cluster; without it until somebody says otherwise. For `paused` and `unavailable`. */
  readonly forMs?: number;
  /** Refused unless the region, which has to be the only one, has this version of its maintenance; 0 = never changed. */
  readonly expectVersion?: number;
  /** Also if somebody else has the region for himself; that ends. */
  readonly force?: boolean;
  /** A paused region is paused again when it is reloaded. */
  readonly keepPaused?: boolean;
  /** For `draining`: what the cluster does with each region when no key is left in it. Default: as planned before, or nothing. */
  readonly afterDrain?: AfterDrain | 'none';
  /** Only plan: operators that come back have id 0, and nothing was started. */
  readonly dryRun?: boolean;
}

export interface SetStoreMaintenanceOptions extends CallOptions {
  /** How long the store may rest. Default: 30 minutes. */
  readonly forMs?: number;
  /** Also if regions lose their majority with the store. */
  readonly force?: boolean;
  /** Refused unless the settings of the store have this version. */
  readonly expectVersion?: number;
  /** Only plan. */
  readonly dryRun?: boolean;
}

/** What becomes of one region. */
export interface MaintenanceResult {
  /** As it was before. */
  readonly region: RegionDetails;
  /** Undefined if the region is refused, or as wanted already. */
  readonly operator: OperatorInfo | undefined;
  readonly refusal: { readonly code: string; readonly message: string; readonly hint: string } | undefined;
}

export interface ReloadOptions extends CallOptions, Pick<SetMaintenanceOptions, 'keepPaused' | 'expectVersion'> {
  /** Only regions with a replica on this store. */
  readonly storeId?: number;
  /** The data of that store are right: replicas that differ from them are replaced. Default: the majority is right. */
  readonly authoritative?: boolean;
}

/** A region that has had its turn in a reload. */
export interface ReloadResult {
  readonly regionId: number;
  readonly range: KeyRange;
  /** Its state before. */
  readonly from: string;
  /** Why it was not reloaded; undefined if it was. */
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
  /** Whose turn it is. */
  readonly regionId: number | undefined;
  /** Regions when it began, regions that have had their turn, and those of them that were not reloaded. */
  readonly total: number;
  readonly done: number;
  readonly failed: number;
  /** The latest 64, oldest first. */
  readonly results: readonly ReloadResult[];
}

export class Maintenance {
  readonly #calls: DocumentCalls;

  constructor(calls: DocumentCalls) {
    this.#calls = calls;
  }

  /**
   * Starts an operator for each region that is not as wanted; the state is in force when that has ended, see `waitOperator`.
   * @param to a mode; `resume`: serve again, and go on draining if that was interrupted; or `reload`, for one region: it is
   *   unavailable until its replicas are compared, then it serves again by itself. `lock` keeps a region from being changed, split,
   *   merged or moved until the same actor says `unlock`.
   * @throws RefusedError if all of it is refused, or the only region
   */
  async set(
    which: RegionChoice,
    to: MaintenanceMode | 'resume' | 'reload' | 'lock' | 'unlock',
    options: SetMaintenanceOptions = {},
  ): Promise<readonly MaintenanceResult[]> {
    const results: MaintenanceResult[] = [];
    let wire = whichToWire(which);
    for (;;) {
      const request = {
        header: this.#calls.header(),
        which: wire,
        to,
        forMs: options.forMs ?? 0,
        dryRun: options.dryRun ?? false,
        force: options.force ?? false,
        keepPaused: options.keepPaused ?? false,
        afterDrain: options.afterDrain ?? '',
        ...(options.expectVersion === undefined ? {} : { expectVersion: options.expectVersion }),
      };
      const known = ['forMs', 'expectVersion', 'dryRun', 'force', 'keepPaused', 'afterDrain'];
      // Later parts of a range are refused one by one: what was begun before has to be told.
      const how = { once: true, known, keepsRefusal: results.length > 0 };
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
   * Lets a store rest, for example while it is restarted: leaders leave it and none comes, nothing is begun there, and its
   * replicas are not replaced while it is away. It may stop when its `pause.leadersLeft` is 0. One that is `unavailable`
   * then closes its database, too: see `isClosed`. `available` ends both.
   * @throws RefusedError, for example `WouldLoseQuorum`
   */
  async setStore(
    storeId: number,
    to: 'paused' | 'unavailable' | 'available',
    options: SetStoreMaintenanceOptions = {},
  ): Promise<StoreInfo> {
    const { forMs = 0, force = false, dryRun = false, expectVersion } = options;
    const request = {
      header: this.#calls.header(),
      storeId,
      to,
      forMs,
      force,
      dryRun,
      ...(expectVersion === undefined ? {} : { expectVersion }),
    };
    const known = ['forMs', 'force', 'dryRun', 'expectVersion'];
    const reply = await this.#calls.call(adminMethods.setStoreMaintenance, request, options, { once: true, known });
    if (reply.store === undefined) {
      throw new ServerRefusedError('PD answered without the store');
    }
    return storeInfoFromWire(reply.store);
  }

  /**
   * Has the placement service reload every region with a part of the ranges, one after the other; see `reloadStatus`.
   * @throws RefusedError, for example `ReloadInProgress`
   */
  async reload(ranges: readonly KeyRange[], options: ReloadOptions = {}): Promise<ReloadInfo> {
    const { storeId = 0, authoritative = false, keepPaused = false, expectVersion } = options;
    const request = {
      header: this.#calls.header(),
      ranges: [...ranges],
      storeId,
      authoritative,
      keepPaused,
      expectVersion,
    };
    const known = ['storeId', 'authoritative', 'keepPaused', 'expectVersion'];
    const reload = reloadFromWire(
      await this.#calls.call(adminMethods.startReload, request, options, { once: true, known }),
    );
    if (reload === undefined) {
      throw new ServerRefusedError('PD answered without the reload');
    }
    return reload;
  }

  /** The reload that runs, or ran last; undefined if there never was one. */
  async reloadStatus(options?: CallOptions): Promise<ReloadInfo | undefined> {
    const request = { header: this.#calls.header() };
    return reloadFromWire(await this.#calls.call(adminMethods.getReload, request, options, { once: false, known: [] }));
  }

  /** Ends the reload that runs, if one does. The region whose turn it is comes back by itself. */
  async cancelReload(options?: CallOptions): Promise<ReloadInfo | undefined> {
    const request = { header: this.#calls.header() };
    return reloadFromWire(
      await this.#calls.call(adminMethods.cancelReload, request, options, { once: true, known: [] }),
    );
  }
}

const reloadFromWire = ({ reload }: ReplyOf<(typeof adminMethods)['getReload']>): ReloadInfo | undefined =>
  reload === undefined
    ? undefined
    : {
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

function whichToWire(which: RegionChoice): WireWhich {
  const fields = ['regionId', 'key', 'range', 'partition'];
  const misplaced = ['forMs', 'expectVersion', 'dryRun', 'force', 'keepPaused', 'afterDrain'];
  refuseStrayFields('the target of maintenance.set', which, { fields, misplaced });
  refuseAmbiguity('maintenance.set', which, fields);
  if ('regionId' in which) {
    return { $case: 'regionId', value: which.regionId };
  }
  if ('key' in which) {
    return { $case: 'key', value: which.key };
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
    operator: operator === undefined ? undefined : operatorFromWire(operator),
    refusal: refusal === undefined ? undefined : { code: refusal.code, message: refusal.message, hint: refusal.hint },
  };
}
