/** Splits, moves and merges in turn, of the demo's own regions only, and of none that somebody has claimed. */
import { isLeftNeighbour, rangeCovers } from '../../base/key-range.ts';
import type { AdminClient, Submission } from '../../client/admin/admin.ts';
import type { RegionDetails } from '../../client/admin/admin-wire.ts';
import { prefix } from '../../client/kv/ranges.ts';
import { DEMO_PREFIX } from './shop.ts';

/** The number of regions stays between these, whatever the checkers and the visitor do. */
const REGIONS_MIN = 8;
const REGIONS_MAX = 16;

export async function finish(admin: AdminClient, asked: Promise<Submission> | undefined): Promise<void> {
  const submission = await asked;
  if (submission?.type === 'started') {
    await admin.waitOperator(submission.operator.id);
  }
}

const isFree = ({ range, partition, operatorId, pause, pinned, maintenance }: RegionDetails): boolean =>
  rangeCovers(prefix(DEMO_PREFIX), range) &&
  (partition ?? operatorId ?? pause) === undefined &&
  !pinned &&
  (maintenance?.mode ?? 'available') === 'available';

const anyOf = <T>(items: readonly T[]): T | undefined => items[Math.floor(Math.random() * items.length)];

type Step = (admin: AdminClient, regions: readonly RegionDetails[]) => Promise<void>;

const split: Step = (admin, regions) => {
  const [largest] = regions.toSorted((a, b) => b.sizeBytes - a.sizeBytes);
  return finish(admin, largest && admin.splitRegion(largest.id, [], { reason: 'the demo splits its largest region' }));
};

const merge: Step = (admin, regions) => {
  const [pair] = regions
    .flatMap((left, i) => {
      const right = regions[i + 1];
      return right !== undefined && isLeftNeighbour(left.range, right.range)
        ? [
            {
              source: left.id,
              target: right.id,
              weight: (1 + left.sizeBytes + right.sizeBytes) * Math.random(),
            },
          ]
        : [];
    })
    .sort((a, b) => a.weight - b.weight);
  return finish(admin, pair && admin.mergeRegions(pair, { reason: 'the demo merges two small adjacent regions' }));
};

const move: Step = async (admin, regions) => {
  const region = anyOf(regions);
  const stores = (await admin.stores()).filter(({ state, pause }) => state === 'up' && pause === undefined);
  const from = anyOf(region?.peers ?? []);
  const to = anyOf(stores.filter(({ id }) => region?.peers.every(({ storeId }) => storeId !== id)));
  if (region !== undefined && from !== undefined && to !== undefined) {
    const reason = 'the demo moves a replica to another store';
    await finish(admin, admin.moveRegion(region.id, { fromStore: from.storeId, toStore: to.id }, { reason }));
  }
};

export async function reshape(admin: AdminClient, turn: number): Promise<void> {
  const regions = (await admin.regions(prefix(DEMO_PREFIX))).regions.filter(isFree);
  const steps = [regions.length > REGIONS_MAX ? merge : split, move, regions.length < REGIONS_MIN ? split : merge];
  await steps[turn % steps.length]?.(admin, regions);
}
