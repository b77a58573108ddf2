/** Runs an archiver for the length of a test, and waits for its restore points and holes. */
import { onTestFinished } from 'vitest';
import { archiveStatus, type Hole } from '../../src/backup/index.ts';
import type { Braid } from '../../src/index.ts';
import { Program, type TestCluster, waitFor } from './cluster.ts';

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
