/** What a region holds, as far as that is known without reading it, and when it is worth reading it again. */
import { KIB, MIB } from '../../base/units.ts';
import type { KnownSize } from '../../codec/size-record.ts';
import { DeletionWatch } from './deletion-watch.ts';
import { HEAVY_SHARE } from './heavy-keys.ts';

/** A region has shrunk notably when it has lost this share of its bytes. */
const SHRUNK_SHARE = 1 / 8;
/** A smaller region is not measured on suspicion, because no decision depends on its exact size. */
const SUSPECT_BYTES_MIN: number = MIB;
/** The longest delay of a measurement on suspicion, in size checks. It is about half an hour by default. */
const BACKOFF_CHECKS_MAX = 1024;
/** A small region whose size is changing is measured after this many written bytes, because PD merges by that size. */
const STALE_BYTES_MIN: number = 64 * KIB;
/** A scan of fewer keys is so quick that it may as well find the whole size. */
const PROBED_KEYS_MIN = 16_384;

/** What was measured between two split keys. */
export interface MeasuredPart {
  readonly sizeBytes: number;
  readonly keys: number;
}

/** A scan sees only a part of the growth that happens meanwhile, so it can only confine the estimate. */
const confine = (estimate: number, scanned: number, growth: number): number =>
  Math.min(Math.max(estimate, scanned + Math.min(0, growth)), scanned + Math.max(0, growth));

export class RegionSize {
  #bytes = 0;
  #keys = 0;
  /** The size is unknown, but a partial scan has found this many keys. */
  #keysMin = 0;
  /** What it holds besides the live data (size-scan.ts). Between scans, it is estimated only for a large region. */
  oldBytes = 0;
  /** Bytes written since the region was last measured. */
  #written = 0;
  /** The estimated growth since the last measurement began (growth.ts). It is included in the figures above. */
  #bytesGrown = 0;
  #keysGrown = 0;
  /** From the first one on. */
  #deletions: DeletionWatch | undefined;
  /** The keys written or deleted, and the bytes of old versions collected, since the last measurement. */
  #keysWritten = 0;
  #collected = 0;
  /** See heavy-keys.ts. It is 1 if the size was inherited or came with a snapshot. */
  #heavyKeys = 1;
  #suspectChecks = 0;
  #backoffChecks = 2;
  /** The consecutive measurements that found about the same size. */
  #steadyMeasurements = 0;

  /** The live data, or 0 if unknown. */
  get bytes(): number {
    return this.#bytes;
  }

  /** What a copy or a scan has to read, or 0 if unknown. */
  get storedBytes(): number {
    return this.#bytes && this.#bytes + this.oldBytes;
  }

  get keys(): number {
    return Math.round(this.#keys);
  }

  /** Bytes written since the region was last measured. */
  get written(): number {
    return this.#written;
  }

  /** The written bytes after which the size may be far too low. They grow while writes only replace values. */
  get staleAfterBytes(): number {
    return Math.max(STALE_BYTES_MIN, this.#bytes / 2) * 4 ** this.#steadyMeasurements;
  }

  /** So much was deleted that a look may find it due. */
  get hasShrunk(): boolean {
    return this.#deletions?.isNear(this.#keys + this.#keysMin) === true;
  }

  /** Writes do not know what they replace. There were enough small ones to have replaced the largest values. */
  get isSuspect(): boolean {
    const heavyBytes = (HEAVY_SHARE * this.#bytes) / this.#heavyKeys;
    return (
      this.#bytes >= SUSPECT_BYTES_MIN &&
      this.#keysWritten >= this.#heavyKeys &&
      this.#written < (this.#keysWritten * heavyBytes) / 2
    );
  }

  /** Whether a scan has counted the heavy keys. Without that, every write makes the size suspect. */
  get hasHeavyKeys(): boolean {
    return this.#heavyKeys > 1;
  }

  get isMuchCollected(): boolean {
    return this.#bytes > 0 && this.#collected >= SHRUNK_SHARE * this.storedBytes;
  }

  get known(): KnownSize {
    return {
      bytes: this.#bytes,
      keys: this.keys,
      heavyKeys: this.#heavyKeys,
      bytesWritten: this.#written,
      keysWritten: this.#keysWritten,
      keysDeleted: this.#deletions?.sinceMeasured ?? 0,
    };
  }

  /** Continues with what an earlier process or another replica knew. */
  restore(known: KnownSize): void {
    this.setMeasured(known.bytes, known.keys, known.heavyKeys);
    this.noteWritten(known.bytesWritten, known.keysDeleted, known.keysWritten);
  }

  setMeasured(bytes: number, keys: number, heavyKeys = 1): void {
    if (bytes < (1 - SHRUNK_SHARE) * this.#bytes) {
      this.#backoffChecks = 2;
    }
    const isSteady = Math.abs(bytes - this.#bytes) < SHRUNK_SHARE * this.#bytes;
    this.#steadyMeasurements = isSteady ? this.#steadyMeasurements + 1 : 0;
    this.set(
      Math.max(1, confine(this.#bytes, bytes, this.#bytesGrown)),
      Math.max(0, confine(this.#keys, keys, this.#keysGrown)),
    );
    this.#heavyKeys = heavyKeys;
  }

  /** Returns how many keys a scan must read to tell whether the deletions are a notable share of a region of unknown size. */
  get keysToProbe(): number {
    return Math.max(PROBED_KEYS_MIN, (2 * (this.#deletions?.sinceMeasured ?? 0)) / SHRUNK_SHARE);
  }

  setProbed(keys: number): void {
    this.#keysMin = this.#bytes === 0 ? keys : 0;
  }

  set(bytes: number, keys: number, written: number = this.#written): void {
    this.#bytes = bytes;
    this.oldBytes = 0;
    this.#keys = keys;
    this.#keysMin = 0;
    this.#written = written;
    this.#bytesGrown = 0;
    this.#keysGrown = 0;
    this.#heavyKeys = 1;
  }

  /** The region took in another one: nobody knows, and the next look measures it. */
  forget(): void {
    this.set(0, 0, Number.MAX_SAFE_INTEGER);
  }

  noteGrowth(bytes: number, keys: number): void {
    this.#bytesGrown += Math.round(bytes);
    this.#keysGrown += keys;
    this.#bytes = Math.max(1, this.#bytes + Math.round(bytes));
    this.#keys = Math.max(0, this.#keys + keys);
  }

  noteCollected(bytes: number): void {
    this.#collected += bytes;
  }

  noteWritten(bytes: number, keysDeleted: number, keysWritten = 0): void {
    this.#keysWritten += keysWritten;
    this.#written += bytes;
    if (keysDeleted > 0) {
      this.#deletions ??= new DeletionWatch();
      this.#deletions.note(keysDeleted);
    }
  }

  /** Looks, at intervals, whether so much was written, or much deleted, that the region is another one now. */
  isDue(writtenBytes: number): boolean {
    return (
      this.#deletions?.isDue(this.#keys + this.#keysMin, this.#keysGrown < 0) === true || this.#written >= writtenBytes
    );
  }

  /** Call this at each size check. The delay doubles until a measurement confirms the suspicion. */
  isDueOnSuspicion(): boolean {
    if (!this.isSuspect || ++this.#suspectChecks < this.#backoffChecks) {
      return false;
    }
    this.#backoffChecks = Math.min(2 * this.#backoffChecks, BACKOFF_CHECKS_MAX);
    return true;
  }

  /** It is being measured from now on. */
  measure(): void {
    this.#bytesGrown = 0;
    this.#keysGrown = 0;
    this.#written = 0;
    this.#keysWritten = 0;
    this.#collected = 0;
    this.#suspectChecks = 0;
    this.#deletions?.measured();
  }
}
