/**
 * Limits the memory of the values that a store has read for its callers and not yet sent. A read without a share waits for one.
 *
 * Most replies share one pool. A reply that is too large for the pool, or whose caller has used up its share, can become *oversized*.
 * Each caller has at most one such reply, and it grows only while the others are small together. So the reply that grew last can always
 * finish, and scans that each hold a part of the pool cannot block each other permanently.
 */
import { hasShare } from '../../base/fair-share.ts';
import { KIB } from '../../base/units.ts';
import type { Clock } from '../../env/clock.ts';
import { ReadRefusedError } from '../../env/engine.ts';
import type { Account } from './account.ts';
import type { Client } from './client.ts';

/** Replies up to this size share twice the capacity, so that they pass while larger ones wait. */
export const SMALL_REPLY_BYTES: number = 128 * KIB;
/** A reply in the pool takes at most this part of it. */
const POOLED_SHARE_MAX = 1 / 6;
/** An oversized reply that has been in transit for this long is dropped if it blocks another client. */
const SENDING_MS_MAX = 30_000;

/** The memory of one reply. Only {@link ReplyMemory} changes it. */
export interface Share {
  readonly client: Client;
  heldBytes: number;
  isOversized: boolean;
  /** When the reply was given to the transport. */
  readonly sendingSinceMs: number | undefined;
}

interface Waiter {
  readonly share: Share;
  readonly bytes: number;
  readonly end: (failure?: Error) => void;
}

export class ReplyMemory {
  readonly #clock: Clock;
  readonly #capacityBytes: number;
  readonly #oversized = new Map<Account, Share>();
  /** The waiters of each caller, oldest first. The caller that was served last is at the end. */
  readonly #waiting = new Map<Account, Waiter[]>();
  #pooledBytes = 0;
  #oversizedBytes = 0;

  constructor(clock: Clock, capacityBytes: number) {
    this.#clock = clock;
    this.#capacityBytes = capacityBytes;
  }

  get usedBytes(): number {
    return this.#pooledBytes + this.#oversizedBytes;
  }

  bytesOf(account: Account): number {
    return account.replyBytes + (this.#oversized.get(account)?.heldBytes ?? 0);
  }

  waitersOf(account: Account): number {
    return this.#waiting.get(account)?.length ?? 0;
  }

  /** Returns whether the caller has used so much of its share that it should read in small steps. */
  isScarce({ replyBytes }: Account): boolean {
    return !hasShare(4 * replyBytes, this.#pooledBytes, this.#capacityBytes);
  }

  tryTake(share: Share, bytes: number): boolean {
    const { account } = share.client;
    if (share.isOversized || !this.#fitsPool(account, share.heldBytes + bytes)) {
      if (this.#isBlocked(share)) {
        return false;
      }
      this.#setOversized(share, true);
    }
    this.add(share, bytes);
    return true;
  }

  /** Waits until the bytes are taken. It rejects with {@link ReadRefusedError} at the deadline, or when the client has gone. */
  take(share: Share, bytes: number, deadlineMs: number): Promise<void> {
    const { client } = share;
    if (client.isGone) {
      return Promise.reject(new ReadRefusedError());
    }
    if (this.tryTake(share, bytes)) {
      return Promise.resolve();
    }
    return new Promise((resolve, reject) => {
      const waiters = this.#waiting.get(client.account) ?? [];
      const end = (failure?: Error): void => {
        this.#clock.clearTimer(timer);
        forget();
        waiters.splice(waiters.indexOf(waiter), 1);
        if (waiters.length === 0) {
          this.#waiting.delete(client.account);
        }
        return failure === undefined ? resolve() : reject(failure);
      };
      const giveUp = (): void => end(new ReadRefusedError());
      const timer = this.#clock.setTimer(Math.max(0, deadlineMs - this.#clock.monoMs()), giveUp, 'reply-memory');
      const forget = client.onGone(giveUp);
      const waiter = { share, bytes, end };
      waiters.push(waiter);
      this.#waiting.set(client.account, waiters);
      this.#dropStalled(share);
    });
  }

  /** Counts memory that is in use already. */
  add(share: Share, bytes: number): void {
    share.heldBytes += bytes;
    if (share.isOversized) {
      this.#oversizedBytes += bytes;
    } else {
      share.client.account.replyBytes += bytes;
      this.#pooledBytes += bytes;
    }
  }

  release(share: Share, bytes: number): void {
    this.add(share, -Math.min(bytes, share.heldBytes));
    if (share.heldBytes === 0) {
      this.#setOversized(share, false);
    }
    while (this.#waiting.size > 0 && this.#serveOne());
  }

  #fitsPool({ replyBytes }: Account, totalBytes: number): boolean {
    return totalBytes <= SMALL_REPLY_BYTES
      ? hasShare(replyBytes, this.#pooledBytes, 2 * this.#capacityBytes)
      : totalBytes <= POOLED_SHARE_MAX * this.#capacityBytes &&
          hasShare(replyBytes, this.#pooledBytes, this.#capacityBytes);
  }

  #isBlocked({ isOversized, heldBytes, client }: Share): boolean {
    return isOversized
      ? this.#oversizedBytes - heldBytes >= this.#capacityBytes
      : this.#oversizedBytes >= this.#capacityBytes || this.#oversized.has(client.account);
  }

  #setOversized(share: Share, isOversized: boolean): void {
    if (share.isOversized !== isOversized) {
      const { heldBytes, client } = share;
      this.add(share, -heldBytes);
      share.isOversized = isOversized;
      this.add(share, heldBytes);
      if (isOversized) {
        this.#oversized.set(client.account, share);
      } else {
        this.#oversized.delete(client.account);
      }
    }
  }

  #serveOne(): boolean {
    for (const [account, waiters] of this.#waiting) {
      // The caller's other reads may be waiting for its oversized one, so that one cannot wait for its turn.
      const oversized = this.#oversized.get(account);
      const canGrow = oversized !== undefined && oversized.sendingSinceMs === undefined && !this.#isBlocked(oversized);
      const waiter = (canGrow ? waiters.find(({ share }) => share === oversized) : undefined) ?? waiters[0];
      if (waiter !== undefined && this.tryTake(waiter.share, waiter.bytes)) {
        this.#waiting.delete(account);
        this.#waiting.set(account, waiters);
        waiter.end();
        return true;
      }
    }
    return false;
  }

  #dropStalled({ client: waiting }: Share): void {
    const isFull = this.#oversizedBytes >= this.#capacityBytes;
    for (const { client, sendingSinceMs = Infinity } of this.#oversized.values()) {
      const isInTheWay = client.id !== waiting.id && (isFull || client.account === waiting.account);
      if (isInTheWay && this.#clock.monoMs() - sendingSinceMs > SENDING_MS_MAX) {
        client.transport.abort(
          `a reply was not read within ${SENDING_MS_MAX / 1000} s, and other reads need its memory`,
        );
      }
    }
  }
}
