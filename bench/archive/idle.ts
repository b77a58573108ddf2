/** Counts the objects that an archive creates after its first restore point, while no key changes. */
import { setTimeout as wait } from 'node:timers/promises';
import { runArchive } from '../../src/backup/index.ts';
import { connect, connectAdmin } from '../../src/client/real.ts';
import { startBraid } from '../braid-cluster.ts';
import type { Row } from '../table/rows.ts';
import { type Context, counting, newestPointMs, pointAfter } from './context.ts';

export async function* idlePart({ directory, newLocation, idle }: Context): AsyncIterable<Row> {
  await using cluster = await startBraid({ directory });
  await using db = await connect({ pd: cluster.pd });
  await using admin = await connectAdmin({ pd: cluster.pd });
  await db.put('key', 'value');
  const location = await newLocation();
  const store = counting(location.store);
  const stop = new AbortController();
  const measure = async (): Promise<Row> => {
    await pointAfter(location, 0);
    const before = store.traffic.created;
    await wait(idle, undefined, { signal: stop.signal });
    const created = store.traffic.created - before;
    const ageMs = Date.now() - (await newestPointMs(location));
    return {
      text: 'objects that an idle archive creates',
      values: [(60_000 * created) / idle],
      unit: '/min',
      goal: { atMost: 1 },
      detail: `${created} in ${idle / 1000} s; the newest restore point was then ${(ageMs / 1000).toFixed(0)} s old`,
    };
  };
  const stopping = <T>(work: Promise<T>): Promise<T> => work.finally(() => stop.abort());
  const [row] = await Promise.all([stopping(measure()), stopping(runArchive(admin, store, { signal: stop.signal }))]);
  yield row;
}
