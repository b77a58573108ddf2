import type { Braid } from '../../src/client/kv/kv.ts';
import type { DataSet } from '../../src/cli/bench/workload.ts';
import { note } from '../report.ts';

export const TRANSACTION_INTERVAL_MS = 20;

/** Evenly spaced keys of a data set. */
interface Subset {
  readonly first: number;
  readonly count: number;
  readonly step: number;
}

export function twoKeys(
  data: DataSet,
  random: () => number,
  { first, count, step }: Subset = { first: 0, count: data.settings.keys, step: 1 },
): readonly [Uint8Array, Uint8Array] {
  const one = Math.floor(random() * count);
  const other = (one + 1 + Math.floor(random() * (count - 1))) % count;
  return [data.key(first + step * one), data.key(first + step * other)];
}

/** Reads two keys and writes their values back, so that later gets of the same data set can still be verified. */
export const rewrite = (db: Braid, keys: readonly [Uint8Array, Uint8Array]): Promise<void> =>
  db.transaction(async (tx) => {
    const values = await tx.getMany(keys);
    keys.forEach((key, i) => tx.put(key, values[i] as Uint8Array));
  });

/** Rewrites random values at a fixed rate, which keeps all regions of the data versioned. */
export function ongoingTransactions(db: Braid, data: DataSet): Disposable {
  const run = (): void =>
    void rewrite(db, twoKeys(data, Math.random)).catch((error: unknown) =>
      note(`a transaction failed: ${String(error)}`),
    );
  const timer = setInterval(run, TRANSACTION_INTERVAL_MS);
  return { [Symbol.dispose]: () => clearInterval(timer) };
}
