/** Loads the main data set again, and measures what the load costs: bytes written, and slower reads just afterwards. */
import { rmSync } from 'node:fs';
import { formatBytes } from '../../src/base/units.ts';
import { note } from '../report.ts';
import { writtenBytes } from '../usage.ts';
import { mainSet, regionCount, storesOf } from './braid.ts';
import { type Workload, measure, ratioRow } from './compare.ts';
import { type Context, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { directoryOf, openStored } from './stored.ts';

const GETS: Workload = { workload: 'get', clients: 256 };

export async function* loadPart(context: Context): AsyncIterable<Row> {
  rmSync(directoryOf(context, mainSet(context)), { recursive: true, force: true });
  await using braid = await openStored(context, mainSet(context));
  const { target, data } = braid;
  // Reading the files into the page cache would give the stores a rest.
  const fresh = await measure({ ...context, warmup: 0 }, GETS, [
    { ...braid, label: 'just after the load', recache: undefined },
  ]);
  yield {
    text: 'puts during the load',
    values: [braid.loadPerSecond],
    unit: '/s',
    detail: `${data.settings.keys} keys in random order, ${await regionCount(target)} regions`,
  };
  // Reads trigger compactions too, so the store settles under reads.
  await measure({ ...context, rounds: 1, warmup: 0, duration: context.settle }, GETS, [braid]);
  await untilQuiet(context);
  const settled = await measure(context, GETS, [{ ...braid, label: 'settled' }]);
  yield ratioRow('gets just after the load against settled', [...fresh, ...settled], { atLeast: 0.7 });

  const written = storesOf(target).flatMap(({ process }) => writtenBytes(process.pid) ?? []);
  if (written.length === 0) {
    note('bytes written are skipped, because this system has no /proc/PID/io');
    return;
  }
  const stored = data.settings.keys * (data.key(0).length + data.settings.valueBytes);
  yield {
    text: 'bytes written per byte stored, each store',
    values: written.map((bytes) => bytes / stored),
    unit: 'x',
    goal: { atMost: 6 },
    detail: `${written.map((bytes) => formatBytes(bytes)).join(', ')} for ${formatBytes(stored)}`,
  };
}
