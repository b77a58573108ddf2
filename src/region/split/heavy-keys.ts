/** Estimates how few records hold a large share of a region. Fewer writes than that cannot shrink it by this share. */
export const HEAVY_SHARE: number = 1 / 4;

export class HeavyKeys {
  /** One bucket for each power of two, with the largest records first. */
  readonly #buckets = Array.from({ length: 33 }, () => ({ records: 0, bytes: 0 }));

  add(bytes: number): void {
    const bucket = this.#buckets[Math.clz32(bytes)] as { records: number; bytes: number };
    bucket.records++;
    bucket.bytes += bytes;
  }

  count(): number {
    let missingBytes = HEAVY_SHARE * this.#buckets.reduce((sum, { bytes }) => sum + bytes, 0);
    let count = 0;
    for (const { records, bytes } of this.#buckets) {
      if (bytes > missingBytes) {
        return count + Math.ceil((records * missingBytes) / bytes);
      }
      count += records;
      missingBytes -= bytes;
    }
    return count;
  }
}
