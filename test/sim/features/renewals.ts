/**
 * A client renews keys just before they expire, while another reads them just after.
 *
 *   F2  A key whose `touch` has returned true has never expired, so every read finds it.
 */
import { prefix } from '../../../src/client/kv/ranges.ts';
import { WorldError } from '../world-error.ts';
import { LONG_TTL_MS, type Round, unlessFailed } from './workload.ts';

const KEYS = 2;
const READERS = 2;

const keysIn = (rows: readonly { readonly key: string }[]): string[] => rows.map(({ key }) => key);

/** Each resolves to the keys that it has found. */
const WAYS_TO_READ = {
  'a scan': async ({ other, name, read }: Round) => keysIn(await other.scan(prefix(`${name}/`), { read }).toArray()),
  'a scan of a transaction': ({ other, name }: Round) =>
    other.transaction(async (tx) => keysIn(await tx.scan(prefix(`${name}/`)).toArray())),
  getMany: async ({ other, read }: Round, keys: readonly string[]) => {
    const values = await other.getMany(keys, { read });
    return keys.filter((_, n) => values[n] !== undefined);
  },
};

export async function renewKeys(round: Round): Promise<void> {
  const { rng, db, name, ttlMs } = round;
  const keys = Array.from({ length: KEYS }, (_, n) => `${name}/${n}`);
  const writing = db.transaction((tx) => {
    keys.forEach((key) => tx.put(key, 1, { ttlMs }));
    return true;
  });
  const until = (await unlessFailed(writing)) && (await round.aimAt(keys[0]!));
  if (!until) {
    return;
  }
  const touches = keys.map(async (key) => {
    await until(-12 * rng.float());
    return unlessFailed(db.touch(key, LONG_TTL_MS));
  });
  const way = rng.pick(['a scan', 'a scan', 'a scan of a transaction', 'getMany'] as const);
  const reads = Array.from({ length: READERS }, async (_, n) => {
    await until((2 + 10 * n) * rng.float());
    return unlessFailed(WAYS_TO_READ[way](round, keys));
  });
  const [isRenewed, found] = await Promise.all([Promise.all(touches), Promise.all(reads)]);
  for (const key of keys.filter((_, n) => isRenewed[n] === true)) {
    round.count('keys renewed just before their expiry');
    if (found.some((listed) => listed?.includes(key) === false)) {
      throw new WorldError('F2', `touch has renewed ${key}, but ${way} lacks it`);
    }
  }
}
