/** Task groups that are granted to a user, on real processes. */
import { readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { once } from 'node:events';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { flagsOf } from '../../src/cli/cert/files.ts';
import { type Braid, prefix, utf8 } from '../../src/index.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { loadTls } from '../../src/rpc/grpc/tls-credentials.ts';
import { taskGroupMethods } from '../../src/rpc/services/task-groups.ts';
import { Program, waitFor } from './cluster.ts';
import { startUserCluster, type UserCluster } from './user-cluster.ts';
import { ask } from './user-requests.ts';

let users: UserCluster;
let root: Braid;
let shop: Braid;

const denied = (text: string): object => ({ code: 'PermissionDenied', message: expect.stringContaining(text) });
const namesOf = (list: readonly { readonly name: string }[]): string[] => list.map(({ name }) => name);
const shown = async (name: string): Promise<unknown> => JSON.parse(await users.must(`ctl user show ${name} -o json`));

async function createGroup(group: string, stream: string, keys: string): Promise<void> {
  await root.admin().streams.create(stream, { range: prefix(keys) });
  await root.admin().groups.create(group, { stream, rebalanceDelayMs: 0 });
}

/** Runs a task, and collects the keys of the puts that it gets. */
async function startTask(db: Braid, group: string) {
  const keys: string[] = [];
  const task = db.withCodec({ key: utf8 }).subscribe({ group, sessionTimeoutMs: 4_000 }, (change) => {
    keys.push(change.type === 'put' ? change.key : change.type);
  });
  const failure = task.done.catch((error: unknown) => error);
  onTestFinished(() => task.close());
  await task.ready;
  return { keys, failure, close: () => task.close(), gets: (key: string) => waitFor(key, () => keys.includes(key)) };
}

beforeAll(async () => {
  users = await startUserCluster();
  ({ root } = users);
  await createGroup('billing', 'orders', 'shop/order/');
  await createGroup('archive', 'orders', 'shop/order/');
  await createGroup('cash', 'tills', 'till/');
  await users.must('ctl user grant shop --group billing');
  shop = await users.connect('shop');
});

afterAll(() => users?.[Symbol.asyncDispose]());

test('tasks of a user share a group through a split, and a later task continues at their positions', async () => {
  const [first, second] = await Promise.all([startTask(shop, 'billing'), startTask(shop, 'billing')]);
  await shop.put('shop/order/a', '1');
  await users.must(`ctl region split ${(await root.locate('shop/')).id} --key shop/order/m`);
  await root.transaction((tx) => ['shop/order/z', 'till/z'].forEach((key) => tx.put(key, '2')));
  await waitFor('both orders', () => new Set([...first.keys, ...second.keys]).size === 2);
  expect((await shop.admin().groups.describe('billing')).tasks).toHaveLength(2);
  await Promise.all([first.close(), second.close()]);
  await shop.put('shop/order/b', '3');
  const third = await startTask(shop, 'billing');
  await third.gets('shop/order/b');
  expect(third.keys).toEqual(['shop/order/b']);
});

test('a user that only reads gets the initial entries and resolved timestamps', async () => {
  await root.put('catalog/a', 'listed');
  await root.admin().streams.create('catalog', { range: prefix('catalog/') });
  await root.admin().groups.create('search', { stream: 'catalog', from: 'initial', rebalanceDelayMs: 0 });
  await users.must('ctl user add indexer --read catalog/ --group search');
  const db = (await users.connect('indexer')).withCodec({ key: utf8 });
  const keys: string[] = [];
  let resolvedTs = 0n;
  await using task = db.subscribe({ group: 'search', onResolved: (ts) => (resolvedTs = ts) }, (change) => {
    keys.push(change.type === 'put' ? change.key : change.type);
  });
  await task.ready;
  const { commitTs } = await root.transaction((tx) => tx.put('catalog/b', 'new'), { details: true });
  await waitFor('the resolved commit', () => resolvedTs >= commitTs!);
  expect(new Set(keys)).toEqual(new Set(['catalog/a', 'catalog/b']));
});

test('"group run" of a user delivers, writes dead letters and keeps a key index', async () => {
  const sink = createServer((request, response) => request.resume().on('end', () => response.writeHead(400).end()));
  await once(sink.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void sink.close());
  await createGroup('mail', 'carts', 'shop/cart/');
  await root.admin().groups.set('mail', { keyIndex: 'shop/index/' });
  await users.must('ctl user grant shop --group mail');
  const letters = users.cluster.directory.join('letters');
  const url = `http://127.0.0.1:${(sink.address() as AddressInfo).port}/`;
  const sinks = ['--sink', url, '--dead-letter', `jsonl:${letters}`];
  const task = new Program([
    'group',
    'run',
    'mail',
    ...sinks,
    '--pd',
    users.cluster.pdAddress,
    ...flagsOf(users.filesOf('shop')),
  ]);
  onTestFinished(async () => void (await task.kill()));
  await shop.put('shop/cart/1', 'tea');
  const written = (): string =>
    readdirSync(letters, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => readFileSync(join(parentPath, name), 'utf8'))
      .join('');
  await waitFor('the dead letter', () => !task.isRunning || written().includes('shop/cart/1'));
  expect(task.isRunning, task.stderr).toBe(true);
  await waitFor('the key index', async () => (await shop.count(prefix('shop/index/'))).keys === 1);
  expect(await task.kill('SIGTERM')).toMatchObject({ code: 0 });
  expect(await users.must('group describe mail', 'shop')).toContain('carts');
  await users.must('group log mail', 'shop');
  await users.must('stream show carts', 'shop');
  await users.must('ctl user withdraw shop --group mail');
});

test('a user sees and changes no other group, stream or pin', async () => {
  const { groups, streams, documents } = shop.admin();
  expect(namesOf(await groups.list())).toEqual(['billing']);
  expect((await streams.list()).map(({ name, pins }) => [name, pins.map(({ holder }) => holder)])).toEqual([
    ['orders', ['billing']],
  ]);
  for (const name of ['archive', 'cash', 'absent']) {
    const notGranted = denied(`no right to the task group ${name}: it is not granted`);
    await expect(groups.describe(name)).rejects.toMatchObject(notGranted);
    await expect(shop.changes({ group: name, stream: 'orders' }).ready).rejects.toMatchObject(notGranted);
    await expect(streams.unpin('orders', name)).rejects.toMatchObject(notGranted);
  }
  for (const call of [
    () => streams.get('tills'),
    () => streams.get('absent'),
    () => streams.pin('tills', 'billing', 1n),
    () => streams.drop('orders'),
    () => documents.list(),
    () => documents.get('User', 'shop'),
    () => groups.create('billing', { stream: 'orders' }),
    () => groups.set('billing', { maxLagMs: 1_000 }),
    () => groups.reset('billing', 'now'),
    () => groups.evict('billing', 'm-1'),
    () => groups.drop('billing'),
  ]) {
    await expect(call(), String(call)).rejects.toMatchObject(denied('the user shop'));
  }
  expect(await users.run('group run cash', 'shop')).toMatchObject({ code: 3 });
  expect(namesOf(await root.admin().groups.list())).not.toContain('absent');
});

test('a user cannot change the brokers that a group has stored', async () => {
  const [admin, user] = ['server', 'shop'].map((name) =>
    createGrpcNet({ tls: loadTls(users.filesOf(name)) }).dial(users.cluster.pdAddress),
  );
  onTestFinished(() => [admin, user].forEach((channel) => channel!.close()));
  const group = { name: 'bridge', stream: 'orders' };
  await ask(admin!, taskGroupMethods.open, { ...group, brokers: 'first.invalid:9092' });
  await users.must('ctl user grant shop --group bridge');
  expect(await ask(user!, taskGroupMethods.open, { ...group, brokers: 'second.invalid:9092' })).toEqual({
    createdMs: expect.any(Number),
  });
  expect(await root.admin().groups.get('bridge')).toMatchObject({ brokers: 'first.invalid:9092' });
  await users.must('ctl user withdraw shop --group bridge');
});

test('a new grant needs the right to read the whole stream, and a document without groups keeps them', async () => {
  expect(await users.run('ctl user grant shop --group cash')).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('its stream tills has keys that the user may not read'),
  });
  const { documents } = root.admin();
  const { spec } = await documents.get('User', 'shop');
  const [result] = await documents.apply([
    { kind: 'User', metadata: { name: 'shop' }, spec: { ...spec, groups: undefined } },
  ]);
  expect(result).toMatchObject({
    outcome: 'unchanged',
    warnings: [expect.stringContaining('keeps its task groups billing')],
  });
  expect(await users.must('ctl user list')).toContain('billing');
  expect(await users.must('ctl export user shop')).toContain('billing');
});

test("a user's backup and restore of its prefix leave its groups out", async () => {
  await users.must('backup own --prefix shop/order/', 'shop');
  expect(await users.must('restore own', 'shop')).not.toContain('billing');
});

test('a running task ends when its user loses the group or the keys, but not at the loss of another right', async () => {
  await createGroup('stock', 'stock', 'stock/');
  await users.must('ctl user add keeper --read stock/ --write other/ --group stock');
  const db = await users.connect('keeper');
  const first = await startTask(db, 'stock');
  await users.must('ctl user withdraw keeper other/');
  await root.put('stock/a', '1');
  await first.gets('stock/a');
  await users.must('ctl user withdraw keeper --group stock');
  expect(await first.failure).toMatchObject(denied('it is not granted'));
  await users.must('ctl user grant keeper --group stock');
  const second = await startTask(db, 'stock');
  expect(await users.must('ctl user withdraw keeper stock/')).toMatch(/cannot run +stock: its stream stock has keys/);
  expect(await second.failure).toMatchObject(denied('the user keeper'));
  expect(await db.admin().groups.list()).toEqual([]);
});

test('a grant follows its group and its stream when they are dropped and created again', async () => {
  const admin = root.admin();
  const isSuspended = async (reason: string): Promise<void> => {
    await expect(shop.changes({ group: 'late' }).ready).rejects.toMatchObject(denied(reason));
    expect(await shown('shop')).toMatchObject({
      suspendedGroups: [{ group: 'late', reason: expect.stringContaining(reason) }],
    });
    expect(namesOf(await shop.admin().streams.list())).toEqual(['orders']);
  };
  await users.must('ctl user grant shop --group late');
  await isSuspended('it does not exist');
  await createGroup('late', 'late', 'shop/late/');
  expect(await shop.admin().groups.get('late')).toMatchObject({ stream: 'late' });
  await admin.streams.drop('late');
  await isSuspended('its stream late does not exist');
  await admin.streams.create('late', { range: prefix('s') });
  await isSuspended('its stream late has keys');
  await admin.groups.drop('late');
  await admin.groups.create('late', { stream: 'tills' });
  await isSuspended('its stream tills has keys');
});

test('grants survive a restart of PD', async () => {
  await users.cluster.pd.kill();
  await users.cluster.startPd();
  expect(await shown('shop')).toMatchObject({ groups: ['billing', 'late'] });
  expect(namesOf(await shop.admin().groups.list())).toEqual(['billing']);
});
