/**
 * Refuses to mark a running store as destroyed, because that cannot be undone and skips the check that enough stores are left.
 *
 * A recent heartbeat does not prove that the store still runs: scripts kill a store and report it immediately. The next heartbeat may be
 * due later than the caller's timeout, so PD asks the store instead.
 */
import type { StoreId } from '../../base/ids.ts';
import { sleep } from '../../env/clock.ts';
import { type Net, RpcError } from '../../env/net.ts';
import type { Store } from '../../meta/region.ts';
import { isFenced } from '../../pd/cluster/store-info.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import { type Refusal, refuse } from '../../pd/schedule/verdict.ts';
import { processMethods } from '../../rpc/services/process.ts';
import { callOnce } from './call-once.ts';

/** Together with {@link STOP_NOTICE_MS}, this stays below the two seconds for which clients wait by default. */
const PROBE_TIMEOUT_MS = 1_200;
/** How long a store that has just received SIGTERM gets to report that it is stopping. */
const STOP_NOTICE_MS = 300;

export async function runningStoreRefusal(node: PdNode, id: StoreId): Promise<Refusal | undefined> {
  const store = reportingStore(node, id);
  if (store === undefined || !(await answers(node.env.net, store))) {
    return undefined;
  }
  await sleep(node.env.clock, STOP_NOTICE_MS, 'store-stop-notice');
  return reportingStore(node, id) === undefined
    ? undefined
    : refuse(
        'StoreNotDown',
        `store ${id} is running at ${store.address} and sends heartbeats`,
        'check the id; drain a running store without marking it as destroyed, or stop it first',
        { store_id: id },
      );
}

/** Returns the store if its last heartbeat is recent and did not announce its exit. A repeated request changes nothing, so it passes. */
function reportingStore({ placement: { cluster }, env }: PdNode, id: StoreId): Store | undefined {
  const info = cluster.store(id);
  if (info === undefined || info.record.physicallyDestroyed || isFenced(info) || info.stats?.isStopping === true) {
    return undefined;
  }
  return env.clock.monoMs() - info.seenAtMs < cluster.config.storeDisconnectedMs ? info.record.store : undefined;
}

/** Compares the id, because the replacement of a lost store may already listen at the same address. */
async function answers(net: Net, { id, address }: Store): Promise<boolean> {
  try {
    return (await callOnce(net, address, processMethods.getLoad, {}, PROBE_TIMEOUT_MS)).storeId === id;
  } catch (error) {
    if (error instanceof RpcError) {
      return false;
    }
    throw error;
  }
}
