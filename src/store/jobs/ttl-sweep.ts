/**
 * Finds values whose time has run out. Reads never show them; this slow scan only gives their space back. The owner of
 * the callback proposes an `expire` operation per key, which removes the key only if it still holds the value with the
 * expiry seen here, so a value written meanwhile is safe.
 */
import { keyAfter, copyBytes } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import { KIB } from '../../base/units.ts';
import { decodeDataValue, isExpired } from '../../codec/data-value.ts';
import { dataRange, userKeyOf } from '../../engine/keyspace.ts';
import type { TimerId } from '../../env/clock.ts';
import type { Region } from '../../meta/region.ts';
import type { StoreContext } from '../../region/context.ts';
import { stopOnReadFailure } from '../../region/jobs/engine-failure.ts';
import { refusedRead } from '../../region/maintenance/gate.ts';

export interface ExpiredKey {
  readonly key: Uint8Array;
  readonly expireAtMs: number;
}

/** Leaves regions out of a pass. */
export interface SweepChoice {
  /** Whether the page that begins at `from` is to be read. */
  takes(region: Region, from: Uint8Array): boolean;
  /** @param dueMs the first end of a value in the page */
  onPage(region: Region, dueMs: number, isLast: boolean): void;
  onPassEnd(): void;
}

export interface SweepPace {
  /** Pause behind a full page. */
  readonly pageIntervalMs: number;
  /** Pause between two passes over the store. */
  readonly passIntervalMs: number;
  /** Keys read per page, and thereby the most expired keys of one callback. */
  readonly pageKeys: number;
}

export interface TtlSweeperOptions extends SweepPace {
  readonly choice?: SweepChoice;
  /** Only these regions are looked at: those whose leader is here and can propose. */
  readonly isLeader: (region: RegionId) => boolean;
  /** Never called with an empty list. */
  readonly onExpired: (region: Region, keys: readonly ExpiredKey[]) => void;
}

export const TTL_SWEEP_DEFAULTS: SweepPace = Object.freeze({
  pageIntervalMs: 100,
  passIntervalMs: 600_000,
  pageKeys: 512,
});

const PAGE_BYTES: number = 256 * KIB;
const PAGE_SHARE_MIN = 0.1;

type SweepContext = Pick<StoreContext, 'engine' | 'clock' | 'cluster' | 'meta' | 'abort'>;

export class TtlSweeper {
  readonly #ctx: SweepContext;
  readonly #options: TtlSweeperOptions;
  #timer: TimerId | undefined;
  #isStopped = false;
  /** User key where the pass continues. */
  #from: Uint8Array = new Uint8Array(0);
  #reading: Promise<void> | undefined;

  constructor(ctx: SweepContext, options: TtlSweeperOptions) {
    this.#ctx = ctx;
    this.#options = options;
  }

  start(): void {
    this.#arm(this.#options.passIntervalMs);
  }

  /** No callback runs after this resolved. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    if (this.#timer !== undefined) {
      this.#ctx.clock.clearTimer(this.#timer);
    }
    await this.#reading;
  }

  #arm(delayMs: number): void {
    if (!this.#isStopped) {
      this.#timer = this.#ctx.clock.setTimer(
        delayMs,
        () => {
          this.#timer = undefined;
          this.#reading = this.#step();
        },
        'ttl-sweep',
      );
    }
  }

  #endPass(): void {
    this.#from = new Uint8Array(0);
    this.#options.choice?.onPassEnd();
    this.#arm(this.#options.passIntervalMs);
  }

  /** Reads one page of the next region led here, or ends the pass. */
  async #step(): Promise<void> {
    const region = this.#nextRegion();
    if (region === undefined) {
      this.#endPass();
      return;
    }
    let share: number;
    try {
      share = await this.#readPage(region);
    } catch (cause) {
      stopOnReadFailure(this.#ctx, `values of region ${region.id}`, cause);
      return;
    }
    if (this.#from.length === 0) {
      this.#endPass();
    } else {
      this.#arm(Math.ceil(share * this.#options.pageIntervalMs));
    }
  }

  /** The first region led here that reaches beyond the position; moves the position into it. */
  #nextRegion(): Region | undefined {
    for (const region of this.#ctx.meta.from(this.#from)) {
      // A region at rest keeps what has expired until it serves again.
      const isServed = refusedRead(region) === undefined && this.#options.isLeader(region.id);
      const from = Buffer.compare(region.range.start, this.#from) > 0 ? region.range.start : this.#from;
      if (isServed && (this.#options.choice?.takes(region, from) ?? true)) {
        this.#from = from;
        return region;
      }
    }
    return undefined;
  }

  /** @returns how much of a full page it was: many small regions take no longer than a large one */
  async #readPage(region: Region): Promise<number> {
    const { engine, cluster } = this.#ctx;
    const page = await engine.scan({
      range: dataRange({ start: this.#from, end: region.range.end }),
      limit: this.#options.pageKeys,
      maxBytes: PAGE_BYTES,
    });
    const nowMs = cluster.nowMs();
    const expired: ExpiredKey[] = [];
    let dueMs = Number.POSITIVE_INFINITY;
    for (const [stored, bytes] of page.entries) {
      const value = decodeDataValue(bytes);
      dueMs = Math.min(dueMs, value?.expireAtMs || dueMs);
      if (value !== undefined && isExpired(value.expireAtMs, nowMs)) {
        expired.push({ key: copyBytes(userKeyOf(stored)), expireAtMs: value.expireAtMs });
      }
    }
    this.#options.choice?.onPage(region, dueMs, !page.more);
    const last = page.entries[page.entries.length - 1];
    this.#from = page.more && last !== undefined ? keyAfter(userKeyOf(last[0])) : region.range.end;
    if (expired.length > 0 && !this.#isStopped) {
      this.#options.onExpired(region, expired);
    }
    return page.more ? 1 : Math.max(PAGE_SHARE_MIN, page.entries.length / this.#options.pageKeys);
  }
}
