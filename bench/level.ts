/** The baseline for the engine: the same reads and writes on bare LevelDB instances in this process, without Raft or a network. */
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import type { Put } from './bare/frames.ts';
import { batching } from './bare/pipeline.ts';
import type { Target } from './target.ts';

type Database = ClassicLevel<Uint8Array, Uint8Array>;

function write(database: Database, puts: readonly Put[]): Promise<void> {
  const batch = database.batch();
  for (const [key, value] of puts) {
    batch.put(key, value);
  }
  return batch.write({ sync: true });
}

/** Every write is synced to all instances, which have LevelDB's default options. They take turns to serve reads. */
export async function openLevel(directory: string, instances: number): Promise<Target> {
  const databases = Array.from(
    { length: instances },
    (_, i): Database =>
      new ClassicLevel(join(directory, `level-${i + 1}`), { keyEncoding: 'view', valueEncoding: 'view' }),
  );
  await Promise.all(databases.map((database) => database.open()));
  let reads = 0;
  const next = (): Database => databases[reads++ % instances] as Database;
  const putMany = async (puts: readonly Put[]): Promise<void> => {
    await Promise.all(databases.map((database) => write(database, puts)));
  };
  return {
    name: 'level',
    put: batching(putMany),
    putMany,
    get: (key) => Promise.resolve(next().getSync(key)),
    scan: async (gte, lt, limit) => (await next().iterator({ gte, lt, limit }).all()).length,
    close: async () => {
      await Promise.all(databases.map((database) => database.close()));
    },
  };
}
