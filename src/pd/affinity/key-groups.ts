/** Divides the key space into groups of keys that transactions use together. It knows nothing of regions. */
import { commonPrefixLength, compareBytes, prefixEnd, shortestSeparator } from '../../base/bytes.ts';
import { FULL_RANGE, intersectRanges, type KeyRange } from '../../base/key-range.ts';
import type { UsedSpan } from '../../meta/transaction-sample.ts';
import { weightOf } from './samples.ts';

/** A boundary is quiet if the spans across it weigh at most this share of the keys on its lighter side. */
const QUIET_SHARE = 0.15;
/** Fewer spans can lie apart from the others by chance. */
const SPANS_MIN = 4;
/** The common prefix of this share of the outermost keys, but of at least so many, tells where the unsampled keys are. */
const OUTER = { share: 1 / 16, keys: 8 } as const;

/** One of the two keys of a span. */
export interface End {
  readonly key: Uint8Array;
  readonly span: UsedSpan;
}

export interface KeyGroup {
  /** It also covers the keys that the sample has probably missed, and overlaps no other group. */
  readonly range: KeyRange;
  /** They are in key order. */
  readonly ends: readonly End[];
  readonly keysPerSecond: number;
}

const keyAt = (ends: readonly End[], index: number): Uint8Array => (ends.at(index) as End).key;

/** Returns the groups in key order. */
export function keyGroups(spans: readonly UsedSpan[]): KeyGroup[] {
  const all = spans.flatMap((span) => [span.first, span.last].map((key) => ({ key, span })));
  const groups = divide(all.sort((a, b) => compareBytes(a.key, b.key)));
  const separator = (left?: readonly End[], right?: readonly End[]): Uint8Array =>
    left && right ? shortestSeparator(keyAt(left, -1), keyAt(right, 0)) : FULL_RANGE.start;
  return groups.map((ends, i) => {
    const room = { start: separator(groups[i - 1], ends), end: separator(ends, groups[i + 1]) };
    const keysPerSecond = weightOf(ends.map(({ span }) => span)) / 2;
    return { range: intersectRanges(room, rangeAround(ends)) as KeyRange, ends, keysPerSecond };
  });
}

/** Cuts at the quietest boundary for as long as there is a quiet one, and drops the spans across it. */
function divide(ends: readonly End[]): (readonly End[])[] {
  if (ends.length < 2 * SPANS_MIN) {
    return [];
  }
  const total = weightOf(ends.map(({ span }) => span));
  let [left, across, bestShare] = [0, 0, QUIET_SHARE];
  let best: Uint8Array | undefined;
  for (const [i, { key, span }] of ends.slice(0, -1).entries()) {
    left += span.keysPerSecond;
    across += key === span.first ? span.keysPerSecond : -span.keysPerSecond;
    // Of the boundaries that nothing crosses, the small term prefers the middle one, which keeps the recursion shallow.
    const share = (across + 1e-9 * total) / Math.min(left, total - left);
    if (share < bestShare && compareBytes(key, keyAt(ends, i + 1)) < 0) {
      [best, bestShare] = [key, share];
    }
  }
  const cut = best;
  return cut === undefined
    ? [ends]
    : [
        ...divide(ends.filter(({ span }) => compareBytes(span.last, cut) <= 0)),
        ...divide(ends.filter(({ span }) => compareBytes(span.first, cut) > 0)),
      ];
}

function rangeAround(ends: readonly End[]): KeyRange {
  const outer = Math.min(ends.length / 2, Math.max(OUTER.keys, Math.floor(OUTER.share * ends.length)));
  const prefixOf = (a: Uint8Array, b: Uint8Array): Uint8Array => a.subarray(0, commonPrefixLength(a, b));
  return {
    start: prefixOf(keyAt(ends, 0), keyAt(ends, outer - 1)),
    end: prefixEnd(prefixOf(keyAt(ends, -1), keyAt(ends, -outer))),
  };
}
