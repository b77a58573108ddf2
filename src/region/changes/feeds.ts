/**
 * The readers that wait for changes of a region. A write wakes only the readers of its keys, and hands them the changes. The
 * others cost nothing: the feed of the region remembers for all of them how far nothing of theirs has changed.
 */
import type { RegionId } from '../../base/ids.ts';
import { FULL_RANGE, type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import type { FoundChange } from '../../codec/change-record.ts';
import type { ExecResult } from '../messages.ts';
import { RangeIndex } from './range-index.ts';

/** What a reader waits for. */
export interface Interest {
  readonly range: KeyRange;
  /** The newest commit of the region when the reader began to wait. */
  readonly sinceTs: bigint;
  /** The wait continues after a wakeup with changes. */
  readonly isLasting?: boolean;
}

export interface Wakeup {
  /** The range had no change from the start of the wait, or the previous wakeup, up to this timestamp. */
  readonly quietTs: bigint;
  /** All changes of the range after `quietTs`. If there are none, the reader must look at the region again. */
  readonly changes: readonly FoundChange[];
  /** The newest commit that `changes` covers. */
  readonly throughTs: bigint;
}

export type Wake = (wakeup: Wakeup) => void;

/** Ends a wait. It returns the timestamp up to which the range had no change, or 0 if the reader was woken before. */
export type EndWait = () => bigint;

/** The commits of a region after `sinceTs` and up to `throughTs`. */
export interface Commits {
  readonly sinceTs: bigint;
  readonly throughTs: bigint;
  readonly changes: readonly FoundChange[];
}

interface Waiter {
  readonly range: KeyRange;
  readonly wake: Wake;
  readonly isLasting: boolean;
  isWaiting: boolean;
  /** A lasting wait has had changes, which it may not have been given yet. */
  wasWoken: boolean;
}

interface Feed {
  readonly waiters: RangeIndex<Waiter>;
  throughTs: bigint;
}

const ANY_CHANGE: Interest = { range: FULL_RANGE, sinceTs: 0n };

/** Whether an admin command can end a part of the history or move it. Routine commands must not wake every reader. */
export function concernsReaders(result: ExecResult): boolean {
  return result.type === 'drop-history'
    ? result.dropped.length > 0
    : result.type !== 'compact-log' && result.type !== 'set-capture' && result.type !== 'compute-hash';
}

export class Feeds {
  readonly #feeds: Map<RegionId, Feed> = new Map();

  /** Calls `wake` once, when the range has changes or the region itself has changed. */
  wait(region: RegionId, wake: Wake, { range, sinceTs, isLasting = false }: Interest = ANY_CHANGE): EndWait {
    const feed = this.#feedAt(region, sinceTs) ?? { waiters: new RangeIndex<Waiter>(), throughTs: sinceTs };
    const waiter = { range, wake, isLasting, isWaiting: true, wasWoken: false };
    this.#feeds.set(region, feed);
    feed.waiters.add(waiter);
    return () => (this.#remove(region, feed, waiter) && !waiter.wasWoken ? feed.throughTs : 0n);
  }

  isAwaited(region: RegionId): boolean {
    return this.#feeds.has(region);
  }

  publish(region: RegionId, { sinceTs, throughTs, changes: written }: Commits): void {
    const feed = sinceTs === throughTs ? undefined : this.#feedAt(region, sinceTs);
    if (feed === undefined) {
      return;
    }
    const concerned = new Map<Waiter, FoundChange[]>();
    for (const found of written) {
      const { change } = found;
      const waiters =
        change.type === 'delete-range'
          ? feed.waiters.all().filter(({ range }) => rangesOverlap(range, change))
          : feed.waiters.containing(change.key);
      for (const waiter of waiters) {
        concerned.getOrInsert(waiter, []).push(found);
      }
    }
    feed.throughTs = throughTs;
    // All are marked first, because waking one reader can end the wait of another, which must not pass over its changes.
    concerned.forEach((_, waiter) =>
      waiter.isLasting ? (waiter.wasWoken = true) : this.#remove(region, feed, waiter),
    );
    concerned.forEach((changes, { wake }) => wake({ quietTs: sinceTs, changes, throughTs }));
  }

  /** Makes every reader look at the region again. */
  wake(region: RegionId): void {
    const feed = this.#feeds.get(region);
    if (feed !== undefined) {
      this.#feeds.delete(region);
      const { waiters, throughTs } = feed;
      for (const waiter of waiters.all()) {
        if (this.#remove(region, feed, waiter)) {
          waiter.wake({ quietTs: waiter.wasWoken ? 0n : throughTs, changes: [], throughTs });
        }
      }
    }
  }

  /** A feed that has missed commits, such as those in a snapshot, cannot continue. Its readers look for themselves. */
  #feedAt(region: RegionId, ts: bigint): Feed | undefined {
    if (this.#feeds.get(region)?.throughTs !== ts) {
      this.wake(region);
    }
    const feed = this.#feeds.get(region);
    return feed?.throughTs === ts ? feed : undefined;
  }

  #remove(region: RegionId, feed: Feed, waiter: Waiter): boolean {
    if (!waiter.isWaiting) {
      return false;
    }
    waiter.isWaiting = false;
    feed.waiters.delete(waiter);
    if (feed.waiters.isEmpty && this.#feeds.get(region) === feed) {
      this.#feeds.delete(region);
    }
    return true;
  }
}
