import { expect, test } from 'vitest';
import { MIB } from '../../../src/base/units.ts';
import { growthPercent } from '../../../src/env/real/heap-headroom.ts';

test('small heaps get the same room in bytes, and large ones a minimum share', () => {
  expect([16, 96, 192, 1024].map((size) => growthPercent(size * MIB, 96 * MIB))).toEqual([600, 100, 50, 30]);
});
