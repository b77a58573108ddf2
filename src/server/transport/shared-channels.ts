/** One connection to each store for its small snapshots. An alignment sends hundreds, and a new connection costs more than one of them. */
import type { Clock, TimerId } from '../../env/clock.ts';
import type { Channel } from '../../env/net.ts';

const IDLE_MS = 5_000;

interface Shared {
  readonly channel: Promise<Channel>;
  users: number;
  idle?: TimerId;
}

export interface BorrowedChannel {
  readonly channel: Channel;
  /** @param isBroken the next transfer looks the store up again, and gets a new connection */
  release(isBroken: boolean): void;
}

export class SharedChannels {
  readonly #clock: Clock;
  readonly #dial: (storeId: number) => Promise<Channel>;
  readonly #byStore = new Map<number, Shared>();

  constructor(clock: Clock, dial: (storeId: number) => Promise<Channel>) {
    this.#clock = clock;
    this.#dial = dial;
  }

  async borrow(storeId: number): Promise<BorrowedChannel> {
    const shared = this.#byStore.getOrInsertComputed(storeId, () => ({ channel: this.#dial(storeId), users: 0 }));
    this.#clock.clearTimer(shared.idle);
    shared.users++;
    const release = (isBroken: boolean): void => {
      shared.users--;
      if (isBroken || this.#byStore.get(storeId) !== shared) {
        this.#retire(storeId, shared);
      } else if (shared.users === 0) {
        shared.idle = this.#clock.setTimer(IDLE_MS, () => this.#retire(storeId, shared), 'snapshot-channel-idle');
      }
    };
    try {
      return { channel: await shared.channel, release };
    } catch (error) {
      release(true);
      throw error;
    }
  }

  close(): void {
    this.#byStore.forEach((shared, storeId) => this.#retire(storeId, shared));
  }

  /** The transfers that still use the connection may finish. */
  #retire(storeId: number, shared: Shared): void {
    this.#clock.clearTimer(shared.idle);
    if (this.#byStore.get(storeId) === shared) {
      this.#byStore.delete(storeId);
    }
    if (shared.users === 0) {
      shared.channel.then(
        (channel) => channel.close(),
        () => {},
      );
    }
  }
}
