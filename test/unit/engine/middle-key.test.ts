import { describe, expect, it } from 'vitest';
import { compareBytes, utf8 } from '../../../src/base/bytes.ts';
import type { KeyRange } from '../../../src/base/key-range.ts';
import { raftLogKey, regionLocalRoom } from '../../../src/engine/keyspace.ts';
import { logIndex, regionId } from '../../../src/base/ids.ts';
import { middleOf } from '../../../src/engine/level/middle-key.ts';

/** Halves towards `key` until nothing is left to halve. */
function narrow(range: KeyRange, key: Uint8Array): KeyRange {
  let { start, end } = range;
  for (let middle = middleOf(range), halvings = 0; middle !== undefined; middle = middleOf({ start, end })) {
    expect(compareBytes(start, middle)).toBeLessThan(0);
    expect(compareBytes(middle, end)).toBeLessThan(0);
    if (compareBytes(key, middle) < 0) {
      end = middle;
    } else {
      start = middle;
    }
    expect(++halvings).toBeLessThan(200);
  }
  return { start, end };
}

describe('the middle of a range', () => {
  it('lies between its ends, and halving comes to single keys', () => {
    const key = raftLogKey(regionId(7), logIndex(1234));
    const { start, end } = narrow(regionLocalRoom(), key);
    expect(compareBytes(start, key)).toBeLessThanOrEqual(0);
    expect(compareBytes(key, end)).toBeLessThan(0);
    expect(middleOf({ start: utf8('a'), end: utf8('a') })).toBeUndefined();
  });
});
