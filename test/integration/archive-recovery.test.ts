/** An archive meets users, task groups, and a cluster that has lost a part of its past. */
import { rmSync } from 'node:fs';
import { expect, test } from 'vitest';
import { archiveStatus } from '../../src/backup/index.ts';
import { createCertificate } from '../../src/cli/cert/directory.ts';
import { prefix } from '../../src/index.ts';
import { closedHole, nextPoint, startArchiver } from './archiving.ts';
import { braid, TestCluster, type TestStore, waitFor } from './cluster.ts';
import { startUserCluster } from './user-cluster.ts';

test('an unsafe recovery and a rebuilt PD each leave a hole and a new base', { timeout: 300_000 }, async () => {
  await using cluster = await TestCluster.start({
    stores: 3,
    storeSettings: ['raftstore.store-heartbeat=500ms', 'raftstore.pd-heartbeat=1s'],
  });
  const run = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await braid(args);
    expect(code, stderr).toBe(0);
    return stdout;
  };
  const db = await cluster.client({ timeoutMs: 60_000 });
  const [path, pd] = [cluster.directory.join('archive'), ['--pd', cluster.pdAddress]];
  const archiver = startArchiver(cluster, path);
  await nextPoint(db, path);
  await cluster.waitReplicated(3);

  // The archive gets a write that the survivor lacks.
  const [survivor, ...lost] = cluster.stores as [TestStore, TestStore, TestStore];
  await survivor.kill();
  await waitFor('a write without the survivor', () => db.put('lost', 'x'));
  const beforeLoss = await nextPoint(db, path);
  await Promise.all(lost.map((store) => store.kill()));
  const ids = lost.map(({ id }) => String(id));
  await run(
    'offline',
    'unsafe-recover',
    survivor.dataDir,
    '--lost-stores',
    ids.join(),
    '--i-understand-data-loss',
    '--yes',
  );
  const recoveredMs = Date.now();
  await survivor.start();
  await db.put('marker', 'recovered');
  expect((await closedHole(path)).fromMs).toBeLessThan(recoveredMs);
  const restoreLost = ['restore', path, '--prefix', 'lost', '--dry-run', '-o', 'json', ...pd];
  expect(JSON.parse(await run(...restoreLost, '--to', beforeLoss))).toMatchObject({ written: 1 });
  expect(await braid([...restoreLost, '--to', 'latest'])).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('no key of the backup starts with lost'),
  });

  await cluster.pd.kill();
  const dataDir = cluster.directory.join('pd');
  rmSync(dataDir, { recursive: true });
  await run('pd', 'recover', '--data-dir', dataDir, '--from-stores', survivor.address, '--yes');
  await cluster.startPd();
  for (const id of ids) {
    await run('ctl', 'store', 'drain', id, '--destroyed', '--yes', '--detach', ...pd);
  }
  await closedHole(path, 1);
  expect([archiver.isRunning, (await archiveStatus(path)).holes.length]).toEqual([true, 2]);
  await run('archive', 'verify', path);
});

test('a restore has the groups of its time and the newest revocations', { timeout: 300_000 }, async () => {
  await using users = await startUserCluster({ stores: 1 });
  const { cluster, root } = users;
  const path = cluster.directory.join('archive');
  expect(await users.run('archive run archive', 'shop')).toMatchObject({ code: 3 });
  const { streams, groups } = root.admin();
  await streams.create('orders', { range: prefix('shop/') });
  await groups.create('billing', { stream: 'orders' });
  const first = startArchiver(cluster, path);
  const time = await nextPoint(root, path);
  await first.kill();

  await users.must('ctl user revoke shop');
  await groups.create('later', { stream: 'orders' });
  // Once its stream exists, an archiver does not need the role admin.
  createCertificate(
    users.certs,
    { name: 'archiver', role: 'write', hosts: [] },
    { validMs: 3_600_000, replaces: false },
  );
  const { ca, cert, key } = users.filesOf('archiver');
  startArchiver(cluster, path, ['--tls-ca', ca, '--tls-cert', cert, '--tls-key', key]);
  await nextPoint(root, path);
  await waitFor('the report to PD', async () => (await users.must('stream list -o json')).includes(path));

  await using other = await TestCluster.start({ stores: 1 });
  const { code, stdout, stderr } = await braid(['restore', path, '--to', time, '--pd', other.pdAddress, '-o', 'json']);
  expect({ code, stderr, ...JSON.parse(stdout) }).toMatchObject({
    code: 0,
    groups: [{ name: 'billing', outcome: 'restored' }],
  });
  expect((await braid(['ctl', 'user', 'list', '--pd', other.pdAddress])).stdout).toMatch(/shop +.*revoked/);
});
