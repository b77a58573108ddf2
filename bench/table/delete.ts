/** Deletes 90 % of a copy of the main data set by range, and follows scans, regions and disk space afterwards. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { formatBytes } from '../../src/base/units.ts';
import { range } from '../../src/client/kv/ranges.ts';
import { type Cluster, openScratch, regionCount, storesOf } from './braid.ts';
import { type Context, secondsOf, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';

const GOAL = { atMost: 600 };
const POLL_MS = 1_000;

/** Files that are deleted during the walk count as empty. */
function diskBytes(braid: Cluster): number {
  return storesOf(braid)
    .map(({ name }) => join(braid.directory, name))
    .flatMap((root) => readdirSync(root, { recursive: true, encoding: 'utf8' }).map((path) => join(root, path)))
    .reduce((sum, path) => sum + 512 * (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0), 0);
}

export async function* deletePart(context: Context): AsyncIterable<Row> {
  const { data, wait, signal } = context;
  await using braid = await openScratch(context, 'copy');
  await untilQuiet(context);
  const [start, end] = [data.key(0), data.key(Math.floor(0.9 * context.keys))];
  const [bytesBefore, regionsBefore] = [diskBytes(braid), await regionCount(braid)];
  const firstRowMs = async (): Promise<number> =>
    1000 * (await secondsOf(() => braid.db.scan(range(start, data.end()), { limit: 1, timeoutMs: wait }).toArray()));
  // The very first scan of a process also loads and compiles code.
  await firstRowMs();
  const beforeMs = await firstRowMs();
  const deleting = await secondsOf(() => braid.db.deleteRange(range(start, end), { timeoutMs: wait }));
  const deletedMs = performance.now();

  const scans: number[] = [];
  for (let round = 0; round < context.rounds; round++) {
    scans.push(await firstRowMs());
  }
  yield {
    text: 'first row of a scan just after deleting 90 %',
    values: scans,
    unit: 'ms',
    goal: { atMost: 50 },
    detail: `the deletion took ${deleting.toFixed(1)} s, and the first scan ${scans[0]?.toFixed(1)} ms; a scan before took ${beforeMs.toFixed(1)} ms`,
  };

  const secondsUntil = async (isDone: () => Promise<boolean> | boolean): Promise<number> => {
    while (!(await isDone())) {
      if (performance.now() - deletedMs > wait) {
        return Infinity;
      }
      await sleep(POLL_MS, undefined, { signal });
    }
    return (performance.now() - deletedMs) / 1000;
  };
  const isMerged = async (): Promise<boolean> =>
    (await braid.admin.regions()).regions.every(
      (region) => region.range.end.length === 0 || Buffer.compare(region.range.end, end) > 0,
    );
  const [merged, reclaimed] = await Promise.all([
    secondsUntil(isMerged),
    secondsUntil(() => diskBytes(braid) <= 0.2 * bytesBefore),
  ]);
  yield {
    text: 'time until the emptied regions are merged',
    values: [merged],
    unit: 's',
    goal: GOAL,
    detail: `from ${regionsBefore} to ${await regionCount(braid)} regions`,
  };
  yield {
    text: 'time until 80 % of the space is back',
    values: [reclaimed],
    unit: 's',
    goal: GOAL,
    detail: `from ${formatBytes(bytesBefore)} to ${formatBytes(diskBytes(braid))}`,
  };
}
