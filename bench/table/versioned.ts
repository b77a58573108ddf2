/** What transactions cost plain puts, for how long, and their own rate beside etcd. */
import { setTimeout as wait } from 'node:timers/promises';
import { findPeers } from '../contenders.ts';
import { startEtcd } from '../etcd/etcd-cluster.ts';
import { GrpcSession } from '../etcd/grpc-session.ts';
import { updateInEtcd } from '../transactions/accounts.ts';
import { ongoingTransactions, swap, twoKeys } from '../transactions/ongoing.ts';
import { type Cluster, openScratch } from './braid.ts';
import { measure, ratioRow, type Side } from './compare.ts';
import { type Context, secondsOf, untilQuiet } from './context.ts';
import { readIntoPageCache } from './page-cache.ts';
import type { Row } from './rows.ts';
import { directoryOf, peerSet, prepare } from './stored.ts';

/** This many evenly spaced keys reach every region. */
const PROBES = 200;
const CLIENTS = [256, 64];
const ETCD_CONNECTIONS = 4;
const PLAIN_AFTER_SECONDS_MAX = 300;

export async function* versionedPart(context: Context): AsyncIterable<Row> {
  const { data } = context;
  await using versioned = await openScratch(context, 'copy');
  await using plain = await openScratch(context, 'copy');
  const sides = [
    { label: 'with transactions', target: versioned, data },
    { label: 'without', target: plain, data },
  ];
  async function* puts(text: string, atLeast: number): AsyncIterable<Row> {
    for (const clients of CLIENTS) {
      yield ratioRow(`puts ${text}, ${clients} clients`, await measure(context, { workload: 'put', clients }, sides), {
        atLeast,
      });
    }
  }
  const probes = Array.from({ length: PROBES }, (_, i) => data.key(Math.floor((i * data.settings.keys) / PROBES)));
  await untilQuiet(context);
  await versioned.db.transaction((tx) => tx.getMany(probes));
  {
    using _ = ongoingTransactions(versioned.db, data);
    yield* puts('beside transactions', 0.5);
  }
  const seconds = await secondsOf(() => untilPlain(versioned));
  yield {
    text: 'from the last transaction until all regions are plain',
    values: [seconds],
    unit: 's',
    goal: { atMost: 60 },
    detail: '',
  };
  yield* puts('afterwards', 0.9);
  yield* againstEtcd(context, versioned);
}

async function untilPlain({ admin }: Cluster): Promise<void> {
  for (let n = 0; n < PLAIN_AFTER_SECONDS_MAX && (await admin.transactions.status()).versionedRegions > 0; n++) {
    await wait(1_000);
  }
}

async function* againstEtcd(context: Context, target: Cluster): AsyncIterable<Row> {
  const { data } = context;
  for (const peer of findPeers(context.peers.filter((name) => name === 'etcd'))) {
    const set = peerSet(peer, data);
    await prepare(context, set);
    await readIntoPageCache(directoryOf(context, set));
    const etcd = await startEtcd(directoryOf(context, set));
    const session = new GrpcSession(etcd.leaderEndpoint, ETCD_CONNECTIONS);
    const sides: Side[] = [
      { label: 'braid', target, data, operation: (random) => swap(target.db, twoKeys(data, random)) },
      {
        label: `etcd ${etcd.version}`,
        target,
        data,
        operation: (random) => updateInEtcd(session, twoKeys(data, random), (values) => values.toReversed()),
      },
    ];
    try {
      for (const clients of CLIENTS) {
        const series = await measure(context, { workload: 'put', clients }, sides);
        yield ratioRow(`transactions on two random keys, ${clients} clients`, series, { atLeast: 2 });
      }
    } finally {
      await session.close();
      await etcd.stop();
    }
  }
}
