/** Runs transactions on any two keys until PD has merged their regions, and the result has become plain. */
import type { Operation } from '../../src/cli/bench/workload.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import { note } from '../report.ts';
import { measure, type Side } from './compare.ts';
import type { Context } from './context.ts';
import type { Row } from './rows.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';

const ROUND_MS = 5_000;
const GOAL_SECONDS = 300;

/** Gives up after `--wait`, so that a build without affinities is measured as it is. */
export async function untilMerged(
  context: Context,
  admin: AdminClient,
  side: Side & { readonly operation: Operation },
): Promise<Row> {
  const { data } = side;
  const range = { start: data.key(0), end: data.key(data.settings.keys) };
  const list = async (): Promise<readonly RegionDetails[]> => (await admin.regions(range)).regions;
  const [before, startMs] = [await list(), performance.now()];
  let [regions, failed] = [before, 0];
  const isSettled = (): boolean => regions.length === 1 && regions[0]?.versionedFor === undefined;
  while (!isSettled() && performance.now() - startMs < context.wait) {
    const times = { rounds: 1, warmup: 0, duration: ROUND_MS };
    const [series] = await measure({ ...context, ...times }, { workload: 'put', clients: 64 }, [side]);
    failed += Object.values(series?.runs[0]?.errors ?? {}).reduce((sum, count) => sum + count, 0);
    regions = await list();
    note(`${regions.length} regions, ${Math.round(series?.runs[0]?.perSecond ?? 0)} transactions a second`);
  }
  const seconds = (performance.now() - startMs) / 1000;
  const text = `${side.label}: time until the regions are merged and plain`;
  const detail = `${before.length} regions became ${regions.length}, and ${failed} transactions failed`;
  return { text, values: [failed === 0 ? seconds : Infinity], unit: 's', goal: { atMost: GOAL_SECONDS }, detail };
}
