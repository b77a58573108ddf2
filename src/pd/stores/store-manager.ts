/** Changes stores during one PD leadership: plans each change on the result of all earlier ones, writes it, then applies it. */
import { assert } from '../../base/assert.ts';
import type { StoreId } from '../../base/ids.ts';
import type { Clock } from '../../env/clock.ts';
import type { Store } from '../../meta/region.ts';
import type { Auditor } from '../auditor.ts';
import type { EventInput } from '../cluster/events.ts';
import type { StoreRecord } from '../cluster/store-info.ts';
import type { StoreSettingsChange } from '../cluster/store-settings.ts';
import type { Placement } from '../placement.ts';
import type { Refusal, Result } from '../schedule/verdict.ts';
import { type StorePauseOrder, pausesOver, planStorePause, planStoreResume } from './store-pause.ts';
import type { StoreTarget } from './store-planner.ts';
import { type CallerCheck, ChangeQueue, type Requested } from '../change-queue.ts';

/** The author of a store change, and the version of the store's settings on which it is based. */
export interface StoreChangeOptions extends Requested {
  readonly actor: string;
  readonly reason?: string;
  readonly certificate?: string | undefined;
  /** If set, the change is refused unless the settings have this version. */
  readonly expectVersion?: number;
}

export interface StoreStateOptions extends StoreChangeOptions {
  readonly physicallyDestroyed: boolean;
  readonly dryRun: boolean;
}

export interface StoreManagerOptions {
  readonly clock: Pick<Clock, 'monoMs' | 'wallMs'>;
  readonly auditor: Auditor;
  readonly placement: Placement;
}

/** A record to write with its event for administrators; undefined if there is nothing to write. */
type Planned = { readonly record: StoreRecord; readonly event?: EventInput } | undefined;

export class StoreManager {
  readonly #clock: StoreManagerOptions['clock'];
  readonly #auditor: Auditor;
  readonly #placement: Placement;
  /** Changes run in sequence, and each is planned on the result of the previous one. */
  readonly #changes = new ChangeQueue();

  constructor(options: StoreManagerOptions) {
    this.#clock = options.clock;
    this.#auditor = options.auditor;
    this.#placement = options.placement;
  }

  /** Resolves when all changes so far have succeeded or failed. */
  async flush(): Promise<void> {
    await this.#changes.run(() => undefined);
  }

  /** Registers a store that announces itself. `starts` is the number of its starts, including this one. */
  async put(store: Store, starts: number | undefined, requireCaller?: CallerCheck): Promise<Refusal | undefined> {
    const eventOf = (current: StoreRecord | undefined): { readonly event?: EventInput } => {
      const event = { type: 'store-joined', storeId: store.id } as const;
      const before = current?.store.address;
      return before === undefined
        ? { event: { ...event, message: `store ${store.id} joined at ${store.address}` } }
        : before === store.address
          ? {}
          : { event: { ...event, message: `store ${store.id} is now at ${store.address}; it was at ${before}` } };
    };
    const result = await this.#plan(
      store.id,
      (current) => {
        const planned = this.#placement.planPutStore(store, starts);
        return planned.type === 'refused'
          ? planned
          : { type: 'ok', value: { record: planned.value, ...eventOf(current) } };
      },
      requireCaller,
    );
    return result.type === 'refused' ? result.refusal : undefined;
  }

  /** Drains, removes or restores a store at an administrator's request. */
  async setState(id: StoreId, target: StoreTarget, options: StoreStateOptions): Promise<Refusal | undefined> {
    const { actor, reason = '', certificate } = options;
    const event: EventInput = {
      type: 'store-state',
      ...(target === 'removing' && { subtype: target }),
      message: `store ${id} was set to ${target}`,
      storeId: id,
      actor,
      reason,
      certificate,
    };
    const result = await this.#plan(
      id,
      () => {
        const { physicallyDestroyed, expectVersion } = options;
        const planned = this.#placement.planStoreState(id, target, physicallyDestroyed, expectVersion);
        return planned.type === 'refused'
          ? planned
          : {
              type: 'ok',
              value: planned.value === undefined || options.dryRun ? undefined : { record: planned.value, event },
            };
      },
      options.requireCaller,
    );
    return result.type === 'refused' ? result.refusal : undefined;
  }

  /** Changes the settings or labels of a store at an administrator's request. */
  async setSettings(
    id: StoreId,
    change: StoreSettingsChange,
    options: StoreChangeOptions,
  ): Promise<Refusal | undefined> {
    const { actor, reason = '', certificate } = options;
    const event: EventInput = {
      type: 'store-settings',
      message: `settings of store ${id} were changed: ${JSON.stringify(change)}`,
      storeId: id,
      actor,
      reason,
      certificate,
    };
    const result = await this.#plan(
      id,
      () => {
        const planned = this.#placement.planStoreSettings(id, change, options.expectVersion);
        return planned.type === 'refused'
          ? planned
          : { type: 'ok', value: planned.value === undefined ? undefined : { record: planned.value, event } };
      },
      options.requireCaller,
    );
    return result.type === 'refused' ? result.refusal : undefined;
  }

  /** Pauses a store at an administrator's request, or resumes it if `order` is undefined. */
  async setPause(
    id: StoreId,
    order: StorePauseOrder | undefined,
    {
      actor,
      reason = '',
      certificate,
      expectVersion,
      dryRun,
      requireCaller,
    }: StoreChangeOptions & { readonly dryRun: boolean },
  ): Promise<Refusal | undefined> {
    const result = await this.#plan(
      id,
      () => {
        const { cluster } = this.#placement;
        const planned: Result<StoreRecord | undefined> =
          order === undefined
            ? planStoreResume(cluster, id, expectVersion)
            : planStorePause({ cluster, clock: this.#clock }, id, order, expectVersion);
        if (planned.type === 'refused' || planned.value === undefined || dryRun) {
          return planned.type === 'refused' ? planned : { type: 'ok', value: undefined };
        }
        const record = planned.value;
        const { pause } = record.settings ?? {};
        const message =
          pause === undefined
            ? `store ${id} was resumed`
            : `store ${id} was ${pause.isUnavailable === true ? 'made unavailable' : 'paused'} for ${Math.ceil((pause.untilWallMs - pause.sinceWallMs) / 1_000)} s`;
        return {
          type: 'ok',
          value: { record, event: { type: 'store-state', message, storeId: id, actor, reason, certificate } },
        };
      },
      requireCaller,
    );
    return result.type === 'refused' ? result.refusal : undefined;
  }

  /** Resumes the stores whose pause has expired. */
  async endPauses(): Promise<void> {
    const view = { cluster: this.#placement.cluster, clock: this.#clock };
    for (const id of pausesOver(view)) {
      await this.#plan(id, () => {
        const planned = pausesOver(view).includes(id) ? planStoreResume(view.cluster, id) : undefined;
        const record = planned?.type === 'ok' ? planned.value : undefined;
        const event: EventInput = { type: 'store-state', message: `the pause of store ${id} has expired`, storeId: id };
        return { type: 'ok', value: record === undefined ? undefined : { record, event } };
      });
    }
  }

  /** Persists the time of a store's latest heartbeat. */
  async noteHeartbeat(id: StoreId, wallMs: number): Promise<void> {
    await this.#plan(id, (current) => ({
      type: 'ok',
      value: current === undefined ? undefined : { record: { ...current, lastHeartbeatWallMs: Math.max(wallMs, 0) } },
    }));
  }

  /** Marks a drained store as removed, unless it has received a replica in the meantime. */
  async removeEmpty(id: StoreId): Promise<void> {
    const event: EventInput = { type: 'store-state', message: `store ${id} is empty and was removed`, storeId: id };
    await this.#plan(id, () => {
      const record = this.#placement.planRemovals().find((planned) => planned.store.id === id);
      return { type: 'ok', value: record === undefined ? undefined : { record, event } };
    });
  }

  /** Plans a store's next record after all earlier changes have been applied, writes it, then applies it. */
  #plan(
    id: StoreId,
    plan: (current: StoreRecord | undefined) => Result<Planned>,
    requireCaller?: CallerCheck,
  ): Promise<Result<Planned>> {
    const run = async (): Promise<Result<Planned>> => {
      const planned = plan(this.#placement.cluster.store(id)?.record);
      if (planned.type === 'refused' || planned.value === undefined) {
        return planned;
      }
      const { record, event } = planned.value;
      assert(record.store.id === id, 'a store change is about one store', { store: id });
      const result = await this.#auditor.change({ type: 'put-store', record }, event === undefined ? [] : [event]);
      assert(result.type === 'done', 'a store record is never refused', { store: id });
      this.#placement.cluster.applyStoreRecord(record, this.#clock.monoMs());
      return planned;
    };
    return this.#changes.run(run, requireCaller);
  }
}
