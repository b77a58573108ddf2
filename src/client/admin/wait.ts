/**
 * Waits until a maintenance change has taken effect. Each wait takes what the change returned, and only reads: a timeout or an abort
 * never undoes the change. A program restarts a store like this:
 *
 *   setStore 'paused' ─► storePaused ─► restart the process ─► setStore 'available' ─► storeResumed ─► the next store
 */
import { compareBytes } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { formatNumberOf } from '../../base/units.ts';
import { isCatchingUp } from '../../meta/replica-copy.ts';
import type { ClientCore } from '../core/client-core.ts';
import { DRAINED, REGION_BACKOFF_CAP_MS, STORE_BACKOFF_CAP_MS } from '../core/defaults.ts';
import { DeadlineExceededError, InvalidArgumentError, RefusedError, UnavailableError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import type { RegionDetails, StoreInfo } from './admin-wire.ts';
import type { AdminClient } from './admin.ts';
import type { ReloadInfo, ReloadResult } from './maintenance.ts';
import { type Check, delay, poll, type WaitOptions } from './poll.ts';

/** A region as an earlier call returned it. */
export type AwaitedRegion = Pick<RegionDetails, 'id' | 'range'>;

export interface ReplicaStatus {
  /** The number of replicas of the regions, and of those that have applied the change. */
  readonly total: number;
  readonly applied: number;
  /** The stores whose replicas are not waited for, because they are down or have closed their database. */
  readonly skippedStoreIds: readonly number[];
}

export interface DrainStatus {
  /** All regions that now cover the keys of the awaited ones. */
  readonly regions: readonly RegionDetails[];
  /** Those of them that are draining, including the parts of a region that was split meanwhile. */
  readonly draining: readonly RegionDetails[];
}

export interface ReloadStatus {
  readonly reload: ReloadInfo;
  /** The results that the wait has collected, oldest first. PD keeps only the latest 64, so a wait that starts late misses some. */
  readonly results: readonly ReloadResult[];
}

const FAST_POLL_MS = 100;
const STORE_POLL_MS = 250;
const DRAIN_POLL_MS = 500;
const RESUME_TIMEOUT_MS = 10 * 60_000;
/** Longer than PD takes to notice that a store has died, after which its replicas are skipped. */
const REPLICAS_TIMEOUT_MS = 30_000;
const ASK_STORE_TIMEOUT_MS = 2_000;
/** A store without a heartbeat for this long is not expected to report that it has closed its database. */
const UNREACHABLE_MS = 30_000;
/**
 * How long clients get to follow the leaders. A client that still has to connect to the new leader keeps asking the old one, and a write
 * that is in flight when that store stops has an unknown outcome.
 */
const FOLLOW_LEADERS_MS: number = REGION_BACKOFF_CAP_MS + STORE_BACKOFF_CAP_MS;
const NAMED_REPLICAS_MAX = 8;

/** Every wait throws `DeadlineExceededError` at its timeout, with a message that says what is missing. */
export class Waits {
  readonly #core: ClientCore;
  readonly #admin: AdminClient;

  constructor(core: ClientCore, admin: AdminClient) {
    this.#core = core;
    this.#admin = admin;
  }

  /**
   * Waits until a paused store can be stopped: its leaders have moved, and clients have had time to follow them. For an unavailable
   * store, it waits until the database is closed (`isClosed`) or the store is unreachable. There is no default timeout.
   * @param paused the result of `maintenance.setStore`
   * @throws DeadlineExceededError also if the pause ends first
   */
  async storePaused(paused: StoreInfo, options: WaitOptions<StoreInfo> = {}): Promise<StoreInfo> {
    const id = idOf(paused, 'store');
    const name = 'wait.storePaused';
    const check = async (limits: CallOptions): Promise<Check<StoreInfo>> => {
      const state = await this.#admin.store(id, limits);
      return { state, missing: missingForPause(state) };
    };
    const hint = `find out why they have not moved: braid ctl region list --store ${id}`;
    const store = await poll(this.#core, { name, intervalMs: STORE_POLL_MS, hint, check }, options);
    if (paused.pause?.unavailable !== true && (paused.pause?.leadersLeft ?? 0) > 0) {
      await delay(this.#core, name, FOLLOW_LEADERS_MS, options.signal);
    }
    return store;
  }

  /**
   * Waits until a store has sent a new heartbeat and all of its replicas have caught up. Only then is it safe to stop the next store.
   * The default timeout is ten minutes, and is extended while a replica of the store makes progress.
   */
  async storeResumed(store: Pick<StoreInfo, 'id'>, options: WaitOptions<StoreInfo> = {}): Promise<StoreInfo> {
    const id = idOf(store, 'store');
    const { clock } = this.#core.env;
    const startMs = clock.monoMs();
    const check = async (limits: CallOptions): Promise<Check<StoreInfo>> => {
      // The time is taken before the request, so that a slow response cannot make an old heartbeat look new.
      const waitedMs = clock.monoMs() - startMs;
      const state = await this.#admin.store(id, limits);
      return { state, missing: missingForResume(state, waitedMs) };
    };
    const hint = `the store was resumed; check it with: braid ctl store show ${id}`;
    const spec = {
      name: 'wait.storeResumed',
      intervalMs: STORE_POLL_MS,
      defaultTimeoutMs: RESUME_TIMEOUT_MS,
      isProgressing: async (limits: CallOptions): Promise<boolean> => {
        const { regions } = await this.#admin.regions({ ...limits, storeId: id, filter: 'pending-peer' });
        return regions.some(({ copies = [] }) => copies.some((copy) => copy.storeId === id && isCatchingUp(copy)));
      },
      hint,
      check,
    };
    return poll(this.#core, spec, options);
  }

  /** Waits until a draining store is empty and removed. There is no default timeout, and a canceled drain does not end the wait. */
  async storeRemoved(store: Pick<StoreInfo, 'id'>, options: WaitOptions<StoreInfo> = {}): Promise<StoreInfo> {
    const id = idOf(store, 'store');
    const check = async (limits: CallOptions): Promise<Check<StoreInfo>> => {
      const state = await this.#admin.store(id, limits);
      const held = `store ${id} still holds ${formatNumberOf(state.regionCount, 'replica')}`;
      return { state, missing: state.state === 'removed' ? undefined : held };
    };
    const hint = `draining continues; check it with: braid ctl explain store ${id}`;
    return poll(this.#core, { name: 'wait.storeRemoved', intervalMs: DRAIN_POLL_MS, hint, check }, options);
  }

  /**
   * Waits until every running replica, not only the leader, has applied the current state of the regions. Call it after the operators
   * of `maintenance.set` have finished, and before you change the files of a store. The default timeout is 30 seconds.
   */
  async replicasApplied(
    regions: readonly AwaitedRegion[],
    options: WaitOptions<ReplicaStatus> = {},
  ): Promise<ReplicaStatus> {
    const { ids, range } = selectionOf(regions);
    const check = async (limits: CallOptions): Promise<Check<ReplicaStatus>> => {
      // Each check lists the regions again, because replicas may move meanwhile.
      const current = (await this.#admin.regions({ ...limits, ...range })).regions.filter(({ id }) => ids.has(id));
      const stores = await this.#admin.stores(limits);
      return checkReplicas(await Promise.all(stores.map((store) => this.#replicasOn(store, current, limits))));
    };
    const hint =
      'the change is in effect for clients; do not touch the files of those stores, and repeat the request to keep waiting';
    const spec = {
      name: 'wait.replicasApplied',
      intervalMs: FAST_POLL_MS,
      defaultTimeoutMs: REPLICAS_TIMEOUT_MS,
      hint,
      check,
    };
    return poll(this.#core, spec, options);
  }

  /**
   * Waits until draining regions have no key left and their `afterDrain` action is complete. Call it after the operators of
   * `maintenance.set` have finished. There is no default timeout.
   * @throws RefusedError `MaintenanceConflict` if one of the regions is not draining
   */
  async regionsDrained(
    regions: readonly AwaitedRegion[],
    options: WaitOptions<DrainStatus> = {},
  ): Promise<DrainStatus> {
    const { ids, range } = selectionOf(regions);
    const check = async (limits: CallOptions): Promise<Check<DrainStatus>> =>
      checkDrain((await this.#admin.regions({ ...limits, ...range })).regions, ids);
    const hint = 'draining continues; check it with: braid ctl maintenance status';
    return poll(this.#core, { name: 'wait.regionsDrained', intervalMs: DRAIN_POLL_MS, hint, check }, options);
  }

  /**
   * Waits until a reload has ended or was canceled. Regions that it could not reload are not an error: see `reload.failed`. There is
   * no default timeout.
   * @param started the result of `maintenance.reload`
   * @throws RefusedError `ReloadInProgress` if a later reload has replaced this one
   */
  async reloadEnded(started: Pick<ReloadInfo, 'id'>, options: WaitOptions<ReloadStatus> = {}): Promise<ReloadStatus> {
    const id = idOf(started, 'reload');
    let results: readonly ReloadResult[] = [];
    let seen = 0;
    const check = async (limits: CallOptions): Promise<Check<ReloadStatus>> => {
      const reload = await this.#admin.maintenance.reloadStatus(limits);
      if (reload?.id !== id) {
        throw new RefusedError('ReloadInProgress', `reload ${id} has ended, and another reload has started`, {
          hint: 'see its result in: braid ctl maintenance log',
        });
      }
      if (reload.done > seen) {
        results = results.concat(reload.results.slice(seen - reload.done));
        seen = reload.done;
      }
      return { state: { reload, results }, missing: reload.state === 'running' ? reloadText(reload) : undefined };
    };
    const hint = 'it continues; check it with: braid ctl maintenance status';
    return poll(this.#core, { name: 'wait.reloadEnded', intervalMs: FAST_POLL_MS, hint, check }, options);
  }

  async #replicasOn(store: StoreInfo, regions: readonly RegionDetails[], limits: CallOptions): Promise<StoreReplicas> {
    const held = regions.filter(({ peers }) => peers.some(({ storeId }) => storeId === store.id));
    try {
      const options = { ...limits, timeoutMs: ASK_STORE_TIMEOUT_MS };
      return { store, held, lagging: isServing(store) ? await this.#admin.behindOn(store, held, options) : held };
    } catch (error) {
      if (!(error instanceof UnavailableError)) {
        throw error;
      }
      return { store, held, lagging: held };
    }
  }
}

/** Catches a plain id, which other methods of the admin client take. */
function idOf(subject: { readonly id: number } | undefined, what: string): number {
  if (typeof subject?.id !== 'number') {
    throw new InvalidArgumentError(`a wait takes the ${what} that an earlier call returned, as an object with an id`);
  }
  return subject.id;
}

/** Returns the ids of the regions and the smallest range that covers them. */
function selectionOf(regions: readonly AwaitedRegion[]): {
  readonly ids: ReadonlySet<number>;
  readonly range: KeyRange;
} {
  const ids = new Set(regions.map((region) => idOf(region, 'region')));
  const sorted = regions.toSorted((a, b) => compareBytes(a.range.start, b.range.start));
  const [first, last] = [sorted[0], sorted.at(-1)];
  if (first === undefined || last === undefined) {
    throw new InvalidArgumentError('a wait for regions needs at least one region');
  }
  return { ids, range: { start: first.range.start, end: last.range.end } };
}

function missingForPause({ id, pause, isClosed, lastHeartbeatAgeMs, state }: StoreInfo): string | undefined {
  if (pause === undefined) {
    throw new DeadlineExceededError(`the pause of store ${id} expired before its leaders had moved`, {
      hint: 'pause it again for a longer time',
    });
  }
  if (pause.leadersLeft > 0) {
    return `store ${id} still holds ${formatNumberOf(pause.leadersLeft, 'leader')} that could move to other stores`;
  }
  const isUnreachable = lastHeartbeatAgeMs === undefined ? state !== 'up' : lastHeartbeatAgeMs >= UNREACHABLE_MS;
  return pause.unavailable !== true || isClosed === true || isUnreachable
    ? undefined
    : `waiting until store ${id} has closed its database`;
}

function missingForResume(store: StoreInfo, waitedMs: number): string | undefined {
  const { id, storageError, isClosed, isStopping, lastHeartbeatAgeMs = Infinity, pendingPeerCount } = store;
  if (storageError !== undefined) {
    return `store ${id} cannot use its disk: ${storageError.reason}`;
  }
  if (isClosed === true || isStopping || lastHeartbeatAgeMs >= waitedMs) {
    return `waiting for the next report of store ${id}`;
  }
  return pendingPeerCount === 0
    ? undefined
    : `store ${id} is back; ${pendingPeerCount} of its replicas are catching up`;
}

interface StoreReplicas {
  readonly store: StoreInfo;
  readonly held: readonly RegionDetails[];
  readonly lagging: readonly RegionDetails[];
}

const isServing = ({ state, isClosed, storageError }: StoreInfo): boolean =>
  (state === 'up' || state === 'removing') && isClosed !== true && storageError === undefined;

function checkReplicas(stores: readonly StoreReplicas[]): Check<ReplicaStatus> {
  const total = stores.reduce((sum, { held }) => sum + held.length, 0);
  const applied = stores.reduce((sum, { lagging }) => sum - lagging.length, total);
  const skippedStoreIds = stores
    .filter(({ store, lagging }) => !isServing(store) && lagging.length > 0)
    .map(({ store }) => store.id);
  const names = stores
    .filter(({ store }) => isServing(store))
    .flatMap(({ store, lagging }) => lagging.map(({ id }) => `region ${id} on store ${store.id}`));
  const more = names.length > NAMED_REPLICAS_MAX ? ` and ${names.length - NAMED_REPLICAS_MAX} more` : '';
  return {
    state: { total, applied, skippedStoreIds },
    missing:
      names.length === 0 ? undefined : `not confirmed by ${names.slice(0, NAMED_REPLICAS_MAX).join(', ')}${more}`,
  };
}

function checkDrain(regions: readonly RegionDetails[], ids: ReadonlySet<number>): Check<DrainStatus> {
  // A region whose `afterDrain` action has changed its state is finished, and has the reason DRAINED.
  const draining = regions.filter(
    ({ id, maintenance }) =>
      (ids.has(id) || maintenance?.draining === true) &&
      (maintenance?.reason !== DRAINED || maintenance.mode === 'draining'),
  );
  const stopped = draining.find(({ maintenance }) => maintenance?.draining !== true);
  if (stopped !== undefined) {
    const mode = stopped.maintenance?.mode ?? 'available';
    throw new RefusedError('MaintenanceConflict', `region ${stopped.id} is ${mode} and is no longer draining`, {
      hint: 'see who changed it: braid ctl maintenance log',
    });
  }
  const state = { regions, draining };
  const filled = draining.filter(({ maintenance }) => maintenance?.drained !== true);
  if (filled.length > 0) {
    const keys = filled.reduce((sum, region) => sum + region.keys, 0);
    return {
      state,
      missing: `not drained yet: ${formatNumberOf(keys, 'key')} left in ${formatNumberOf(filled.length, 'region')}`,
    };
  }
  const next = draining.find(({ maintenance }) => maintenance?.afterDrain !== undefined);
  return {
    state,
    missing: next && `not drained yet: region ${next.id} is empty, but its follow-up action is not complete`,
  };
}

/** Describes the progress of a reload. Regions that split meanwhile can make `done` exceed `total`. */
export const reloadText = ({ id, done, total, failed }: ReloadInfo): string =>
  `reload ${id}: ${done} of ${Math.max(done, total)} regions${failed === 0 ? '' : `, ${failed} refused`}`;
