/** The built archiver meets an unmount, a new key, a wrong clock, a stop, and a cluster that was rolled back. */
import { appendFileSync, cpSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { archiveStatus } from '../../src/backup/index.ts';
import type { Braid } from '../../src/index.ts';
import { keyFileOf } from '../support/key-file.ts';
import { closedHole, nextPoint, startArchiver } from './archiving.ts';
import { braid, type Ended, TestCluster, waitFor } from './cluster.ts';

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
  store.program.child.kill('SIGSTOP');
  cpSync(store.dataDir, `${store.dataDir}.copy`, { recursive: true, filter: (file) => !/ballast|\.sock$/i.test(file) });
  store.program.child.kill('SIGCONT');
  await db.put('c/lost', 'x');
  await nextPoint(db, path);
  await store.kill();
  rmSync(store.dataDir, { recursive: true });
  renameSync(`${store.dataDir}.copy`, store.dataDir);
  await store.start();
  await waitFor('a write', () => db.put('marker', 'y'));
  expect((await closedHole(path)).reason).toContain('the stores were rolled back');
  expect(await entriesOfLatest(path, 'c/')).toBe(1);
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
