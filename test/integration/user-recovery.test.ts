/** A revoked certificate stays out after a restore, and while PD runs on an older copy of its directory. */
import { cpSync, rmSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { createCertificate } from '../../src/cli/cert/directory.ts';
import { waitFor } from './cluster.ts';
import { startUserCluster, type UserCluster } from './user-cluster.ts';

let users: UserCluster;

beforeAll(async () => {
  users = await startUserCluster({ stores: 1 });
  for (const [name, role] of [
    ['job', 'write'],
    ['eve', 'admin'],
  ] as const) {
    createCertificate(users.certs, { name, role, hosts: [] }, { validMs: 600_000, replaces: false });
  }
});

afterAll(() => users?.[Symbol.asyncDispose]());

test('a restore into a cluster with a user of its own merges the revocations, and adds the other users', async () => {
  const backup = users.cluster.directory.join('backup');
  await users.root.put('shop/1', 'tea');
  await users.must('ctl user add till --write till/');
  await users.must('ctl user revoke --certificate certs/job.pem');
  await users.must(`backup ${backup}`);
  await using other = await startUserCluster({
    stores: 1,
    tls: (directory) => {
      cpSync(users.certs, `${directory}/certs`, { recursive: true });
      return users.filesOf('server');
    },
  });
  const { address } = other.cluster.store(1);
  expect(await other.verdictOf('job', address)).toBe('accepted');

  // An application may restore its keys, but cannot revoke.
  expect(await other.run(`restore ${backup} --prefix shop/`, 'shop')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('the revocations were not'),
  });
  await other.must(`restore ${backup} --prefix shop/ --no-documents`);
  await waitFor('the revocation', async () => (await other.verdictOf('job', address)).includes('it was revoked'));
  expect(await other.must('ctl user list --columns name --no-headers')).toBe('shop\n');

  expect(await other.run(`restore ${backup}`)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('keeps it: shop'),
  });
  await waitFor('the restored user', async () => (await other.verdictOf('till', address)) === 'accepted');
  expect(await other.verdictOf('shop', address)).toBe('accepted');
  const { entries } = await other.root.admin().audit();
  expect(entries.filter(({ type }) => type === 'restore').map(({ certificate }) => certificate)).toEqual([
    'shop',
    'server',
    'server',
  ]);
});

test('PD on an older directory accepts no change from a revoked administrator, and has a way out without stores', async () => {
  const { cluster } = users;
  const [current, older] = [cluster.directory.join('pd'), cluster.directory.join('older')];
  const goBack = async (flags: string[] = []) => {
    await cluster.pd.kill();
    rmSync(current, { recursive: true });
    cpSync(older, current, { recursive: true });
    await cluster.startPdMember(1, flags);
  };
  await cluster.pd.kill();
  cpSync(current, older, { recursive: true });
  await cluster.startPdMember(1);
  await users.must('ctl user revoke --certificate certs/eve.pem --yes');
  await cluster.killAll();
  await goBack();

  const eve = (await users.connect('eve')).admin();
  const addUser = (name: string, timeoutMs: number) =>
    eve.documents.apply([{ kind: 'User', metadata: { name }, spec: {} }], { timeoutMs });
  await expect(addUser('early', 1_000)).rejects.toThrow('pd.wait-for-stores=false');
  const waiting = addUser('waiting', 60_000).then(() => 'accepted', String);
  await cluster.startAll();
  expect(await waiting).not.toBe('accepted');
  expect(await users.verdictOf('eve', cluster.pdAddress)).toContain('it was revoked');
  await users.must('ctl user grant shop --read stock/');
  expect(await users.must('ctl user list --columns name --no-headers')).toBe('shop\ntill\n');

  await cluster.killAll();
  await goBack(['--set', 'pd.wait-for-stores=false']);
  await users.must('ctl scheduler pause hot-region');
});
