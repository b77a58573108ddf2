/** The built archiver meets an unmount, a new key, a wrong clock, a stop, and a cluster that was rolled back. */
import { appendFileSync, cpSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { archiveStatus } from '../../src/backup/index.ts';
import { utf8 } from '../../src/base/bytes.ts';
import type { Braid } from '../../src/index.ts';
import { soakTest } from '../support/depth.ts';
import { keyFileOf } from '../support/key-file.ts';
import { startS3Proxy } from '../support/s3-proxy.ts';
import { S3_ENVIRONMENT } from '../support/s3-server.ts';
import { closedHole, nextPoint, startArchiver } from './archiving.ts';
import { braid, type Ended, Program, TestCluster, type TestStore, waitFor } from './cluster.ts';
import { ARCHIVERS } from './deploy/archivers.ts';

let cluster: TestCluster;
let db: Braid;

beforeAll(async () => {
  cluster = await TestCluster.start({ stores: 1 });
  db = await cluster.client({ timeoutMs: 60_000 });
}, 120_000);
afterAll(() => cluster?.[Symbol.asyncDispose]());

const run = (...args: string[]): Promise<Ended> => braid([...args, '--pd', cluster.pdAddress]);

async function entriesOfLatest(path: string, prefix: string, ...flags: string[]): Promise<number> {
  const { code, stdout, stderr } = await run(
    'restore',
    path,
    '--to',
    'latest',
    '--prefix',
    prefix,
    '--dry-run',
    '-o',
    'json',
    ...flags,
  );
  expect(code, stderr).toBe(0);
  return (JSON.parse(stdout) as { entries: number }).entries;
}

/** Restarts the store from a copy of its directory that lacks the writes. */
async function rollBack(store: TestStore, write: () => Promise<void>): Promise<void> {
  store.program.child.kill('SIGSTOP');
  cpSync(store.dataDir, `${store.dataDir}.copy`, { recursive: true, filter: (file) => !/ballast|\.sock$/i.test(file) });
  store.program.child.kill('SIGCONT');
  await write();
  await store.kill();
  rmSync(store.dataDir, { recursive: true });
  renameSync(`${store.dataDir}.copy`, store.dataDir);
  await store.start();
}

test('an unmount is reported, an appended key is used, and Ctrl-C keeps the last write', {
  timeout: 180_000,
}, async () => {
  const path = cluster.directory.join('mount');
  const mount = (name: string): void => {
    mkdirSync(cluster.directory.join(name), { recursive: true });
    symlinkSync(name, `${path}.next`);
    renameSync(`${path}.next`, path);
  };
  const [keys, newKey] = [await keyFileOf(), await keyFileOf()];
  mount('share');
  const archiver = startArchiver(cluster, path, ['--key-file', keys]);
  await waitFor('a restore point', () => archiver.stderr.includes('restore point'), 60_000);
  appendFileSync(keys, `\n${readFileSync(newKey, 'utf8')}`);
  mount('empty');
  await db.put('a/1', 'x');
  await waitFor('the finding', async () => (await run('ctl', 'check')).stdout.includes('has disappeared'), 60_000);
  mount('share');
  await waitFor('a second base', () => archiver.stderr.split('the base is complete').length > 2, 60_000);
  await db.put('a/2', 'x');
  expect((await archiver.kill('SIGINT')).stderr).not.toContain('the last writes');
  expect(await entriesOfLatest(path, 'a/', '--key-file', newKey)).toBe(2);
  // The first base still needs the old key.
  expect((await run('archive', 'status', path, '--key-file', newKey, '-o', 'json')).stdout).toContain('no key in');
  expect((await run('archive', 'status', path, '--key-file', keys, '-o', 'json')).stdout).not.toContain('no key in');

  readdirSync(join(path, 'data'))
    .filter((name) => name.endsWith('.base'))
    .forEach((name) => rmSync(join(path, 'data', name)));
  expect(await run('archive', 'status', path, '--key-file', keys)).toMatchObject({ code: 5 });
});

test('a restart opens no hole, but a rollback that PD does not see does', { timeout: 180_000 }, async () => {
  const path = cluster.directory.join('stores');
  const store = cluster.store(1);
  startArchiver(cluster, path);
  await db.put('c/kept', 'x');
  await nextPoint(db, path);
  await store.restart();
  await nextPoint(db, path);
  expect((await archiveStatus(path)).holes).toEqual([]);
  await rollBack(store, async () => {
    await db.put('c/lost', 'x');
    await nextPoint(db, path);
  });
  await waitFor('a write', () => db.put('marker', 'y'));
  expect((await closedHole(path)).reason).toContain('the stores were rolled back');
  expect(await entriesOfLatest(path, 'c/')).toBe(1);
});

test('a stop lasts with the command line of each deployment, until a plain run', { timeout: 180_000 }, async () => {
  const path = cluster.directory.join('supervised');
  const plain = startArchiver(cluster, path);
  await nextPoint(db, path);
  await plain.kill();
  expect(await run('archive', 'stop', path)).toMatchObject({ code: 0 });
  const manifests = readdirSync(join(path, 'manifests'));
  for (const { args } of ARCHIVERS) {
    const service = new Program(
      args.map((arg) => arg.replace('s3://BUCKET/braid', path)),
      { env: { BRAID_PD: cluster.pdAddress } },
    );
    onTestFinished(async () => void (await service.kill()));
    await waitFor('the notice', () => service.stderr.includes('the archive is stopped'), 60_000);
    expect(await service.kill('SIGTERM')).toMatchObject({ code: 0 });
  }
  expect(readdirSync(join(path, 'manifests'))).toEqual(manifests);
  startArchiver(cluster, path);
  await closedHole(path);
});

test('a rollback opens a hole, a wrong clock selects no wrong point, and a stop is no failure', {
  timeout: 180_000,
}, async () => {
  const path = cluster.directory.join('rollback');
  const volumes = [cluster.directory.join('pd'), cluster.store(1).dataDir];
  const archiver = startArchiver(cluster, path);
  await db.put('b/kept', 'x');
  await nextPoint(db, path);
  await Promise.all([cluster.pd.kill(), cluster.killAll()]);
  const filter = (file: string): boolean => !/ballast|\.sock$/i.test(file);
  volumes.forEach((volume) => cpSync(volume, `${volume}.copy`, { recursive: true, filter }));
  await cluster.startPd();
  await cluster.startAll();
  await waitFor('a write', () => db.put('b/lost', 'x'));
  await nextPoint(db, path);
  await Promise.all([cluster.pd.kill(), cluster.killAll()]);
  for (const volume of volumes) {
    rmSync(volume, { recursive: true });
    renameSync(`${volume}.copy`, volume);
  }
  await cluster.startPd();
  await cluster.startAll();
  await closedHole(path);
  expect(await entriesOfLatest(path, 'b/')).toBe(1);

  expect(await run('archive', 'stop', path)).toMatchObject({ code: 0, stderr: expect.not.stringContaining('warning') });
  expect(await archiver.ended).toMatchObject({ code: 0, stderr: expect.stringContaining('was stopped') });

  const env = { NODE_OPTIONS: '--import=data:text/javascript,const{now}=Date;Date.now=()=>now()-3600000' };
  expect(await braid(['archive', 'status', path, '--max-lag', '5m'], { env })).toMatchObject({
    code: 5,
    stderr: expect.stringContaining('in the future'),
  });
  expect((await braid(['restore', path, '--to', '1ms', '--pd', cluster.pdAddress], { env })).stderr).toContain(
    'is after the newest restore point',
  );
});

soakTest('an archiver exits after SIGTERM although S3 never answers', async () => {
  let requests = 0;
  using server = await startS3Proxy('http://127.0.0.1', () => {
    requests++;
    return 'silence';
  });
  const archiver = new Program(
    ['archive', 'run', 's3://backups/braid', '--endpoint', server.endpoint, '--pd', cluster.pdAddress],
    { env: S3_ENVIRONMENT },
  );
  onTestFinished(async () => void (await archiver.kill()));
  await waitFor('a request', () => requests > 0);
  expect(await archiver.kill('SIGTERM')).toMatchObject({ code: 0, stderr: expect.stringContaining('does not answer') });
});

test('a rollback of one store opens a hole, although another store has the last change', {
  timeout: 180_000,
}, async () => {
  await using pair = await TestCluster.start({ stores: 1, pdSettings: ['placement.max-replicas=1'] });
  await pair.addStore();
  const client = await pair.client({ timeoutMs: 60_000 });
  const admin = client.admin();
  const store = pair.store(1);
  const regionOf = async (key: string) => (await admin.region({ key: utf8(key) })).region;
  await admin.setSwitch('merge-checker', false);
  await admin.setSwitch('balance-region', false);
  await waitFor('the request of a split', async () => admin.splitRegion((await regionOf('d')).id, [utf8('m')]));
  await waitFor('the split', async () => (await admin.regions()).regions.length === 2);
  for (const [key, toStore] of [
    ['d', store.id],
    ['marker', pair.store(2).id],
  ] as const) {
    await waitFor('the move', async () => {
      const { id, peers } = await regionOf(key);
      const other = peers.find(({ storeId }) => storeId !== toStore);
      return other === undefined || admin.moveRegion(id, { fromStore: other.storeId, toStore }).then(() => false);
    });
  }
  const path = pair.directory.join('archive');
  startArchiver(pair, path);
  await nextPoint(client, path);
  await rollBack(store, async () => {
    await client.put('d', 'lost');
    await nextPoint(client, path);
  });
  await client.put('marker', 'y');
  expect((await closedHole(path)).reason).toContain('the stores were rolled back');
});
