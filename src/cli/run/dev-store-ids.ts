/**
 * Gives the stores of a new development cluster the ids 1, 2, 3, so that store 2 is `pod2` in `store-2`. The stores start
 * simultaneously, and would otherwise take their ids in any order, mixed with those of the first region.
 */
import type { ConnectOptions } from '../../client/core/options.ts';
import { realClientEnv } from '../../client/real.ts';
import { StorePd } from '../../server/pd-client.ts';

export async function reserveStoreIds(
  options: ConnectOptions & { readonly pd: readonly string[] },
  count: number,
  timeoutMs: number,
): Promise<readonly number[]> {
  const pd = new StorePd({ env: realClientEnv(options), endpoints: options.pd });
  try {
    await pd.connect(timeoutMs);
    return await pd.allocIds(count);
  } finally {
    pd.close();
  }
}
