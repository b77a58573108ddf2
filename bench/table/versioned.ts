/** What transactions cost plain puts, and for how long. */
import { setTimeout as wait } from 'node:timers/promises';
import { type Operation, operationOf } from '../../src/cli/bench/workload.ts';
import { ongoingTransactions, rewrite, TRANSACTION_INTERVAL_MS, twoKeys } from '../transactions/ongoing.ts';
import { type Cluster, openScratch } from './braid.ts';
import { measure, ratioRow } from './compare.ts';
import { type Context, secondsOf, transactionWarmupMs, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';

/** This many evenly spaced keys reach every region. */
const PROBES = 200;
const CLIENTS = [256, 64];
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
    const warmup = { ...context, rounds: 1, warmup: 0, duration: transactionWarmupMs(context) };
    await measure(warmup, { workload: 'put', clients: 64 }, sides);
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
}

/** The data must be in one region. The transactions run only during the rounds of their own cluster. */
export async function* putsBesideOneRegion(context: Context): AsyncIterable<Row> {
  const { data } = context;
  await using mixed = await openScratch(context, 'copy');
  await using plain = await openScratch(context, 'copy');
  const put = operationOf('put', mixed, data);
  let dueMs = 0;
  const operation: Operation = (random) => {
    if (performance.now() < dueMs) {
      return put(random);
    }
    dueMs = performance.now() + TRANSACTION_INTERVAL_MS;
    return rewrite(mixed.db, twoKeys(data, random));
  };
  const sides = [
    { label: 'with transactions', target: mixed, data, operation },
    { label: 'without', target: plain, data },
  ];
  await untilQuiet(context);
  const series = await measure(context, { workload: 'put', clients: 64 }, sides);
  yield ratioRow('puts beside 50 transactions a second in one region, 64 clients', series, { atLeast: 0.9 });
}

export async function untilPlain({ admin }: Pick<Cluster, 'admin'>): Promise<void> {
  for (let n = 0; n < PLAIN_AFTER_SECONDS_MAX && (await admin.transactions.status()).versionedRegions > 0; n++) {
    await wait(1_000);
  }
}
