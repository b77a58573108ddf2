/**
 * A store tells every other store how often it has started. Raft alone would not: followers talk only to their leaders, so
 * another follower would later accept an older copy of this store's disk.
 */
import type { Store } from '../../meta/region.ts';
import { openStream } from '../../rpc/call.ts';
import { peerMethods } from '../../rpc/services/peer.ts';
import type { StoreIdentity } from '../service/request-context.ts';
import { callMetadata, type Introduction, introductionMetadata } from './identity.ts';
import type { LinkEnv } from './link.ts';

const LIMIT_MS = 10_000;

export class Introductions {
  readonly #env: Pick<LinkEnv, 'net' | 'clock'>;
  readonly #self: StoreIdentity;
  /** Each function ends one introduction that is in progress. */
  readonly #running: Set<() => void> = new Set();
  #isClosed = false;

  constructor(env: Pick<LinkEnv, 'net' | 'clock'>, self: StoreIdentity) {
    this.#env = env;
    this.#self = self;
  }

  /** Tries each store once. A store that is down is told when the two next exchange messages. */
  send(stores: readonly Store[], introduction: Introduction, featureLevel: number): void {
    const { net, clock } = this.#env;
    const others = stores.filter(({ id, state }) => id !== this.#self.storeId && state !== 'tombstone');
    for (const { id, address } of this.#isClosed ? [] : others) {
      const channel = net.dial(address);
      const metadata = { ...callMetadata(this.#self, id, featureLevel), ...introductionMetadata(introduction) };
      const stream = openStream(channel, peerMethods.raftStream, { metadata });
      const finish = (): void => {
        if (this.#running.delete(finish)) {
          clock.clearTimer(timer);
          channel.close();
        }
      };
      const timer = clock.setTimer(LIMIT_MS, finish, 'store-introduction');
      this.#running.add(finish);
      stream.onMessage = finish;
      stream.onEnd = finish;
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#running.forEach((finish) => finish());
  }
}
