/** The issue tracker of `tracker-workload.ts` on braid and then on etcd, while a worker follows all changes. */
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { fromUtf8, prefixEnd, toLatin1 } from '../../src/base/bytes.ts';
import type { connect } from '../../src/client/real.ts';
import { PROGRAM } from '../braid-cluster.ts';
import { waitFor } from '../child-process.ts';
import { findPeers } from '../contenders.ts';
import { startEtcd } from '../etcd/etcd-cluster.ts';
import { transactInEtcd } from '../etcd/etcd-transaction.ts';
import { EtcdWatcher } from '../etcd/etcd-watcher.ts';
import { GrpcSession } from '../etcd/grpc-session.ts';
import { note } from '../report.ts';
import type { Target } from '../target.ts';
import { plainShareRow, readPaths } from '../transactions/paths.ts';
import { type Transact, transactInBraid, type Tx } from '../transactions/transact.ts';
import { openBraid } from './braid.ts';
import { measure, ratioRow, type Series } from './compare.ts';
import { type Context, secondsOf, transactionWarmupMs, untilQuiet } from './context.ts';
import { readIntoPageCache } from './page-cache.ts';
import type { Row } from './rows.ts';
import { directoryOf, peerSet, prepare, type StoredSet } from './stored.ts';
import { keyOf, Tracker } from './tracker-workload.ts';
import { untilPlain } from './versioned.ts';

const STREAM = 'tracker';
const TEXT_BYTES = 700;
const ETCD_CONNECTIONS = 4;
/** The default limit of etcd is 128 operations in a transaction. */
const LOAD_BATCH = 126;

/** The worker counts the changes of the counters, of which every writing transaction makes one. */
class Worker {
  edits = 0;
  readonly onKey = (key: string): void => {
    this.edits += Number(key.includes('edits'));
  };
}

/** Loads an issue with its index entries in place of each entry of the main data set. Returns the directory. */
async function load(context: Context, name: string, open: StoredSet<Target>['open']): Promise<string> {
  const { data } = context;
  const tracker = new Tracker(data.settings.keys);
  const asIssues = (target: Target): Target => ({
    name: target.name,
    put: (key, value) => target.put(key, value),
    get: (key) => target.get(key),
    scan: (start, end, limit) => target.scan(start, end, limit),
    close: () => target.close(),
    putMany: async (puts) => {
      const entries = puts.flatMap(([key, value]) =>
        tracker.loaded(
          Number(fromUtf8(key).slice(data.settings.keyPrefix.length)),
          Buffer.from(value).toString('base64', 0, TEXT_BYTES),
        ),
      );
      const putMany = target.putMany as NonNullable<Target['putMany']>;
      for (let at = 0; at < entries.length; at += LOAD_BATCH) {
        await putMany(entries.slice(at, at + LOAD_BATCH).map(({ key, value }) => [key, value]));
      }
    },
  });
  const set = { name, data, open: async (directory: string) => asIssues(await open(directory)) };
  await prepare(context, set);
  await readIntoPageCache(directoryOf(context, set));
  return directoryOf(context, set);
}

interface System {
  readonly label: string;
  readonly transact: Transact;
  readonly page: Tx['page'];
  readonly worker: Worker;
}

/** The driver calls only `operation`, and takes nothing but a name from `target`. */
async function run(context: Context, target: Target, { label, transact, page, worker }: System): Promise<Series> {
  const { data } = context;
  const tracker = new Tracker(data.settings.keys);
  const before = await tracker.edits(transact);
  await untilQuiet(context);
  const side = { label, target, data, operation: tracker.operation(transact) };
  const times = { ...context, warmup: transactionWarmupMs(context) };
  const [series] = (await measure(times, { workload: 'put', clients: 64 }, [side])) as [Series];
  const edits = (await tracker.edits(transact)) - before;
  const lag = await secondsOf(() =>
    waitFor(`the last of ${edits} edits`, context.wait, () => Promise.resolve(worker.edits >= edits || undefined)),
  );
  if (edits === 0 || worker.edits !== edits) {
    throw new Error(`${label}: the counters grew by ${edits}, and the worker saw ${worker.edits} edits`);
  }
  await tracker.verify(page);
  const rates = series.runs.map(({ perSecond }) => Math.round(perSecond)).join(', ');
  note(`${label}: ${rates}/s; the worker had all ${edits} edits ${lag.toFixed(1)} s later, and the data is consistent`);
  return series;
}

async function runBraid(context: Context): Promise<{ series: Series; share: Row; target: Target }> {
  const { program = PROGRAM } = context;
  const name = program === PROGRAM ? 'tracker' : 'tracker-other';
  const directory = await load(context, name, (at) => openBraid(context, at));
  await using target = await openBraid({ ...context, hasMetrics: true }, directory);
  const { admin } = target;
  const sdk = createRequire(resolve(program))('../index.js') as { connect: typeof connect };
  await using db = await sdk.connect({ pd: target.address });
  const range = { start: keyOf(), end: prefixEnd(keyOf()) };
  if (!(await admin.streams.list()).some((stream) => stream.name === STREAM)) {
    await admin.streams.create(STREAM, { range });
  }
  await untilPlain(target);
  const [worker, watch] = [new Worker(), db.watch(range)];
  await watch.ready;
  const follow = async (): Promise<never> => {
    for await (const change of watch) {
      worker.onKey(change.type === 'deleteRange' ? '' : toLatin1(change.key));
    }
    throw new Error('the watch has ended');
  };
  const page: Tx['page'] = async (keys, limit) => (await db.page(keys, { limit })).entries;
  const before = await readPaths(admin);
  const system = { label: 'braid', transact: transactInBraid(db), page, worker };
  const series = await Promise.race([run(context, target, system), follow()]);
  return { series, share: plainShareRow('tracker', before, await readPaths(admin)), target };
}

export async function* trackerPart(context: Context): AsyncIterable<Row> {
  const { series, share, target } = await runBraid(context);
  yield share;
  const [peer] = findPeers(context.peers.filter((name) => name === 'etcd'));
  if (peer === undefined) {
    note('the tracker is not compared, because etcd is missing');
    return;
  }
  const etcd = await startEtcd(await load(context, 'tracker-etcd', peerSet(peer, context.data).open));
  const session = new GrpcSession(etcd.leaderEndpoint, ETCD_CONNECTIONS);
  const watcher = new EtcdWatcher(etcd.leaderEndpoint, 1);
  try {
    const [label, transact, worker] = [`etcd ${etcd.version}`, transactInEtcd(session), new Worker()];
    await watcher.watch(fromUtf8(keyOf()), worker.onKey);
    const page: Tx['page'] = (range, limit) => transact((tx) => tx.page(range, limit));
    const theirs = await run(context, target, { label, transact, page, worker });
    yield ratioRow(`tracker, 64 callers, against ${label}`, [series, theirs], { atLeast: 3 });
  } finally {
    watcher.close();
    await session.close();
    await etcd.stop();
  }
}
