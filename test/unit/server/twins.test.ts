/** Finding a twin whose version does not serve `GetIdentity`. */
import { afterAll, expect, test } from 'vitest';
import type { Member } from '../../../src/pd/replication/membership.ts';
import { createGrpcNet } from '../../../src/rpc/grpc/grpc-net.ts';
import { ServiceBuilder } from '../../../src/rpc/service-builder.ts';
import { pdMethods } from '../../../src/rpc/services/pd.ts';
import { processMethods } from '../../../src/rpc/services/process.ts';
import { checkMemberTwin, hasStoreTwin, isCopiedStore } from '../../../src/server/twins.ts';
import { GetInventoryResponse, GetSettingsResponse } from '../../../src/gen/braid/process/v1/process.ts';
import { GetMembersResponse, Member as WireMember } from '../../../src/gen/pdpb.ts';

const net = createGrpcNet();
afterAll(() => net.close(0));

const EMPTY = new Uint8Array();
const SELF = { id: 4, address: 'copy:1' };

/** Starts store or member 4 of cluster 7, and returns its address. */
async function startOlder(role: 'store' | 'pd'): Promise<string> {
  const settings = [{ name: 'server.pd', value: '["http://pd:1"]', text: '', origin: 'flag' }];
  const services: ServiceBuilder = new ServiceBuilder()
    .unary(processMethods.getSettings, () => ({ ...GetSettingsResponse.decode(EMPTY), role, settings }))
    .unary(processMethods.getInventory, () => ({ ...GetInventoryResponse.decode(EMPTY), clusterId: '7', storeId: 4 }))
    .unary(pdMethods.getMembers, () => ({
      ...GetMembersResponse.decode(EMPTY),
      header: { clusterId: '7', error: undefined },
      members: [{ ...WireMember.decode(EMPTY), memberId: '4', clientUrls: [`http://${address}`] }],
    }));
  const { address } = await net.listen('127.0.0.1:0', services.build());
  return address;
}

test('an older store is a twin only for the same PD, and an original for any', async () => {
  const address = await startOlder('store');
  const pd = { clusterId: 7n, members: ['pd:1'] };
  const starting = { ...SELF, startTimestamp: 1 };
  expect(await hasStoreTwin(net, pd, starting, address)).toBe(true);
  expect(await hasStoreTwin(net, { ...pd, members: ['pd:2'] }, starting, address)).toBe(false);
  // A store that connects may be the older process under another name.
  expect(await hasStoreTwin(net, pd, SELF, address)).toBe(false);
  expect(await isCopiedStore(net, 7n, SELF, [{ id: 4, address }])).toBe(true);
  expect(await isCopiedStore(net, 8n, SELF, [{ id: 4, address }])).toBe(false);
});

test('a copy of an older PD member knows that it is a copy', async () => {
  const members = [{ id: 4, address: await startOlder('pd') } as Member];
  expect(await checkMemberTwin(net, 7n, SELF, members)).toBe(true);
  expect(await checkMemberTwin(net, 8n, SELF, members)).toBe(false);
});
