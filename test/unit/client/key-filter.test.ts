import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { rangeContains } from '../../../src/base/key-range.ts';
import type { RawChange } from '../../../src/changestream/change.ts';
import { KeyFilter } from '../../../src/client/kv/key-filter.ts';
import { ANY, arrayKey, prefix } from '../../../src/index.ts';

test('a key matches element by element, and a deleted range with a matching key is always selected', async () => {
  const codec = arrayKey();
  const part = fc.constantFrom<string | number>('', 'a', 'a\0', 255);
  const key = fc.array(part, { maxLength: 4 });
  const bound = fc
    .tuple(key, fc.constantFrom<number[]>([], [0], [2], [255]), fc.nat(1))
    .map(([parts, tail, cut]) => Uint8Array.from([...codec.encode(parts), ...tail].slice(0, -cut || undefined)));
  const pattern = fc.array(fc.oneof(part, fc.constant(ANY)), { minLength: 1, maxLength: 3 });
  const property = fc.asyncProperty(pattern, key, bound, bound, async (wanted, parts, start, end) => {
    const filter = new KeyFilter(new Uint8Array(0), codec, wanted);
    const bytes = codec.encode(parts);
    const matches = wanted.every((one, i) => i < parts.length && (one === ANY || one === parts[i]));
    expect(filter.selects({ type: 'put', key: bytes } as RawChange)).toBe(matches);
    expect(!matches || rangeContains(filter.range, bytes)).toBe(true);
    for (const range of [{ start, end }, { start: bytes, end }, prefix(parts.length > 0 ? parts : 'x')]) {
      expect(!matches || !rangeContains(range, bytes) || filter.mayMatchIn(range)).toBe(true);
    }
  });
  await fc.assert(property, { numRuns: 3_000 });
});
