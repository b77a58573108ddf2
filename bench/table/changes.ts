/** Latency and failures while full regions split, merge and move, and while a new store is filled. */
import { setTimeout as sleep } from 'node:timers/promises';
import { formatBytes } from '../../src/base/units.ts';
import { median } from '../../src/cli/bench/report.ts';
import { formatUs } from '../../src/cli/bench/shapes.ts';
import type { AdminClient, Submission } from '../../src/client/admin/admin.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import { waitFor } from '../child-process.ts';
import { type Cluster, openScratch } from './braid.ts';
import { type Context, untilQuiet } from './context.ts';
import type { Row } from './rows.ts';
import { SteadyLoad, type Window } from './steady-load.ts';

/** Clients learn of a change after it has finished, so its window lasts this much longer. */
const AFTERMATH_MS = 250;
/** The new store is full when no replica has moved for this long. */
const FILLED_AFTER_MS = 3_000;

const p99 = ({ latency }: Window): number => latency.quantile(0.99);

function rowOf(text: string, windows: readonly Window[], quiet: readonly Window[], what: string): Row {
  const quietUs = median(quiet.map(p99));
  const longestUs = Math.max(...windows.map(({ latency }) => latency.max));
  return {
    text: `p99 during ${text} against the quiet p99`,
    values: windows.map((window) => p99(window) / quietUs),
    unit: 'x',
    goal: { atMost: 3 },
    detail: `${formatUs(median(windows.map(p99)))} ms against ${formatUs(quietUs)} ms, longest ${formatUs(longestUs)} ms; ${what} in ${median(windows.map(({ seconds }) => seconds)).toFixed(1)} s`,
    errors: [...windows, ...quiet].reduce((sum, { errors }) => sum + errors, 0),
  };
}

/** PD refuses a request for a moment while the region is busy with the previous change. */
async function execute({ wait }: Context, admin: AdminClient, submit: () => Promise<Submission>): Promise<void> {
  const submission = await waitFor('the start of a change', wait, submit);
  if (submission.type !== 'started') {
    throw new Error(`the change was not started: ${submission.type}`);
  }
  await admin.waitOperator(submission.operator.id);
  await sleep(AFTERMATH_MS);
}

async function fillStore(context: Context, braid: Cluster, load: SteadyLoad, quiet: readonly Window[]): Promise<Row> {
  const { admin } = braid;
  const known = new Set((await admin.stores()).map(({ id }) => id));
  await braid.cluster.addStore();
  const moved = async (): Promise<readonly RegionDetails[]> =>
    (await admin.regions()).regions.filter(({ peers }) => peers.some(({ storeId }) => !known.has(storeId)));
  await waitFor('the first replica on the new store', context.wait, async () => (await moved())[0]);
  let busyMs = performance.now();
  const window = await load.during(() =>
    waitFor('the end of the moves', context.wait, async () => {
      await sleep(200);
      busyMs = (await admin.operators({ kind: 'region' })).length > 0 ? performance.now() : busyMs;
      return performance.now() - busyMs > FILLED_AFTER_MS || undefined;
    }),
  );
  const bytes = (await moved()).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  const seconds = window.seconds - FILLED_AFTER_MS / 1000;
  return rowOf('the filling of a new store', [{ ...window, seconds }], quiet, formatBytes(bytes));
}

export async function* changesPart(context: Context): AsyncIterable<Row> {
  await using braid = await openScratch(context, 'copy');
  const { admin } = braid;
  await untilQuiet(context);
  await using load = new SteadyLoad({ target: braid, data: context.data }, context.rate);
  await sleep(2 * context.warmup);
  const quiet: Window[] = [];
  for (let round = 0; round < context.rounds; round++) {
    quiet.push(await load.during(() => sleep(context.duration)));
  }
  yield await fillStore(context, braid, load, quiet);

  // From here on, regions change only on request.
  await admin.setSwitch('scheduling', false);
  const largest = (await admin.regions()).regions
    .toSorted((a, b) => b.sizeBytes - a.sizeBytes)
    .slice(0, context.rounds);
  const stores = (await admin.stores()).map(({ id }) => id);
  const windows = { split: [] as Window[], merge: [] as Window[], move: [] as Window[] };
  for (const { id, range } of largest) {
    const during = (submit: () => Promise<Submission>): Promise<Window> =>
      load.during(() => execute(context, admin, submit));
    // The right part of a split keeps the id.
    windows.split.push(await during(() => admin.splitRegion(id, [])));
    windows.merge.push(
      await during(async () =>
        admin.mergeRegions({ source: (await admin.region({ key: range.start })).region.id, target: id }),
      ),
    );
    const { peers, leader } = (await admin.region(id)).region;
    const toStore = stores.find((store) => peers.every(({ storeId }) => storeId !== store)) ?? 0;
    windows.move.push(await during(() => admin.moveRegion(id, { fromStore: leader?.storeId ?? 0, toStore })));
  }
  const size = formatBytes(median(largest.map(({ sizeBytes }) => sizeBytes)));
  for (const [change, measured] of Object.entries(windows)) {
    yield rowOf(`a ${change}`, measured, quiet, size);
  }
}
