/**
 * Decides which changes belong to a restore point. A commit timestamp comes from PD and a revision from a region, so each is compared
 * only with its own kind. The point has both from one instant; see `server/pd/barrier.ts`.
 *
 * - A change with a commit timestamp is kept if that is at most the point's. All changes of a transaction are therefore judged alike.
 * - Any other change is kept if its revision is at most the point's revision for its keys, unless it follows an omitted change of one of
 *   them. It may have been computed from that change, and would then show a part of a transaction.
 */
import { keyAfter, toLatin1 } from '../../base/bytes.ts';
import { type KeyRange, rangeContains, rangesOverlap } from '../../base/key-range.ts';
import { type Mark, revisionFor } from '../../changestream/resolved.ts';
import { keyRangeOf, type RestorePoint } from './manifest.ts';
import type { ArchivedChange } from './segment.ts';

export const keysOf = ({ type, key, value }: ArchivedChange): KeyRange => ({
  start: key,
  end: type === 'delete-range' ? value : keyAfter(key),
});

export class Cut {
  readonly #mark: Pick<Mark, 'ts' | 'ranges'>;
  /** Every change up to this revision is within the mark, whatever its keys. */
  readonly #revisionMin: bigint;
  readonly #omittedKeys = new Set<string>();
  readonly #omittedRanges: KeyRange[] = [];

  constructor({ ts, revisions }: RestorePoint) {
    const ranges = revisions.map((one) => ({ ...keyRangeOf(one), revision: BigInt(one[2]) }));
    this.#mark = { ts: BigInt(ts), ranges };
    this.#revisionMin = ranges.reduce((least, { revision }) => (revision < least ? revision : least), 2n ** 64n);
  }

  /** Call this for the changes in the order of the log. */
  keeps(change: ArchivedChange): boolean {
    const { type, key, revision, commitTs } = change;
    if (commitTs === 0n && revision > this.#revisionMin && revision > revisionFor(this.#mark, keysOf(change))) {
      // The later changes of its keys have higher revisions, so nothing has to be remembered.
      return false;
    }
    if (commitTs === 0n ? !this.#followsOmitted(change) : commitTs <= this.#mark.ts) {
      return true;
    }
    if (type === 'delete-range') {
      this.#omittedRanges.push(keysOf(change));
    } else {
      this.#omittedKeys.add(toLatin1(key));
    }
    return false;
  }

  #followsOmitted(change: ArchivedChange): boolean {
    if (change.type !== 'delete-range') {
      const isKeyOmitted = this.#omittedKeys.size > 0 && this.#omittedKeys.has(toLatin1(change.key));
      return isKeyOmitted || this.#omittedRanges.some((range) => rangeContains(range, change.key));
    }
    const keys = keysOf(change);
    return (
      this.#omittedRanges.some((range) => rangesOverlap(range, keys)) ||
      [...this.#omittedKeys].some((key) => rangeContains(keys, Buffer.from(key, 'latin1')))
    );
  }
}
