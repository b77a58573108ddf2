/** Measures whether reads and writes cost more together than apart. */
import { type Operation, operationOf } from '../../src/cli/bench/workload.ts';
import { type Connected, connectTo, mainSet } from './braid.ts';
import { type Series, measure, ratioRow } from './compare.ts';
import { type Context, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { openStored } from './stored.ts';

const CONNECTIONS = 32;
const CLIENTS = 64;

const anyOf =
  (operations: readonly Operation[]): Operation =>
  (random) =>
    (operations[Math.floor(random() * operations.length)] as Operation)(random);

/** Returns for each round the time of an operation of the first series, divided by the sum of those of the others. */
function timeAgainstSum([together, ...apart]: readonly Series[]): number[] {
  const sumIn = (round: number): number => apart.reduce((sum, { runs }) => sum + 1 / (runs[round]?.perSecond ?? 0), 0);
  return (together as Series).runs.map(({ perSecond }, round) => 1 / perSecond / sumIn(round));
}

export async function* mixedPart(context: Context): AsyncIterable<Row> {
  await using braid = await openStored(context, mainSet(context));
  const connections: Connected[] = [];
  try {
    while (connections.length < CONNECTIONS) {
      connections.push(await connectTo(braid.target.address, () => Promise.resolve()));
    }
    const put = anyOf(connections.map((target) => operationOf('put', target, braid.data)));
    const get = anyOf(connections.map((target) => operationOf('get', target, braid.data)));
    await untilQuiet(context);
    const series = await measure(context, { workload: 'put', clients: CLIENTS }, [
      { ...braid, label: 'half of each', operation: anyOf([put, get]) },
      { ...braid, label: 'puts', operation: put },
      { ...braid, label: 'gets', operation: get },
    ]);
    const text = `half puts and half gets, ${CONNECTIONS} connections, against the harmonic mean of the pure rates`;
    yield { ...ratioRow(text, series, { atLeast: 0.85 }), values: timeAgainstSum(series).map((time) => 0.5 / time) };
  } finally {
    await Promise.all(connections.map((connection) => connection.close()));
  }
}

export async function* freshPart(context: Context): AsyncIterable<Row> {
  await using braid = await openStored(context, mainSet(context));
  const put = operationOf('put', braid.target, braid.data);
  const get = operationOf('get', braid.target, braid.data);
  const both: Operation = async (random) => {
    const place = random();
    await put(() => place);
    await get(() => place);
  };
  await untilQuiet(context);
  const series = await measure(context, { workload: 'put', clients: 1 }, [
    { ...braid, label: 'both', operation: both },
    { ...braid, label: 'puts', operation: put },
    { ...braid, label: 'gets', operation: get },
  ]);
  const text = 'one client: the time of a put and then its get, against their sum';
  yield { ...ratioRow(text, series, { atMost: 1.1 }), values: timeAgainstSum(series) };
}
