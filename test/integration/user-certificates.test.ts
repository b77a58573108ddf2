/** The life of certificates from another issuer on real processes: renewal, revocation, expiry and missing roles. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { readIdentity } from '../../src/cli/cert/directory.ts';
import { filesOf, flagsOf } from '../../src/cli/cert/files.ts';
import { connect, prefix } from '../../src/index.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { loadTls } from '../../src/rpc/grpc/tls-credentials.ts';
import { processMethods } from '../../src/rpc/services/process.ts';
import { bySoak } from '../support/depth.ts';
import { hasOpenSsl, OpenSslIssuer } from '../support/openssl.ts';
import { braid, freePort, Program, TestCluster, waitFor } from './cluster.ts';
import { startUserCluster, type UserCluster } from './user-cluster.ts';

const SERVER = '/OU=braid-role:admin/CN=server';
const REVOKED = 'it was revoked';
let users: UserCluster;
let issuer: OpenSslIssuer;

const verdictOf = (name: string, store = 1): Promise<string> =>
  users.verdictOf(name, users.cluster.store(store).address);

/** Waits until every server shows this certificate to new connections. */
async function installForServers(name: string): Promise<void> {
  issuer.install(name, 'server');
  const { expiryMs } = readIdentity(users.filesOf(name).cert);
  for (const address of [...users.cluster.pdAddress.split(','), ...users.cluster.stores.map((one) => one.address)]) {
    await waitFor(
      'a renewal',
      async () => (await users.root.admin().settings(address)).certificateExpiryUnixMs === expiryMs,
    );
  }
}

// The certificates come from OpenSSL.
describe.skipIf(!hasOpenSsl)('under an intermediate CA', () => {
  beforeAll(async () => {
    users = await startUserCluster({
      pdMembers: 3,
      tls: (directory) => {
        issuer = new OpenSslIssuer(join(directory, 'certs'));
        issuer.issue('server', { subject: SERVER });
        issuer.issue('ada', { subject: '/OU=braid-role:admin/CN=ada' });
        return filesOf(issuer.directory, 'server');
      },
    });
  });

  afterAll(() => users?.[Symbol.asyncDispose]());

  test('a certificate without a role has at most the rights of the user with its name', async () => {
    issuer.issue('bare-shop', { subject: '/CN=shop' });
    issuer.issue('bare-job', { subject: '/CN=job' });
    expect([await verdictOf('shop'), await verdictOf('bare-shop')]).toEqual([
      'accepted',
      expect.stringContaining('no user of this cluster lists it'),
    ]);
    await users.must('ctl user rotate shop --certificate certs/bare-shop.pem');
    const shop = await users.connect('bare-shop');
    await shop.put('shop/1', 'tea');
    await expect(shop.get('other/1')).rejects.toMatchObject({ code: 'PermissionDenied' });
    await expect(shop.admin().status()).rejects.toMatchObject({ code: 'PermissionDenied' });

    expect(await verdictOf('bare-job')).toContain('it has no role');
    await users.must('ctl user add job --write job/ --by-name');
    await waitFor('the user', async () => (await verdictOf('bare-job')) === 'accepted');
    const job = await users.connect('bare-job');
    await expect(job.get('other/1')).rejects.toMatchObject({ code: 'PermissionDenied' });
    await users.must('ctl delete user job --yes');
    issuer.issue('bare-job', { subject: '/CN=job' });
    await waitFor('the refusal', async () =>
      (await verdictOf('bare-job')).includes('no user of this cluster lists it'),
    );
  });

  test('a document without fingerprints keeps them, and removing the last one is a warning', async () => {
    const apply = (spec: object) => {
      writeFileSync(
        users.cluster.directory.join('user.json'),
        JSON.stringify({ kind: 'User', metadata: { name: 'till' }, spec }),
      );
      return users.run('ctl apply -f user.json');
    };
    await users.must('ctl user add till --write till/');
    expect(await apply({ write: ['till/', 'cart/'] })).toMatchObject({ code: 0 });
    const till = await users.connect('till');
    await waitFor('the new right', () => till.put('cart/1', 'v').then(() => true));
    expect((await apply({ write: ['till/'], fingerprints: [] })).stderr).toContain('its last certificate is removed');
  });

  test('a revoked user cannot return with its old key', async () => {
    await users.must(`ctl user add mail --write mail/ --certificate ${issuer.issue('mail')}`);
    await users.must('ctl user revoke mail');
    const renewal = issuer.issue('mail-2', { subject: '/OU=braid-role:user/CN=mail', keyOf: 'mail' });
    expect(await users.run(`ctl user rotate mail --certificate ${renewal}`)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('whose key was revoked'),
    });
    expect(await verdictOf('mail-2')).toContain(REVOKED);
  });

  test('a user that is accepted by name survives renewals, is reported before it expires, and is revoked with its keys', async () => {
    const subject = '/OU=braid-role:user/CN=billing';
    const expiring = async () =>
      (await users.run('ctl check')).stdout.includes('the certificate of the user billing expires');
    await users.must('ctl user add billing --write billing/ --by-name');
    issuer.issue('billing', { days: 2 });
    expect(await verdictOf('billing')).toBe('accepted');
    await waitFor('the report of the expiry', expiring);
    issuer.issue('billing-2', { subject });
    expect(await verdictOf('billing-2', 2)).toBe('accepted');
    await waitFor('the end of that report', async () => !(await expiring()));

    await users.must('ctl user revoke billing');
    issuer.issue('billing-3', { subject, keyOf: 'billing-2' });
    issuer.issue('billing-4', { subject });
    expect(await verdictOf('billing-4')).toContain('no user of this cluster lists it');
    await users.must('ctl user rotate billing --by-name');
    expect(await Promise.all(['billing', 'billing-3', 'billing-4'].map((name) => verdictOf(name)))).toEqual([
      expect.stringContaining(REVOKED),
      expect.stringContaining(REVOKED),
      'accepted',
    ]);
  });

  test.each([
    ['revoked', 'ctl user revoke revoked', 'ctl user rotate revoked --by-name'],
    ['deleted', 'ctl delete user deleted --yes', 'ctl user add deleted --write d/ --by-name'],
  ])('no earlier certificate works when a %s user is accepted by name again', async (user, revoke, accept) => {
    await users.must(`ctl user add ${user} --write d/ --by-name`);
    const names = Array.from({ length: 13 }, (_, i) => `${user}-${i}`);
    names.forEach((name) => issuer.issue(name, { subject: `/OU=braid-role:user/CN=${user}` }));
    for (const name of names.slice(1)) {
      expect(await verdictOf(name)).toBe('accepted');
    }
    const { code, stderr } = await users.run(revoke);
    expect([code, stderr.includes('backdates')]).toEqual([0, user === 'revoked']);
    await users.must(accept);
    for (const name of names) {
      expect(await verdictOf(name)).toContain(REVOKED);
    }
  });

  test('--old keeps only the newest certificate of a user that is accepted by name', async () => {
    await users.must('ctl user add ship --write ship/ --by-name');
    expect(await users.run('ctl user revoke ship --old')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('were not revoked'),
    });
    const names = ['ship-unseen', 'ship-old', 'ship-new'];
    names.forEach((name) => issuer.issue(name, { subject: '/OU=braid-role:user/CN=ship' }));
    await (await users.connect('ship-old')).put('ship/1', 'v');
    await (await users.connect('ship-new')).put('ship/1', 'v');
    await users.must('ctl user revoke ship --old');
    writeFileSync(users.cluster.directory.join('export.yaml'), await users.must('ctl export'));
    expect(await users.must('ctl apply -f export.yaml')).toMatch(/ship@.*unchanged/);
    expect(await Promise.all(names.map((name) => verdictOf(name)))).toEqual([
      expect.stringContaining(REVOKED),
      expect.stringContaining(REVOKED),
      'accepted',
    ]);
  });

  test.each([
    ['used', true],
    ['unused', false],
  ])('--old revokes what another issuer made just before a rotation, whose certificate is %s', async (user, isUsed) => {
    await users.must(`ctl user add ${user} --write r/ --by-name`);
    const names = [`${user}-leaked`, `${user}-unseen`];
    names.forEach((name) => issuer.issue(name, { subject: `/OU=braid-role:user/CN=${user}` }));
    await (await users.connect(`${user}-leaked`)).put('r/1', 'v');
    await users.must(`ctl user rotate ${user}`);
    if (isUsed) {
      await (await users.connect(user)).put('r/1', 'v');
    }
    await users.must(`ctl user revoke ${user} --old`);
    expect(await Promise.all([...names, user].map((name) => verdictOf(name)))).toEqual([
      expect.stringContaining(REVOKED),
      expect.stringContaining(REVOKED),
      'accepted',
    ]);
  });

  test('--old exits with 2 if it spares a certificate that may precede the rotation', async () => {
    await users.must('ctl user add mill --write r/ --by-name');
    issuer.issue('mill-leaked', { subject: '/OU=braid-role:user/CN=mill' });
    await (await users.connect('mill-leaked')).put('r/1', 'v');
    const spec = { write: ['r/'], acceptByName: true, fingerprints: ['1'.repeat(64), '2'.repeat(64)] };
    writeFileSync(
      users.cluster.directory.join('mill.json'),
      JSON.stringify({ kind: 'User', metadata: { name: 'mill' }, spec }),
    );
    await users.must('ctl apply -f mill.json');
    expect(await users.run('ctl user revoke mill --old')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('stays valid'),
    });
  });

  test('a PD member shows no settings before it knows the revocations', async () => {
    const [address, nobody] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
    const { directory, tlsFlags } = users.cluster;
    const member = new Program([
      'pd',
      '--addr',
      address,
      '--join',
      nobody,
      '--name',
      'late',
      '--data-dir',
      directory.join('late'),
      ...tlsFlags,
    ]);
    const channel = createGrpcNet({ tls: loadTls(users.filesOf('ada')) }).dial(address);
    try {
      await waitFor('the port', async () => (await users.verdictOf('ada', address)) === 'accepted');
      await expect(
        channel.unary(processMethods.getSettings.path, new Uint8Array(), { timeoutMs: 30_000 }),
      ).rejects.toThrow('does not know the revoked certificates');
    } finally {
      channel.close();
      await member.kill();
    }
  });

  test('a key may be PEM text, and is shown nowhere', async () => {
    const files = users.filesOf('server');
    const key = readFileSync(files.key, 'utf8');
    const { cluster } = users;
    await using db = await connect({ pd: cluster.pdAddress.split(','), tls: { ...files, key } });
    await db.put('pem', 'text');
    const env = { BRAID_PD: cluster.pdAddress, BRAID_TLS_CA: files.ca, BRAID_TLS_CERT: files.cert, BRAID_TLS_KEY: key };
    expect(await braid(['get', 'pem'], { env })).toMatchObject({ code: 0, stdout: expect.stringContaining('text') });

    await using other = await TestCluster.start({ stores: 1, tls: () => ({ ...files, key }) });
    const shown = JSON.stringify([
      await (await other.client()).admin().settings(other.pdAddress),
      other.logs(),
      await braid(['ctl', 'context', 'show'], { env }),
      await braid(['get', 'pem', `--tls-kye=${key}`], { env }),
      await braid(['get', 'pem', '--debug'], { env: { ...env, BRAID_TLS_KEY: key.split('\n').slice(1, -2).join('') } }),
    ]);
    expect(shown).toContain('(PEM text)');
    expect(shown).not.toContain(key.split('\n')[1]);
  });

  test('the audit log names the certificate of changes and range deletions', async () => {
    await braid(
      [
        'ctl',
        'user',
        'grant',
        'shop',
        '--read',
        'stock/',
        '--pd',
        users.cluster.pdAddress,
        ...flagsOf(users.filesOf('ada')),
      ],
      { env: { BRAID_ACTOR: 'bob' } },
    );
    await users.must('ctl scheduler pause hot-region', 'ada');
    await (await users.connect('shop')).deleteRange(prefix('shop/old/'));
    const entries = await waitFor('the deletion in the audit log', async () => {
      const page = await users.root.admin().audit();
      return page.entries.some(({ type }) => type === 'range-deleted') ? page.entries : undefined;
    });
    expect(entries.filter(({ type }) => type !== 'access-denied').slice(-3)).toMatchObject([
      { type: 'access-changed', actor: 'bob', certificate: 'ada' },
      { type: 'switch', certificate: 'ada' },
      { type: 'range-deleted', certificate: 'shop', message: expect.stringContaining('[shop/old/, shop/old0)') },
    ]);
    expect(await users.must('ctl maintenance log')).toContain('bob (certificate ada)');
  });

  test('no call fails while the certificates of a user and the servers are renewed and the old ones revoked', async () => {
    await users.must(`ctl user add cart --write cart/ --certificate ${issuer.issue('cart')}`);
    const cart = await users.connect('cart');
    const failures: unknown[] = [];
    let [isRunning, increments] = [true, 0];
    const repeat = async (call: () => Promise<unknown>) => {
      for (let i = 0; isRunning && i < 1_000_000; i++) {
        await call().catch((error: unknown) => failures.push(error));
      }
    };
    const load = [
      () => cart.increment('cart/count').then(() => increments++),
      () => cart.put('cart/plain', 'v'),
      () => cart.get('cart/plain'),
      () => cart.count(prefix('cart/')),
      () => cart.transaction(async (tx) => tx.put('cart/copy', (await tx.get('cart/copy')) ?? 'v')),
    ].map(repeat);
    try {
      for (const [i, keepsKey] of bySoak([true, false], [true, false, true]).entries()) {
        const renewal = issuer.issue(`cart-${i}`, {
          subject: '/OU=braid-role:user/CN=cart',
          ...(keepsKey && { keyOf: 'cart' }),
        });
        await users.must(`ctl user rotate cart --certificate ${renewal}`, 'ada');
        issuer.install(`cart-${i}`, 'cart');
        await users.must('ctl user revoke cart --old', 'ada');

        issuer.install('server', 'old');
        issuer.issue('next', { subject: SERVER, days: 100 + i, ...(keepsKey && { keyOf: 'server' }) });
        await installForServers('next');
        const revoked = await users.run('ctl user revoke --certificate certs/old.pem --yes', 'ada');
        expect(revoked, revoked.stderr).toMatchObject(
          keepsKey ? { code: 3, stderr: expect.stringMatching(/in use by PD member pd\d, .*store \d/) } : { code: 0 },
        );
        const before = increments;
        await waitFor('further increments', () => increments > before + 10);
      }
    } finally {
      isRunning = false;
      await Promise.all(load);
    }
    expect(failures).toEqual([]);
    expect(await cart.increment('cart/count', 0)).toBe(increments);
  });

  test('a server refuses certificates without a role, and its status port shows no keys', async () => {
    const cert = issuer.issue('strict', { subject: SERVER });
    const store = await users.cluster.addStore([`tls.cert=${cert}`, `tls.key=${users.filesOf('strict').key}`]);
    issuer.issue('bare', { subject: '/CN=bare' });
    expect([await verdictOf('bare'), await verdictOf('bare', 4), await verdictOf('shop', 4)]).toEqual([
      expect.stringContaining('it has no role'),
      expect.stringContaining('it has no role'),
      'accepted',
    ]);
    const statusOf = async (path: string) => (await fetch(`http://${store.statusAddress}${path}`)).status;
    expect(await Promise.all(['/livez', '/metrics', '/status', '/config', '/regions'].map(statusOf))).toEqual([
      200, 200, 404, 404, 404,
    ]);
    const started = await braid(
      ['server', '--pd', users.cluster.pdAddress, '--addr', '127.0.0.1:0', ...flagsOf(users.filesOf('bare'))],
      { cwd: users.cluster.directory.path },
    );
    expect(started.stderr).toMatch(/has no role.*reissue it with OU=braid-role:admin/s);
  });

  test('the key of a running server is revoked if the administrator insists', async () => {
    const revoke = 'ctl user revoke --certificate certs/strict.pem --yes';
    expect((await users.run(revoke)).stderr).toContain(`in use by store ${users.cluster.store(4).id} (`);
    const { stderr } = await users.run(`${revoke} --force`);
    expect(await verdictOf('strict'), stderr).toContain(REVOKED);
  });
});
