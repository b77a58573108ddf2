/** Calls that a test cluster makes directly to a store, to set up states that PD would avoid. */
import { toWirePeer } from '../codec/meta-wire.ts';
import type { RegionDetails } from '../client/admin/admin-wire.ts';
import type { Channel } from '../env/net.ts';
import type { MergeReplica } from '../meta/merge-progress.ts';
import type { Peer } from '../meta/region.ts';
import { unaryCall } from '../rpc/call.ts';
import { processMethods } from '../rpc/services/process.ts';
import { tikvMethods } from '../rpc/services/tikv.ts';
import { NO_CONTEXT } from '../server/service/request-context.ts';

/** Returns the store's replica of a region, with the positions of its log. */
export async function readReplica(
  store: Channel,
  region: number,
  timeoutMs: number,
): Promise<MergeReplica | undefined> {
  const attempt = { sourceId: region, targetId: 0, targetVersion: 0, targetConfVer: 0 };
  return (await unaryCall(store, processMethods.getMerge, attempt, { timeoutMs })).source;
}

/** Makes the leader split its region without an operator, as it does when the region has grown. Resolves when it has answered. */
export async function splitAtLeader(
  leader: Channel,
  region: RegionDetails,
  key: Uint8Array,
  timeoutMs: number,
): Promise<void> {
  const context = {
    ...NO_CONTEXT,
    regionId: region.id,
    regionEpoch: region.epoch,
    peer: region.leader && toWirePeer(region.leader as Peer),
  };
  const request = { context, splitKey: key, splitKeys: [], isRawKv: true };
  await unaryCall(leader, tikvMethods.splitRegion, request, { timeoutMs });
}
