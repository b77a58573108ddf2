/** Tests the shop over HTTP, with the rights that it has in production: `node --test examples/shop/shop.test.ts`. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { after, test } from 'node:test';
import { PermissionDeniedError } from 'braidkv';
import { startCluster } from 'braidkv/testing';
import { serve } from './server.ts';
import { openShop, RIGHTS, setUp } from './shop.ts';

const cluster = await startCluster({ stores: 1, users: { shop: RIGHTS } });
await setUp(await cluster.admin());
const db = await cluster.connectAs('shop', { timeoutMs: 60_000 });
const shop = openShop(db);
const server = serve(shop).listen(0, '127.0.0.1');
await once(server, 'listening');
after(async () => {
  server.close().closeAllConnections();
  await cluster.close();
});

const users = `http://127.0.0.1:${(server.address() as AddressInfo).port}/users`;
const put = async (path: string, body: object) =>
  (await fetch(`${users}/${path}`, { method: 'PUT', body: JSON.stringify(body) })).status;
const addUser = (id: string, email = `${id}@example.com`) => put(id, { name: id, email });
const tea = { item: 'tea', cents: 350 };

test('an update changes only a user that exists', async () => {
  await addUser('rob');
  assert.deepEqual((await shop.renameUser('rob', 'Robert')).value, { name: 'Robert', email: 'rob@example.com' });
  assert.equal((await shop.renameUser('absent', 'Al')).value, undefined);
});

test('an email address belongs to one user', async () => {
  const statuses = await Promise.all(['eve', 'eva'].map((id) => addUser(id, 'e@example.com')));
  assert.deepEqual(statuses.toSorted(), [200, 409]);
});

test('bad requests are refused', async () => {
  assert.equal(await addUser('joe', 'no address'), 400);
  assert.equal(await put('nobody/orders/1', tea), 404);
  assert.equal((await fetch(`${users}/joe/orders?cursor=nonsense`)).status, 400);
});

test('an order is placed and billed once, and the live view shows it', async () => {
  await addUser('bob');
  const live = (await fetch(`${users}/bob/live`)).body!.pipeThrough(new TextDecoderStream());
  await using billing = shop.startBilling();
  await billing.ready;
  for (const id of ['1', '1', '2']) assert.equal(await put(`bob/orders/${id}`, tea), 200);
  let events = '';
  for await (const text of live) if ((events += text).includes('data: 700\n')) break;
  await shop.bill('bob', '1', tea);
  assert.equal(await shop.balances.get(['bob']), 700);
  assert.equal((await shop.listOrders('bob', { limit: 10 })).orders.length, 2);
});

test('orders are paged by customer, newest first', async () => {
  await Promise.all([addUser('ann'), addUser('anna')]);
  await shop.placeOrder('anna', 'other', tea);
  for (const day of [1, 2, 3, 4, 5]) await shop.placeOrder('ann', `o${day}`, tea, new Date(Date.UTC(2024, 0, day)));
  const page = async (query: string) =>
    (await (await fetch(`${users}/ann/orders?${query}`)).json()) as { orders: { id: string }[]; cursor?: string };
  const first = await page('limit=3');
  const pages = [first, await page(`limit=3&cursor=${first.cursor}`), await page('since=2024-01-04')];
  assert.deepEqual(pages.map(({ orders }) => orders.map(({ id }) => id).join()), ['o5,o4,o3', 'o2,o1', 'o5,o4']);
  assert.equal(pages[1]?.cursor, undefined);
});

test('an order that cannot be billed does not stop the others', async () => {
  await Promise.all([addUser('kim'), addUser('lee')]);
  await db.sub(['shop', 'balances', 'kim']).put('', 'not a number');
  const date = await shop.placeOrder('kim', '1', tea);
  await using _billing = shop.startBilling(1);
  for await (const _ of shop.unbilled.watchKey(['kim', date!, '1'], { initial: true })) break;
  await shop.placeOrder('lee', '1', tea);
  for await (const _ of shop.watchBalance('lee')) break;
  assert.equal(await shop.balances.get(['lee']), 350);
});

test('the shop cannot touch other keys', async () => {
  await assert.rejects(db.sub(['shopping']).put('list', 'tea'), PermissionDeniedError);
});
