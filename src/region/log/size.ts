/**
 * How much of the disk one region's log takes, without reading it: entries are counted into spans as they are written,
 * and a cut inside a span takes its share. What an earlier process wrote is one span that has to be estimated once.
 */

/** A span takes further entries up to this size; keeps the list short and cuts exact enough. */
const SPAN_BYTES: number = 64 * 1024;

interface Span {
  first: number;
  last: number;
  bytes: number;
  /** The one that ends right before it. A chain takes less than a list in the thousands of regions that have one or two. */
  older: Span | undefined;
}

const shareOf = (span: Span, entries: number): number =>
  Math.floor((span.bytes * entries) / (span.last - span.first + 1));

function oldestOf(newest: Span | undefined): Span | undefined {
  let span = newest;
  while (span?.older !== undefined) {
    span = span.older;
  }
  return span;
}

export class LogSize {
  #newest: Span | undefined;
  #bytes = 0;
  #appendedBytes = 0;
  /** Last entry of an earlier process whose size is not known yet. */
  #unknownTo = 0;
  #isAsked = false;

  /** @param first index of the first entry of the stored log @param last of the last one, `first - 1` if it is empty */
  constructor(first: number, last: number) {
    if (last >= first) {
      this.#newest = { first, last, bytes: 0, older: undefined };
      this.#unknownTo = last;
    }
  }

  /** Keys and encoded entries. */
  get bytes(): number {
    return this.#bytes;
  }

  /** All that this process has appended, including what was truncated since. */
  get appendedBytes(): number {
    return this.#appendedBytes;
  }

  /** The entries that have to be estimated; says it once. */
  takeUnknown(): { readonly first: number; readonly last: number } | undefined {
    const span = this.#isAsked || this.#unknownTo === 0 ? undefined : oldestOf(this.#newest);
    if (span === undefined || span.first > this.#unknownTo) {
      return undefined;
    }
    this.#isAsked = true;
    return { first: span.first, last: span.last };
  }

  /** What the entries of {@link takeUnknown} take. */
  estimate(bytes: number): void {
    const span = oldestOf(this.#newest);
    if (span !== undefined && span.first <= this.#unknownTo) {
      this.#bytes += bytes - span.bytes;
      span.bytes = bytes;
    }
    this.#unknownTo = 0;
  }

  /** The entries from `index` to `lastIndex` are written; whatever stood there and behind goes. */
  append(index: number, bytes: number, lastIndex: number = index): void {
    let last = this.#newest;
    while (last !== undefined && last.last >= index) {
      if (last.first >= index) {
        this.#bytes -= last.bytes;
        this.#newest = last.older;
      } else {
        const gone = shareOf(last, last.last - index + 1);
        last.last = index - 1;
        last.bytes -= gone;
        this.#bytes -= gone;
      }
      last = this.#newest;
    }
    if (last === undefined || last.last <= this.#unknownTo || last.bytes + bytes > SPAN_BYTES) {
      this.#newest = { first: index, last: lastIndex, bytes, older: last };
    } else {
      last.last = lastIndex;
      last.bytes += bytes;
    }
    this.#bytes += bytes;
    this.#appendedBytes += bytes;
  }

  /** The log is cut up to and including `index`; returns what that took. */
  cutTo(index: number): number {
    const before = this.#bytes;
    let kept: Span | undefined;
    this.#bytes = 0;
    for (let span = this.#newest; span !== undefined && span.last > index; span = span.older) {
      span.bytes -= span.first > index ? 0 : shareOf(span, index - span.first + 1);
      span.first = Math.max(span.first, index + 1);
      this.#bytes += span.bytes;
      kept = span;
    }
    if (kept === undefined) {
      this.#newest = undefined;
    } else {
      kept.older = undefined;
    }
    return before - this.#bytes;
  }

  /** Returns the bytes of the entries after `index`. It stops counting above `bytesMax`, because a log may have gigabytes. */
  behind(index: number, bytesMax: number = Infinity): number {
    let bytes = 0;
    for (let span = this.#newest; span !== undefined && span.last > index && bytes <= bytesMax; span = span.older) {
      bytes += span.first > index ? span.bytes : shareOf(span, span.last - index);
    }
    return bytes;
  }

  /** Whether the entries after `index` take more than `bytes`. */
  exceeds(index: number, bytes: number): boolean {
    return this.behind(index, bytes) > bytes;
  }

  /** The smallest index behind which the log takes at most `bytes`. */
  indexLeaving(bytes: number): number {
    let left = bytes;
    for (let span = this.#newest; span !== undefined; span = span.older) {
      if (span.bytes > left) {
        const entries = span.last - span.first + 1;
        return span.last - Math.floor((left * entries) / span.bytes);
      }
      left -= span.bytes;
    }
    return (oldestOf(this.#newest)?.first ?? 1) - 1;
  }
}
