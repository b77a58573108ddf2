/** `braid import` and `braid restore` against writing the same entries to bare LevelDB. */
import { execFile } from 'node:child_process';
import { createWriteStream, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { promisify } from 'node:util';
import { type DataSet, seededRandom } from '../../src/cli/bench/workload.ts';
import { PROGRAM } from '../braid-cluster.ts';
import { openLevel } from '../level.ts';
import { scratchDirectory } from '../scratch.ts';
import { type Cluster, openScratch, regionCount } from './braid.ts';
import { type Context, secondsOf } from './context.ts';
import { fill, keyOrder } from './fill.ts';
import type { Row } from './rows.ts';

const LINES_PER_CHUNK = 1_000;
const IMPORT_FLAGS = '--header --key-column key --value-columns value --value-as raw'.split(' ');

/** Values are base64 text of the same length, which LevelDB cannot compress either. */
function* linesOf(data: DataSet, isSorted: boolean): Iterable<string> {
  const { keys, seed, valueBytes } = data.settings;
  const order = keyOrder(keys, isSorted);
  const random = seededRandom(seed);
  const line = (number: number): string =>
    `${Buffer.from(data.key(number)).toString()}\t${Buffer.from(data.value(number, random())).toString('base64').substring(0, valueBytes)}\n`;
  yield 'key\tvalue\n';
  for (let at = 0; at < keys; at += LINES_PER_CHUNK) {
    yield Array.from(order.subarray(at, at + LINES_PER_CHUNK), line).join('');
  }
}

async function baselineSeconds({ dir, data, signal }: Context, isSorted: boolean): Promise<number> {
  using scratch = scratchDirectory(dir);
  const level = await openLevel(scratch.path, 3);
  try {
    return await secondsOf(() => fill(level, data, signal, { isSorted }));
  } finally {
    await level.close();
  }
}

const command = ({ signal }: Context, { address }: Cluster, ...args: readonly string[]): Promise<unknown> =>
  promisify(execFile)(process.execPath, [PROGRAM, ...args, '--pd', address], { signal });

/** Times a command that loads the data into an empty cluster. */
async function loadRow(context: Context, braid: Cluster, text: string, baseline: number, args: string[]): Promise<Row> {
  const seconds = await secondsOf(() => command(context, braid, ...args));
  const last = context.data.key(context.keys - 1);
  return {
    text: `${text} against bare LevelDB`,
    values: [baseline / seconds],
    unit: 'x',
    goal: { atLeast: 0.5 },
    detail: `braid ${seconds.toFixed(1)} s into ${await regionCount(braid)} regions, level ${baseline.toFixed(1)} s`,
    errors: (await braid.get(last))?.length === context.data.settings.valueBytes ? 0 : 1,
  };
}

export async function* bulkPart(context: Context): AsyncIterable<Row> {
  using scratch = scratchDirectory(context.dir);
  const [file, backup] = [join(scratch.path, 'rows.tsv'), join(scratch.path, 'backup')];
  let baseline = 0;
  for (const isSorted of [false, true]) {
    baseline = await baselineSeconds(context, isSorted);
    await pipeline(linesOf(context.data, isSorted), createWriteStream(file, { flush: true }));
    await using braid = await openScratch(context, 'empty');
    const text = `import of ${isSorted ? 'sorted' : 'unsorted'} rows`;
    yield await loadRow(context, braid, text, baseline, ['import', file, ...IMPORT_FLAGS]);
    rmSync(file);
    if (isSorted) {
      await command(context, braid, 'backup', backup);
    }
  }
  // A backup is sorted, so the baseline is the sorted one.
  await using braid = await openScratch(context, 'empty');
  yield await loadRow(context, braid, 'restore', baseline, ['restore', backup]);
}
