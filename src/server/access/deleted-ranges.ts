/** Collects range deletions for the audit log. A deletion arrives as one request for each region, so adjoining ranges are joined. */
import { compareBytes, copyBytes } from '../../base/bytes.ts';
import { compareEnds, isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import type { Deletions } from '../../gen/braid/access/v1/access.ts';

/** More ranges of one caller are replaced by one that covers them all. */
const RANGES_PER_CALLER_MAX = 8;

const span = (first: KeyRange, later: KeyRange): KeyRange => ({
  start: first.start,
  end: compareEnds(first.end, later.end) < 0 ? later.end : first.end,
});

function joined(ranges: readonly KeyRange[]): KeyRange[] {
  const result: KeyRange[] = [];
  for (const range of ranges.toSorted((a, b) => compareBytes(a.start, b.start))) {
    const last = result.at(-1);
    if (last !== undefined && (last.end.length === 0 || compareBytes(range.start, last.end) <= 0)) {
      result[result.length - 1] = span(last, range);
    } else {
      result.push(range);
    }
  }
  return result.length > RANGES_PER_CALLER_MAX ? [result.reduce(span)] : result;
}

export class DeletedRanges {
  readonly #byCaller = new Map<string, KeyRange[]>();

  get isEmpty(): boolean {
    return this.#byCaller.size === 0;
  }

  add(caller: string, ranges: readonly KeyRange[]): void {
    // The keys may be views of a large message.
    const copies = ranges
      .filter((range) => !isEmptyRange(range))
      .map(({ start, end }) => ({ start: copyBytes(start), end: copyBytes(end) }));
    if (copies.length > 0) {
      this.#byCaller.set(caller, joined([...(this.#byCaller.get(caller) ?? []), ...copies]));
    }
  }

  /** Removes and returns the ranges of the selected callers. */
  take(isSelected: (caller: string) => boolean = () => true): Deletions[] {
    const taken = [...this.#byCaller].filter(([caller]) => isSelected(caller));
    taken.forEach(([caller]) => this.#byCaller.delete(caller));
    return taken.map(([caller, ranges]) => ({ caller, ranges }));
  }
}
