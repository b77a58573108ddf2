/** A cluster whose stores keep their data in different engines, as while an operator changes from one to the other. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { all } from '../../src/index.ts';
import { ROOT, readText } from '../tidy/source-tree.ts';
import { braid, freePort, TestCluster, waitFor } from './cluster.ts';

const ROWS = 500;
const LIMIT_MS = 120_000;

test(
  'regions move from LevelDB to LMDB under writes, and are whole there after a kill',
  async () => {
    await using cluster = await TestCluster.start({ stores: 3, storeSettings: ['raftstore.store-heartbeat=500ms'] });
    const client = await cluster.client({ timeoutMs: 30_000 });
    const admin = client.admin();
    const written = new Map<string, string>();
    const write = async (from: number, to: number): Promise<void> => {
      for (let i = from; i < to; i++) {
        await client.put(`k${i}`, `v${i}`);
        written.set(`k${i}`, `v${i}`);
      }
    };
    await write(0, ROWS);
    // Longer than a key of LMDB can be.
    const long = 'l'.repeat(4_090);
    await client.put(long, 'long');
    const added = await cluster.addStore(['storage.engine=lmdb']);
    const old = cluster.store(1);
    const writing = write(ROWS, 2 * ROWS);
    await admin.setStoreState(old.id, 'removing');
    await waitFor('replicas on the new store alone', async () => {
      const { regions } = await admin.regions();
      return regions.every(
        ({ peers }) => peers.some((p) => p.storeId === added.id) && peers.every((p) => p.storeId !== old.id),
      );
    });
    await writing;
    await added.restart();
    await client.put('after', 'the kill');
    written.set('after', 'the kill');
    await cluster.waitReplicated(3);
    let found = 0;
    for await (const _ of client.scan(all())) {
      found++;
    }
    expect(found).toBe(written.size + 1);
    await added.stop();

    const refused = await braid(
      ['server', '--pd', cluster.pdAddress, '--addr', added.address, '--data-dir', added.dataDir, '--status-addr', ''],
      {},
    );
    expect(refused.code).not.toBe(0);
    expect(refused.stderr).toContain('uses the engine "lmdb", but the settings specify "level"');
    const dump = await braid(['offline', 'dump', added.dataDir]);
    expect(dump.code, dump.stderr).toBe(0);
    const rows = dump.stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as { readonly key: string; readonly value: string });
    expect(new Map(rows.map(({ key, value }) => [key, value]))).toEqual(new Map([...written, [long, 'long']]));
  },
  LIMIT_MS,
);

test('without the optional package lmdb, its engine says how to install it', async () => {
  expect(JSON.parse(readText('package-lock.json')).packages['node_modules/lmdb'].optional).toBe(true);
  await using cluster = await TestCluster.start({ stores: 1, storeSettings: ['storage.engine=lmdb'] });
  await cluster.store(1).stop();
  const { directory } = cluster;
  ['dist/cli', 'package.json'].forEach((path) => cpSync(join(ROOT, path), directory.join(path), { recursive: true }));
  mkdirSync(directory.join('node_modules'));
  for (const name of readdirSync(join(ROOT, 'node_modules')).filter((one) => one !== 'lmdb')) {
    symlinkSync(join(ROOT, 'node_modules', name), directory.join(`node_modules/${name}`));
  }
  symlinkSync(cluster.store(1).dataDir, directory.join('old'));
  const addresses = `--pd ${cluster.pdAddress} --addr 127.0.0.1:${await freePort()} --status-addr=`;
  for (const line of [`server ${addresses} --data-dir new --set storage.engine=lmdb`, 'offline dump old']) {
    const { stderr } = spawnSync(process.execPath, ['dist/cli/main.js', ...line.split(' ')], {
      cwd: directory.path,
      env: { ...process.env, NODE_PATH: '' },
      encoding: 'utf8',
      timeout: LIMIT_MS,
    });
    expect(stderr).toMatch(/needs the optional package lmdb, which is not installed[^]*--include=optional/);
  }
});
