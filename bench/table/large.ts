/** Ten times the data against the main data set: throughput, memory and the time of a restart. */
import { formatBytes } from '../../src/base/units.ts';
import { findPeers } from '../contenders.ts';
import { note } from '../report.ts';
import { anonymousBytes } from '../usage.ts';
import { type Cluster, mainSet, regionCount, storesOf } from './braid.ts';
import { measure, ratioRow, textOf } from './compare.ts';
import { type Context, dataSet, untilQuiet } from './context.ts';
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

  const seconds: number[] = [];
  for (const store of storesOf(large.target)) {
    seconds.push(await large.target.cluster.restart(store));
  }
  yield {
    text: 'restart of each store with the large data set',
    values: seconds,
    unit: 's',
    goal: { atMost: 10 },
    detail: `from SIGKILL until ready, ${large.data.settings.keys} keys in ${await regionCount(large.target)} regions`,
  };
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
