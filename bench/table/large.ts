/** Ten times the data against the main data set: throughput, memory, and the time of a restart and of replacing a store. */
import { renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { formatBytes } from '../../src/base/units.ts';
import type { StoreInfo } from '../../src/client/admin/admin-wire.ts';
import type { BenchChild } from '../child-process.ts';
import { findPeers } from '../contenders.ts';
import { note } from '../report.ts';
import { anonymousBytes } from '../usage.ts';
import { type Cluster, mainSet, regionCount, storesOf } from './braid.ts';
import { measure, ratioRow, textOf } from './compare.ts';
import { type Context, dataSet, secondsOf, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { openStored, peerSet, prepare, type StoredSet } from './stored.ts';

/** Memory within this ratio counts as the same. */
const SAME_MEMORY = 1.2;

export const largeSet = (context: Context): StoredSet<Cluster> => ({
  ...mainSet(context),
  name: 'large',
  data: dataSet(context.largeKeys ?? 10 * context.keys),
  isSingly: false,
});

export async function* largePart(context: Context): AsyncIterable<Row> {
  // Both clusters are started on loaded data, so that their memory is comparable.
  await prepare(context, largeSet(context));
  await using small = await openStored(context, mainSet(context));
  await using large = await openStored(context, largeSet(context));
  await untilQuiet(context);
  for (const workload of ['get', 'put'] as const) {
    const load = { workload, clients: 256 };
    const series = await measure(context, load, [large, small]);
    yield ratioRow(`${textOf(load)}, large data set against the main one`, series, { atLeast: 0.6 });
  }
  yield* memoryRows(large.target, small.target);

  for (const { target, data } of [small, large]) {
    const keys = `${data.settings.keys} keys`;
    const seconds: number[] = [];
    for (const store of storesOf(target)) {
      seconds.push(await target.cluster.restart(store));
    }
    const detail = `${await regionCount(target)} regions`;
    yield { text: `restart after SIGKILL, ${keys}`, values: seconds, unit: 's', goal: { atMost: 10 }, detail };
    yield { text: `replacing a store, ${keys}`, values: [await replaceStore(context, target)], unit: 's', detail };
  }
}

/** Drains a store onto a new one, and returns the seconds. It then stops the cluster, and leaves its directory ready for the next run. */
async function replaceStore({ signal }: Context, target: Cluster): Promise<number> {
  const { admin, cluster, directory } = target;
  const { name } = storesOf(target)[0] as BenchChild;
  const old = (await admin.stores()).find(({ address }) => address === cluster.addressOf(name)) as StoreInfo;
  const seconds = await secondsOf(async () => {
    await cluster.addStore();
    await admin.wait.storeRemoved(await admin.setStoreState(old.id, 'removing'), { signal });
  });
  const added = storesOf(target).at(-1) as BenchChild;
  await target.close();
  rmSync(join(directory, name), { recursive: true });
  renameSync(join(directory, added.name), join(directory, name));
  return seconds;
}

/** The large data set is loaded in key order, because bare LevelDB would need hours for a random one. */
export async function* largeLevelPart(context: Context): AsyncIterable<Row> {
  for (const level of findPeers(['level'])) {
    const largeLevel = { ...peerSet(level, largeSet(context).data), isSorted: true };
    await prepare(context, largeLevel);
    await using small = await openStored(context, peerSet(level, context.data));
    await using large = await openStored(context, largeLevel);
    await untilQuiet(context);
    for (const workload of ['get', 'put'] as const) {
      const load = { workload, clients: 256 };
      const series = await measure(context, load, [large, small]);
      yield ratioRow(`bare LevelDB: ${textOf(load)}, large data set against the main one`, series, undefined);
    }
  }
}

function* memoryRows(large: Cluster, small: Cluster): Iterable<Row> {
  const [ofLarge = [], ofSmall = []] = [large, small].map((cluster) =>
    storesOf(cluster)
      .flatMap(({ process }) => anonymousBytes(process.pid) ?? [])
      .toSorted((a, b) => a - b),
  );
  if (ofLarge.length === 0) {
    note('memory is skipped, because this system has no /proc/PID/status');
    return;
  }
  yield {
    text: 'anonymous memory of each store, large data set against the main one',
    values: ofLarge.map((bytes, i) => bytes / (ofSmall[i] as number)),
    unit: 'x',
    goal: { atMost: SAME_MEMORY },
    detail: [ofLarge, ofSmall].map((all) => all.map((bytes) => formatBytes(bytes)).join(', ')).join(' against '),
  };
}
