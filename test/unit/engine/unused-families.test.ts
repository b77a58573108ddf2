/** A key family is skipped only while nothing can be in it. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { storedRanges } from '../../../src/engine/families.ts';
import { UnusedFamilies } from '../../../src/engine/level/unused-families.ts';
import { EngineWriteBatch } from '../../../src/engine/write-batch.ts';

const PARTS = storedRanges({ start: utf8('a'), end: utf8('m') });

test.each(storedRanges(FULL_RANGE).map((whole, i) => [i, whole] as const))('family %i', (i, whole) => {
  const unused = new UnusedFamilies();
  const covered = () => PARTS.flatMap((part, other) => (unused.covers(part) ? [other] : []));
  const put = (index: number) => {
    const batch = new EngineWriteBatch();
    batch.put(PARTS[index]!.start, utf8('value'));
    unused.noteWrite(batch);
  };
  unused.noteEmpty(PARTS[i]!);
  expect(covered()).toEqual([]);
  unused.noteEmpty(whole);
  PARTS.forEach((_, other) => other !== i && put(other));
  expect([covered(), unused.covers({ start: whole.start, end: new Uint8Array(0) })]).toEqual([[i], false]);
  put(i);
  unused.noteEmpty(whole);
  expect(covered()).toEqual([]);
});
