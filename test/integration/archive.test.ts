/** The commands of archives on a real cluster: an accident is found and undone, and the archiver is killed and replaced. */
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { archiveStatus } from '../../src/backup/index.ts';
import { all, type Braid, prefix } from '../../src/index.ts';
import { numbered } from '../support/stubs.ts';
import { closedHole, nextPoint, startArchiver } from './archiving.ts';
import { braid, type Ended, TemporaryDirectory, TestCluster, waitFor } from './cluster.ts';

let cluster: TestCluster;
let db: Braid;
let directory: TemporaryDirectory;

beforeAll(async () => {
  directory = new TemporaryDirectory();
  cluster = await TestCluster.start({ stores: 1 });
  db = await cluster.client({ timeoutMs: 30_000 });
}, 120_000);

afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
  directory[Symbol.dispose]();
});

const run = (...args: string[]): Promise<Ended> => braid([...args, '--pd', cluster.pdAddress]);

async function json<T = Record<string, unknown>>(...args: string[]): Promise<T> {
  const { code, stdout, stderr } = await run(...args, '-o', 'json');
  expect({ code, stderr }).toMatchObject({ code: 0 });
  return JSON.parse(stdout) as T;
}

async function content(start: string, from: Braid = db): Promise<string[]> {
  const entries = await from.scan(start === '' ? all() : prefix(start)).toArray();
  return entries.map(
    ({ key, value }) => `${Buffer.from(key).toString().slice(start.length)}=${Buffer.from(value).toString()}`,
  );
}

const addOrders = (first: number, count: number): Promise<unknown> =>
  db.writeMany(numbered(count, (i) => ({ type: 'put' as const, key: `shop/order/${first + i}`, value: `total ${i}` })));

test('a shop returns exactly after its prefix was deleted', { timeout: 180_000 }, async () => {
  const path = directory.join('shop');
  await addOrders(0, 100);
  const first = startArchiver(cluster, path);
  const beginning = await nextPoint(db, path);

  // The stores keep what happens while no archiver runs.
  await first.kill('SIGKILL');
  await addOrders(100, 50);
  await Promise.all(numbered(5, (i) => db.delete(`shop/order/${i}`)));
  const second = startArchiver(cluster, path);
  await nextPoint(db, path);
  const shop = await content('shop/');
  expect(shop).toHaveLength(145);

  await db.deleteRange(prefix('shop/'));
  await db.put('shop/order/7', 'wrong');
  await db.put('shop/stray', 'wrong');
  await db.put('other', 'stays');
  await nextPoint(db, path);
  expect((await db.admin().transactions.status()).versionedRegions).toBe(0);

  type Changes = { items: { type: string; restoreTo: string; key: string; value?: string }[] };
  const { items } = await json<Changes>('archive', 'changes', path, '--key', 'shop/order/7', '--since', '10m');
  expect(items).toMatchObject([
    { type: 'deleteRange', key: 'shop/', end: 'shop0' },
    { type: 'put', value: 'wrong' },
  ]);
  const restore = ['restore', path, '--to', items[0]!.restoreTo, '--prefix', 'shop/'];

  expect((await run('ctl', 'check', 'production')).stdout).toContain('RestoreNotRehearsed');
  await json(...restore, '--to-prefix', 'old/');
  expect((await run('ctl', 'check', 'production')).stdout).not.toContain('RestoreNotRehearsed');
  expect(await content('old/')).toEqual(shop);
  expect(await run(...restore)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('shop/order/7 has another value') as string,
  });
  expect(await run(...restore, '--exact')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('will add 144 keys, replace 1 and delete 1') as string,
  });
  const toRoot = [...restore, '--to-prefix', '', '--exact'];
  expect((await run(...toRoot, '--yes')).stderr).toContain('--allow-empty');
  expect((await run(...toRoot, '--allow-empty')).stderr).toContain('will add 145 keys');
  expect(await content('shop/')).toEqual(['order/7=wrong', 'stray=wrong']);
  expect(await json(...restore, '--exact', '--yes')).toMatchObject({ written: 145, deleted: 1 });
  expect(await content('shop/')).toEqual(shop);
  expect(await content('other')).toEqual(['=stays']);

  await json('restore', path, '--to', beginning, '--prefix', 'shop/', '--to-prefix', 'old/', '--exact', '--yes');
  expect(await content('old/')).toHaveLength(100);

  const third = startArchiver(cluster, path);
  await waitFor('the older archiver to end', () => db.put('marker', 'x').then(() => !second.isRunning), 60_000);
  expect(await second.ended).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('another process has taken over') as string,
  });
  await nextPoint(db, path);
  expect(await third.kill('SIGTERM')).toMatchObject({ code: 0 });
  expect(await json('archive', 'verify', path)).toMatchObject({ sound: true, holes: [] });
  await json('archive', 'status', path, '--max-lag', '5m');
  expect(await run('archive', 'status', path, '--max-lag', '1ms')).toMatchObject({ code: 5 });
  expect(await run('archive', 'stop', path)).toMatchObject({ code: 0 });
  expect(await db.admin().streams.list()).toEqual([]);
});

test('a range deletion is undone without the loss of other writes, across a new base', {
  timeout: 180_000,
}, async () => {
  const path = directory.join('undelete');
  const put = (...keys: string[]): Promise<unknown> => Promise.all(keys.map((key) => db.put(`u/${key}`, key)));
  await put('in-base', 'old/1', 'unwanted');
  const first = startArchiver(cluster, path, ['--prefix', 'u']);
  await nextPoint(db, path, 'u');
  await db.deleteRange(prefix('u/old/'));
  const since = await nextPoint(db, path, 'u');
  // Without an archiver, no restore point lies between these writes and the deletion.
  await first.kill('SIGTERM');
  await put('last', 'rewritten');
  await db.delete('u/unwanted');
  await db.deleteRange(prefix('u/'));
  await db.put('u/rewritten', 'newer');
  startArchiver(cluster, path, ['--prefix', 'u', '--base-every', '1s']);
  await nextPoint(db, path, 'u');
  const { length } = (await archiveStatus(path)).bases;
  await waitFor(
    'a later base',
    () => db.put('u', 'x').then(async () => (await archiveStatus(path)).bases.length > length),
    60_000,
  );
  const latest = await nextPoint(db, path, 'u');

  // The exit code says that the deletion of a single key was not undone.
  expect(await run('restore', path, '--to', 'latest', '--undelete-since', since, '--prefix', 'u/')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('does not undo 1 deletion'),
  });
  expect(await content('u/')).toEqual(['in-base=in-base', 'last=last', 'rewritten=newer']);
  for (const [flags, message] of [
    [['--to', since, '--undelete-since', latest], 'is after the restore point'],
    [['--undelete-since', since], 'needs an archive and --to'],
  ] as const) {
    expect(await run('restore', path, ...flags)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(message) as string,
    });
  }
  await run('archive', 'stop', path);
});

test('an undeletion names the command that returns the keys which a transaction has deleted', async () => {
  const path = directory.join('transactional');
  await Promise.all([db.put('t/1', 'a'), db.put('t/2', 'b')]);
  startArchiver(cluster, path, ['--prefix', 't']);
  const since = await nextPoint(db, path, 't');
  await db.transaction((tx) => tx.deleteRange(prefix('t/')));
  await nextPoint(db, path, 't');
  const { code, stderr } = await run('restore', path, '--prefix', 't/', '--to', 'latest', '--undelete-since', since);
  expect(code).toBe(2);
  expect(stderr).toContain('does not undo 2 deletions');
  expect(stderr).not.toContain('no key of the backup');
  await json('restore', path, '--prefix', 't/', .../again with (.*), and/.exec(stderr)![1]!.split(' '));
  expect(await content('t/')).toEqual(['1=a', '2=b']);
  await run('archive', 'stop', path);
});

test('a new cluster gets the keys and documents, but cannot continue the archive', { timeout: 180_000 }, async () => {
  const path = directory.join('whole');
  await db.put('expiring', 'x', { ttlMs: 3_600_000 });
  await db.admin().streams.create('orders', { range: prefix('shop/') });
  const archiver = startArchiver(cluster, path);
  await db.transaction(async (tx) => ['a', 'z'].forEach((key) => tx.put(key, 'together')));
  await nextPoint(db, path);
  await archiver.kill();

  await using other = await TestCluster.start({ stores: 1 });
  expect(await braid(['restore', path, '--to', 'latest', '--pd', other.pdAddress])).toMatchObject({ code: 0 });
  const copy = await other.client();
  expect(await content('', copy)).toEqual(await content(''));
  expect((await copy.admin().streams.list()).map(({ name }) => name)).toEqual(['orders']);

  const objects = readdirSync(path, { recursive: true });
  const refused = await braid(['archive', 'run', path, '--pd', other.pdAddress]);
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('is the archive of cluster') as string });
  expect(readdirSync(path, { recursive: true })).toEqual(objects);
  await run('archive', 'stop', path);
});

test('wrong times, holes and corrupt objects are named', { timeout: 180_000 }, async () => {
  const path = directory.join('holes');
  const archiver = startArchiver(cluster, path, ['--prefix', 'h/']);
  await nextPoint(db, path, 'h/1');
  await db.admin().streams.drop((await archiveStatus(path)).stream);
  const hole = await closedHole(path);
  const last = await nextPoint(db, path, 'h/2');
  expect((await archiver.kill('SIGTERM')).stderr).toContain(
    'warning: the archive has a hole, because its stream was dropped',
  );

  const before = await content('');
  for (const [flags, message] of [
    [['--to', new Date(hole.fromMs + 1).toISOString()], 'is in a hole of the archive'],
    [['--to', 'latest', '--undelete-since', new Date(hole.fromMs).toISOString()], 'has a hole after'],
    [['--to', '1d'], 'is before the oldest restore point'],
    [['--to', '2999-01-01T00:00+01:00'], 'is after the newest restore point'],
    [['--to', '2030-01-31T12:00:00'], 'It is ambiguous'],
    [['--to', 'latest', '--prefix', 'x'], 'holds only the keys'],
    [[], 'restore it with --to TIME'],
  ] as const) {
    expect(await run('restore', path, ...flags, '--to-prefix', 'never/')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(message) as string,
    });
  }

  const names = readdirSync(join(path, 'data')).sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));
  const [firstBase, lastBase] = [
    names.find((name) => name.endsWith('.base'))!,
    names.findLast((name) => name.endsWith('.base'))!,
  ];
  rmSync(join(path, 'data', firstBase));
  const { code, stdout } = await run('archive', 'verify', path, '-o', 'json');
  expect({ code, ...JSON.parse(stdout) }).toMatchObject({
    code: 5,
    damage: [{ object: `data/${firstBase}`, lost: { until: new Date(hole.untilMs!).toISOString() } }],
  });
  await json('restore', path, '--to', last, '--dry-run');
  writeFileSync(join(path, 'data', lastBase), readFileSync(join(path, 'data', lastBase)).subarray(0, -1));
  expect(await run('restore', path, '--to', last, '--to-prefix', 'never/')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(lastBase) as string,
  });
  expect(await content('')).toEqual(before);
});
