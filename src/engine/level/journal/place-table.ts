/**
 * All places that the segments in use were given, numbered in the order of their offsets. Rows of numbers, not objects: they live for
 * seconds, and the collector would copy each of them twice.
 */
import { assert } from '../../../base/assert.ts';
import type { RegionId } from '../../../base/ids.ts';
import type { Segment } from './segments.ts';

const REGION = 0;
const INDEX = 1;
const OFFSET = 2;
/** 0 once the value does not count any more. */
const LENGTH = 3;
const COLUMNS = 4;
const ROWS_MIN = 256;

export interface Place {
  readonly number: number;
  readonly region: RegionId;
  readonly index: number;
  readonly segment: Segment;
  readonly offset: number;
  readonly length: number;
}

interface Sheet {
  readonly segment: Segment;
  readonly first: number;
  count: number;
  cells: Float64Array;
}

export class PlaceTable {
  /** Oldest first. */
  readonly #sheets: Sheet[] = [];
  /** 0 is for no place. */
  #next = 1;
  #count = 0;

  /** Of those that count. */
  get count(): number {
    return this.#count;
  }

  /** @returns its number */
  add(segment: Segment, region: RegionId, index: number, offset: number, length: number): number {
    let sheet = this.#sheets[this.#sheets.length - 1];
    if (sheet?.segment !== segment) {
      sheet = { segment, first: this.#next, count: 0, cells: new Float64Array(ROWS_MIN * COLUMNS) };
      this.#sheets.push(sheet);
    }
    const at = sheet.count++ * COLUMNS;
    if (at === sheet.cells.length) {
      const larger = new Float64Array(2 * at);
      larger.set(sheet.cells);
      sheet.cells = larger;
    }
    const { cells } = sheet;
    cells[at + REGION] = region;
    cells[at + INDEX] = index;
    cells[at + OFFSET] = offset;
    cells[at + LENGTH] = length;
    segment.liveBytes += length;
    this.#count++;
    return this.#next++;
  }

  /** Undefined unless it counts. */
  at(number: number): Place | undefined {
    const sheet = this.#sheetOf(number);
    const at = (number - (sheet?.first ?? 0)) * COLUMNS;
    if (sheet === undefined || sheet.cells[at + LENGTH] === 0) {
      return undefined;
    }
    const { segment, cells } = sheet;
    return {
      number,
      region: cells[at + REGION] as RegionId,
      index: cells[at + INDEX] as number,
      segment,
      offset: cells[at + OFFSET] as number,
      length: cells[at + LENGTH] as number,
    };
  }

  /** @param number of a place that counts */
  strike(number: number): void {
    const { segment, first, cells } = this.#sheetOf(number) as Sheet;
    const at = (number - first) * COLUMNS + LENGTH;
    segment.liveBytes -= cells[at] as number;
    cells[at] = 0;
    this.#count--;
  }

  /** From the first one to behind the last. */
  numbersOf(segment: Segment): { readonly from: number; readonly to: number } {
    const { first = 0, count = 0 } = this.#sheets.find((sheet) => sheet.segment === segment) ?? {};
    return { from: first, to: first + count };
  }

  /** @param segment the oldest, in which nothing counts */
  drop(segment: Segment): void {
    assert(segment.liveBytes === 0, 'a segment of the journal goes with values that count');
    if (this.#sheets[0]?.segment === segment) {
      this.#sheets.shift();
    }
  }

  #sheetOf(number: number): Sheet | undefined {
    for (let i = this.#sheets.length - 1; i >= 0; i--) {
      const sheet = this.#sheets[i] as Sheet;
      if (number >= sheet.first) {
        return sheet;
      }
    }
    return undefined;
  }
}
