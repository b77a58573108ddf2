/** Measures how the bytes written for a put under mixed load grow with the data. Every replica writes alike, so one store suffices. */
import { median } from '../../src/cli/bench/report.ts';
import { operationOf } from '../../src/cli/bench/workload.ts';
import { note } from '../report.ts';
import { writtenBytes } from '../usage.ts';
import { type Cluster, openBraid, storesOf } from './braid.ts';
import { type Context, dataSet, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { type StoredSet, openStored } from './stored.ts';

const VALUE_BYTES = 16;
const CLIENTS = 256;

/** A sorted load leaves no compactions to be counted later. */
export const smallSets = (context: Context): StoredSet<Cluster>[] =>
  [context.keys, context.largeKeys ?? 10 * context.keys].map((keys) => ({
    name: 'small',
    data: dataSet(keys, VALUE_BYTES),
    isSorted: true,
    open: (directory) => openBraid(context, directory, undefined, 1),
  }));

/** A round is a number of puts, because it must fill memtables however slow the machine is. */
async function bytesPerPut(context: Context, set: StoredSet<Cluster>): Promise<number[]> {
  await using braid = await openStored(context, set);
  const put = operationOf('put', braid.target, braid.data);
  const get = operationOf('get', braid.target, braid.data);
  const written = (): number => writtenBytes(storesOf(braid.target)[0]?.process.pid) ?? NaN;
  const rounds: number[] = [];
  await untilQuiet(context);
  while (rounds.length < context.rounds) {
    const before = written();
    let left = context.puts;
    const client = async (): Promise<void> => {
      while (left-- > 0) {
        context.signal.throwIfAborted();
        await put(Math.random);
        await get(Math.random);
      }
    };
    await Promise.all(Array.from({ length: CLIENTS }, client));
    rounds.push((written() - before) / context.puts);
    note(`${set.data.settings.keys} keys: ${rounds.at(-1)?.toFixed(0)} bytes for each put`);
  }
  return rounds;
}

export async function* writtenPart(context: Context): AsyncIterable<Row> {
  if (writtenBytes(process.pid) === undefined) {
    note('bytes written are skipped, because this system has no /proc/PID/io');
    return;
  }
  const [few, many] = smallSets(context) as [StoredSet<Cluster>, StoredSet<Cluster>];
  const small = await bytesPerPut(context, few);
  const large = await bytesPerPut(context, many);
  yield {
    text: `bytes written for each put under mixed load, ${many.data.settings.keys} keys against ${context.keys}`,
    values: large.map((bytes, round) => bytes / (small[round] as number)),
    unit: 'x',
    goal: { atMost: 1.5 },
    detail: `${median(large).toFixed(0)} bytes against ${median(small).toFixed(0)}`,
  };
}
