/** What the tests of all adapters share. */
import { type Braid, connect, prefix } from '../../../src/index.ts';
import { type TestCluster, waitFor } from '../cluster.ts';

export interface Setting {
  cluster: TestCluster;
  /** The prefix of `db` and `other`. */
  prefix: string;
  /** A view with a prefix that only the current test uses. */
  db: Braid<string, string>;
  /** The same keys through a second connection. */
  other: Braid<string, string>;
}

export const HOUR_MS = 3_600_000;

/** Returns a view whose calls all fail with the code `Aborted`. */
export const failing = (db: Braid<string, string>): Braid<string, string> => db.with({ signal: AbortSignal.abort() });

/** Returns the time to live in whole hours, so that the speed of the machine does not matter. */
export const hoursLeft = async (db: Braid<string, string>, key: string): Promise<number> =>
  Math.round(((await db.ttl(key)) ?? 0) / HOUR_MS);

/** Makes each key of the current test's view the start of a region. */
export async function splitAt(setting: Setting, keys: readonly string[]): Promise<void> {
  for (const key of keys) {
    const start = Buffer.from(setting.prefix + key);
    await waitFor('the split', async () => {
      const [region] = await setting.db.regions(prefix(key));
      const isSplit = region !== undefined && start.equals(region.range.start);
      if (region !== undefined && !isSplit) {
        await setting.db.admin().splitRegion(region.id, [start]);
      }
      return isSplit;
    });
  }
}

/** More keys than fit into one step of a multi-key call, or into the queue of {@link smallClient}. */
export const MANY_KEYS: string[] = Array.from({ length: 5000 }, (_, i) => `k${i}`);

/** Returns the current test's keys through a new connection with a short queue. */
export async function smallClient({ cluster, prefix: start }: Setting): Promise<Braid> {
  return (await connect({ pd: cluster.pdAddress, timeoutMs: 60_000, lazy: true, queueMax: 1000 })).sub(start);
}
