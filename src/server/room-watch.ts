/** Looks between the reports of a store whether its history needs room, so that the cluster hears of that at once. */
import type { TimerId } from '../env/clock.ts';
import type { Engine } from '../env/engine.ts';
import type { Env } from '../env/env.ts';
import { HistoryRoom } from '../region/changes/room.ts';
import type { ClusterView } from '../region/cluster-view.ts';

const LOOK_MS = 1_000;
/** The pause behind a long look, in lengths of it. */
const REST_FACTOR = 4;
const WARNING_PAUSE_MS = 60_000;

export interface RoomWatchOptions {
  readonly env: Pick<Env, 'clock' | 'log'>;
  readonly cluster: ClusterView;
  readonly engine: () => Engine;
  /** Undefined while it is not known, or the store does not serve. */
  readonly capacityBytes: () => number | undefined;
  /** Tells {@link RoomWatch.cutMs}, and learns that of the other stores. Never rejects. */
  readonly report: () => Promise<void>;
}

export class RoomWatch {
  readonly #options: RoomWatchOptions;
  #room: HistoryRoom | undefined;
  #timer: TimerId | undefined;
  #isStopped = false;
  #warnedMs = -Infinity;

  constructor(options: RoomWatchOptions) {
    this.#options = options;
  }

  /** See {@link HistoryRoom.cutMs}. */
  get cutMs(): number {
    return this.#room?.cutMs ?? 0;
  }

  start(): void {
    this.#arm(LOOK_MS);
  }

  stop(): void {
    this.#isStopped = true;
    this.#options.env.clock.clearTimer(this.#timer);
  }

  #arm(pauseMs: number): void {
    if (!this.#isStopped) {
      this.#timer = this.#options.env.clock.setTimer(pauseMs, () => void this.#look(), 'history-room');
    }
  }

  async #look(): Promise<void> {
    const { env, cluster, report } = this.#options;
    const beganMs = env.clock.monoMs();
    await this.#measure().catch((cause: unknown) =>
      env.log.debug({ cause }, 'the size of the history could not be measured'),
    );
    const tookMs = env.clock.monoMs() - beganMs;
    if (!this.#isStopped && (this.cutMs > 0 || (cluster.history?.crowded.size ?? 0) > 0)) {
      await report();
    }
    this.#arm(Math.max(LOOK_MS, REST_FACTOR * tookMs));
  }

  async #measure(): Promise<void> {
    const { env, cluster, engine, capacityBytes } = this.#options;
    const [capacity, nowMs] = [capacityBytes(), cluster.nowMs()];
    if (capacity === undefined || nowMs === undefined) {
      return;
    }
    if (this.#room?.engine !== engine()) {
      this.#room = new HistoryRoom(engine());
    }
    await this.#room.measure(capacity, nowMs);
    if (this.cutMs > 0 && nowMs - this.#warnedMs >= WARNING_PAUSE_MS) {
      this.#warnedMs = nowMs;
      env.log.warn(
        { keptMs: nowMs - this.cutMs },
        'history is close to a tenth of the disk: the oldest changes are being deleted',
      );
    }
  }
}
