/** What the tests of all adapters share. */
import type { Braid } from '../../../src/index.ts';
import type { TestCluster } from '../cluster.ts';

export interface Setting {
  cluster: TestCluster;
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
