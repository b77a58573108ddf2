/** YCSB's workloads A to F, with go-ycsb as an independent client of both braid and etcd. */
import { median } from '../../src/cli/bench/report.ts';
import { formatCount } from '../../src/cli/text-form.ts';
import { findPeers } from '../contenders.ts';
import {
  type Calls,
  hasYcsb,
  KEY_PREFIX,
  type Properties,
  runYcsb,
  THREADS,
  tikvDriver,
  tikvRow,
  WORKLOADS,
} from '../go-ycsb.ts';
import { note } from '../report.ts';
import type { Target } from '../target.ts';
import { untilCalm } from '../turns.ts';
import { mainSet } from './braid.ts';
import { type Context, dataSet, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { type StoredSet, openStored, peerSet } from './stored.ts';

/** Each driver has its own encoding of a row, so these data sets are separate from the main one. */
export function ycsbSets(context: Context): StoredSet<Target>[] {
  const data = dataSet(context.keys, 1024, KEY_PREFIX);
  return [
    { ...mainSet(context), name: 'ycsb-braid', data, isSingly: false, encode: tikvRow },
    ...findPeers(['etcd']).map((etcd) => ({
      ...peerSet(etcd, data),
      name: 'ycsb-etcd',
      encode: (value: Uint8Array) => Buffer.from(JSON.stringify({ field0: Buffer.from(value).toString('base64') })),
    })),
  ];
}

async function run(context: Context, driver: 'tikv' | 'etcd', properties: Properties): Promise<Calls> {
  await untilCalm();
  return runYcsb(context, driver, properties);
}

export async function* ycsbPart(context: Context): AsyncIterable<Row> {
  if (!hasYcsb()) {
    note('go-ycsb is not on the PATH, so its workloads are skipped');
    return;
  }
  const [braidSet, etcdSet] = ycsbSets(context);
  if (braidSet === undefined || etcdSet === undefined) {
    return;
  }
  await using braid = await openStored(context, braidSet);
  await using etcd = await openStored(context, etcdSet);
  const tikv = tikvDriver(braid.target.address ?? '');
  // A new Node.js process needs several seconds of load before its code is optimized.
  await run({ ...context, duration: 3 * context.warmup }, 'tikv', { ...WORKLOADS['A'], ...tikv });
  for (const [name, workload] of Object.entries(WORKLOADS).filter(([letter]) =>
    context.workloads.toUpperCase().includes(letter),
  )) {
    await untilQuiet(context);
    const [ours, theirs]: [Calls[], Calls[]] = [[], []];
    for (let round = 0; round < context.rounds; round++) {
      await braid.recache();
      ours.push(await run(context, 'tikv', { ...workload, ...tikv }));
      await etcd.recache();
      theirs.push(await run(context, 'etcd', { ...workload, 'etcd.endpoints': etcd.target.address ?? '' }));
    }
    const rate = (runs: readonly Calls[]): string => formatCount(Math.round(median(runs.map((one) => one.perSecond))));
    yield {
      text: `go-ycsb ${name}, ${THREADS} threads, against etcd`,
      values: ours.map(({ perSecond }, i) => perSecond / (theirs[i] as Calls).perSecond),
      unit: 'x',
      goal: { atLeast: name === 'A' ? 1.5 : 2 },
      detail: `braid ${rate(ours)} calls/s, etcd ${rate(theirs)} calls/s`,
      errors: [...ours, ...theirs].reduce((sum, { errors }) => sum + errors, 0),
    };
  }
}
