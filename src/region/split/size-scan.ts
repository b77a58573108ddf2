/**
 * Reads the sizes of all records that count towards the size of a range, in the order of their user keys. It also tells the engine
 * how much of each family is live.
 */
import { compareBytes } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import { familiesOf, type Family } from '../../engine/families.ts';
import type { Engine } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import { type Cursor, familyCursor } from '../../storage/pages.ts';

const PAGE_KEYS = 2048;
const PAGE_BYTES: number = 512 * KIB;

export interface RecordSize {
  readonly userKey: Uint8Array;
  /** The bytes of the stored key and the stored value. It is 0 unless the record counts as a key. */
  readonly bytes: number;
  /** It is 1 if the record counts as a key of the region, and otherwise 0. */
  readonly keys: number;
}

interface Source {
  readonly family: Family;
  readonly cursor: Cursor;
  footprint: number;
  /** Records that were read and not returned yet. */
  buffer: RecordSize[];
}

export class SizeScan {
  /** The bytes that were read of old values and other records of finished transactions. They come and go, so they decide no boundary. */
  oldBytes = 0;
  readonly #engine: Engine;
  readonly #range: KeyRange;
  readonly #sources: readonly Source[];

  constructor(engine: Engine, region: Pick<Region, 'range' | 'versioning'>) {
    this.#engine = engine;
    this.#range = region.range;
    this.#sources = familiesOf(region)
      .filter(({ isCounted }) => isCounted)
      .map((family) => ({ family, cursor: familyCursor(engine, [family], region.range), footprint: 0, buffer: [] }));
  }

  get isDone(): boolean {
    return this.#sources.every(({ cursor, buffer }) => cursor.isDone && buffer.length === 0);
  }

  /** Returns the next records. It reads at most one page of each family. */
  async next(): Promise<readonly RecordSize[]> {
    /** No family has unread records before this key. */
    let horizon: Uint8Array | undefined;
    for (const source of this.#sources) {
      const { family, cursor } = source;
      if (source.buffer.length === 0 && !cursor.isDone) {
        const page = await cursor.next({ limit: PAGE_KEYS, maxBytes: PAGE_BYTES, lengthsOnly: true });
        source.buffer = page.entries.map(({ 0: key, 1: value }) => {
          const keys = Number(family.isKey?.(value.length) === true);
          this.oldBytes += (1 - keys) * (key.length + value.length);
          return { userKey: family.userKeyOf(key), bytes: keys * (key.length + value.length), keys };
        });
        source.footprint += page.footprint ?? 0;
        if (!page.more) {
          this.#engine.garbage?.measured(family.storedRange(this.#range), source.footprint);
        }
      }
      const end = cursor.isDone ? undefined : source.buffer.at(-1)?.userKey;
      horizon = end !== undefined && (horizon === undefined || compareBytes(end, horizon) < 0) ? end : horizon;
    }
    const pages = this.#sources.map(({ buffer }) =>
      buffer.splice(
        0,
        buffer.findLastIndex(({ userKey }) => horizon === undefined || compareBytes(userKey, horizon) <= 0) + 1,
      ),
    );
    return pages.length === 1
      ? (pages[0] as RecordSize[])
      : pages.flat().sort((a, b) => compareBytes(a.userKey, b.userKey));
  }
}
