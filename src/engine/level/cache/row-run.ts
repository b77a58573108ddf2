/** All rows of a range in one piece of memory, so that the collector has few objects to look at. */
import { compareBytes } from '../../../base/bytes.ts';
import type { KeyRange } from '../../../base/key-range.ts';

const OBJECTS_BYTES = 800;
const OFFSET_BYTES = 8;

export type Row = readonly [key: Uint8Array, value: Uint8Array];

export class RowRun {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  /** Of the view that it was read from; it says nothing about earlier ones. */
  readonly mark: number;
  /** All the memory that it takes, estimated. */
  readonly bytes: number;
  readonly #memory: ArrayBuffer;
  /** Where each key and each value begins, and the last one ends. */
  readonly #offsets: number[] = [0];

  /** @param rows ascending */
  constructor({ start, end }: KeyRange, rows: readonly Row[], mark: number) {
    const out = new Uint8Array(rows.reduce((sum, row) => sum + row[0].length + row[1].length, 0));
    let at = 0;
    for (const row of rows) {
      for (const part of row) {
        out.set(part, at);
        at += part.length;
        this.#offsets.push(at);
      }
    }
    this.start = start;
    this.end = end;
    this.mark = mark;
    this.bytes = at + start.length + end.length + this.#offsets.length * OFFSET_BYTES + OBJECTS_BYTES;
    this.#memory = out.buffer;
  }

  row(index: number): Row {
    return [this.#part(2 * index), this.#part(2 * index + 1)];
  }

  rowsBelow(key: Uint8Array): number {
    let high = compareBytes(key, this.start) <= 0 ? 0 : this.#offsets.length >> 1;
    let low = compareBytes(key, this.end) >= 0 ? high : 0;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (compareBytes(this.#part(2 * middle), key) < 0) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  #part(index: number): Uint8Array {
    const at = this.#offsets[index] as number;
    return new Uint8Array(this.#memory, at, (this.#offsets[index + 1] as number) - at);
  }
}
