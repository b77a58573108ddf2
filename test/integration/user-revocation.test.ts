/** Rotation and revocation on real processes: under load, with a store down, and across both kinds of PD recovery. */
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { braid, waitFor } from './cluster.ts';
import { startUserCluster, type UserCluster } from './user-cluster.ts';
import { createCertificate } from '../../src/cli/cert/directory.ts';
import { type Braid, prefix } from '../../src/index.ts';

const REVOKED = 'it was revoked';
let users: UserCluster;

beforeAll(async () => {
  users = await startUserCluster({ pdMembers: 2 });
});

afterAll(() => users?.[Symbol.asyncDispose]());

const verdictOf = (name: string, address: string): Promise<string> => users.verdictOf(name, address);

const firstPd = (): string => users.cluster.pdAddress.split(',')[0] as string;

/** Resolves when the watch runs. `ended` resolves with its error. */
async function watching(db: Braid, key: string): Promise<{ readonly ended: Promise<unknown> }> {
  let changes = 0;
  const follow = async (): Promise<void> => {
    for await (const _ of db.watch(prefix(key))) {
      changes++;
    }
  };
  const ended = follow().catch((error: unknown) => error);
  await waitFor('a change', () => users.root.put(key, 'v').then(() => changes > 0));
  return { ended };
}

test('a granted right reaches open connections, and a withdrawn one ends its watch', async () => {
  const shop = await users.connect('shop');
  await expect(shop.get('cart/1')).rejects.toThrow('no right to read');
  const { resourceVersion } = JSON.parse(await users.must('ctl user show shop -o json')) as { resourceVersion: number };
  await users.must('ctl user grant shop --write cart/');
  expect(await users.run(`ctl user revoke shop --expect-version ${resourceVersion}`)).toMatchObject({ code: 3 });
  await shop.put('cart/1', 'v');
  const { ended } = await watching(shop, 'cart/');
  await users.must('ctl user withdraw shop cart/');
  expect(await ended).toMatchObject({ code: 'PermissionDenied' });
  expect(await shop.get('shop/1')).toBeUndefined();
});

test('two certificates overlap, and one that no user lists gets nothing', async () => {
  const { address } = users.cluster.store(1);
  for (const file of ['cert', 'key'] as const) {
    cpSync(users.filesOf('shop')[file], users.filesOf('old')[file]);
  }
  createCertificate(users.certs, { name: 'shop', role: 'user', hosts: [] }, { validMs: 600_000, replaces: true });
  expect(await verdictOf('shop', address)).toContain('no user of this cluster lists it');
  await users.must('ctl user rotate shop');
  const verdicts = () => Promise.all([verdictOf('old', address), verdictOf('shop', address)]);
  expect(await verdicts()).toEqual(['accepted', 'accepted']);
  await users.must('ctl user revoke shop --old');
  expect(await verdicts()).toEqual([expect.stringContaining(REVOKED), 'accepted']);
});

test('a revocation ends calls and watches, names a store that is down, and survives an old export and both recoveries', async () => {
  const { cluster } = users;
  const path = (name: string): string => cluster.directory.join(name);
  await users.must('ctl user add till --write till/');
  writeFileSync(path('export.yaml'), await users.must('ctl export'));
  await cluster.pd.kill();
  cpSync(path('pd1'), path('lagging'), { recursive: true });
  await cluster.startPdMember(1);
  const down = cluster.store(3);
  await down.stop();
  const shop = await users.connect('shop');
  const { ended } = await watching(shop, 'shop/w');
  const writers = Array.from({ length: 8 }, (_, i) =>
    waitFor('the refusal of a writer', () =>
      shop.put(`shop/${i}`, 'v').then(
        () => false,
        (error: unknown) => String(error).includes(REVOKED),
      ),
    ),
  );
  expect(await users.run('ctl user revoke shop')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(`have not confirmed it: ${down.id}\n`),
  });
  await Promise.all(writers);
  expect(await ended).toMatchObject({ code: 'Tls', message: expect.stringContaining(REVOKED) });
  await down.start();
  for (const address of [down.address, ...cluster.pdAddress.split(',')]) {
    expect(await verdictOf('shop', address)).toContain(REVOKED);
  }
  await users.must('ctl apply -f export.yaml');
  const states = (): Promise<string> => users.must('ctl user list --columns name,state --no-headers');
  expect(await states()).toMatch(/shop +revoked\ntill +active/);

  await Promise.all([cluster.pd.kill(), cluster.pdMember(2).kill()]);
  await down.restart();
  expect([await verdictOf('shop', down.address), await verdictOf('till', down.address)]).toEqual([
    expect.stringContaining(REVOKED),
    'accepted',
  ]);

  for (const flags of [[], ['--from-stores', down.address, ...cluster.tlsFlags]]) {
    await cluster.pd.kill();
    rmSync(path('pd1'), { recursive: true });
    if (flags.length === 0) {
      cpSync(path('lagging'), path('pd1'), { recursive: true });
    }
    expect(await braid(['pd', 'recover', '--data-dir', path('pd1'), '--yes', ...flags])).toMatchObject({ code: 0 });
    if (flags.length > 0) {
      // The rebuilt PD must know the revocation before any store reports.
      await cluster.killAll();
    }
    await cluster.startPdMember(1);
    await waitFor('the revocation in PD', async () => (await verdictOf('shop', firstPd())).includes(REVOKED));
    expect(await states()).toMatch(/shop +revoked\ntill +active/);
  }
});

test('a store whose file of revocations is corrupt does not start without PD', async () => {
  const { cluster } = users;
  await Promise.all([cluster.pd.kill(), cluster.pdMember(2).kill(), cluster.killAll()]);
  const file = `${cluster.store(1).dataDir}/ACCESS`;
  writeFileSync(file, readFileSync(file, 'utf8').replace('shop', 'shoq'));
  await expect(cluster.store(1).start({ env: { BRAID_SERVER__START_TIMEOUT: '1s' } })).rejects.toThrow(
    '"braid pd" is running',
  );
});
