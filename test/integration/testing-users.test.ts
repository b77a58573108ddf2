/** TLS and users in the cluster of `braidkv/testing`. */
import { expect, test } from 'vitest';
import { connect, prefix, utf8 } from '../../src/index.ts';
import { startCluster } from '../../src/testing/index.ts';

const DENIED = { code: 'PermissionDenied' };
const PATIENT = { timeoutMs: 30_000 };

test('an application runs with the rights of its user, also after they change and after a store restarts', async () => {
  await using cluster = await startCluster({
    stores: 2,
    pdMembers: 2,
    users: { shop: { write: ['shop/'], read: [Uint8Array.of(0xff)], groups: ['billing'] } },
  });
  const admin = await cluster.admin();
  await admin.streams.create('orders', { range: prefix('shop/'), ...PATIENT });
  await admin.groups.create('billing', { stream: 'orders', rebalanceDelayMs: 0 });
  const shop = await cluster.connectAs('shop', PATIENT);
  await shop.put('shop/1', 'tea');
  expect(await shop.has(Uint8Array.of(0xff, 1))).toBe(false);
  await expect(shop.put('till/1', 'x')).rejects.toMatchObject(DENIED);
  for await (const change of shop.withCodec({ key: utf8 }).changes({ group: 'billing' })) {
    expect(change).toMatchObject({ key: 'shop/1' });
    break;
  }
  await cluster.setUser('shop', { read: ['shop/'] });
  await expect(shop.admin().groups.get('billing')).rejects.toMatchObject(DENIED);
  await cluster.stopStore(2);
  await cluster.startStore(2);
  await using own = await connect({ pd: cluster.pd, tls: cluster.tlsFiles('shop'), ...PATIENT });
  expect(await own.has('shop/1')).toBe(true);
  await expect(own.delete('shop/1')).rejects.toMatchObject(DENIED);
});

test('a cluster with TLS refuses plain clients, and names that are not its users', async () => {
  await using cluster = await startCluster({ stores: 1, tls: true });
  expect((await (await cluster.connect(PATIENT)).put('any', 'key')).written).toBe(true);
  await expect(connect({ pd: cluster.pd })).rejects.toMatchObject({ code: 'Tls' });
  await expect(cluster.connectAs('shop')).rejects.toThrow('has no user shop');
  await expect(cluster.setUser('test-cluster', {})).rejects.toThrow('already in use');
  await expect(cluster.setUser('../shop', {})).rejects.toThrow('not a valid certificate name');
});

test.each([
  [{ tls: false, users: {} }, 'users need a cluster with TLS'],
  [{ users: { shop: { write: 'shop/' } } }, 'must be an array'],
  [{ users: { shop: { writes: [] } } }, 'writes'],
])('the options %j are refused', async (options, message) => {
  await expect(startCluster(options as never)).rejects.toThrow(message);
});
