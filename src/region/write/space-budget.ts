/**
 * The disk space that writes may still use. A write is charged before it enters the log, and the charge lasts until a
 * measurement of the disk includes what it wrote. So any number of simultaneous writes share one budget.
 */
import type { StoreId } from '../../base/ids.ts';
import { GIB } from '../../base/units.ts';

/** More than the requests in flight and the writes between two measurements can take, apart from copies of stored values. */
export const AMPLE_BYTES: number = 4 * GIB;

/** How far each kind of write may go into the reserve, as bytes that it may still write. */
export interface Allowances {
  /** Writes that add data. */
  readonly put: number;
  /** Deletions that keep copies of their values, and other writes that neither add nor free data. */
  readonly copy: number;
  /** What a full store may write for a region whose other stores have space. */
  readonly minority: number;
  /** Writes that free space, or that other writes wait for. */
  readonly free: number;
}

export interface SpaceMeasurement {
  readonly allowances: Allowances;
  /** Space that is promised: to the commits of all present locks, which cannot be refused, and to the growing ballast. */
  readonly lockedBytes: number;
  /** Whether every stored value could be copied without reaching the reserve. */
  readonly isAmple: boolean;
  /** {@link SpaceBudget.writtenBytes} before the measurement began. */
  readonly writtenBytes: number;
}

const UNMEASURED: SpaceMeasurement = {
  allowances: { put: Infinity, copy: Infinity, minority: Infinity, free: Infinity },
  lockedBytes: 0,
  isAmple: true,
  writtenBytes: 0,
};

export class SpaceBudget {
  measured: SpaceMeasurement = UNMEASURED;
  #others: ReadonlyMap<StoreId, number> = new Map();
  #writtenWhenTold = 0;
  #inFlightBytes = 0;
  #writtenBytes = 0;
  #neededBytes: number | undefined;

  /** The sum of all charges whose writes have reached the disk. */
  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  /** The charges that the last measurement may not include. */
  get pendingBytes(): number {
    return this.#inFlightBytes + this.#writtenBytes - this.measured.writtenBytes;
  }

  /** The `copy` allowances of the other stores whose space is not ample, as PD said last. */
  get others(): ReadonlyMap<StoreId, number> {
    return this.#others;
  }

  noteOthers(allowances: ReadonlyMap<StoreId, number>): void {
    this.#others = allowances;
    this.#writtenWhenTold = this.#writtenBytes;
  }

  /** Estimates what another store may still write, without the charges in flight. */
  allowanceOf(store: StoreId): number {
    return (this.#others.get(store) ?? Infinity) - Math.max(0, this.measured.writtenBytes - this.#writtenWhenTold);
  }

  /** Call this when a replica cannot catch up because its snapshot or its entries need so many bytes. */
  noteNeed(bytes: number): void {
    this.#neededBytes = Math.max(this.#neededBytes ?? 0, bytes);
  }

  /** Returns the largest need that was noted since the last call. */
  takeNeed(): number | undefined {
    const bytes = this.#neededBytes;
    this.#neededBytes = undefined;
    return bytes;
  }

  charge(bytes: number): void {
    this.#inFlightBytes += bytes;
  }

  /** Ends a charge whose write has not happened. */
  refund(bytes: number): void {
    this.#inFlightBytes -= bytes;
  }

  /** Call this when a store opens its engine again. The writes of the earlier one are never reported. */
  forgetCharges(): void {
    this.#inFlightBytes = 0;
  }

  noteWritten(bytes: number): void {
    this.#inFlightBytes -= bytes;
    this.#writtenBytes += bytes;
  }
}
