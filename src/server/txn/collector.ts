/**
 * Walks the key space when PD orders it, and takes the safe points to every region. If no key was left out, no lock below the
 * safe point remains, and PD makes it the outcome safe point. A region that does not answer holds back only that mark.
 */
import { compareBytes, EMPTY_BYTES, escapeKey } from '../../base/bytes.ts';
import { compareEnds, type KeyRange } from '../../base/key-range.ts';
import { DeadlineExceededError } from '../../client/core/errors.ts';
import type { Collect, TxnResponse } from '../../codec/txn-request.ts';
import type { Logger } from '../../env/log.ts';
import type { CollectionOrder } from '../../meta/heartbeat.ts';
import { type LockInfo, olderLock, type WalkReport } from '../../meta/txn.ts';

/** All calls have deadlines, and reject if they get no answer. */
export interface WalkedRegions {
  /** Sends the request to the leader of the region that has the key. */
  collect(key: Uint8Array, request: Collect): Promise<TxnResponse<Collect>>;
  /** Returns the end of the region that is believed to have the key. */
  endOf(key: Uint8Array): Promise<Uint8Array>;
  /** Returns the store that is believed to lead that region. */
  leaderOf(key: Uint8Array): Promise<number | undefined>;
}

export interface CollectorOptions {
  readonly log: Logger;
  readonly regions: WalkedRegions;
  readonly pd: { finishCollection(report: WalkReport): Promise<void> };
}

export class Collector {
  readonly #options: CollectorOptions;
  #walking: Promise<void> | undefined;
  #isStopped = false;
  /** The oldest lock that the running walk has left. */
  #oldestLock: LockInfo | undefined;

  constructor(options: CollectorOptions) {
    this.#options = options;
  }

  /** Starts a walk, unless one is running. The promise resolves when the walk has ended, and never rejects. */
  walk(order: CollectionOrder): Promise<void> {
    this.#walking ??= this.#walk(order)
      .catch((cause: unknown) => this.#options.log.debug({ cause }, 'a walk of the garbage collection was abandoned'))
      .finally(() => {
        this.#walking = undefined;
      });
    return this.#walking;
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #walk(order: CollectionOrder): Promise<void> {
    const { regions, pd, log } = this.#options;
    const request: Collect = { type: 'collect', ...order };
    this.#oldestLock = undefined;
    let skipped: WalkReport['skipped'];
    /** Returns the end of the last answer. After a merge, the previous one may have `reached` the end of this range already. */
    const cover = async ({ start, end }: KeyRange, reached: Uint8Array | undefined): Promise<Uint8Array> => {
      if (reached !== undefined && compareEnds(reached, end) >= 0) {
        return reached;
      }
      let key = start;
      while (!this.#isStopped) {
        const step = await this.#collect(key, request);
        if (typeof step === 'string') {
          skipped ??= { key, reason: step };
        }
        key = typeof step === 'string' ? await regions.endOf(key).catch(() => end) : step;
        if (compareEnds(key, end) >= 0) {
          break;
        }
      }
      return key;
    };
    // Each store collects one region at a time, and all stores work simultaneously.
    const byStore = new Map<number | undefined, Promise<Uint8Array>>();
    try {
      let start = EMPTY_BYTES;
      do {
        const range = { start, end: await regions.endOf(start) };
        const store = await regions.leaderOf(start);
        byStore.set(
          store,
          Promise.resolve(byStore.get(store)).then((reached) => cover(range, reached)),
        );
        start = range.end;
      } while (start.length > 0 && !this.#isStopped);
    } finally {
      await Promise.all(byStore.values());
    }
    if (this.#isStopped) {
      return;
    }
    if (skipped !== undefined) {
      log.warn(
        { ...skipped, key: escapeKey(skipped.key) },
        'the garbage collection skipped a region, so the outcomes of transactions are kept longer',
      );
    }
    await pd.finishCollection({ safePoint: order.safePoint, skipped, oldestLock: this.#oldestLock });
  }

  /**
   * The pass over the key states of a large region can outlast the request, and then continues without it. The walk needs only to
   * know the locks, which a quick request finds without that pass.
   */
  async #ask(key: Uint8Array, request: Collect): Promise<TxnResponse<Collect>> {
    const { regions } = this.#options;
    try {
      return await regions.collect(key, request);
    } catch (cause) {
      const wasServing = cause instanceof DeadlineExceededError && cause.details?.['phase'] === 'in-flight';
      if (!wasServing || request.isQuick === true || this.#isStopped) {
        throw cause;
      }
      return regions.collect(key, { ...request, isQuick: true });
    }
  }

  /** Returns the key at which the walk continues, or the reason why the region was not collected. */
  async #collect(key: Uint8Array, request: Collect): Promise<Uint8Array | string> {
    try {
      const answer = await this.#ask(key, request);
      if (answer.type === 'failed') {
        const [error] = answer.errors;
        this.#oldestLock = olderLock(this.#oldestLock, error?.type === 'locked' ? error.lock : undefined);
        return error?.type === 'abort' ? error.message : 'an old lock could not be resolved';
      }
      this.#oldestLock = olderLock(this.#oldestLock, answer.oldestLock);
      // Only the answer says which keys were covered, because the region may have split or merged since it was looked up.
      const { start, end } = answer.range;
      const isCovered = compareBytes(start, key) <= 0 && (end.length === 0 || compareBytes(key, end) < 0);
      return isCovered ? end : 'the region changed during the request';
    } catch (cause) {
      return cause instanceof Error ? cause.message : String(cause);
    }
  }
}
