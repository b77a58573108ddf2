/** Compares this build with `--baseline` on six stores, under calls that gain nothing from large regions. */
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { MIB } from '../../src/base/units.ts';
import { BraidTarget } from '../../src/cli/bench/braid-target.ts';
import type { connect } from '../../src/client/real.ts';
import { PROGRAM } from '../braid-cluster.ts';
import { note } from '../report.ts';
import { rewrite, twoKeys } from '../transactions/ongoing.ts';
import { openBraid } from './braid.ts';
import { measure, ratioRow } from './compare.ts';
import { type Context, dataSet, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { openStored } from './stored.ts';

const STORES = 6;
const TENANTS = 20;
const KEYS_MAX = 200_000;
/** Both clusters run for longer than the minute after which PD merges regions. */
const TRANSACTION_WARMUP_MS = 45_000;
const GOAL = { atLeast: 0.95 };

export async function* tenantsPart(context: Context): AsyncIterable<Row> {
  if (context.baseline === undefined) {
    note('tenants are not compared, because --baseline is missing');
    return;
  }
  const data = dataSet(Math.min(KEYS_MAX, context.keys));
  const count = Math.floor(data.settings.keys / TENANTS);
  const open = async (label: string, program: string) => {
    const start = (at: string) => openBraid({ ...context, program }, at, undefined, STORES);
    const stored = await openStored(context, { name: `tenants-${label}`, data, open: start });
    const sdk = createRequire(resolve(program))('../index.js') as { connect: typeof connect };
    const db = await sdk.connect({ pd: stored.target.address });
    return {
      side: { label, data, target: new BraidTarget(db) },
      admin: stored.target.admin,
      operation: (random: () => number) =>
        rewrite(db, twoKeys(data, random, { count, first: count * Math.floor(random() * TENANTS), step: 1 })),
      [Symbol.asyncDispose]: () => db.close().then(() => stored.target.close()),
    };
  };
  await using ours = await open('braid', PROGRAM);
  await using baseline = await open('baseline', context.baseline);
  await untilQuiet(context);
  for (const workload of ['get', 'put'] as const) {
    const series = await measure(context, { workload, clients: 64 }, [ours.side, baseline.side]);
    yield ratioRow(`${workload}s on six stores, against the baseline`, series, GOAL);
  }
  const sides = [ours, baseline].map(({ side, operation }) => ({ ...side, operation }));
  const series = await measure({ ...context, warmup: TRANSACTION_WARMUP_MS }, { workload: 'put', clients: 64 }, sides);
  yield ratioRow('transactions within tenants on six stores, against the baseline', series, GOAL);
  const sizes = (await ours.admin.regions()).regions.map(({ sizeBytes }) => sizeBytes / MIB);
  const detail = `${sizes.map(Math.round).join(', ')} MiB`;
  yield {
    text: 'the largest region afterwards',
    values: [Math.max(...sizes)],
    unit: 'MiB',
    goal: { atMost: 96 },
    detail,
  };
}
