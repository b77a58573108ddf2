/** What one store knows about its cluster, for rebuilding PD. A running store and a stopped one give the same answer. */
import { fromWireRegion, fromWireStore, toWireRegion, toWireStore } from '../codec/meta-wire.ts';
import type { StoreIdent } from '../codec/store-record.ts';
import type { Engine } from '../env/engine.ts';
import type { Net } from '../env/net.ts';
import type { GetInventoryResponse } from '../gen/braid/process/v1/process.ts';
import { NO_REVISION, revisionMs } from '../meta/revision.ts';
import { FIRST_FEATURE_LEVEL } from '../meta/feature-level.ts';
import type { Region } from '../meta/region.ts';
import type { Inventory } from '../pd/replication/rebuild.ts';
import { processMethods } from '../rpc/services/process.ts';
import { applyStates, listRegionStates } from '../storage/region-records.ts';
import type { SavedStores } from './known-stores.ts';
import { callOnce } from './pd/call-once.ts';

/** @param nowMs cluster time, if the store runs and knows it */
export async function readInventory(
  engine: Engine,
  ident: StoreIdent,
  known: Omit<SavedStores, 'starts'> | undefined,
  nowMs: number = 0,
): Promise<Inventory> {
  const regions: Region[] = [];
  let largestId: number = ident.storeId;
  let timeMs = Math.floor(nowMs);
  for await (const states of listRegionStates(engine)) {
    for (const { state, region } of states) {
      largestId = Math.max(largestId, region.id, ...region.peers.flatMap(({ id, storeId }) => [id, storeId]));
      if (state !== 'tombstone') {
        regions.push(region);
      }
    }
    for (const applied of await Promise.all(states.map(({ region }) => applyStates.load(engine, region.id)))) {
      timeMs = Math.max(timeMs, revisionMs(applied?.maxRevision ?? NO_REVISION));
    }
  }
  const { stores = [], featureLevel = FIRST_FEATURE_LEVEL } = known ?? {};
  return { clusterId: ident.clusterId, storeId: ident.storeId, stores, regions, largestId, timeMs, featureLevel };
}

export const toWireInventory = (inventory: Inventory): GetInventoryResponse => ({
  ...inventory,
  access: [...(inventory.access ?? [])],
  clusterId: String(inventory.clusterId),
  stores: inventory.stores.map(toWireStore),
  regions: inventory.regions.map(toWireRegion),
});

/** Asks a running store. @throws RpcError */
export async function askInventory(net: Net, address: string, timeoutMs: number): Promise<Inventory> {
  const reply = await callOnce(net, address, processMethods.getInventory, {}, timeoutMs);
  return {
    ...reply,
    clusterId: BigInt(reply.clusterId),
    stores: reply.stores.map(fromWireStore),
    regions: reply.regions.map(fromWireRegion),
  };
}
