/** Changes stores during one PD leadership: plans each change on the result of all earlier ones, writes it, then applies it. */
import { assert } from '../../base/assert.ts';
import type { StoreId } from '../../base/ids.ts';
import type { Store } from '../../meta/region.ts';
import type { EventInput } from '../cluster/events.ts';
import type { StoreRecord } from '../cluster/store-info.ts';
import type { StoreSettingsChange } from '../cluster/store-settings.ts';
import type { LeaderContext } from '../leader-context.ts';
import { ok, type Refusal, type Result } from '../schedule/verdict.ts';
import { type StorePauseOrder, pausesOver, planStorePause, planStoreResume } from './store-pause.ts';
import type { StoreTarget } from './store-planner.ts';
import { type CallerCheck, ChangeQueue, type Requested } from '../change-queue.ts';

/** The author of a store change, and the version of the store's settings on which it is based. */
export interface StoreChangeOptions extends Requested {
  readonly actor: string;
  readonly reason?: string;
  readonly certificate?: string | undefined;
  /** If set, the change is refused unless the settings have this version. */
  readonly expectVersion?: number | undefined;
  /** Whether to only plan the change. */
  readonly dryRun?: boolean;
}

export interface StoreStateOptions extends StoreChangeOptions {
  readonly physicallyDestroyed: boolean;
}

/** Returns the next record of a store, or undefined if there is nothing to write. */
type Plan = (current: StoreRecord | undefined) => Result<StoreRecord | undefined>;

/** Returns the part of an event that names the store and the administrator. */
function requested(storeId: StoreId, { actor, reason = '', certificate }: StoreChangeOptions): Partial<EventInput> {
  return { storeId, actor, reason, certificate };
}

export class StoreManager {
  readonly #ctx: LeaderContext;
  /** Changes run in sequence, and each is planned on the result of the previous one. */
  readonly #changes = new ChangeQueue();

  constructor(ctx: LeaderContext) {
    this.#ctx = ctx;
  }

  /** Resolves when all changes so far have succeeded or failed. */
  async flush(): Promise<void> {
    await this.#changes.run(() => undefined);
  }

  /** Registers a store that announces itself. `starts` is the number of its starts, including this one. */
  put(store: Store, starts: number | undefined, requireCaller?: CallerCheck): Promise<Refusal | undefined> {
    const { cluster, stores } = this.#ctx.placement;
    const { id, address } = store;
    const eventsOf = (): EventInput[] => {
      const before = cluster.store(id)?.record.store.address;
      const message =
        before === undefined
          ? `store ${id} joined at ${address}`
          : `store ${id} is now at ${address}; it was at ${before}`;
      return before === address ? [] : [{ type: 'store-joined', storeId: id, message }];
    };
    return this.#change(id, () => stores.planPutStore(store, starts), eventsOf, { requireCaller });
  }

  /** Drains, removes or restores a store at an administrator's request. */
  setState(id: StoreId, target: StoreTarget, options: StoreStateOptions): Promise<Refusal | undefined> {
    const { physicallyDestroyed, expectVersion } = options;
    const event: EventInput = {
      type: 'store-state',
      ...(target === 'removing' && { subtype: target }),
      message: `store ${id} was set to ${target}`,
      ...requested(id, options),
    };
    const plan: Plan = () => this.#ctx.placement.stores.planStoreState(id, target, physicallyDestroyed, expectVersion);
    return this.#change(id, plan, () => [event], options);
  }

  /** Changes the settings or labels of a store at an administrator's request. */
  setSettings(id: StoreId, change: StoreSettingsChange, options: StoreChangeOptions): Promise<Refusal | undefined> {
    const message = `settings of store ${id} were changed: ${JSON.stringify(change)}`;
    const plan: Plan = () => this.#ctx.placement.stores.planStoreSettings(id, change, options.expectVersion);
    return this.#change(id, plan, () => [{ type: 'store-settings', message, ...requested(id, options) }], options);
  }

  /** Pauses a store at an administrator's request, or resumes it if `order` is undefined. */
  setPause(id: StoreId, order: StorePauseOrder | undefined, options: StoreChangeOptions): Promise<Refusal | undefined> {
    const { cluster } = this.#ctx.placement;
    const plan: Plan = () =>
      order === undefined
        ? planStoreResume(cluster, id, options.expectVersion)
        : planStorePause({ cluster, clock: this.#ctx.env.clock }, id, order, options.expectVersion);
    const eventsOf = ({ settings }: StoreRecord): EventInput[] => {
      const pause = settings?.pause;
      const message =
        pause === undefined
          ? `store ${id} was resumed`
          : `store ${id} was ${pause.isUnavailable === true ? 'made unavailable' : 'paused'} for ${Math.ceil((pause.untilWallMs - pause.sinceWallMs) / 1_000)} s`;
      return [{ type: 'store-state', message, ...requested(id, options) }];
    };
    return this.#change(id, plan, eventsOf, options);
  }

  /** Resumes the stores whose pause has expired. */
  async endPauses(): Promise<void> {
    const view = { cluster: this.#ctx.placement.cluster, clock: this.#ctx.env.clock };
    for (const id of pausesOver(view)) {
      const plan: Plan = () => (pausesOver(view).includes(id) ? planStoreResume(view.cluster, id) : ok(undefined));
      const message = `the pause of store ${id} has expired`;
      await this.#change(id, plan, () => [{ type: 'store-state', message, storeId: id }]);
    }
  }

  /** Persists the time of a store's latest heartbeat. */
  async noteHeartbeat(id: StoreId, wallMs: number): Promise<void> {
    const plan: Plan = (current) => ok(current && { ...current, lastHeartbeatWallMs: Math.max(wallMs, 0) });
    await this.#change(id, plan, () => []);
  }

  /** Marks a drained store as removed, unless it has received a replica in the meantime. */
  async removeEmpty(id: StoreId): Promise<void> {
    const event: EventInput = { type: 'store-state', message: `store ${id} is empty and was removed`, storeId: id };
    const plan: Plan = () => ok(this.#ctx.placement.stores.planRemovals().find(({ store }) => store.id === id));
    await this.#change(id, plan, () => [event]);
  }

  /** Plans a store's next record after all earlier changes have been applied, writes it, then applies it. */
  #change(
    id: StoreId,
    plan: Plan,
    eventsOf: (record: StoreRecord) => readonly EventInput[],
    { dryRun = false, requireCaller }: Pick<StoreChangeOptions, 'dryRun' | 'requireCaller'> = {},
  ): Promise<Refusal | undefined> {
    const { placement, auditor, env } = this.#ctx;
    return this.#changes.run(async () => {
      const planned = plan(placement.cluster.store(id)?.record);
      if (planned.type === 'refused') {
        return planned.refusal;
      }
      const record = planned.value;
      if (record !== undefined && !dryRun) {
        assert(record.store.id === id, 'a store change is about one store', { store: id });
        const result = await auditor.change({ type: 'put-store', record }, eventsOf(record));
        assert(result.type === 'done', 'a store record is never refused', { store: id });
        placement.cluster.applyStoreRecord(record, env.clock.monoMs());
      }
      return undefined;
    }, requireCaller);
  }
}
