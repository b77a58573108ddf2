/** Asks stores for the region of a key, so that reads at the nearest replica need not wait for PD. */
import type { StoreId } from '../../base/ids.ts';
import { fromWireRegion } from '../../codec/meta-wire.ts';
import type { Region } from '../../meta/region.ts';
import { unaryCall } from '../../rpc/call.ts';
import { dataMethods } from '../../rpc/services/data.ts';
import type { Call } from '../core/call.ts';
import type { ChannelPool } from '../core/channel-pool.ts';
import { PROBE_TIMEOUT_MS } from '../core/defaults.ts';

/** So many stores are asked simultaneously. */
const GROUP_SIZE = 16;

/** Returns the region of the call as the first store to answer has it, which is usually the nearest one. It never rejects. */
export async function regionAtStores(
  pool: ChannelPool,
  stores: readonly StoreId[],
  call: Call,
): Promise<Region | undefined> {
  const request = {
    regionIds: [],
    key: call.kind.routingKey(call.args),
    isBefore: call.kind.isDescending?.(call.args),
  };
  const ask = async (storeId: StoreId): Promise<Region> => {
    const channel = await pool.conn(storeId).open();
    const options = { timeoutMs: PROBE_TIMEOUT_MS };
    const reply = channel && (await unaryCall(channel, dataMethods.versions, { ...request, storeId }, options));
    if (reply?.region === undefined) {
      throw new Error(`store ${storeId} names no region`);
    }
    return fromWireRegion(reply.region);
  };
  let region: Region | undefined;
  for (let at = 0; at < stores.length && region === undefined && call.phase !== 'done'; at += GROUP_SIZE) {
    region = await Promise.any(stores.slice(at, at + GROUP_SIZE).map(ask)).catch(() => undefined);
  }
  return region;
}
