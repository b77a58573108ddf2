/** Lets the watch code of the client read the stores of a scenario. */
import { storeId } from '../../../src/base/ids.ts';
import { rangeContains } from '../../../src/base/key-range.ts';
import type { HistoryAccess } from '../../../src/changestream/history.ts';
import { historyAccess } from '../../../src/client/watch/access.ts';
import { findPeerOnStore } from '../../../src/meta/region.ts';
import { WatchCore, type WatchHost } from '../../sim/watch-core.ts';
import type { Scenario } from './scenario.ts';

export const RETENTION_MS = 400;

/** @param forMs how long a recording lasts; 0 for ever */
export function accessOf({ cluster }: Scenario, forMs: number, retentionMs: number = RETENTION_MS): HistoryAccess {
  const host: WatchHost = {
    cluster,
    terms: { retentionMs, forMs },
    isReachable: () => true,
    isMute: () => false,
    target: (key) => {
      for (const { id, store } of cluster.machines.values()) {
        const status = store?.status().find((one) => one.role === 'leader' && rangeContains(one.region.range, key));
        const peer = status && findPeerOnStore(status.region, storeId(id));
        if (status !== undefined && peer !== undefined) {
          return { store: id, region: status.region, peer };
        }
      }
      return undefined;
    },
  };
  return historyAccess(new WatchCore(host, cluster.rng.fork('watch')).asClient, 20_000);
}
