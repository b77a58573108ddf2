/** The keys and ranges that the recent requests of one leader change, in the order of its log. */
import { assert } from '../../base/assert.ts';
import { isInRanges, overlapsRanges, type TextRange } from '../../base/key-texts.ts';

/** What a key takes in memory in addition to its length. */
const KEY_BYTES = 160;
/** A change counts as later than every revision until it is applied. */
const PROPOSED: bigint = 1n << 64n;

interface Change {
  readonly keys: readonly string[];
  readonly ranges: readonly TextRange[];
  revision: bigint;
}

/** With `applied`, an answer names only changes that have certainly happened. */
export type Certainty = 'applied' | 'proposed';

const bytesOf = ({ keys, ranges }: Change): number =>
  keys.reduce(
    (sum, key) => sum + KEY_BYTES + key.length,
    ranges.reduce((sum, { start, end }) => sum + KEY_BYTES + start.length + end.length, 0),
  );

export class ChangeLog {
  /** Every change with a higher revision is known. */
  floor = 0n;
  /** The size of the applied changes. Raft's flow control limits the proposed ones. */
  bytes = 0;
  readonly #proposed = new Map<object, Change>();
  /** How many proposed changes each key has. */
  readonly #proposedByKey = new Map<string, number>();
  readonly #applied: Change[] = [];
  readonly #revisions = new Map<string, bigint>();
  /** The changes that have ranges, whether proposed or applied. */
  #ofRanges: Change[] = [];

  propose(request: object, keys: readonly string[], ranges: readonly TextRange[]): void {
    if (keys.length + ranges.length > 0) {
      const change = { keys, ranges, revision: PROPOSED };
      this.#proposed.set(request, change);
      keys.forEach((key) => this.#proposedByKey.set(key, (this.#proposedByKey.get(key) ?? 0) + 1));
      if (ranges.length > 0) {
        this.#ofRanges.push(change);
      }
    }
  }

  /** @param revision undefined if the request has changed nothing */
  settle(request: object, revision: bigint | undefined): void {
    const change = this.#proposed.get(request);
    if (change === undefined) {
      return;
    }
    this.#proposed.delete(request);
    for (const key of change.keys) {
      const others = (this.#proposedByKey.get(key) as number) - 1;
      if (others === 0) {
        this.#proposedByKey.delete(key);
      } else {
        this.#proposedByKey.set(key, others);
      }
    }
    if (revision !== undefined) {
      assert(revision > (this.#applied.at(-1)?.revision ?? this.floor), 'writes are answered in the order of the log');
      change.revision = revision;
      change.keys.forEach((key) => this.#revisions.set(key, revision));
      this.#applied.push(change);
      this.bytes += bytesOf(change);
    } else if (change.ranges.length > 0) {
      this.#ofRanges = this.#ofRanges.filter((other) => other !== change);
    }
  }

  hasKey(key: string, after: bigint, certainty: Certainty): boolean {
    return (
      (this.#revisions.get(key) ?? 0n) > after ||
      (certainty === 'proposed' && this.#proposedByKey.has(key)) ||
      (this.#ofRanges.length > 0 &&
        this.#rangesAfter(after, certainty).some((change) => isInRanges(change.ranges, key)))
    );
  }

  isProposed(key: string): boolean {
    return this.hasKey(key, PROPOSED - 1n, 'proposed');
  }

  /** Returns a key in the ranges that was changed after the revision, without regard to changes of whole ranges. */
  findKey(
    ranges: readonly TextRange[],
    after: bigint,
    certainty: Certainty,
    ignored?: ReadonlySet<string>,
  ): string | undefined {
    const isWanted = (key: string): boolean => isInRanges(ranges, key) && ignored?.has(key) !== true;
    let found: string | undefined;
    for (let at = this.#applied.length - 1; found === undefined && (this.#applied[at]?.revision ?? 0n) > after; at--) {
      found = (this.#applied[at] as Change).keys.find(isWanted);
    }
    if (certainty === 'proposed') {
      this.#proposed.forEach(({ keys }) => (found ??= keys.find(isWanted)));
    }
    return found;
  }

  /** Returns whether anything in the ranges was proposed or applied after the revision. */
  mayHaveChanged(ranges: readonly TextRange[], after: bigint, ignored?: ReadonlySet<string>): boolean {
    return (
      ranges.length > 0 &&
      (this.findKey(ranges, after, 'proposed', ignored) !== undefined ||
        this.#rangesAfter(after, 'proposed').some((change) => change.ranges.some((one) => overlapsRanges(ranges, one))))
    );
  }

  #rangesAfter(after: bigint, certainty: Certainty): Change[] {
    const later = this.#ofRanges.slice(this.#ofRanges.findLastIndex(({ revision }) => revision <= after) + 1);
    return certainty === 'proposed' ? later : later.filter(({ revision }) => revision !== PROPOSED);
  }

  forgetOlderHalf(): void {
    for (const change of this.#applied.splice(0, Math.ceil(this.#applied.length / 2))) {
      for (const key of change.keys) {
        if (this.#revisions.get(key) === change.revision) {
          this.#revisions.delete(key);
        }
      }
      this.bytes -= bytesOf(change);
      this.floor = change.revision;
    }
    this.#ofRanges = this.#ofRanges.filter(({ revision }) => revision > this.floor);
  }
}
