/**
 * Finds values whose time has run out. Reads never show them; this slow scan only gives their space back. The owner of
 * the callback proposes an `expire` operation per key, which removes the key only if it still holds the value with the
 * expiry seen here, so a value written meanwhile is safe.
 */
import { keyAfter, copyBytes } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import { expiryOf, isExpired } from '../../codec/data-value.ts';
import type { TimerId } from '../../env/clock.ts';
import type { Engine } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import type { Expiry } from '../../region/changes/expiry-queue.ts';
import type { StoreContext } from '../../region/context.ts';
import { stopOnReadFailure } from '../../region/jobs/engine-failure.ts';
import { refusedRead } from '../../region/maintenance/gate.ts';
import { TtlFreeRanges } from '../../storage/ttl-free-ranges.ts';
import { readValuePage } from '../../storage/values.ts';

/** What the jobs that remove expired values need from their store. */
export interface ExpiryHost {
  readonly isLeader: (region: RegionId) => boolean;
  /** Proposes the removal of at least one value, and calls `done` with the result. */
  readonly onExpired: (region: Region, keys: readonly Expiry[], done?: (isCommitted: boolean) => void) => void;
}

export interface SweepPace {
  /** Pause behind a full page. */
  readonly pageIntervalMs: number;
  /** Pause between two passes over the store. */
  readonly passIntervalMs: number;
  /** Keys read per page, and thereby the most expired keys of one callback. */
  readonly pageKeys: number;
}

export const TTL_SWEEP_DEFAULTS: SweepPace = Object.freeze({
  pageIntervalMs: 100,
  passIntervalMs: 600_000,
  pageKeys: 512,
});

const PAGE_BYTES: number = 256 * KIB;
const PAGE_SHARE_MIN = 0.1;
/** A region is swept at full speed when about this share of it has expired. */
export const BACKLOG_SHARE: number = 1 / 4;

interface ExpiryPage {
  /** The values of the page that have a TTL. */
  readonly expiries: readonly Expiry[];
  readonly keys: number;
  readonly bytes: number;
  /** The user key at which the next page starts. It is undefined at the end of the range. */
  readonly next: Uint8Array | undefined;
}

const NO_EXPIRIES: ExpiryPage = { expiries: [], keys: 0, bytes: 0, next: undefined };

/** Reads the first page of a range of user keys, after those that are known to have no TTL. */
export async function readExpiries(engine: Engine, asked: KeyRange, limit: number): Promise<ExpiryPage> {
  const free = TtlFreeRanges.of(engine);
  const range = free === undefined ? asked : free.restOf(asked);
  if (range === undefined) {
    return NO_EXPIRIES;
  }
  const noteFree = free?.beginSearch();
  const { entries, last } = await readValuePage(engine, { range, limit, maxBytes: PAGE_BYTES, expiriesOnly: true });
  const expiries: Expiry[] = [];
  let bytes = 0;
  for (const [key, value] of entries) {
    const expireAtMs = expiryOf(value);
    bytes += key.length + value.length;
    if (expireAtMs !== 0) {
      expiries.push({ key: copyBytes(key), expireAtMs });
    }
  }
  const next = last && keyAfter(last);
  if (expiries.length === 0) {
    noteFree?.({ start: range.start, end: next ?? range.end });
  }
  return { expiries, keys: entries.length, bytes, next };
}

export type SweepContext = Pick<StoreContext, 'engine' | 'clock' | 'cluster' | 'meta' | 'abort' | 'config'>;

interface SweepOptions extends SweepPace, ExpiryHost {
  /** Takes over the rest of a region in which much has expired, unless it returns false. The sweep then hurries while much has expired. */
  readonly onBacklog?: (region: RegionId) => boolean;
}

export class TtlSweeper {
  readonly #ctx: SweepContext;
  readonly #options: SweepOptions;
  #timer: TimerId | undefined;
  #isStopped = false;
  /** User key where the pass continues. */
  #from: Uint8Array = new Uint8Array(0);
  #reading: Promise<void> | undefined;

  constructor(ctx: SweepContext, options: SweepOptions) {
    this.#ctx = ctx;
    this.#options = options;
  }

  start(): void {
    this.#arm(this.#options.passIntervalMs);
  }

  /** No callback runs after this resolved. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#ctx.clock.clearTimer(this.#timer);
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
      if (refusedRead(region) === undefined && this.#options.isLeader(region.id)) {
        this.#from = Buffer.compare(region.range.start, this.#from) > 0 ? region.range.start : this.#from;
        return region;
      }
    }
    return undefined;
  }

  /** @returns how much of a full page it was: many small regions take no longer than a large one */
  async #readPage(region: Region): Promise<number> {
    const { engine, cluster } = this.#ctx;
    const { pageKeys } = this.#options;
    const page = await readExpiries(engine, { start: this.#from, end: region.range.end }, pageKeys);
    const nowMs = cluster.nowMs();
    const expired = page.expiries.filter(({ expireAtMs }) => isExpired(expireAtMs, nowMs));
    this.#from = page.next ?? region.range.end;
    if (expired.length > 0 && !this.#isStopped) {
      const isDense = page.next !== undefined && expired.length >= page.keys * BACKLOG_SHARE;
      const isTaken = isDense ? this.#options.onBacklog?.(region.id) : undefined;
      this.#from = isTaken === true ? region.range.end : this.#from;
      this.#options.onExpired(region, expired);
      if (isTaken === false) {
        return PAGE_SHARE_MIN;
      }
    }
    return page.next === undefined ? Math.max(PAGE_SHARE_MIN, page.keys / pageKeys) : 1;
  }
}
