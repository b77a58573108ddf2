/** YCSB's workloads A to F, with go-ycsb as an independent client of both braid and etcd. */
import { execFile, spawnSync } from 'node:child_process';
import { median } from '../../src/cli/bench/report.ts';
import { formatCount } from '../../src/cli/text-form.ts';
import { findPeers } from '../contenders.ts';
import { note } from '../report.ts';
import type { Target } from '../target.ts';
import { untilCalm } from '../turns.ts';
import { mainSet } from './braid.ts';
import { type Context, dataSet, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { type StoredSet, openStored, peerSet } from './stored.ts';

const PROGRAM = 'go-ycsb';
const THREADS = 64;
const KEY_PREFIX = 'usertable:user';

type Properties = Readonly<Record<string, string | number>>;

/** A row has one field, because the etcd driver replaces the whole row with the fields that it updates. */
const COMMON: Properties = {
  workload: 'core',
  fieldcount: 1,
  fieldlength: 1024,
  insertorder: 'ordered',
  zeropadding: 12,
  operationcount: 1_000_000_000,
  threadcount: THREADS,
  requestdistribution: 'zipfian',
  readproportion: 0,
  updateproportion: 0,
  'measurement.interval': 3600,
};

const WORKLOADS: Readonly<Record<string, Properties>> = {
  A: { readproportion: 0.5, updateproportion: 0.5 },
  B: { readproportion: 0.95, updateproportion: 0.05 },
  C: { readproportion: 1 },
  D: { readproportion: 0.95, insertproportion: 0.05, requestdistribution: 'latest' },
  F: { readproportion: 0.5, readmodifywriteproportion: 0.5 },
  // E comes last, because etcd is still busy with its scans after the client has stopped.
  E: { scanproportion: 0.95, insertproportion: 0.05, requestdistribution: 'uniform', maxscanlength: 100 },
};

/** Each driver has its own encoding of a row, so these data sets are separate from the main one. */
export function ycsbSets(context: Context): StoredSet<Target>[] {
  const data = dataSet(context.keys, 1024, KEY_PREFIX);
  // Column 0 and a length of 1,024, as tagged varints.
  const head = Uint8Array.of(8, 0, 2, 0x80, 0x10);
  return [
    { ...mainSet(context), name: 'ycsb-braid', data, isSingly: false, encode: (value) => Buffer.concat([head, value]) },
    ...findPeers(['etcd']).map((etcd) => ({
      ...peerSet(etcd, data),
      name: 'ycsb-etcd',
      encode: (value: Uint8Array) => Buffer.from(JSON.stringify({ field0: Buffer.from(value).toString('base64') })),
    })),
  ];
}

export interface Calls {
  readonly perSecond: number;
  readonly errors: number;
}

/**
 * Reads the summary that go-ycsb prints at its end.
 * @param countedErrors the errors of this operation count as completed calls
 */
export function callsOf(output: string, seconds: number, countedErrors?: string): Calls {
  const summary = output.split('Run finished')[1];
  if (summary === undefined) {
    throw new Error(`${PROGRAM} printed no summary: ${output.slice(-1000)}`);
  }
  let [calls, errors] = [0, 0];
  for (const [, name, failed, count] of summary.matchAll(/^(READ|UPDATE|INSERT|SCAN)(_ERROR)? +- .*?Count: (\d+)/gm)) {
    if (failed === undefined || name === countedErrors) {
      calls += Number(count);
    } else {
      errors += Number(count);
    }
  }
  // The signal that ends a run cancels the call that each thread has in flight.
  return { perSecond: calls / seconds, errors: Math.max(0, errors - THREADS) };
}

async function run(context: Context, driver: 'tikv' | 'etcd', properties: Properties): Promise<Calls> {
  const warmupSeconds = Math.ceil(context.warmup / 1000);
  // The Zipfian range of go-ycsb ends one key after `insertcount`.
  const all = {
    ...COMMON,
    recordcount: context.keys,
    insertcount: context.keys - 1,
    warmuptime: warmupSeconds,
    ...properties,
  };
  const args = ['run', driver, ...Object.entries(all).flatMap(([name, value]) => ['-p', `${name}=${value}`])];
  await untilCalm();
  const output = await new Promise<string>((resolve) => {
    let timer: NodeJS.Timeout | undefined;
    const child = execFile(PROGRAM, args, { signal: context.signal, maxBuffer: Infinity }, (error, stdout) => {
      clearTimeout(timer);
      resolve(stdout + (error?.message ?? ''));
    });
    // go-ycsb has no time limit. It prints its properties when it has connected and is about to start.
    child.stdout?.on('data', (text: string) => {
      if (text.includes('* properties *')) {
        timer = setTimeout(() => child.kill('SIGINT'), warmupSeconds * 1000 + context.duration);
      }
    });
  });
  // The etcd driver reports a correct scan as an error: it compares the limit with the number of all keys that follow.
  return callsOf(output, context.duration / 1000, driver === 'etcd' ? 'SCAN' : undefined);
}

export async function* ycsbPart(context: Context): AsyncIterable<Row> {
  if (spawnSync(PROGRAM, ['--help']).error !== undefined) {
    note(`${PROGRAM} is not on the PATH, so its workloads are skipped`);
    return;
  }
  const [braidSet, etcdSet] = ycsbSets(context);
  if (braidSet === undefined || etcdSet === undefined) {
    return;
  }
  await using braid = await openStored(context, braidSet);
  await using etcd = await openStored(context, etcdSet);
  // Both drivers use one connection to each server.
  const tikv = { 'tikv.pd': braid.target.address ?? '', 'tikv.type': 'raw', 'tikv.conncount': 1 };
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
