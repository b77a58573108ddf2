/**
 * Limits the memory of requests, with a share for each caller. A request passes three stages: encoded, queued for its start, and
 * running. Decoding can take far more time and memory than the message has bytes, so it waits while the caller has much queued. A stream
 * is not read meanwhile, and is therefore rarely refused. Running calls hold up nothing, because they may be waiting for a later request.
 */
import { hasClientShare, hasShare } from '../../base/fair-share.ts';
import type { StallMonitor } from '../../base/stall-monitor.ts';
import { KIB } from '../../base/units.ts';
import type { Account, Subaccount } from './account.ts';
import type { Client } from './client.ts';
import { decodingCostUs } from './costs.ts';
import type { Grant, Scheduler } from './scheduler.ts';

/** Smaller requests share twice the capacity, so that they pass while larger ones are refused. */
const SMALL_REQUEST_BYTES: number = 4 * KIB;
const SMALL_MESSAGE_BYTES: number = 32 * KIB;
const QUEUED_SHARE = 1 / 8;

export const NO_REQUEST_MEMORY = 'the unanswered requests of this caller use all of its share of the memory';

/** Long polls keep their memory for minutes, so they have a pool of their own. */
export type RequestPool = 'requestBytes' | 'longPollBytes';

export class RequestMemory {
  readonly #scheduler: Scheduler;
  readonly #capacityBytes: number;
  readonly #stalls: StallMonitor<Subaccount>;
  readonly #decoded: Record<RequestPool, number> = { requestBytes: 0, longPollBytes: 0 };
  #encodedBytes = 0;
  #queuedBytes = 0;

  constructor(scheduler: Scheduler, capacityBytes: number, stalls: StallMonitor<Subaccount>) {
    this.#scheduler = scheduler;
    this.#capacityBytes = capacityBytes;
    this.#stalls = stalls;
  }

  /** Returns whether a message may skip {@link decodeInTurn}. */
  mayDecodeNow({ undecoded, queued, account }: Client, bytes: number): boolean {
    return bytes <= SMALL_MESSAGE_BYTES && undecoded === 0 && (queued === 0 || !account.flow.queues.decode.isHeld);
  }

  /** Returns whether the caller has a share for another message that cannot be held back. */
  admitsEncoded({ encodedBytes }: Account): boolean {
    return encodedBytes === 0 || hasShare(encodedBytes, this.#encodedBytes, this.#capacityBytes);
  }

  /** Calls `decode` in the caller's turn, possibly before it returns. The messages of a client keep their order. */
  decodeInTurn(client: Client, bytes: number, nowMs: number, decode: () => void): void {
    const count = (change: number): void => {
      client.undecoded += change;
      client.account.encodedBytes += change * bytes;
      this.#encodedBytes += change * bytes;
    };
    const start = (grant: Grant): void => {
      count(-1);
      this.#scheduler.runUndivided(grant, decode);
      client.setPaused(client.undecoded > 0);
    };
    count(1);
    this.#scheduler.submit(client.account.flow, 'decode', { start }, decodingCostUs(bytes), nowMs);
    client.setPaused(client.undecoded > 0);
  }

  /** Returns whether the client has a share for another decoded request. */
  admits({ account, subaccount }: Client, pool: RequestPool, bytes: number, isKeepAlive: boolean): boolean {
    const factor = isKeepAlive ? 3 : bytes <= SMALL_REQUEST_BYTES ? 2 : 1;
    const isOnlySmall = account[pool] + bytes <= SMALL_REQUEST_BYTES;
    if (
      isOnlySmall ||
      hasClientShare(subaccount[pool], account[pool], this.#decoded[pool], factor * this.#capacityBytes)
    ) {
      return true;
    }
    this.#stalls.noteShortage(subaccount);
    return false;
  }

  addDecoded(client: Client, pool: RequestPool, bytes: number): void {
    client.heldBytes += bytes;
    client.subaccount[pool] += bytes;
    client.account[pool] += bytes;
    this.#decoded[pool] += bytes;
  }

  /** Counts a call that begins (1) or ends (-1) to wait for its start. */
  noteQueued(client: Client, change: 1 | -1, bytes: number): void {
    const { account } = client;
    client.queued += change;
    account.queuedBytes += change * bytes;
    this.#queuedBytes += change * bytes;
    account.flow.queues.decode.isHeld =
      account.queuedBytes > 0 && !hasShare(account.queuedBytes, this.#queuedBytes, QUEUED_SHARE * this.#capacityBytes);
  }
}
