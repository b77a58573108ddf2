/** The cluster of `npm start` against server defaults, with the same data. */
import { PROGRAM } from '../braid-cluster.ts';
import { BenchChild, waitFor } from '../child-process.ts';
import { type Connected, connectTo, mainSet, regionCount } from './braid.ts';
import { type Workload, measure, ratioRow, textOf } from './compare.ts';
import { type Context, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { type StoredSet, openStored } from './stored.ts';

const READY_LIMIT_MS = 120_000;
/** The ports of a development cluster are consecutive. These lie below the range from which systems assign free ports. */
const PORT_BASE: number = 20_000 + (process.pid % 100) * 100;
const GOAL = { atLeast: 0.8 };

const WORKLOADS: readonly Workload[] = [
  { workload: 'get', clients: 256 },
  { workload: 'get', clients: 1 },
  { workload: 'scan', clients: 64 },
  { workload: 'put', clients: 1 },
  { workload: 'put', clients: 256 },
];

async function openDev(directory: string): Promise<Connected> {
  const args = [PROGRAM, 'dev', '--data-dir', directory, '--port-base', String(PORT_BASE)];
  const child = new BenchChild('dev', process.execPath, args, { ipc: false });
  const isReady = (): boolean => child.output.includes('ready:');
  try {
    await waitFor('braid dev', READY_LIMIT_MS, () => Promise.resolve(isReady() || child.isOver || undefined));
  } finally {
    if (!isReady()) {
      await child.stop();
    }
  }
  if (!isReady()) {
    throw new Error(`braid dev has ended: ${child.output}`);
  }
  return connectTo(`127.0.0.1:${PORT_BASE}`, () => child.stop());
}

export const devSet = (context: Context): StoredSet<Connected> => ({ ...mainSet(context), name: 'dev', open: openDev });

export async function* devPart(context: Context): AsyncIterable<Row> {
  await using server = await openStored(context, mainSet(context));
  await using dev = await openStored(context, devSet(context));
  yield {
    text: 'puts during the load, npm start against server defaults',
    values: [dev.loadPerSecond / server.loadPerSecond],
    unit: 'x',
    goal: GOAL,
    detail: `${dev.loadPerSecond.toFixed(0)}/s into ${await regionCount(dev.target)} regions, ${server.loadPerSecond.toFixed(0)}/s into ${await regionCount(server.target)}; not measured in turns`,
  };
  for (const load of WORKLOADS) {
    await untilQuiet(context);
    const series = await measure(context, load, [dev, server]);
    yield ratioRow(`${textOf(load)}, npm start against server defaults`, series, GOAL);
  }
}
