/**
 * Finds the marks that would divide a transaction without a commit timestamp. Its changes have one revision in one region, so
 * `cut.ts` judges them alike, with two rare exceptions. The follower then takes another mark.
 *
 * - Its keys were in different regions when the first of them answered, and have different revisions in the mark.
 * - One of its keys has an earlier change with a commit timestamp above the mark's, because the region has just become plain.
 */
import { keyAfter } from '../../base/bytes.ts';
import { type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import { type Mark, revisionFor } from '../../changestream/resolved.ts';
import type { WatchedChange } from '../../changestream/watch.ts';
import { laterTs } from '../../meta/timestamp.ts';
import type { ArchivedChange } from './segment.ts';

export class WholeCommits {
  /** The newest commit timestamp of each part of the history, by its token. */
  readonly #versioned = new Map<string, { readonly range: KeyRange; commitTs: bigint }>();
  /** The parts whose last change had no commit timestamp. */
  readonly #plain = new Set<string>();
  /** A mark must reach this timestamp, because changes without one have followed it. */
  #leastTs: bigint;
  /** The changes that arrive while a mark is being taken. Earlier ones are within it. */
  #unchecked: (readonly [token: string, change: ArchivedChange])[] | undefined;
  #mark: Mark | undefined;
  /** The last revision of each part that was compared, and whether the mark includes it. */
  readonly #judged = new Map<string, readonly [bigint, boolean]>();
  #isDivided = false;

  /** @param startTs no change that an earlier follower has received has a higher commit timestamp */
  constructor(startTs: bigint) {
    this.#leastTs = startTs;
  }

  note({ token, partRange: range }: WatchedChange, change: ArchivedChange): void {
    if (change.commitTs !== 0n) {
      const part = this.#versioned.get(token) ?? { range, commitTs: 0n };
      part.commitTs = laterTs(part.commitTs, change.commitTs);
      this.#versioned.set(token, part);
      this.#plain.delete(token);
      return;
    }
    this.#unchecked?.push([token, change]);
    this.#compare(token, change);
    if (!this.#plain.has(token)) {
      this.#plain.add(token);
      for (const earlier of this.#versioned.values()) {
        this.#leastTs = laterTs(this.#leastTs, rangesOverlap(earlier.range, range) ? earlier.commitTs : 0n);
      }
    }
  }

  /** Call this before each request for a mark. */
  begin(): void {
    this.#unchecked = [];
    this.#judged.clear();
    this.#isDivided = false;
  }

  /** Call this when the mark has been taken. */
  expect(mark: Mark): void {
    this.#mark = mark;
    this.#unchecked?.forEach(([token, change]) => this.#compare(token, change));
    this.#unchecked = undefined;
  }

  #compare(token: string, { key, revision }: ArchivedChange): void {
    if (this.#mark !== undefined) {
      const isWithin = revision <= revisionFor(this.#mark, { start: key, end: keyAfter(key) });
      const last = this.#judged.get(token);
      this.#isDivided ||= last?.[0] === revision && last[1] !== isWithin;
      this.#judged.set(token, [revision, isWithin]);
    }
  }

  /** Call this when the watch has passed the mark. Returns whether the mark keeps all transactions whole. */
  end(): boolean {
    const { ts } = this.#mark as Mark;
    this.#mark = undefined;
    this.#plain.clear();
    for (const [token, { commitTs }] of this.#versioned) {
      if (commitTs <= ts) {
        this.#versioned.delete(token);
      }
    }
    return !this.#isDivided && ts >= this.#leastTs;
  }
}
