/**
 * The values of recorded regions that have a TTL, in the order in which they expire. Every replica keeps the queue, so that a new
 * leader can remove them on time. The queue is held in memory only. The apply FSM adds what it writes, and asks for a scan of
 * what a region held before. `store/jobs/watched-expiry.ts` runs the scans and proposes the removals.
 *
 * An entry may outlive its value. That is harmless, because a removal applies only to a value with the same expiry time.
 */
import { EMPTY_BYTES, toHex } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import { KeyMap } from '../../base/key-map.ts';
import { intersectRanges, type KeyRange } from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import { isExpired } from '../../codec/data-value.ts';
import type { Region } from '../../meta/region.ts';

/** Beyond this size the queue drops the entries that expire last, and a later scan finds them again. */
const QUEUE_BYTES_MAX: number = 32 * MIB;
/** The approximate memory of an entry, apart from its key. */
const ENTRY_BYTES = 320;
/** The scan for dropped entries starts this long before the first of them expires. */
const RESCAN_LEAD_MS = 20_000;
const TIME_BYTES = 8;

export interface Expiry {
  readonly key: Uint8Array;
  readonly expireAtMs: number;
}

export interface QueuedExpiry extends Expiry {
  /** The cluster time at which the entry first came up. It is undefined before that. */
  firstDueMs: number | undefined;
  /** Its removal is in flight. */
  isProposed: boolean;
}

export interface RegionScan {
  readonly regionId: RegionId;
  readonly range: KeyRange;
  /** The scan must not start before this cluster time. */
  readonly atMs: number;
}

/** The bytes sort by time, and then by key. */
function orderOf({ key, expireAtMs }: Expiry): Uint8Array {
  const order = new Uint8Array(TIME_BYTES + key.length);
  // Positive floating-point numbers in big-endian form sort like their values.
  new DataView(order.buffer).setFloat64(0, expireAtMs);
  order.set(key, TIME_BYTES);
  return order;
}

export class ExpiryQueue {
  /** Called whenever the queue gets work. */
  onWork: (() => void) | undefined;
  /** The scans that are wanted, at most one for each region. */
  readonly scans: Map<RegionId, RegionScan> = new Map();
  /** Watched parts of regions whose scan has not finished. They are read first, because they are usually small. */
  readonly watchedRanges: KeyRange[] = [];
  /** The regions whose scan has not finished, with the watched ranges that were already noted. */
  readonly #unscanned: Map<RegionId, Set<string>> = new Map();
  readonly #entries: KeyMap<QueuedExpiry> = new KeyMap();
  readonly #regionOfKey: (key: Uint8Array) => Region | undefined;
  readonly #bytesMax: number;
  #bytes = 0;
  #cursor: Uint8Array = EMPTY_BYTES;

  constructor(regionOfKey: (key: Uint8Array) => Region | undefined, bytesMax: number = QUEUE_BYTES_MAX) {
    this.#regionOfKey = regionOfKey;
    this.#bytesMax = bytesMax;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** Asks for a scan of a region whose values may be missing from the queue. */
  scan({ id, range }: Region): void {
    this.scans.set(id, { regionId: id, range, atMs: 0 });
    this.#unscanned.set(id, new Set());
    this.onWork?.();
  }

  /** Call when a scan has finished, or when its region has left the store. */
  endScan(region: RegionId): void {
    if (this.scans.get(region)?.atMs !== 0) {
      this.#unscanned.delete(region);
    }
  }

  /** Call when a reader waits for changes of a range. It then does not have to wait for the scan of the whole region. */
  noteWatched(region: Region, range: KeyRange): void {
    const noted = this.#unscanned.get(region.id);
    if (noted === undefined) {
      return;
    }
    const part = intersectRanges(range, region.range);
    const name = `${toHex(range.start)}-${toHex(range.end)}`;
    if (part !== undefined && !noted.has(name)) {
      noted.add(name);
      this.watchedRanges.push(part);
      this.onWork?.();
    }
  }

  add(expiry: Expiry): void {
    const order = orderOf(expiry);
    if (this.#entries.has(order)) {
      return;
    }
    const key = order.subarray(TIME_BYTES);
    this.#entries.set(order, { key, expireAtMs: expiry.expireAtMs, firstDueMs: undefined, isProposed: false });
    this.#bytes += ENTRY_BYTES + key.length;
    while (this.#bytes > this.#bytesMax) {
      const [, last] = this.#entries.last() as [Uint8Array, QueuedExpiry];
      this.drop(last, last.expireAtMs - RESCAN_LEAD_MS);
    }
    this.onWork?.();
  }

  /** Call when the value was replaced or removed. */
  remove(expiry: Expiry): void {
    if (this.#entries.delete(orderOf(expiry))) {
      this.#bytes -= ENTRY_BYTES + expiry.key.length;
    }
  }

  /** Removes an entry whose value may still exist, and makes sure that its region is scanned again by `scanAtMs`. */
  drop(expiry: Expiry, scanAtMs: number): void {
    this.remove(expiry);
    const region = this.#regionOfKey(expiry.key);
    if (region?.capture === undefined) {
      return;
    }
    const wanted = this.scans.get(region.id);
    if (wanted === undefined || wanted.atMs > scanAtMs) {
      this.scans.set(region.id, { regionId: region.id, range: region.range, atMs: scanAtMs });
    }
  }

  /**
   * Returns entries that have expired, and leaves them in the queue. If there are more than `limit`, the next call continues after
   * them, so that entries which this store cannot remove do not hide the others.
   */
  nextDue(nowMs: number, limit: number): QueuedExpiry[] {
    const due: QueuedExpiry[] = [];
    const from = this.#cursor;
    this.#cursor = EMPTY_BYTES;
    for (const [order, entry] of this.#entries.entriesFrom(from)) {
      if (!isExpired(entry.expireAtMs, nowMs)) {
        break;
      }
      if (due.length === limit) {
        this.#cursor = order;
        break;
      }
      due.push(entry);
    }
    return due;
  }
}
