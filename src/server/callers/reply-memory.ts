/**
 * Limits the memory of the values that a store has read for its callers and not yet sent. A read without a share waits for one.
 *
 * Most replies share one pool. A reply that is too large for the pool, or whose client has used up its share, can become *oversized*.
 * Each client has at most one such reply, and it grows only while the others are small together. So the reply that grew last can always
 * finish, and scans that each hold a part of the pool cannot block each other permanently.
 */
import { hasClientShare, hasShare } from '../../base/fair-share.ts';
import type { StallMonitor } from '../../base/stall-monitor.ts';
import { KIB } from '../../base/units.ts';
import type { Clock } from '../../env/clock.ts';
import { ReadRefusedError } from '../../env/engine.ts';
import type { Account, Subaccount } from './account.ts';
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
  /** Other clients wait for this read, and its memory is released without being sent. It therefore passes its client's backlog. */
  readonly readsForOthers: boolean;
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
  readonly #stalls: StallMonitor<Subaccount>;
  readonly #oversized = new Map<Subaccount, Share>();
  /** The waiters of each client, oldest first. The client that was served last is at the end. */
  readonly #waiting = new Map<Subaccount, Waiter[]>();
  #pooledBytes = 0;
  #oversizedBytes = 0;

  constructor(clock: Clock, capacityBytes: number, stalls: StallMonitor<Subaccount>) {
    this.#clock = clock;
    this.#capacityBytes = capacityBytes;
    this.#stalls = stalls;
  }

  get usedBytes(): number {
    return this.#pooledBytes + this.#oversizedBytes;
  }

  bytesOf(account: Account): number {
    return account.replyBytes + account.oversizedBytes;
  }

  waitersOf({ subaccounts }: Account): number {
    return [...subaccounts.values()].reduce((sum, one) => sum + (this.#waiting.get(one)?.length ?? 0), 0);
  }

  hasWaiters({ subaccount }: Client): boolean {
    return this.#waiting.has(subaccount);
  }

  waiting(): Iterable<Subaccount> {
    return this.#waiting.keys();
  }

  /** Returns whether the caller has used so much of its share that it should read in small steps. */
  isScarce({ replyBytes }: Account): boolean {
    return !hasShare(4 * replyBytes, this.#pooledBytes, this.#capacityBytes);
  }

  tryTake(share: Share, bytes: number): boolean {
    if (share.isOversized || !this.#fitsPool(share, share.heldBytes + bytes)) {
      if (this.#isBlocked(share)) {
        this.#stalls.noteShortage(share.client.subaccount);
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
      const waiters = this.#waiting.get(client.subaccount) ?? [];
      const end = (failure?: Error): void => {
        this.#clock.clearTimer(timer);
        forget();
        waiters.splice(waiters.indexOf(waiter), 1);
        if (waiters.length === 0) {
          this.#waiting.delete(client.subaccount);
        }
        return failure === undefined ? resolve() : reject(failure);
      };
      const giveUp = (): void => end(new ReadRefusedError());
      const timer = this.#clock.setTimer(Math.max(0, deadlineMs - this.#clock.monoMs()), giveUp, 'reply-memory');
      const forget = client.onGone(giveUp);
      const waiter = { share, bytes, end };
      waiters.push(waiter);
      this.#waiting.set(client.subaccount, waiters);
      this.#dropOverdue(share);
    });
  }

  /** Counts memory that is in use already. */
  add(share: Share, bytes: number): void {
    const { client } = share;
    share.heldBytes += bytes;
    client.heldBytes += bytes;
    if (share.isOversized) {
      client.account.oversizedBytes += bytes;
      this.#oversizedBytes += bytes;
    } else {
      client.subaccount.replyBytes += bytes;
      client.account.replyBytes += bytes;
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

  #fitsPool({ client: { account, subaccount }, readsForOthers }: Share, totalBytes: number): boolean {
    const isSmall = totalBytes <= SMALL_REPLY_BYTES;
    const factor = readsForOthers ? 3 : isSmall ? 2 : 1;
    return (
      (isSmall || totalBytes <= POOLED_SHARE_MAX * this.#capacityBytes) &&
      hasClientShare(subaccount.replyBytes, account.replyBytes, this.#pooledBytes, factor * this.#capacityBytes)
    );
  }

  #isBlocked({ isOversized, heldBytes, client }: Share): boolean {
    return isOversized
      ? this.#oversizedBytes - heldBytes >= this.#capacityBytes
      : this.#oversized.has(client.subaccount) || !this.#hasOversizedShare(client.account);
  }

  #hasOversizedShare({ oversizedBytes }: Account): boolean {
    return hasShare(oversizedBytes, this.#oversizedBytes, this.#capacityBytes);
  }

  #setOversized(share: Share, isOversized: boolean): void {
    if (share.isOversized !== isOversized) {
      const { heldBytes, client } = share;
      this.add(share, -heldBytes);
      share.isOversized = isOversized;
      this.add(share, heldBytes);
      if (isOversized) {
        this.#oversized.set(client.subaccount, share);
      } else {
        this.#oversized.delete(client.subaccount);
      }
    }
  }

  #serveOne(): boolean {
    for (const [subaccount, waiters] of this.#waiting) {
      // The client's other reads may be waiting for its oversized one, so that one cannot wait for its turn.
      const oversized = this.#oversized.get(subaccount);
      const canGrow = oversized !== undefined && oversized.sendingSinceMs === undefined && !this.#isBlocked(oversized);
      const waiter = (canGrow ? waiters.find(({ share }) => share === oversized) : undefined) ?? waiters[0];
      if (waiter !== undefined && this.tryTake(waiter.share, waiter.bytes)) {
        this.#waiting.delete(subaccount);
        this.#waiting.set(subaccount, waiters);
        waiter.end();
        return true;
      }
    }
    return false;
  }

  #dropOverdue({ client: waiting }: Share): void {
    const isFull = this.#oversizedBytes >= this.#capacityBytes;
    for (const { client, sendingSinceMs = Infinity } of this.#oversized.values()) {
      const isInTheWay =
        client.id !== waiting.id &&
        (isFull || (client.account === waiting.account && !this.#hasOversizedShare(client.account)));
      if (isInTheWay && this.#clock.monoMs() - sendingSinceMs > SENDING_MS_MAX) {
        client.transport.abort(
          `a reply was not read within ${SENDING_MS_MAX / 1000} s, and other reads need its memory`,
        );
      }
    }
  }
}
