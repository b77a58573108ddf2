/** The paths that commits took, as the stores count them. The cluster must be started with `hasMetrics`. */
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { Row } from '../table/rows.ts';

const SAMPLE = /^braid_txn_paths_total\{path="(.+)",reason="(.+)"\} (\d+)$/gm;

/** The number of commits by path and reason. */
export type Paths = ReadonlyMap<string, number>;

export async function readPaths(admin: AdminClient): Promise<Paths> {
  const paths = new Map<string, number>();
  for (const { statusAddress } of await admin.stores()) {
    const metrics = await (await fetch(`http://${statusAddress}/metrics`)).text();
    for (const [, path, reason, count] of metrics.matchAll(SAMPLE)) {
      paths.set(`${path} ${reason}`, (paths.get(`${path} ${reason}`) ?? 0) + Number(count));
    }
  }
  return paths;
}

/** A commit is plain if it stayed in one region that was not versioned, whether or not that region records its changes. */
export function plainShareRow(text: string, before: Paths, after: Paths): Row {
  const counts = [...after]
    .map(([name, count]) => ({ name, count: count - (before.get(name) ?? 0) }))
    .filter(({ count }) => count > 0);
  const total = (some: typeof counts): number => some.reduce((sum, { count }) => sum + count, 0);
  const plain = counts.filter(({ name }) => name === 'one-region plain' || name === 'one-region recorded');
  return {
    text: `${text}, share of plain commits`,
    values: [(100 * total(plain)) / total(counts)],
    unit: '%',
    goal: { atLeast: 95 },
    detail: counts.map(({ name, count }) => `${name} ${count}`).join(', '),
  };
}
