/** Cuts the keys of a benchmark into regions of equal size, and places those evenly. */
import { Option } from 'commander';
import { equalBytes } from '../src/base/bytes.ts';
import { rangeContains } from '../src/base/key-range.ts';
import type { DataSet } from '../src/cli/bench/workload.ts';
import { count } from '../src/cli/common-options.ts';
import type { AdminClient } from '../src/client/admin/admin.ts';
import { connectAdmin } from '../src/client/real.ts';
import { waitFor } from './child-process.ts';

const REPLICAS = 3;
const KEYS_PER_SPLIT = 250;
const LIMIT_MS = 300_000;

export const regionsFlag = (): Option =>
  new Option('--regions <count>', 'over which the keys are spread').default(1).argParser(count(1, 1_000_000));

/** Resolves when the placement service knows all of them. */
export async function cutIntoRegions(pd: string, data: DataSet, regions: number): Promise<void> {
  const { keys } = data.settings;
  if (regions > keys) {
    throw new Error(`${keys} keys cannot fill ${regions} regions; ask for more with --keys`);
  }
  await using admin = await connectAdmin({ pd, timeoutMs: LIMIT_MS });
  const borders = Array.from({ length: regions - 1 }, (_, i) => data.key(Math.floor(((i + 1) * keys) / regions)));
  for (let at = 0; at < borders.length;) {
    const first = borders[at] as Uint8Array;
    const next = borders.slice(at, at + KEYS_PER_SPLIT);
    // A region that the balancer has in hand refuses for a moment.
    at += await waitFor(`the split after region ${at + 1}`, LIMIT_MS, async () => {
      const { id, range } = (await admin.region({ key: first })).region;
      if (equalBytes(range.start, first)) {
        return 1;
      }
      const cuts = next.filter((key) => rangeContains(range, key));
      const submission = await admin.splitRegion(id, cuts);
      if (submission.type === 'started') {
        await admin.waitOperator(submission.operator.id);
      }
      return cuts.length;
    });
  }
  await waitFor('the reports of all regions', LIMIT_MS, async () =>
    (await admin.regions()).holes.length === 0 ? true : undefined,
  );
}

/** Gives every store the same number of replicas and leaders. PD would tolerate large differences between such small stores. */
export async function placeEvenly(admin: AdminClient, limitMs: number): Promise<void> {
  const stores = (await admin.stores()).map(({ id }) => id);
  await waitFor('balanced regions', limitMs, async () => {
    const steps = (await admin.regions()).regions.flatMap(({ id, peers, leader }, i) => {
      const wanted = Array.from({ length: REPLICAS }, (_, j) => stores[(i + j) % stores.length] as number);
      const fromStore = peers.find(({ storeId }) => !wanted.includes(storeId))?.storeId;
      const toStore = wanted.find((store) => peers.every(({ storeId }) => storeId !== store));
      if (fromStore !== undefined && toStore !== undefined) {
        return [admin.moveRegion(id, { fromStore, toStore })];
      }
      return fromStore === undefined && leader?.storeId === wanted[0]
        ? []
        : [admin.transferLeader(id, wanted[0] as number)];
    });
    // A region refuses a step while its previous one is running.
    await Promise.allSettled(steps);
    return steps.length === 0 ? true : undefined;
  });
}
