/** The process that calls one cluster with the SDK of the same build. It answers each request with the number of its calls. */
import { pathToFileURL } from 'node:url';
import { BraidTarget } from '../../src/cli/bench/braid-target.ts';
import { type Operation, operationOf } from '../../src/cli/bench/workload.ts';
import type { connect } from '../../src/client/real.ts';
import { dataSet } from '../table/context.ts';
import { rewrite, twoKeys } from '../transactions/ongoing.ts';
import type { SdkLoad } from './plan.ts';

export interface Request {
  readonly load: SdkLoad;
  readonly callers: number;
  readonly regions: number;
  readonly count: number;
}

const TIMEOUT_MS = 60_000;
const TOUCH_MS = 1_000;

const [sdk, pd, keys, valueBytes] = process.argv.slice(2) as [string, string, string, string];
const build = (await import(pathToFileURL(sdk).href)) as { connect: typeof connect };
const db = await build.connect({ pd, timeoutMs: TIMEOUT_MS, connectTimeoutMs: TIMEOUT_MS });
const data = dataSet(Number(keys), Number(valueBytes));

function operationFor(load: SdkLoad): Operation {
  return load === 'transaction'
    ? (random) => rewrite(db, twoKeys(data, random))
    : operationOf(load === 'versioned-put' ? 'put' : load, new BraidTarget(db), data);
}

/** Keeps all regions versioned with transactions that read one key of each. */
async function keepVersioned(regions: number): Promise<Disposable> {
  const firstKeys = Array.from({ length: regions }, (_, i) => data.key(Math.floor((i * Number(keys)) / regions)));
  const touch = (): Promise<unknown> => db.transaction((tx) => tx.getMany(firstKeys), { details: true });
  await touch();
  return setInterval(() => void touch(), TOUCH_MS);
}

async function run({ load, callers, regions, count }: Request): Promise<void> {
  const operation = operationFor(load);
  using _ = load === 'versioned-put' ? await keepVersioned(regions) : undefined;
  let calls = 0;
  const caller = async (): Promise<void> => {
    while (calls < count) {
      calls++;
      await operation(Math.random);
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  process.send?.(calls);
}

// A failed call ends the process, and with it the comparison.
process.on('message', (request: Request) => void run(request));
process.on('disconnect', () => process.exit());
