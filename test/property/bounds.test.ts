/** The search among bounds agrees with comparing the key to each of them, whether or not they share a prefix. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { compareBytes } from '../../src/base/bytes.ts';
import { Bounds } from '../../src/region/changes/bounds.ts';

const tail = fc.array(fc.constantFrom(0, 0, 7, 255), { maxLength: 9 });
const prefixed = tail.map((bytes) => [7, 7, 0, ...bytes]);
const key = fc.oneof({ arbitrary: prefixed, weight: 20 }, tail).map((bytes) => Uint8Array.from(bytes));

test('bounds are counted while they are inserted', async () => {
  await fc.assert(
    fc.property(fc.array(key, { maxLength: 150, size: 'max' }), (keys) => {
      const bounds = new Bounds([undefined]);
      for (const [i, next] of keys.entries()) {
        const count = keys.slice(0, i).filter((earlier) => compareBytes(earlier, next) <= 0).length;
        expect(bounds.countUpTo(next)).toBe(count);
        bounds.insert(count, next);
      }
    }),
  );
});
