/** Selects changes by a pattern of array keys. It compares stored bytes, because the codecs of a view cannot read other tables. */
import { compareBytes, concatBytes, prefixEnd, startsWith, toHex } from '../../base/bytes.ts';
import { type KeyRange, rangeCovers, rangesOverlap } from '../../base/key-range.ts';
import { elementEnd, tuplePrefixEnd } from '../../base/tuple-encoding.ts';
import type { RawChange } from '../../changestream/change.ts';
import { argumentText } from '../core/argument-text.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { arrayKey, encodePattern } from './array-key.ts';
import type { Codec } from './codecs.ts';

/** Marks a codec whose keys are the elements of the pattern, followed by any bytes. */
export const ENDS_WITH_BYTES: unique symbol = Symbol.for('braidkv.ends-with-bytes');

export class KeyFilter {
  /** The raw keys that start with the elements before the first wildcard. */
  readonly range: KeyRange;
  readonly #prefix: Uint8Array;
  readonly #endsWithBytes: boolean;
  /** A wildcard is undefined. */
  readonly #elements: readonly (Uint8Array | undefined)[];

  /** @param prefix that of the view @throws InvalidArgumentError */
  constructor(prefix: Uint8Array, codec: Codec<unknown>, pattern: unknown) {
    if (!Array.isArray(pattern) || pattern.length === 0) {
      throw new InvalidArgumentError(`a pattern must be an array with elements, got ${argumentText(pattern)}`, {
        hint: "for example ['tracker', ANY, 'issues']",
      });
    }
    this.#prefix = prefix;
    this.#endsWithBytes = ENDS_WITH_BYTES in codec;
    this.#elements = encodePattern(this.#endsWithBytes ? arrayKey() : codec, pattern);
    const fixed = this.#elements.slice(0, [...this.#elements, undefined].indexOf(undefined));
    this.range = this.#below(concatBytes(prefix, ...(fixed as Uint8Array[])));
  }

  /** Two filters that select the same keys with the same elements have the same text. */
  get id(): string {
    return [this.#prefix, ...this.#elements].map((bytes) => (bytes === undefined ? '*' : toHex(bytes))).join('');
  }

  /** Whether the key of a change matches. A deleted range is selected unless it cannot have held a matching key. */
  selects(change: RawChange): boolean {
    return change.type === 'delete-range'
      ? this.mayMatchIn({ start: change.key, end: change.end })
      : this.#matches(change.key);
  }

  /** A reader whose keys cannot match would wait forever, and a task would acknowledge every change unseen. */
  requireMatchIn(range: KeyRange, what: string): void {
    if (!this.mayMatchIn(range)) {
      throw new InvalidArgumentError(`no key of ${what} can match the pattern`, {
        hint: 'a pattern starts at the first element of the keys of the view',
      });
    }
  }

  /** Returns false only if no key of the range matches. */
  mayMatchIn(range: KeyRange): boolean {
    let known = this.#prefix;
    for (const element of this.#elements) {
      if (element === undefined) {
        // The rest of the pattern decides only if all keys of the range have the same element here.
        const end = startsWith(range.start, known) ? elementEnd(range.start, known.length) : undefined;
        if (end === undefined || !rangeCovers(this.#below(range.start.subarray(0, end)), range)) {
          break;
        }
        known = range.start.subarray(0, end);
      } else {
        known = concatBytes(known, element);
      }
    }
    return rangesOverlap(this.#below(known), range);
  }

  #below(start: Uint8Array): KeyRange {
    return { start, end: (this.#endsWithBytes ? prefixEnd : tuplePrefixEnd)(start) };
  }

  #matches(key: Uint8Array): boolean {
    let at = this.#prefix.length;
    for (const [i, element] of this.#elements.entries()) {
      if (this.#endsWithBytes && i === this.#elements.length - 1) {
        return startsWith(key.subarray(at), element as Uint8Array);
      }
      const end = elementEnd(key, at);
      if (end === undefined || (element !== undefined && compareBytes(key.subarray(at, end), element) !== 0)) {
        return false;
      }
      at = end;
    }
    return true;
  }
}
