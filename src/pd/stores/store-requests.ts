/** Handles the requests of stores for bootstrap, registration and heartbeats, and the periodic work on their records. */
import { FLOOR_LEVEL } from '../../meta/feature-level.ts';
import type { StoreHeartbeat } from '../../meta/heartbeat.ts';
import { type Region, regionsEqual, type Store } from '../../meta/region.ts';
import type { StoreRecord } from '../cluster/store-info.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { ProcessManager } from '../time/process-manager.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import { StoreManager } from './store-manager.ts';
import type { CallerCheck } from '../change-queue.ts';

const notBootstrapped = (): Refusal =>
  refuse('NotBootstrapped', 'the cluster has no first store yet', 'bootstrap it with a first store');

export class StoreRequests {
  /** Executes the changes of stores, including those that administrators request. */
  readonly manager: StoreManager;
  readonly #ctx: LeaderContext;
  readonly #processes: ProcessManager;

  constructor(ctx: LeaderContext, processes: ProcessManager) {
    this.#ctx = ctx;
    this.#processes = processes;
    this.manager = new StoreManager(ctx);
  }

  onStoreHeartbeat(heartbeat: StoreHeartbeat): Refusal | undefined {
    const record = this.#ctx.placement.cluster.store(heartbeat.storeId)?.record;
    if (record !== undefined && record.store.state !== 'tombstone' && isOfEarlierIncarnation(heartbeat, record)) {
      return undefined;
    }
    const refusal = this.#ctx.act((placement) => placement.onStoreHeartbeat(heartbeat));
    const wallMs = Math.floor(this.#ctx.env.clock.wallMs());
    if (refusal === undefined) {
      this.#processes.onStore(heartbeat.storeId, heartbeat.process);
    }
    if (
      refusal === undefined &&
      record !== undefined &&
      wallMs - record.lastHeartbeatWallMs >= this.#ctx.placement.cluster.config.storeHeartbeatSaveMs
    ) {
      this.#ctx.inBackground(this.manager.noteHeartbeat(heartbeat.storeId, wallMs));
    }
    return refusal;
  }

  /**
   * First store and first region. Refused with AlreadyBootstrapped when another store was first; a store that repeats
   * its own bootstrap, because it crashed or lost the answer, is told that it succeeded.
   */
  async bootstrap(store: Store, region: Region): Promise<Refusal | undefined> {
    const record: StoreRecord = {
      store: { ...store, state: 'up' },
      physicallyDestroyed: false,
      lastHeartbeatWallMs: 0,
    };
    const result = await this.#ctx.log.propose({
      type: 'bootstrap',
      store: record,
      region,
      wallMs: Math.max(0, Math.floor(this.#ctx.env.clock.wallMs())),
    });
    if (result.type === 'done') {
      this.#ctx.act((placement) => placement.bootstrapped(record, region));
      return undefined;
    }
    const first = this.#ctx.log.state.meta?.firstRegion;
    if (result.reason === 'exists' && first !== undefined && regionsEqual(first, region)) {
      return undefined;
    }
    return result.reason === 'exists'
      ? refuse('AlreadyBootstrapped', 'the cluster already exists', 'join it: drop the prepared first region')
      : refuse(
          'InvalidArgument',
          'the first region must cover everything, with one peer on the first store and ids above 0',
          'allocate ids first',
        );
  }

  /** The region the cluster was founded with; a store that repeats its bootstrap recognizes its own. */
  get firstRegion(): Region | undefined {
    return this.#ctx.log.state.meta?.firstRegion;
  }

  /**
   * A store announces itself.
   * @param starts counts its starts, this one included
   * @param featureLevel what it understands
   */
  async putStore(
    store: Store,
    starts?: number,
    featureLevel: number = FLOOR_LEVEL,
    requireCaller?: CallerCheck,
  ): Promise<Refusal | undefined> {
    if (!this.#ctx.placement.cluster.bootstrapped) {
      return notBootstrapped();
    }
    return this.#processes.admit(store.id, featureLevel, () => this.manager.put(store, starts, requireCaller));
  }

  /** Removes the stores that have been emptied, and ends expired pauses. */
  tick(): void {
    for (const { store } of this.#ctx.placement.stores.planRemovals()) {
      this.#ctx.inBackground(this.manager.removeEmpty(store.id));
    }
    this.#ctx.inBackground(this.manager.endPauses());
  }
}

/** A late heartbeat may claim a feature level that the store no longer supports. Clocks can jump, so the start count is preferred. */
function isOfEarlierIncarnation(
  { process: report, startTimeSeconds }: StoreHeartbeat,
  { starts = 0, store }: StoreRecord,
): boolean {
  return report?.starts === undefined ? starts > 1 && startTimeSeconds < store.startTimestamp : report.starts < starts;
}
