/** Inputs that look harmless, on real processes: each gives the right result or a refusal. */
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { relative } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { contentDigest } from '../../src/cli/import/duplicate-keys.ts';
import { parseYaml } from '../../src/documents/yaml-reader.ts';
import { DirectoryStore } from '../../src/objectstore/directory.ts';
import { all, type Braid, from, range, utf8 } from '../../src/index.ts';
import { braid, TestCluster, waitFor } from './cluster.ts';

let cluster: TestCluster;
let db: Braid<string, string>;

beforeAll(async () => {
  cluster = await TestCluster.start({ stores: 1 });
  db = (await cluster.client()).withCodec({ key: utf8, value: utf8 });
});
afterAll(() => cluster[Symbol.asyncDispose]());

const run = (line: string, env: Record<string, string> = {}) =>
  braid([...line.split(' '), '--pd', cluster.pdAddress], { env });
const path = (name: string) => cluster.directory.join(name);

function file(name: string, text: string): string {
  writeFileSync(path(name), text);
  return path(name);
}

test('variables choose how keys are printed and which zone is near, but not which keys are meant', async () => {
  await Promise.all([db.put('Ann', '1'), db.put('41x', '2')]);
  const env = { BRAID_KEY_FORMAT: 'hex', BRAID_ZONE: 'a' };
  expect(await run('del --prefix 41 --yes', env)).toMatchObject({ code: 0 });
  expect(await db.getMany(['Ann', '41x'])).toEqual(['1', undefined]);
  expect(await run('get Ann', env)).toMatchObject({ code: 0, stdout: expect.stringMatching(/^1/) });
  expect((await run('scan --prefix An -o name', env)).stdout).toBe('416e6e\n');
  expect((await run('scan --prefix 41 -o name --key-format hex')).stdout).toBe('416e6e\n');
});

test('an import accepts identical rows, keeps its rejects private, and refuses a flag without effect', async () => {
  const rows = file('rows.csv', 'id,name\nr1,a\nr2,b\nr1,a\n,secret\n');
  const rejects = file('rejects.jsonl', '');
  expect(await run(`import ${rows} --key-column id --rejects ${rejects}`)).toMatchObject({ code: 2 });
  expect([await db.has('r1'), await db.has('r2')]).toEqual([true, true]);
  expect([statSync(rejects).mode & 0o777, readFileSync(rejects, 'utf8').split('\n').length]).toEqual([0o600, 2]);
  const differing = file('differing.csv', 'id,name\nr1,a\nr1,a\nr1,b\n');
  expect((await run(`import ${differing} --key-column id`)).stderr).toContain('1 duplicate, first in lines 2 and 4');
  // These two values have the same CRC-32.
  const colliding = file('colliding.csv', 'id,name\nr1,plumless\nr1,buckeroo\n');
  expect((await run(`import ${colliding} --key-column id --value-columns name --value-as raw`)).stderr).toContain(
    '1 duplicate',
  );
  expect((await run(`import ${rows} --key-column id --value-format hex`)).stderr).toContain('--value-as');
});

test('a backup of a prefix holds only its groups, and an exact restore of an empty prefix can be repeated', async () => {
  for (const name of ['shop', 'bank', 'all']) {
    await db.admin().streams.create(name, name === 'all' ? { range: all() } : { prefix: `${name}/` });
    const created = await run(`group create ${name} --stream ${name} --sink http://127.0.0.1:1/${name}-secret`);
    expect(created.code, created.stderr).toBe(0);
  }
  await db.put('shop/1', '');
  expect(await run(`backup ${path('shop')} --prefix shop/`)).toMatchObject({ code: 0 });
  expect(readFileSync(path('shop/groups.json'), 'utf8').match(/\w+-secret/g)).toEqual(['shop-secret']);
  await db.put('shop/new/1', '');
  for (let i = 0; i < 2; i++) {
    expect(await run(`restore ${path('shop')} --prefix shop/new/ --exact --yes`)).toMatchObject({ code: 0 });
  }
  expect((await run(`restore ${path('shop')} --prefix shop/typo --to-prefix shop/1 --exact --yes`)).stderr).toContain(
    'no key of the backup',
  );
  expect(await db.getMany(['shop/1', 'shop/new/1'])).toEqual(['', undefined]);
});

test('a backup of a prefix holds no documents of other tenants', async () => {
  const document = (kind: string, name: string, spec: object) => ({ kind, metadata: { name }, spec });
  const revoked = 'ab'.repeat(32);
  await db
    .admin()
    .documents.apply([
      ...['acme', 'globex'].flatMap((name) => [
        document('User', `${name}-app`, { write: [['t', name, 'logs']] }),
        document('Stream', `${name}-changes`, { prefix: ['t', name] }),
        document('PlacementRule', `${name}/place`, { prefix: ['t', name], role: 'voter', count: 1 }),
      ]),
      document('User', 'every-tenant', { read: [['t']] }),
      document('User', 'two-tenants', { read: [['t', 'acme']], write: [['t', 'globex']] }),
      document('User', 'text-user', { read: ['text/'] }),
      document('Stream', 'text-changes', { prefix: 'text/' }),
      document('Revocation', revoked, {}),
    ]);
  const saved = async (name: string, flags: string) => {
    expect(await run(`backup ${path(name)}${flags}`)).toMatchObject({ code: 0 });
    const documents = parseYaml(readFileSync(path(`${name}/documents.yaml`), 'utf8')) as ReturnType<typeof document>[];
    // The stream "all" belongs to another test.
    return documents.map(({ metadata }) => metadata.name).filter((one) => one !== 'all');
  };
  expect((await saved('acme', ' --prefix \\["t","acme"]')).toSorted()).toEqual([
    revoked,
    'acme-app',
    'acme-changes',
    'acme/place',
    'every-tenant',
  ]);
  expect((await saved('text', ' --prefix text/')).toSorted()).toEqual([revoked, 'text-changes', 'text-user']);
  expect(await saved('everything', '')).toEqual(expect.arrayContaining(['two-tenants', 'globex/place']));
});

test('a directory is the same location however its path is spelled', () => {
  const spellings = [path('a'), `${path('a')}/`, relative('.', path('a'))];
  expect(new Set(spellings.map((one) => new DirectoryStore(one).describe()))).toEqual(new Set([path('a')]));
});

test('rows that differ only in their expiry are not identical', () => {
  expect(new Set([0, 2e12, 2e12 + 2 ** 32].map((at) => contentDigest(Uint8Array.of(1), at))).size).toBe(3);
});

test('an empty start or end neither deletes nor selects everything', async () => {
  const view = db.sub('bounds/');
  await view.put('k', '');
  for (const keys of [from(''), from([]), range('', 'z'), range('', 'z', utf8)]) {
    await expect(view.deleteRange(keys)).rejects.toThrow('the start of the range is empty');
    await expect(view.transaction((tx) => tx.deleteRange(keys))).rejects.toThrow('the start of the range is empty');
    expect((await view.count(keys)).keys).toBe(1);
  }
  for (const bounds of [
    { start: '', end: 'b' },
    { start: '', end: '62', encoding: 'hex' },
    { start: '61', end: '', encoding: 'hex' },
  ]) {
    const applied = db
      .admin()
      .documents.apply([{ kind: 'Stream', metadata: { name: 'wide' }, spec: { range: bounds } }]);
    await expect(applied).rejects.toThrow('is empty, so it would not limit the keys');
  }
  expect((await db.admin().streams.create('open', { range: all() })).range).toEqual(all());
});

test('config check takes the TLS flags and variables of a server', async () => {
  const certs = path('certs');
  await braid(['cert', 'create', 'store', '--host', '10.0.0.1', '--dir', certs]);
  const check = ['config', 'check', 'store', file('store.toml', '[server]\naddr = "10.0.0.1:20160"\n')];
  const files = { CA: `${certs}/ca.pem`, CERT: `${certs}/store.pem`, KEY: `${certs}/store-key.pem` };
  const flags = Object.entries(files).flatMap(([name, at]) => [`--tls-${name.toLowerCase()}`, at]);
  const env = Object.fromEntries(Object.entries(files).map(([name, at]) => [`BRAID_TLS_${name}`, at]));
  expect((await braid(check)).stderr).toContain('--tls-ca');
  expect(await braid([...check, ...flags])).toMatchObject({ code: 0 });
  expect(await braid(check, { env })).toMatchObject({ code: 0 });
  expect(await braid([...check, '--addr', '127.0.0.1:1', '--set', 'log.level=warn'])).toMatchObject({ code: 0 });
  expect((await braid([...check, '--join', 'pd:1'])).stderr).toContain('--join is not a flag of the role store');
});

test("a higher max-replicas in PD's settings takes effect, and a lower one is refused", async () => {
  const restart = async (count: number) => {
    await cluster.pd.kill();
    await cluster.startPdMember(1, ['--set', `placement.max-replicas=${count}`]);
  };
  await restart(5);
  await waitFor('five replicas', async () => (await db.admin().status()).maxReplicas === 5);
  await expect(restart(3)).rejects.toThrow('the cluster has 5 replicas of each region');
});
