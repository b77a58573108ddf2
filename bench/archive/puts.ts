/** Compares the puts of two clusters whose stores have a CPU limit. One of them has an archiver, which has no limit. */
import { join } from 'node:path';
import { median } from '../../src/cli/bench/report.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { connect } from '../../src/client/real.ts';
import { valuePool } from '../backup.ts';
import { startBraid } from '../braid-cluster.ts';
import { createCpuLimits } from '../cpu-limits.ts';
import { note } from '../report.ts';
import type { Row } from '../table/rows.ts';
import { untilCalm } from '../turns.ts';
import { type Context, newestPointMs, pointAfter, startArchiver } from './context.ts';

const KEYS = 100_000;
const CLIENTS = 256;
/** It runs before the limits apply, because a limited process would take minutes to optimize its code. */
const WARM_UP_MS = 10_000;
const TURN_MS = 10_000;

async function putsPerSecond(db: Braid, valueOf: (i: number) => Uint8Array, forMs: number): Promise<number> {
  const startMs = performance.now();
  let puts = 0;
  const write = async (): Promise<void> => {
    for (; performance.now() - startMs < forMs; puts++) {
      const i = Math.floor(Math.random() * KEYS);
      await db.put(`key/${i}`, valueOf(i + puts));
    }
  };
  await Promise.all(Array.from({ length: CLIENTS }, write));
  return (1000 * puts) / (performance.now() - startMs);
}

export async function* putsPart({ directory, newLocation, rounds, storeCpu }: Context): AsyncIterable<Row> {
  using limits = createCpuLimits(3 + 3, storeCpu / 100);
  if (limits === undefined) {
    note('puts is skipped, because this process cannot create a cgroup with a CPU limit');
    return;
  }
  const [location, valueOf] = [await newLocation(), valuePool()];
  await using plain = await startBraid({ directory: join(directory, 'plain') });
  await using archived = await startBraid({ directory: join(directory, 'archived') });
  await using _archiver = await startArchiver(archived.pd, location);
  await using plainDb = await connect({ pd: plain.pd, timeoutMs: 60_000 });
  await using archivedDb = await connect({ pd: archived.pd, timeoutMs: 60_000 });
  const lagsMs: number[] = [];
  const round = async (forMs: number): Promise<readonly [archived: number, plain: number]> => {
    await untilCalm();
    const plainRate = await putsPerSecond(plainDb, valueOf, forMs);
    await untilCalm();
    const archivedRate = await putsPerSecond(archivedDb, valueOf, forMs);
    // An archiver that fell behind would make the archive look cheap.
    const endMs = Date.now();
    lagsMs.push(endMs - (await newestPointMs(location)));
    await archivedDb.put('end', '');
    await pointAfter(location, endMs);
    return [archivedRate, plainRate];
  };
  await round(WARM_UP_MS);
  lagsMs.length = 0;
  limits.apply([plain, archived].flatMap(({ children }) => children.slice(1).map(({ process }) => process.pid)));
  const rates: (readonly [number, number])[] = [];
  while (rates.length < rounds) {
    rates.push(await round(TURN_MS));
  }
  const [withArchive, without] = [0, 1].map((side) => median(rates.map((pair) => pair[side] as number)).toFixed(0));
  yield {
    text: `puts with an archive against none, ${CLIENTS} clients`,
    values: rates.map(([a, b]) => a / b),
    unit: 'x',
    goal: { atLeast: 0.7 },
    detail: `${withArchive} and ${without} puts/s; after a turn, the newest restore point was at most ${(Math.max(...lagsMs) / 1000).toFixed(1)} s old`,
  };
}
