/** `braid table` and the dashboard's key browser, against a real cluster. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { COMMON_MODES } from '../../src/cli/output/mode.ts';
import { REAL_CONNECTOR } from '../../src/cli/session.ts';
import { msgpack } from '../../src/client/kv/msgpack-codec.ts';
import { KeyBrowser } from '../../src/dashboard/serve/key-browser.ts';
import { all, arrayKey, type Braid, json, utf8 } from '../../src/index.ts';
import { table } from '../../src/table/index.ts';
import { startCluster, type TestCluster } from '../../src/testing/index.ts';
import { runWith } from '../unit/cli/harness.ts';
import { braid, ensureBuilt } from './cluster.ts';

let cluster: TestCluster;
let db: Braid;

const pipe = (stdin: string, ...args: string[]) =>
  runWith(REAL_CONNECTOR, ['table', ...args, '--pd', cluster.pd.join()], { stdin });
const run = (...args: string[]) => pipe('', ...args);
const names = async (...args: string[]) => (await run(...args, '-o', 'name')).stdout.split('\n').slice(0, -1);
const nameOf = (tenant: string) => `["shop","${tenant}","users"]`;
const stored = async (name: string) =>
  (await db.sub([name, 'records']).scan(all(), { details: true }).toArray()).map(({ key, value, expireAtMs }) => [
    Buffer.from(key).toString('hex'),
    Buffer.from(value).toString('latin1'),
    expireAtMs,
  ]);
const creating = (key: string, value: string) => ['--create', '--key-codec', key, '--value-codec', value];

async function usersOf(tenant: string) {
  const users = table(db.sub(['shop', tenant, 'users']), {
    key: utf8,
    value: json<Record<string, unknown>>(),
    indexes: {
      email: { fields: { email: 'lowercase' }, unique: true },
      age: { fields: { city: 'string', age: 'integer' } },
    },
  });
  await users.putMany([
    { key: 'ann', value: { email: 'Ann@a.org', city: 'Oslo', age: 31 } },
    { key: 'bob', value: { email: 'bob@a.org', city: 'Oslo', age: 45, 'a\u001b': 'x\ny' } },
    { key: 'cy', value: { email: 'cy@a.org', city: 'Osaka', age: 20 } },
  ]);
  return users;
}

beforeAll(async () => {
  ensureBuilt();
  cluster = await startCluster({ stores: 1 });
  db = await cluster.connect({ timeoutMs: 60_000 });
  await Promise.all([usersOf('acme'), usersOf('bolt')]);
});
afterAll(() => cluster.close());

test('the built program lists the tables that match a pattern', async () => {
  const { code, stdout } = await braid(['table', 'list', "['shop', *, 'users']", '--pd', cluster.pd.join()]);
  expect([code, stdout.split('\n').map((line) => line.split(/ +/))]).toEqual([
    0,
    [
      ['TABLE', 'RECORDS', 'KEY', 'VALUE', 'INDEXES'],
      [`\\${nameOf('acme')}`, '3', 'text', 'json', 'email:ready,age:ready'],
      [`\\${nameOf('bolt')}`, '3', 'text', 'json', 'email:ready,age:ready'],
      [''],
    ],
  ]);
});

test('scan has one column for each field, and escapes control characters', async () => {
  expect((await run('scan', nameOf('acme'), 'ann', 'c')).stdout).toBe(
    [
      '_KEY   EMAIL       CITY   AGE   A\\X1B',
      'ann    Ann@a.org   Oslo   31    -',
      'bob    bob@a.org   Oslo   45    x\\x0ay\n',
    ].join('\n'),
  );
  expect(await names('scan', nameOf('acme'), '--reverse', '--limit', '2')).toEqual(['cy', 'bob']);
});

test.each([
  [['email', 'ANN@a.org'], ['ann']],
  [['age'], ['cy', 'ann', 'bob']],
  [['age', 'Os'], []],
  [
    ['age', '--text-prefix', 'Os', '--reverse', '--limit', '2'],
    ['bob', 'ann'],
  ],
  [['age', 'Oslo', '--from', '[32]'], ['bob']],
  [
    ['age', '--to', '["Oslo", 45]'],
    ['cy', 'ann'],
  ],
  [['age', '["Oslo"]', '--count'], ['2']],
])('query %j', async (args, keys) => {
  expect(await names('query', nameOf('acme'), ...args)).toEqual(keys);
});

test('import reports the lines of refused rows, and stores the others', async () => {
  const users = await usersOf('import');
  const csv =
    'id,email,city,age\nd,ann@A.org,Rome,1\ne,e@a.org,007,\nf,f@a.org,Rome,x\ng,E@a.org,Rome,2\nann,a@b.org,Rome,3\n';
  const flags = ['--key-column', 'id', '--if-absent', '-o', 'json'];
  const typed = await pipe(csv, 'import', nameOf('import'), '-', '--types', 'age:integer', ...flags);
  expect([typed.code, JSON.parse(typed.stdout)]).toMatchObject([
    2,
    {
      stored: 1,
      existing: 1,
      refusedRows: [
        { line: 2, code: 'UniqueViolation' },
        { line: 4, reason: 'the column "age" has "x", which is not of the type integer' },
        { line: 5, code: 'UniqueViolation' },
      ],
    },
  ]);
  expect((await users.index('email').get(['e@a.org']))?.value).toEqual({ id: 'e', email: 'e@a.org', city: '007' });
  const untyped = await pipe('id,city,age\nh,Rome,5\n', 'import', nameOf('import'), '-', ...flags);
  expect(JSON.parse(untyped.stdout)).toMatchObject({ stored: 0, refusedRows: [{ line: 2, code: 'NotIndexable' }] });
});

test.each([
  [['import', '["none"]', '-', '--key-column', 'id'], 'there is no table at'],
  [['import', '["none"]', '-', '--key-column', 'id', '--create'], 'pass --key-codec'],
  [['import', '["shop"]', '-', '--key-column', 'id', ...creating('text', 'json')], 'is not a table, but has keys'],
  [['import', nameOf('acme'), '-', '--key-columns', 'id'], 'pass --key-column,'],
  [['import', nameOf('acme'), '-', '--key-column', 'id', '--types', 'm:json'], 'there is no column "m"'],
  [['scan', nameOf('acme'), '--key-codec', 'array'], 'is text, not array'],
  [['delete', nameOf('acme'), '\\["ann"]'], 'the keys of the table are text'],
  [['query', nameOf('acme'), 'mail'], 'its indexes are: email, age'],
  [['check', '["none",*]'], 'no table matches'],
])('%j is refused', async (args, message) => {
  const { code, stderr } = await pipe('id,n\na,1\n', ...args);
  expect([code, stderr]).toEqual([1, expect.stringContaining(message)]);
});

test.each(['jsonl', 'csv'])('an export as %s restores keys, records and expiry times', async (mode) => {
  const [from, to] = [`from-${mode}`, `to-${mode}`];
  await table(db.sub([from]), { key: arrayKey(), value: json(), indexes: {} }).migrate();
  const records = db.sub([from, 'records']).withCodec({ key: arrayKey() });
  await records.put(['a;=1', 1], '{"n":9007199254740993,"t":"=1+1","f":-1.5,"_key":"","a:b":[null]}', {
    ttlMs: 600_000,
  });
  await records.put(['ü"\\', 2.5], String.raw`{"n":1.10,"t":"a\\,\"\n","f":2,"a:b":"'x"," s ":true}`);
  await records.put([2n ** 70n], '{}');
  const { stdout } = await run('export', `["${from}"]`, '-o', mode);
  const imported = await pipe(stdout, 'import', `["${to}"]`, '-', '--from-export', ...creating('array', 'json'));
  expect(imported).toMatchObject({ code: 0 });
  expect(await stored(to)).toEqual(await stored(from));
  expect(await stored(to)).toHaveLength(3);
});

test('MessagePack is exported exactly as JSON Lines, and refused as CSV if it has other types', async () => {
  const flags = ['--key-columns', 'id:integer', '--types', 'at:date', ...creating('array', 'msgpack')];
  expect(await pipe('id,at\n1,2030-01-31\n2,\n', 'import', '["packed"]', '-', ...flags)).toMatchObject({ code: 0 });
  const packed = table(db.sub(['packed']), { key: arrayKey('integer'), value: msgpack(), indexes: {} });
  expect(await packed.get([1])).toEqual({ id: 1, at: new Date('2030-01-31') });
  await packed.migrate();
  const asText = await pipe('id\n3\n', 'import', '["packed"]', '-', '--key-columns', 'id');
  expect([asText.stdout + asText.stderr, (await packed.count(all())).keys]).toEqual([
    expect.stringContaining('element 0 of the key is not a safe integer'),
    2,
  ]);
  const { stdout } = await run('export', '["packed"]');
  expect(stdout).toMatch(/^.*"base64".*\n.*"record":\{"id":2\}\}\n$/);
  await pipe(stdout, 'import', '["repacked"]', '-', '--from-export', ...creating('array', 'msgpack'));
  expect(await stored('repacked')).toEqual(await stored('packed'));
  expect(await run('export', '["packed"]', '-o', 'csv')).toMatchObject({ code: 1, stdout: '' });
});

test('check finds and repairs writes that bypassed the table, and delete removes an unreadable record', async () => {
  const [users, name] = [await usersOf('broken'), nameOf('broken')];
  const records = db.sub(['shop', 'broken', 'users', 'records']);
  await Promise.all([records.put('ann', '{"email":"new@a.org"}'), records.put('bad', '{')]);
  expect(await run('scan', name)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('record bad cannot be read'),
  });
  const found = await run('check', '["shop",*,"users"]', '--index', 'email', '-o', 'json');
  expect(found.code).toBe(5);
  expect(JSON.parse(found.stdout).indexes).toContainEqual(
    expect.objectContaining({ missing: 1, stray: 1, invalid: 1 }),
  );
  expect((await run('check', name, '--repair')).code).toBe(5);
  await Promise.all([run('delete', name, 'bad'), run('delete', name, 'bob')]);
  expect((await run('check', name)).code).toBe(0);
  expect(await users.index('email').count(all())).toBe(2);
});

test('every output mode works', async () => {
  const name = nameOf('bolt');
  for (const mode of COMMON_MODES) {
    for (const args of [
      ['list', name],
      ['scan', name],
      ['query', name, 'age'],
      ['import', name, '-', '--key-column', 'id'],
      ['check', name],
      ['delete', name, 'z'],
    ]) {
      expect(await pipe('{"id":"z"}', ...args, '-o', mode)).toMatchObject({
        code: 0,
        stdout: expect.stringMatching(/\S\n$/),
      });
    }
  }
});

test('the dashboard shows an index entry with its key and its record', async () => {
  const orders = table(db.sub(['orders']), {
    key: arrayKey('string', 'integer'),
    value: msgpack<{ sku: string; at: Date }>(),
    indexes: { sku: { fields: { sku: 'string' } } },
  });
  await orders.put(['ann', 7], { sku: 'tea', at: new Date(0) });
  await db.put(arrayKey().encode(['orders', 'x', 'records', 1]), 'plain');
  const browser = new KeyBrowser(db);
  const { keys } = await browser.page('\\["orders"]', '');
  expect(keys.map(({ label }) => label).slice(2)).toEqual([
    '\\["orders"] index sku ["tea"] → ["ann",7]',
    '\\["orders"] record ["ann",7]',
    '\\["orders","x","records",1]',
  ]);
  const text = '{"sku":"tea","at":"1970-01-01T00:00:00.000Z"}';
  expect((await browser.entry(keys[2]?.id ?? '')).record).toEqual({ ...keys[3], text });
  expect(await browser.entry(keys[3]?.id ?? '')).toMatchObject({ text, isDecoded: true });
});
