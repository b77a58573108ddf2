/** Reads the load counters of one store. It keeps its connection, because the dashboard asks repeatedly. */
import type { Channel, Net } from '../../env/net.ts';
import { unaryCall } from '../../rpc/call.ts';
import type { ReplyOf } from '../../rpc/method.ts';
import { processMethods } from '../../rpc/services/process.ts';
import type { StoreInfo } from './admin-wire.ts';

export type LoadCounters = ReplyOf<(typeof processMethods)['getLoad']>;

const TIMEOUT_MS = 5_000;

export class LoadProbe {
  readonly #net: Pick<Net, 'dial'>;
  #channel: Channel | undefined;

  constructor(net: Pick<Net, 'dial'>) {
    this.#net = net;
  }

  /** The promise never rejects. */
  async read({ id, address }: Pick<StoreInfo, 'id' | 'address'>): Promise<LoadCounters | 'unreachable'> {
    try {
      this.#channel ??= this.#net.dial(address);
      const counters = await unaryCall(this.#channel, processMethods.getLoad, {}, { timeoutMs: TIMEOUT_MS });
      if (counters.storeId === id) {
        return counters;
      }
    } catch {
      // Every failure counts as no answer.
    }
    // The next call dials again, because the store may return under another address.
    this.close();
    return 'unreachable';
  }

  close(): void {
    this.#channel?.close();
    this.#channel = undefined;
  }
}
