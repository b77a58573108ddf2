/** Keeps one connection per store and creates it on first use. */
import type { StoreId } from '../../base/ids.ts';
import { StoreConn, type StoreConnOptions } from './store-conn.ts';

export type ChannelPoolOptions = Omit<StoreConnOptions, 'storeId'>;

export class ChannelPool {
  readonly #options: ChannelPoolOptions;
  readonly #conns = new Map<StoreId, StoreConn>();

  constructor(options: ChannelPoolOptions) {
    this.#options = options;
  }

  conn(storeId: StoreId): StoreConn {
    const known = this.#conns.get(storeId);
    if (known !== undefined) {
      return known;
    }
    const conn = new StoreConn({ ...this.#options, storeId });
    this.#conns.set(storeId, conn);
    return conn;
  }

  isAvailable(storeId: StoreId): boolean {
    return this.#conns.get(storeId)?.isAvailable ?? true;
  }

  close(cause: unknown): void {
    for (const conn of this.#conns.values()) {
      conn.close(cause);
    }
    this.#conns.clear();
  }
}
