/** For one leadership: writes the pins of consumers, and tells stores which changes to keep. */
import { assert } from '../../base/assert.ts';
import type { HistoryOrders } from '../../meta/capture.ts';
import type { StoreHeartbeat } from '../../meta/heartbeat.ts';
import type { Refusal } from '../schedule/verdict.ts';
import type { StateLog } from '../state/state-log.ts';
import { type PinWish, planPin } from './stream-plan.ts';
import { orderOf, type Stream } from './stream.ts';
import type { CallerCheck, ChangeQueue } from '../change-queue.ts';

export interface StreamKeeperOptions {
  readonly log: StateLog;
  /** Cluster time, once this leader knows it. */
  readonly nowMs: () => number | undefined;
  /** Runs a change after all earlier ones of documents. */
  readonly inTurn: ChangeQueue['run'];
}

export class StreamKeeper {
  readonly #options: StreamKeeperOptions;
  readonly #crowded: Map<number, number> = new Map();
  readonly #spaceCuts: Map<number, number> = new Map();

  constructor(options: StreamKeeperOptions) {
    this.#options = options;
  }

  get all(): readonly Stream[] {
    return this.#options.log.state.streams.all;
  }

  /** Cluster time, or the last that was told. */
  get nowMs(): number {
    return this.#options.nowMs() ?? this.#options.log.state.timeReservedMs;
  }

  /** By store: the latest time before which it had changes deleted for lack of space, also if it has room again. */
  get spaceCuts(): ReadonlyMap<number, number> {
    return this.#spaceCuts;
  }

  /** The answer to a store's report. Leaders decide what is forgotten, so all stores hear of one that has no room. */
  ordersFor({ storeId, historyCutMs = 0 }: StoreHeartbeat): HistoryOrders {
    if (historyCutMs === 0) {
      this.#crowded.delete(storeId);
    } else {
      this.#crowded.set(storeId, historyCutMs);
      this.#spaceCuts.set(storeId, Math.max(historyCutMs, this.#spaceCuts.get(storeId) ?? 0));
    }
    const { nowMs } = this;
    return {
      streams: this.all.map((stream) => orderOf(stream, nowMs)),
      crowded: this.#crowded,
    };
  }

  /** @throws NotLeaderError, LeadershipLostError */
  pin(wish: PinWish, requireCaller?: CallerCheck): Promise<Refusal | undefined> {
    const { log, inTurn } = this.#options;
    return inTurn(async () => {
      const planned = planPin(log.state.streams, wish, this.nowMs);
      if (planned.type === 'refused') {
        return planned.refusal;
      }
      const result = await log.propose({ type: 'change-documents', streams: planned.value });
      assert(result.type === 'done', 'another member changed the streams', { stream: wish.stream });
      return undefined;
    }, requireCaller);
  }
}
