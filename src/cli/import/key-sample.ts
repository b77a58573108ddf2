/** A bounded sample of the keys of a file, from which the boundaries of its regions are chosen before it is stored. */
import { EMPTY_BYTES, compareBytes, copyBytes, equalBytes, shortestSeparator } from '../../base/bytes.ts';
import { type KeyRange, rangeContains } from '../../base/key-range.ts';
import { type Boundary, chooseBoundaries } from '../../meta/split-boundaries.ts';
import { seededRandom } from '../bench/workload.ts';
import { PLANNED_FILL, type RegionLimits } from '../../client/admin/split-ahead.ts';

const SAMPLES_MAX = 8_192;

/** A key, and the rows since the previous sample, for which it stands. */
interface Sample {
  readonly key: Uint8Array;
  readonly bytes: number;
  readonly rows: number;
}

export class KeySample {
  /** Regular steps could follow a rhythm of the file, such as rows that alternate between two prefixes. */
  readonly #random = seededRandom(1);
  #samples: Sample[] = [];
  /** The key that stands for the rows since the last sample. */
  #candidate: Uint8Array = EMPTY_BYTES;
  #stepBytes = 1;
  #bytes = 0;
  #rows = 0;
  totalBytes = 0;

  add(key: Uint8Array, bytes: number): void {
    this.totalBytes += bytes;
    this.#bytes += bytes;
    this.#rows++;
    if (this.#random() * this.#bytes < bytes) {
      this.#candidate = copyBytes(key);
    }
    if (this.#bytes < this.#stepBytes) {
      return;
    }
    this.#samples.push({ key: this.#candidate, bytes: this.#bytes, rows: this.#rows });
    this.#bytes = 0;
    this.#rows = 0;
    if (this.#samples.length === SAMPLES_MAX) {
      this.#halve();
    }
  }

  #halve(): void {
    const all = this.#samples;
    this.#samples = Array.from({ length: all.length / 2 }, (_, i) => {
      const [first, second] = [all[2 * i], all[2 * i + 1]] as [Sample, Sample];
      const bytes = first.bytes + second.bytes;
      const { key } = this.#random() * bytes < first.bytes ? first : second;
      return { key, bytes, rows: first.rows + second.rows };
    });
    this.#stepBytes = Math.ceil(this.totalBytes / this.#samples.length);
  }

  /** Returns the keys at which a store would split a region, or none if the rows that belong to it fit into one region. */
  bordersFor(range: KeyRange, { bytes, keys }: RegionLimits): Uint8Array[] {
    const inside = this.#samples.filter(({ key }) => rangeContains(range, key));
    const candidates: Boundary[] = [];
    const before = { sizeBytes: 0, keys: 0 };
    let previous = range.start;
    for (const sample of inside.sort((a, b) => compareBytes(a.key, b.key))) {
      if (!equalBytes(sample.key, previous)) {
        candidates.push({ ...before, key: shortestSeparator(previous, sample.key) });
      }
      before.sizeBytes += sample.bytes;
      before.keys += sample.rows;
      previous = sample.key;
    }
    const wanted = { sizeBytes: PLANNED_FILL * bytes, keys: PLANNED_FILL * keys };
    return chooseBoundaries(candidates, before, { max: { sizeBytes: bytes, keys }, wanted }).map(({ key }) => key);
  }
}
