/** Notes what an entry changes while it is executed. Every replica comes to the same records. */
import type { KeyRange } from '../../base/key-range.ts';
import { changeRest, encodeChange, type Change, SIZE_TS, tsRest } from '../../codec/change-record.ts';
import { decodeDataValue, isExpired } from '../../codec/data-value.ts';
import type { Engine } from '../../env/engine.ts';
import { tsMs } from '../../meta/timestamp.ts';
import type { ExpiryQueue } from './expiry-queue.ts';
import { recordedBytes } from './parts.ts';
import { historyKey } from '../../engine/keyspace.ts';
import type { Capture } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';
import type { WriteTarget } from '../write/buffer.ts';

/** Stored key and value. */
export type StoredChange = readonly [Uint8Array, Uint8Array];

/** What an applier carries from one recorded entry to the next. */
export class Recording {
  readonly #engine: Engine;
  #openTs: bigint | undefined;
  /** Of all changes ever recorded in the open part. */
  bytes = 0;
  /** The part of the history for which the expiry queue was told to scan the region. */
  #scannedOpenTs: bigint | undefined;
  readonly expiries: ExpiryQueue;

  constructor(engine: Engine, expiries: ExpiryQueue) {
    this.#engine = engine;
    this.expiries = expiries;
  }

  /** Call when the disk holds this descriptor. A new part of the history may cover values that no recorder has seen. */
  noteDurable(region: Region): void {
    if (region.capture !== undefined && region.capture.openTs !== this.#scannedOpenTs) {
      this.#scannedOpenTs = region.capture.openTs;
      this.expiries.scan(region);
    }
  }

  /** Where the next entry writes to. @param changes takes the records, if the region is recorded */
  target(buffer: WriteTarget, changes: StoredChange[], { range, capture }: Region): WriteTarget {
    if (capture === undefined) {
      return buffer;
    }
    if (capture.openTs !== this.#openTs) {
      this.#openTs = capture.openTs;
      this.bytes = recordedBytes(this.#engine, { start: range.start, openTs: capture.openTs });
    }
    return new Recorder(this, buffer, changes, range.start, capture);
  }
}

class Recorder implements WriteTarget {
  readonly #recording: Recording;
  readonly #buffer: WriteTarget;
  readonly #changes: StoredChange[];
  readonly #start: Uint8Array;
  readonly #capture: Capture;
  #commitTs = 0n;
  #number = 0;
  /** The value of the entry's one record of the part's size; it grows until the batch is handed over. */
  #size: DataView | undefined;

  constructor(recording: Recording, buffer: WriteTarget, changes: StoredChange[], start: Uint8Array, capture: Capture) {
    this.#recording = recording;
    this.#buffer = buffer;
    this.#changes = changes;
    this.#start = start;
    this.#capture = capture;
  }

  /** What follows belongs to this commit. */
  beginCommit(commitTs: bigint): void {
    this.#buffer.beginCommit?.(commitTs);
    this.#commitTs = commitTs;
    this.#number = 0;
  }

  read(key: Uint8Array): Uint8Array | undefined {
    return this.#buffer.read(key);
  }

  put(key: Uint8Array, stored: Uint8Array): void {
    const { value, expireAtMs } = valueOf(stored);
    const found = this.#buffer.read(key);
    const before = found === undefined ? undefined : valueOf(found);
    const existed = before !== undefined && !isExpired(before.expireAtMs, tsMs(this.#commitTs));
    const previous = existed && this.#capture.keepsPrevious ? before.value : undefined;
    this.#buffer.put(key, stored);
    this.#note({ type: 'put', key, value, expireAtMs, previous, existed });
    this.#forgetExpiry(key, found);
    if (expireAtMs !== 0) {
      this.#recording.expiries.add({ key, expireAtMs });
    }
  }

  delete(key: Uint8Array, hasExpired: boolean = false): void {
    const before = this.#buffer.read(key);
    const previous = before !== undefined && this.#capture.keepsPrevious ? valueOf(before).value : undefined;
    this.#buffer.delete(key);
    this.#forgetExpiry(key, before);
    if (before !== undefined) {
      this.#note({ type: 'delete', key, previous, cause: hasExpired ? 'ttl' : 'client' });
    }
  }

  deleteRange(range: KeyRange): void {
    this.#buffer.deleteRange(range);
    this.#note({ type: 'delete-range', start: range.start, end: range.end });
  }

  #forgetExpiry(key: Uint8Array, stored: Uint8Array | undefined): void {
    const expireAtMs = stored === undefined ? 0 : valueOf(stored).expireAtMs;
    if (expireAtMs !== 0) {
      this.#recording.expiries.remove({ key, expireAtMs });
    }
  }

  #note(change: Change): void {
    const rest = changeRest(this.#commitTs, this.#number++);
    const { openTs } = this.#capture;
    if (this.#size === undefined) {
      this.#size = new DataView(new ArrayBuffer(BigUint64Array.BYTES_PER_ELEMENT));
      this.#changes.push([historyKey(this.#start, openTs, tsRest(SIZE_TS)), new Uint8Array(this.#size.buffer)]);
    }
    const key = historyKey(this.#start, openTs, rest);
    const record = encodeChange(change, this.#recording.bytes);
    this.#changes.push([key, record]);
    this.#recording.bytes += key.length + record.length;
    this.#size.setBigUint64(0, BigInt(this.#recording.bytes));
  }
}

function valueOf(stored: Uint8Array): { readonly value: Uint8Array; readonly expireAtMs: number } {
  const found = decodeDataValue(stored);
  if (found === undefined) {
    throw new Error('a stored value has an unknown format');
  }
  return found;
}
