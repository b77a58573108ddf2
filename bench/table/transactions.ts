/** Transactions that rewrite the values of two keys, beside etcd. */
import { createRequire } from 'node:module';
import { median } from '../../src/cli/bench/report.ts';
import type { DataSet, Operation } from '../../src/cli/bench/workload.ts';
import type { connect } from '../../src/client/real.ts';
import { findPeers } from '../contenders.ts';
import { startEtcd } from '../etcd/etcd-cluster.ts';
import { transactInEtcd } from '../etcd/etcd-transaction.ts';
import { GrpcSession } from '../etcd/grpc-session.ts';
import { cutIntoRegions } from '../regions.ts';
import { updateInEtcd } from '../etcd/etcd-update.ts';
import { rewrite, twoKeys } from '../transactions/ongoing.ts';
import { type Entry, type Transact, transactInBraid } from '../transactions/transact.ts';
import { PROGRAM } from '../braid-cluster.ts';
import { note } from '../report.ts';
import type { Target } from '../target.ts';
import { untilMerged } from './affinity.ts';
import { mainSet, openScratch } from './braid.ts';
import { measure, ratioRow, type Series, type Side } from './compare.ts';
import { type Context, dataSet, transactionWarmupMs, untilQuiet } from './context.ts';
import { readIntoPageCache } from './page-cache.ts';
import type { Row } from './rows.ts';
import { directoryOf, openStored, peerSet, prepare } from './stored.ts';
import { putsBesideOneRegion } from './versioned.ts';

const SMALL_KEYS = 20_000;
const SMALL_VALUE_BYTES = 200;
const REGIONS = 10;
const ETCD_CONNECTIONS = 4;
const SCANNED_ROWS = 5;

type Pair = readonly [Uint8Array, Uint8Array];

interface Case {
  readonly text: string;
  readonly clients: number;
  readonly atLeast: number;
  readonly keysOf: (data: DataSet, random: () => number) => Pair;
}

interface System extends AsyncDisposable {
  readonly label: string;
  readonly rewrite: (keys: Pair) => Promise<void>;
  readonly transact: Transact;
  readonly recache: () => Promise<void>;
}

/** Scans a few rows, and writes the first one back. */
const scanAndPut =
  (transact: Transact, data: DataSet): Operation =>
  (random) => {
    const first = Math.floor(random() * (data.settings.keys - SCANNED_ROWS));
    return transact(async (tx) => {
      const rows = await tx.page({ start: data.key(first), end: data.key(first + SCANNED_ROWS) }, SCANNED_ROWS);
      if (rows.length !== SCANNED_ROWS) {
        throw new Error(`a scan returned ${rows.length} rows instead of ${SCANNED_ROWS}`);
      }
      const { key, value } = rows[0] as Entry;
      tx.put(key, value);
    });
  };

function inOneRegion(data: DataSet, random: () => number): Pair {
  const count = Math.floor(data.settings.keys / REGIONS);
  return twoKeys(data, random, { count, first: count * Math.floor(random() * REGIONS), step: 1 });
}

const ofTenKeys = (data: DataSet, random: () => number): Pair =>
  twoKeys(data, random, { count: REGIONS, first: 0, step: Math.floor(data.settings.keys / REGIONS) });

const SMALL_CASES: readonly Case[] = [
  { text: '64 callers, across regions', clients: 64, atLeast: 2, keysOf: twoKeys },
  { text: 'one caller', clients: 1, atLeast: 1, keysOf: twoKeys },
  { text: '64 callers, within one region', clients: 64, atLeast: 3, keysOf: inOneRegion },
  { text: '16 callers on ten keys', clients: 16, atLeast: 1.5, keysOf: ofTenKeys },
];
const ONE_REGION_CASES: readonly Case[] = [
  { text: '64 callers in one region', clients: 64, atLeast: 4, keysOf: twoKeys },
  { text: 'one caller in one region', clients: 1, atLeast: 1.4, keysOf: twoKeys },
];
const MAIN_CASE: Case = { text: '64 callers, on the main data set', clients: 64, atLeast: 1.5, keysOf: twoKeys };

async function openBuild(
  context: Context,
  program: string,
  regions: number,
): Promise<System & { readonly target: Target }> {
  const sdk = createRequire(program)('../index.js') as { connect: typeof connect };
  // Earlier builds do not know the second setting.
  const apart = ['placement.merge-schedule-limit=0', ...(program === PROGRAM ? ['placement.affinity-size-max=0'] : [])];
  const set = [...apart, ...context.set];
  const { target, recache } = await openStored(context, mainSet({ ...context, program, set }));
  try {
    await cutIntoRegions(target.address, context.data, regions);
    const db = await sdk.connect({ pd: target.address });
    return {
      label: 'braid',
      target,
      recache,
      rewrite: (keys) => rewrite(db, keys),
      transact: transactInBraid(db),
      [Symbol.asyncDispose]: () => db.close().then(() => target.close()),
    };
  } catch (error) {
    await target.close();
    throw error;
  }
}

async function openEtcd(context: Context): Promise<System | undefined> {
  const [peer] = findPeers(context.peers.filter((name) => name === 'etcd'));
  if (peer === undefined) {
    return undefined;
  }
  const set = peerSet(peer, context.data);
  await prepare(context, set);
  const recache = (): Promise<void> => readIntoPageCache(directoryOf(context, set));
  await recache();
  const etcd = await startEtcd(directoryOf(context, set));
  const session = new GrpcSession(etcd.leaderEndpoint, ETCD_CONNECTIONS);
  return {
    label: `etcd ${etcd.version}`,
    recache,
    rewrite: (keys) => updateInEtcd(session, keys, (values) => values),
    transact: transactInEtcd(session),
    [Symbol.asyncDispose]: () => session.close().then(() => etcd.stop()),
  };
}

/** The first case is also measured before the warm-up, during which V8 compiles the code. */
async function* compare(context: Context, regions: number, cases: readonly Case[]): AsyncIterable<Row> {
  const { data, program = PROGRAM } = context;
  await using etcd = await openEtcd(context);
  if (etcd === undefined) {
    note('transactions are not compared, because etcd is missing');
    return;
  }
  await using ours = await openBuild(context, program, regions);
  const systems = [ours, etcd];
  async function* rows({ text, clients, atLeast, keysOf }: Case, times: Partial<Context>): AsyncIterable<Row> {
    // The driver calls only `operation`. It takes nothing but a name from the target.
    const sides = systems.map((system) => ({
      ...system,
      target: ours.target,
      data,
      operation: (random: () => number) => system.rewrite(keysOf(data, random)),
    }));
    const series = await measure({ ...context, ...times }, { workload: 'put', clients }, sides);
    const isCold = times.warmup === 0;
    yield ratioRow(
      `transactions, ${text}${isCold ? ', cold' : ''}, against ${etcd?.label}`,
      series,
      isCold ? undefined : { atLeast },
    );
  }
  await untilQuiet(context);
  yield* rows(cases[0] as Case, { warmup: 0, rounds: 1 });
  for (const one of cases) {
    yield* rows(one, one === cases[0] ? { warmup: transactionWarmupMs(context) } : {});
  }
}

export async function* transactionsPart(context: Context): AsyncIterable<Row> {
  const data = dataSet(Math.min(SMALL_KEYS, context.keys), SMALL_VALUE_BYTES);
  yield* compare({ ...context, data }, REGIONS, SMALL_CASES);
  yield* compare(context, 1, [MAIN_CASE]);
}

/** The region is kept whole, whatever its load. */
export async function* oneRegionPart(whole: Context): AsyncIterable<Row> {
  const data = dataSet(Math.min(SMALL_KEYS, whole.keys), SMALL_VALUE_BYTES);
  const context = { ...whole, data, set: ['raftstore.load-split-qps=0', ...whole.set] };
  yield* compare(context, 1, ONE_REGION_CASES);
  yield* putsBesideOneRegion(context);
}

/** The main data set with default settings. The systems run one after the other, so that each has the page cache. */
export async function* affinityPart(context: Context): AsyncIterable<Row> {
  const { data } = context;
  const sideOf = (label: string, target: Target, run: System['rewrite']): Side & { operation: Operation } => ({
    label,
    target,
    data,
    operation: (random) => run(twoKeys(data, random)),
  });
  const measureAll = async (side: Side, transact: Transact): Promise<Series[]> => [
    ...(await measure({ ...context, warmup: transactionWarmupMs(context) }, { workload: 'put', clients: 64 }, [side])),
    ...(await measure(context, { workload: 'put', clients: 1 }, [side])),
    ...(await measure({ ...context, warmup: transactionWarmupMs(context) }, { workload: 'put', clients: 64 }, [
      { ...side, operation: scanAndPut(transact, data) },
    ])),
  ];
  await using ours = await openScratch(context, 'copy');
  await untilQuiet(context);
  const side = sideOf('braid', ours, (keys) => rewrite(ours.db, keys));
  yield await untilMerged(context, ours.admin, side);
  const mine = await measureAll(side, transactInBraid(ours.db));
  await using etcd = await openEtcd(context);
  if (etcd !== undefined) {
    await untilQuiet(context);
    const theirs = await measureAll(
      { ...sideOf(etcd.label, ours, etcd.rewrite), recache: etcd.recache },
      etcd.transact,
    );
    const row = (n: number, text: string, atLeast: number): Row =>
      ratioRow(`transactions ${text}, against ${etcd.label}`, [mine[n], theirs[n]] as Series[], { atLeast });
    yield row(0, 'on any two keys, 64 callers', 4);
    yield row(1, 'on any two keys, one caller', 1.2);
    yield row(2, 'with a scan and a put, 64 callers', 4);
  }
}

/** The systems run one after the other, because pauses between rounds would give their garbage collection free time. */
export async function* steadyPart(whole: Context): AsyncIterable<Row> {
  const data = dataSet(Math.min(SMALL_KEYS, whole.keys), SMALL_VALUE_BYTES);
  const context = { ...whole, data };
  const run = async (system: System, target: Target, clients: number, times: Partial<Context>): Promise<Series> => {
    const side = {
      label: system.label,
      target,
      data,
      operation: (random: () => number) => system.rewrite(twoKeys(data, random)),
    };
    return (await measure({ ...context, ...times }, { workload: 'put', clients }, [side]))[0] as Series;
  };
  const measureBoth = async (system: System, target: Target): Promise<readonly [many: Series, one: Series]> => {
    await untilQuiet(context);
    const many = await run(system, target, 64, { warmup: transactionWarmupMs(context) });
    return [many, await run(system, target, 1, { duration: context.duration / 10 })];
  };
  await using ours = await openBuild(context, context.program ?? PROGRAM, REGIONS);
  const [many, one] = await measureBoth(ours, ours.target);
  const rates = many.runs.map(({ perSecond }) => perSecond);
  const values = [Math.min(...rates) / median(rates)];
  const detail = `${rates.map(Math.round).join(', ')}/s`;
  yield { text: 'transactions, the worst round against the median', values, unit: 'x', goal: { atLeast: 0.8 }, detail };
  await using etcd = await openEtcd(context);
  if (etcd !== undefined) {
    const theirs = await measureBoth(etcd, ours.target);
    yield ratioRow(`steady transactions, 64 callers, against ${etcd.label}`, [many, theirs[0]], { atLeast: 1 });
    yield ratioRow(`steady transactions, one caller, against ${etcd.label}`, [one, theirs[1]], { atLeast: 0.6 });
  }
}
