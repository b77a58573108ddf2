/** braid's SDK against etcd, NATS and bare LevelDB with the same data. */
import { findPeers } from '../contenders.ts';
import type { Target } from '../target.ts';
import { mainSet } from './braid.ts';
import { type Series, type Workload, measure, ratioRow, textOf } from './compare.ts';
import { type Context, dataSet, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { type Opened, type StoredSet, openStored, peerSet } from './stored.ts';

const BASELINE = 'level';

/** A workload, and the multiple of the better peer's throughput that is the goal. */
type Case = Workload & { readonly atLeast?: number };

const MAIN: readonly Case[] = [
  { workload: 'get', clients: 256, atLeast: 4 },
  { workload: 'get', clients: 256, isZipfian: true, atLeast: 4 },
  { workload: 'get', clients: 1 },
  { workload: 'scan', clients: 64, atLeast: 2 },
  // Puts come last, because they leave compactions behind.
  { workload: 'put', clients: 1 },
  { workload: 'put', clients: 256, isZipfian: true, atLeast: 2 },
  { workload: 'put', clients: 256, atLeast: 2 },
];

const IN_CACHE: readonly Case[] = [
  { workload: 'get', clients: 256 },
  { workload: 'scan', clients: 64 },
  { workload: 'put', clients: 256 },
];

export const peersPart = (context: Context): AsyncIterable<Row> => against(context, MAIN, '');

export const cachePart = (context: Context): AsyncIterable<Row> =>
  against({ ...context, data: dataSet(Math.min(10_000, context.keys), 256) }, IN_CACHE, 'in cache: ');

async function* against(context: Context, cases: readonly Case[], prefix: string): AsyncIterable<Row> {
  const peers = findPeers(context.peers);
  const sets: StoredSet<Target>[] = [mainSet(context), ...peers.map((peer) => peerSet(peer, context.data))];
  const opened: Opened<Target>[] = [];
  try {
    for (const set of sets) {
      opened.push(await openStored(context, set));
    }
    for (const one of cases) {
      await untilQuiet(context);
      const able = opened.filter((_, i) => peers[i - 1]?.workloads.includes(one.workload) ?? true);
      yield* rowsOf(prefix + textOf(one), one, await measure(context, one, able));
    }
  } finally {
    await Promise.all(opened.map(({ target }) => target.close()));
  }
}

function* rowsOf(text: string, { clients, atLeast }: Case, series: readonly Series[]): Iterable<Row> {
  const stores = series.filter(({ label }) => label !== BASELINE);
  if (stores.length > 1 && clients === 1) {
    yield ratioRow(`${text}, p50 against the better peer`, stores, { atMost: 1 }, 'p50');
    yield ratioRow(`${text}, p99 against the better peer`, stores, { atMost: 1 }, 'p99');
  } else if (stores.length > 1) {
    yield ratioRow(`${text}, against the better peer`, stores, atLeast === undefined ? undefined : { atLeast });
  }
  if (stores.length < series.length) {
    const pair = series.filter(({ label }, i) => i === 0 || label === BASELINE);
    yield ratioRow(`${text}, against bare LevelDB`, pair, undefined);
  }
}
