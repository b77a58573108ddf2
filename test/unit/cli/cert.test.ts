/** `braid cert create`, and how roles are read from what it and other authorities issue. */
import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, test, vi } from 'vitest';
import { filesOf } from '../../../src/cli/cert/files.ts';
import { roleIn } from '../../../src/rpc/grpc/certificate-role.ts';
import { loadServerTls } from '../../../src/rpc/grpc/tls-credentials.ts';
import { createAuthority } from '../../support/certificates.ts';
import { runAlone } from './harness.ts';

vi.setConfig({ testTimeout: 60_000 });

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'braid-cert-'));
  return () => rmSync(dir, { recursive: true });
});

const create = (words: string) => runAlone(['cert', 'create', ...words.split(' '), '--dir', dir]);
const certificate = (name: string): X509Certificate => new X509Certificate(readFileSync(filesOf(dir, name).cert));
const openssl = (words: string) => spawnSync('openssl', words.split(' '), { cwd: dir, encoding: 'utf8' });
const hasOpenssl = spawnSync('openssl', ['version']).status === 0;

test('the first certificate brings the authority, which signs the later ones', async () => {
  expect((await create('store --host 10.0.0.2,::1,::ffff:1.2.3.4,fd00:: --host *.braid.svc')).stderr).toContain(
    'new CA',
  );
  expect(await create('shop --role write')).toMatchObject({ code: 0, stderr: '' });
  const store = certificate('store');
  const addresses = ['10.0.0.2', '::1', '::ffff:1.2.3.4', 'fd00::'];
  expect(addresses.map((address) => store.checkIP(address))).toEqual(addresses);
  expect(store.checkHost('store-0.braid.svc')).toBe('*.braid.svc');
  expect(
    [store, certificate('shop')].map((one) => [roleIn(one), one.ca, one.verify(certificate('ca').publicKey)]),
  ).toEqual([
    ['admin', false, true],
    ['write', false, true],
  ]);
  expect(['ca', 'shop'].map((name) => statSync(filesOf(dir, name).key).mode & 0o777)).toEqual([0o600, 0o600]);
  expect(readdirSync(dir)).toHaveLength(6);
  expect(loadServerTls(filesOf(dir, 'store')).own).toBeDefined();
  expect(() => loadServerTls(filesOf(dir, 'shop'))).toThrow('has the role write');
});

test('nothing is replaced unasked, an authority never, and nothing outlives its authority', async () => {
  await create('ada --role read');
  const authority = certificate('ca');
  expect((await create('ada --role admin')).stderr).toContain('--replace');
  expect(roleIn(certificate('ada'))).toBe('read');
  writeFileSync(filesOf(dir, 'ca').cert, createAuthority().ca + authority.toString());
  expect((await create('ada --role admin --replace --valid-for 50y')).stdout).toContain('when its CA expires');
  expect(certificate('ada')).toMatchObject({ validTo: authority.validTo, issuer: authority.subject });
  rmSync(filesOf(dir, 'ca').key);
  expect((await create('bob --role read')).stderr).toContain('cannot sign');
  rmSync(filesOf(dir, 'ca').cert);
  expect((await create('ada --role read --replace')).stderr).toContain('the directory that holds the CA');
});

test.each([
  'ada',
  'CA --role read',
  'ca-key --role read',
  'a/b --role read',
  'a --role root',
  'a --host h:1',
  'a --host 10.0.0.256',
  'a --host h,',
  'a --host h --role read',
])('"%s" is refused and writes nothing', async (words) => {
  expect(await create(words)).toMatchObject({ code: 1, stdout: '' });
  expect(readdirSync(dir)).toEqual([]);
});

// Needs the program openssl.
test.runIf(hasOpenssl)('OpenSSL finds them strictly valid, and that of a client cannot serve', async () => {
  await create('store --host localhost --valid-for 40y');
  await create('ada --role admin');
  const isValid = (words: string): boolean =>
    openssl(`verify -x509_strict -CAfile ca.pem -purpose ${words}.pem`).status === 0;
  expect(['sslserver store', 'sslclient store', 'sslclient ada', 'sslserver ada'].map(isValid)).toEqual([
    true,
    true,
    true,
    false,
  ]);
});

// Needs the program openssl.
test.runIf(hasOpenssl).each([
  ['/CN=ada', 'none'],
  ['/', 'none'],
  ['/OU=read/CN=braid-role:read', 'none'],
  ['/OU=shop/OU=braid-role:write/CN=ada', 'write'],
  ['/CN=ada+OU=Braid-Role:Read', 'read'],
  ['/OU=braid-role:admin/OU=braid-role:read', 'read'],
  ['/OU=braid-role:reader', 'none'],
])('the subject %s has the role %s', (subject, role) => {
  openssl(
    `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out other.pem -multivalue-rdn -subj ${subject}`,
  );
  expect(roleIn(certificate('other'))).toBe(role);
});
