/** Kills a cluster and its archiver under load, restores the archive into another cluster, and looks for the acknowledged writes. */
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { restoreArchive } from '../../src/backup/index.ts';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { prefix } from '../../src/client/kv/ranges.ts';
import { connect, connectAdmin } from '../../src/client/real.ts';
import { startBraid } from '../braid-cluster.ts';
import { note } from '../report.ts';
import type { Row } from '../table/rows.ts';
import { valuePool } from '../backup.ts';
import { type Context, type Location, startArchiver } from './context.ts';

const WRITES_PER_SECOND = 2_000;
const LOAD_MS_MIN = 6_000;
/** The kills are spread evenly over two intervals of restore points. */
const SPREAD_MS = 4_000;

interface Disaster {
  /** For each acknowledged key, how long before the kill it was acknowledged. */
  readonly agesMs: ReadonlyMap<string, number>;
  readonly writesPerSecond: number;
}

async function destroyUnderLoad(
  directory: string,
  location: Location,
  name: string,
  loadMs: number,
): Promise<Disaster> {
  const valueOf = valuePool();
  await using cluster = await startBraid({ directory });
  await using archiver = await startArchiver(cluster.pd, location);
  const db = await connect({ pd: cluster.pd, timeoutMs: 60_000 });
  const acknowledgedMs = new Map<string, number>();
  const startMs = performance.now();
  for (let sent = 0; performance.now() < startMs + loadMs; await wait(1)) {
    for (const due = ((performance.now() - startMs) * WRITES_PER_SECOND) / 1000; sent < due; sent++) {
      const key = `${name}${sent}`;
      // The writes that are in flight at the kill fail.
      db.put(key, valueOf(sent)).then(
        () => acknowledgedMs.set(key, performance.now()),
        () => {},
      );
    }
  }
  const victims = [archiver, ...cluster.children];
  victims.forEach((victim) => victim.process.kill('SIGKILL'));
  const killedMs = performance.now();
  await Promise.all(victims.map(({ exited }) => exited));
  db.destroy();
  return {
    agesMs: new Map([...acknowledgedMs].map(([key, ms]) => [key, killedMs - ms])),
    writesPerSecond: (1000 * acknowledgedMs.size) / (killedMs - startMs),
  };
}

export async function* lossPart({ directory, newLocation, disasters }: Context): AsyncIterable<Row> {
  await using target = await startBraid({ directory: join(directory, 'target') });
  await using admin = await connectAdmin({ pd: target.pd, timeoutMs: 60_000 });
  await using db = await connect({ pd: target.pd, timeoutMs: 60_000 });
  const [values, rates]: [number[], number[]] = [[], []];
  for (let round = 0; round < disasters; round++) {
    const [location, name] = [await newLocation(), `round-${round}/`];
    const loadMs = LOAD_MS_MIN + (SPREAD_MS * round) / disasters;
    const { agesMs, writesPerSecond } = await destroyUnderLoad(join(directory, name), location, name, loadMs);
    await restoreArchive(admin, location.store, { to: 'latest', prefix: name });
    const lost = new Map(agesMs);
    for await (const { key } of db.scan(prefix(name))) {
      lost.delete(fromUtf8(key));
    }
    values.push([...lost.values()].reduce((oldest, ms) => Math.max(oldest, ms), 0) / 1000);
    rates.push(writesPerSecond);
    note(
      `${lost.size} of ${agesMs.size} writes were lost, the oldest from ${values.at(-1)?.toFixed(2)} s before the kill`,
    );
  }
  yield {
    text: 'age of the oldest acknowledged write that a disaster loses',
    values,
    unit: 's',
    goal: { atMost: 5 },
    detail: `${disasters} disasters, each at ${Math.min(...rates).toFixed(0)} or more acknowledged writes/s`,
  };
}
