import { expect, test } from 'vitest';
import { KIB, MIB } from '../../../src/base/units.ts';
import { PageSizes } from '../../../src/client/watch/page-sizes.ts';

function lagging(parts: readonly string[], tookMs: number): PageSizes {
  const sizes = new PageSizes();
  for (let page = 0; page < 6; page++) {
    parts.forEach((part) => sizes.notePage(part, true, tookMs));
  }
  return sizes;
}

test('pages grow with the distance, but not on a slow link', () => {
  expect([5, 200, 900, 3000].map((ms) => lagging(['a'], ms).bytesOf('a'))).toEqual([
    undefined,
    4000 * KIB,
    8 * MIB,
    undefined,
  ]);
});

test('the parts of a watch share one budget', () => {
  const parts = Array.from({ length: 100 }, (_, i) => String(i));
  const sizes = lagging(parts, 200);
  expect(parts.reduce((sum, part) => sum + (sizes.bytesOf(part) ?? 0), 0)).toBe(16 * MIB);
});
