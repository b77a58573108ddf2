/** Reads the sizes of all records that count towards the size of a range, in the order of their user keys. */
import { compareBytes, keyAfter } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import { familiesOf, type Family } from '../../engine/families.ts';
import type { Engine } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';

const PAGE_KEYS = 2048;
const PAGE_BYTES: number = 512 * KIB;

export interface RecordSize {
  readonly userKey: Uint8Array;
  /** The bytes of the stored key and the stored value. */
  readonly bytes: number;
  /** It is 1 if the record counts as a key of the region, and otherwise 0. */
  readonly keys: number;
}

interface Cursor {
  readonly family: Family;
  /** The stored keys that have not been read yet. */
  rest: KeyRange | undefined;
  /** Records that were read and not returned yet. */
  buffer: RecordSize[];
}

export class SizeScan {
  /** How many of the bytes read so far are stored outside the database. */
  bytesBeside = 0;
  readonly #engine: Engine;
  readonly #cursors: readonly Cursor[];

  constructor(engine: Engine, region: Pick<Region, 'range' | 'versioning'>) {
    this.#engine = engine;
    this.#cursors = familiesOf(region)
      .filter(({ isCounted }) => isCounted)
      .map((family) => ({
        family,
        rest: family.storedRange(region.range),
        buffer: [],
      }));
  }

  get isDone(): boolean {
    return this.#cursors.every(({ rest, buffer }) => rest === undefined && buffer.length === 0);
  }

  /** Returns the next records. It reads at most one page of each family. */
  async next(): Promise<readonly RecordSize[]> {
    /** No family has unread records before this key. */
    let horizon: Uint8Array | undefined;
    for (const cursor of this.#cursors) {
      if (cursor.buffer.length === 0 && cursor.rest !== undefined) {
        const { rest: range, family } = cursor;
        const {
          entries,
          more,
          bytesBeside = 0,
        } = await this.#engine.scan({
          range,
          limit: PAGE_KEYS,
          maxBytes: PAGE_BYTES,
          lengthsOnly: true,
        });
        this.bytesBeside += bytesBeside;
        const last = entries.at(-1);
        cursor.buffer = entries.map(([key, value]) => ({
          userKey: family.userKeyOf(key),
          bytes: key.length + value.length,
          keys: Number(family.isKey?.(value.length) === true),
        }));
        cursor.rest = more && last !== undefined ? { start: keyAfter(last[0]), end: range.end } : undefined;
      }
      const end = cursor.rest === undefined ? undefined : cursor.buffer.at(-1)?.userKey;
      horizon = end !== undefined && (horizon === undefined || compareBytes(end, horizon) < 0) ? end : horizon;
    }
    const pages = this.#cursors.map(({ buffer }) =>
      buffer.splice(
        0,
        buffer.findLastIndex(({ userKey }) => horizon === undefined || compareBytes(userKey, horizon) <= 0) + 1,
      ),
    );
    return pages.length === 1
      ? (pages[0] as RecordSize[])
      : pages.flat().toSorted((a, b) => compareBytes(a.userKey, b.userKey));
  }
}
