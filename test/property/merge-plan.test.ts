import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { bytesToAlign, nextMerges, planGroup, planMerges, type PlanRegion } from '../../src/meta/merge-plan.ts';

const LIMITS = { bytes: 10_000, keys: 100 };

const region = (id: number, bytes: number, stores: number[], more: Partial<PlanRegion> = {}): PlanRegion => ({
  id,
  bytes,
  keys: 1,
  stores,
  canAnchor: true,
  joinsNext: true,
  ...more,
});

test('a group ends at a fixed boundary and at each limit', () => {
  const regions = [
    region(1, 10, [1], { joinsNext: false }),
    region(2, 6_000, [1]),
    region(3, 4_000, [1]),
    region(4, 10, [1]),
    region(5, 10, [1], { keys: 100 }),
  ];
  expect(planMerges(regions, LIMITS).map((group) => group.regions.map(({ id }) => id))).toEqual([
    [1],
    [2, 3],
    [4],
    [5],
  ]);
});

test('the anchor is on the usable stores that lack the fewest bytes', () => {
  const regions = [region(1, 50, [1, 2, 3]), region(2, 40, [3, 4, 5]), region(3, 30, [3, 4, 5])];
  expect(planGroup(regions)).toMatchObject({ anchor: { id: 2 }, bytesToCopy: 100 });
  const withoutStore5 = regions.map((each) => ({ ...each, canAnchor: each.id === 1 }));
  expect(planGroup(withoutStore5)).toMatchObject({ anchor: { id: 1 }, bytesToCopy: 140 });
});

test('empty regions merge in pairs on any stores', () => {
  const regions = [1, 2, 3, 4, 5, 6].map((id) => region(id, 1, [id]));
  expect(nextMerges(planGroup(regions))).toHaveLength(3);
});

test('planning again after each merge reaches the planned regions and copies the planned bytes', async () => {
  const shape = fc.tuple(
    fc.integer({ min: 2, max: 3_000 }),
    fc.subarray([1, 2, 3, 4, 5, 6], { minLength: 3, maxLength: 3 }),
  );
  await fc.assert(
    fc.property(fc.array(shape, { maxLength: 40, size: 'max' }), fc.nat(), (shapes, choice) => {
      let regions = shapes.map(([bytes, stores], id) => region(id, bytes, stores));
      const plan = planMerges(regions, LIMITS);
      let copied = 0;
      for (let left = regions.length - plan.length; left > 0; left--) {
        const merges = planMerges(regions, LIMITS).flatMap((group) => nextMerges(group));
        expect(new Set(merges.flatMap(({ source, target }) => [source, target])).size).toBe(2 * merges.length);
        const { source, target } = merges[choice % merges.length] ?? expect.unreachable('no merge can start');
        copied += bytesToAlign(source, target);
        const merged = { ...target, bytes: source.bytes + target.bytes, keys: source.keys + target.keys };
        regions = regions.filter((each) => each !== source).map((each) => (each === target ? merged : each));
      }
      expect(planMerges(regions, LIMITS).flatMap((group) => nextMerges(group))).toEqual([]);
      expect(copied).toBe(plan.reduce((sum, group) => sum + group.bytesToCopy, 0));
    }),
  );
});
