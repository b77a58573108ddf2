/**
 * The pages of a busy reader leave in rounds, with one message for all of its regions on this store.
 *
 * ```text
 * idle ── changes keep arriving before it has asked for the previous ones ─► busy ── no page for ROUND_MS_MAX ─► idle
 * idle: a page leaves immediately            busy: pages collect changes until the round has enough commits, or its time is over
 * ```
 *
 * A program may write only after it has seen its earlier writes, and would then wait for the end of every round. One such writer never
 * makes a reader busy. Several of them make rounds run out of time, after which rounds are smaller for a while.
 */
import { toLatin1 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { Clock, TimerId } from '../../env/clock.ts';
import { CHANGE_PAGE_BYTES } from '../../meta/capture.ts';

const ROUND_MS_MAX = 100;
const COMMITS_PER_PAGE = 12;
const ROUND_COMMITS_MAX = 128;
/** A reader is busy when a round could have saved it so many pages, beyond one for every {@link IDLE_MS_PER_PAGE}. */
const BUSY_FROM_PAGES = 32;
const IDLE_MS_PER_PAGE = 20;
const LIMITED_MS = 5000;
const READERS_PER_CLIENT_MAX = 256;

export class Rounds {
  readonly #clock: Clock;
  /** Each sends one page. */
  readonly #held = new Set<() => void>();
  #commits = 0;
  #bytes = 0;
  #timer: TimerId | undefined;
  #load = 0;
  #endedMs = -Infinity;
  #wasLate = false;
  #limit = { commits: ROUND_COMMITS_MAX, untilMs: 0 };

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Counts further commits of a page. Returns false if the caller must send it now. Otherwise the round calls `send`, possibly at once.
   * @param wasAwaited whether the reader was already waiting for them
   */
  add(send: () => void, commits: number, bytes: number, wasAwaited: boolean): boolean {
    const nowMs = this.#clock.monoMs();
    const isFirst = this.#held.size === 0;
    if (isFirst) {
      const idleMs = nowMs - this.#endedMs;
      this.#load = idleMs > ROUND_MS_MAX ? 0 : Math.max(0, this.#load - idleMs / IDLE_MS_PER_PAGE);
    }
    const isBusy = this.#load >= BUSY_FROM_PAGES;
    // One large page, as after a pause of the reader, is no sign of a lasting load.
    const saved = Math.min(BUSY_FROM_PAGES / 8, commits - Number(isFirst && wasAwaited));
    this.#load = Math.min(2 * BUSY_FROM_PAGES, this.#load + saved);
    if (!isBusy) {
      this.#endedMs = nowMs;
      return false;
    }
    this.#held.add(send);
    this.#commits += commits;
    this.#bytes += bytes;
    const most = nowMs < this.#limit.untilMs ? this.#limit.commits : ROUND_COMMITS_MAX;
    if (this.#commits >= Math.min(most, COMMITS_PER_PAGE * this.#held.size) || this.#bytes >= CHANGE_PAGE_BYTES) {
      this.#end(false);
    } else {
      this.#timer ??= this.#clock.setTimer(ROUND_MS_MAX, () => this.#end(true), 'changes-round');
    }
    return true;
  }

  #end(isLate: boolean): void {
    this.#endedMs = this.#clock.monoMs();
    if (isLate && this.#wasLate) {
      this.#limit = { commits: Math.floor(this.#commits / 2), untilMs: this.#endedMs + LIMITED_MS };
    }
    if (this.#timer !== undefined) {
      this.#clock.clearTimer(this.#timer);
    }
    const held = [...this.#held];
    [this.#wasLate, this.#timer, this.#commits, this.#bytes] = [isLate, undefined, 0, 0];
    this.#held.clear();
    held.forEach((send) => send());
  }
}

/** A reader is a client together with the range that it follows. */
export class Readers {
  readonly #clock: Clock;
  readonly #byClient = new WeakMap<object, Map<string, Rounds>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  roundsOf(client: object, { start, end }: KeyRange): Rounds {
    const readers = this.#byClient.getOrInsertComputed(client, () => new Map());
    return readers.getOrInsertComputed(`${start.length} ${toLatin1(start)}${toLatin1(end)}`, () => {
      if (readers.size >= READERS_PER_CLIENT_MAX) {
        readers.delete(readers.keys().next().value as string);
      }
      return new Rounds(this.#clock);
    });
  }
}
