/** Runs an archiver for the length of a test, and waits for its restore points and holes. */
import { expect, onTestFinished } from 'vitest';
import { archiveStatus, type Hole } from '../../src/backup/index.ts';
import { all, type Braid } from '../../src/index.ts';
import { braid, Program, TestCluster, waitFor } from './cluster.ts';
import { text } from './watching.ts';

export function startArchiver(
  cluster: TestCluster,
  path: string,
  flags: readonly string[] = cluster.tlsFlags,
): Program {
  const program = new Program(['archive', 'run', path, '--interval', '100ms', '--pd', cluster.pdAddress, ...flags], {
    main: cluster.main,
  });
  onTestFinished(async () => void (await program.kill()));
  return program;
}

/** Writes the marker until there is a restore point with every earlier write, and returns its time. */
export async function nextPoint(db: Braid, path: string, marker = 'marker'): Promise<string> {
  const newest = async (): Promise<number> =>
    (await archiveStatus(path).catch(() => undefined))?.restorable.at(-1)?.untilMs ?? 0;
  // The first two points may have begun before the last write, because a point is stored while the next is taken.
  for (let points = 0; points < 3; points++) {
    const known = await newest();
    await waitFor('a restore point', () => db.put(marker, 'x').then(async () => (await newest()) > known), 60_000);
  }
  return new Date(await newest()).toISOString();
}

/** @param index the position of the hole in the archive */
export const closedHole = (path: string, index = 0): Promise<Hole> =>
  waitFor(
    'a closed hole',
    async () => (await archiveStatus(path)).holes.filter(({ untilMs }) => untilMs !== null)[index],
    90_000,
  );

/** Checks that the archive has no hole, and that it gives a new cluster the entries of `db`, which must be idle. */
export async function expectExactRestore(db: Braid, path: string): Promise<void> {
  const latest = await nextPoint(db, path);
  expect((await archiveStatus(path)).holes).toEqual([]);
  await using copy = await TestCluster.start({ stores: 1 });
  expect(await braid(['restore', path, '--to', latest, '--pd', copy.pdAddress])).toMatchObject({ code: 0 });
  const content = async (of: Braid): Promise<unknown[]> => {
    const entries = await of.scan(all(), { details: true }).toArray();
    return entries.map(({ key, value, expireAtMs }) => [text(key), text(value), expireAtMs]);
  };
  expect(await content(await copy.client())).toEqual(await content(db));
}
