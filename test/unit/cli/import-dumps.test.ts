/** Imports from other stores, keys in nested fields, and format flags that must not be ignored silently. */
import { describe, expect, test } from 'vitest';
import { FakeCluster } from '../client/fake-cluster.ts';
import { runAlone, runOn } from './harness.ts';

const base64 = (text: string): string => Buffer.from(text, 'latin1').toString('base64');
const ENTRIES = [
  ['a/empty', ''],
  ['a/raw', '\x00\xff'],
  ['a\\b', 'text'],
] as const;
const HEX = ENTRIES.map(
  ([key, value]) => `${key.replace('\\', '\\\\')}=${Buffer.from(value, 'latin1').toString('hex')}`,
);

const etcd = (more: object = {}, entry: object = {}) => ({
  header: { cluster_id: 1, member_id: 2, revision: 4, raft_term: 2 },
  kvs: ENTRIES.map(([key, value]) => ({
    key: base64(key),
    create_revision: 2,
    version: 1,
    value: base64(value) || undefined,
    ...entry,
  })),
  ...more,
  count: 3,
});
const consul = (flags = 0) => ENTRIES.map(([key, value]) => ({ key, flags, value: base64(value) || undefined }));

async function printed(input: unknown, ...flags: string[]) {
  const stdin = typeof input === 'string' || input instanceof Uint8Array ? input : JSON.stringify(input);
  const outcome = await runAlone(['import', '-', '--dry-run', '--print', '--value-format', 'hex', ...flags], { stdin });
  const rows = outcome.stdout
    .split('\n')
    .filter(Boolean)
    .map((line) => JSON.parse(line) as { key: string; value: string });
  return { ...outcome, entries: rows.map(({ key, value }) => `${key}=${value}`) };
}

describe.each([
  ['etcd', etcd()],
  ['consul', consul()],
])('a dump of %s', (format, dump) => {
  const pretty = JSON.stringify(dump, undefined, '\t');

  test.each<[string, unknown, string[]]>([
    ['as it is', dump, []],
    ['with its format', dump, ['--format', format]],
    ['indented, with CRLF', pretty.replaceAll('\n', '\r\n'), []],
    [
      'with its fields in another order',
      Array.isArray(dump) ? dump : Object.fromEntries(Object.entries(dump).toReversed()),
      [],
    ],
    ['in UTF-16', Buffer.from(`\uFEFF${pretty}`, 'utf16le'), []],
    ['with the flags of a table', dump, ['--key-column', 'key', '--value-columns', 'value', '--value-as', 'raw']],
  ])('is decoded %s', async (_, input, flags) => {
    expect(await printed(input, ...flags)).toMatchObject({ code: 0, entries: HEX });
  });

  test('is refused as a whole wherever it is truncated', async () => {
    const text = JSON.stringify(dump);
    for (const length of [20, text.indexOf('}') + 1, text.indexOf('[') + 1, text.length - 12, text.length - 1]) {
      expect(await printed(text.substring(0, length), '--format', format), `${length}`).toMatchObject({
        code: 1,
        entries: [],
      });
    }
  });

  test('loses only the entry that is not base64', async () => {
    const outcome = await printed(JSON.stringify(dump).replace(base64('text'), '*'), '--format', format);
    expect(outcome).toMatchObject({ code: 2, entries: HEX.slice(0, 2) });
  });
});

test('the flags that a dump of Consul loses are reported', async () => {
  expect((await printed(consul(42))).stderr).toContain('the flags of 3 keys are not imported');
});

test.each<[string, object, string[], RegExp]>([
  ['that is partial', etcd({ more: true }), [], /only some of the keys.*without --limit/s],
  ['that begins with "more"', { more: true, ...etcd() }, [], /only some of the keys/],
  ['with --format json', etcd(), ['--format', 'json'], /output of etcdctl.*--format etcd/s],
])('a dump of etcd %s is refused', async (_, dump, flags, message) => {
  expect(await printed(dump, ...flags)).toMatchObject({ code: 1, entries: [], stderr: expect.stringMatching(message) });
});

test('a key with a lease is rejected, and the others are stored', async () => {
  const dump = etcd();
  const kvs = [...dump.kvs, { key: base64('lock'), value: base64('me'), lease: 7 }];
  expect(await printed({ ...dump, kvs })).toMatchObject({
    code: 2,
    entries: HEX,
    stderr: expect.stringMatching(/line 4 is refused: "lock" has a lease.*LeasedKey/),
  });
});

test('an empty etcd has no rows, and several responses are one file', async () => {
  expect(await printed({ header: etcd().header })).toMatchObject({ code: 0, entries: [] });
  expect(await printed(`${JSON.stringify(etcd())}\n`.repeat(2), '--on-duplicate', 'last')).toMatchObject({
    code: 0,
    entries: HEX,
  });
});

test('other JSON with such fields keeps its rows', async () => {
  const row = { key: 'k', flags: 0, value: 'not base64' };
  const whole = (object: object): string => `k=${Buffer.from(JSON.stringify(object)).toString('hex')}`;
  expect((await printed([row], '--key-column', 'key')).entries).toEqual([whole(row)]);
  const encoded = { ...row, value: 'AP8=' };
  expect((await printed([encoded], '--key-column', 'key', '--format', 'json')).entries).toEqual([whole(encoded)]);
  expect(await printed([row])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/no key column.*--format rows for the output of "braid scan"/s),
  });
});

test('a key and a value can come from nested fields, and a field with that very name wins', async () => {
  const lines = [
    '{"Item":{"id":{"S":"a"},"n":{"N":"1"}}}',
    '{"Item.id.S":"b","Item":{"id":{"S":"x"},"n.N":2}}',
    '{"Item":{"id":3}}',
  ];
  const outcome = await printed(
    lines.join('\n'),
    '--key-column',
    'Item.id.S',
    '--value-columns',
    'Item.n.N',
    '--value-as',
    'raw',
  );
  expect(outcome).toMatchObject({ code: 2, entries: ['a=31', 'b=32'] });
});

test.each<[string[], string, string]>([
  [['--key-format', 'base64'], 'p:abc', ''],
  [['--key-format', 'text'], 'p:YWJj', 'the key format text is not used'],
])('%j has an effect, or a note', async (flags, key, note) => {
  const cluster = new FakeCluster();
  const args = ['import', '-', '--key-column', 'id', '--key-prefix', 'p:', ...flags];
  const { code, stderr } = await runOn(cluster, args, { stdin: '{"id":"YWJj"}' });
  expect([code, cluster.keys(), stderr]).toEqual([0, [key], expect.stringContaining(note)]);
});

test('a dry run prints the keys that the import stores', async () => {
  const flags = ['--key-column', 'id', '--key-format', 'hex', '--value-columns', 'v', '--value-as', 'hex'];
  expect(await printed({ id: '6162', v: '00ff' }, ...flags)).toMatchObject({ code: 0, entries: ['6162=00ff'] });
});

test("a response of Consul's HTTP API is decoded only with a flag", async () => {
  const response = ENTRIES.map(([Key, value]) => ({ Key, Value: base64(value) || null, Flags: 0, ModifyIndex: 7 }));
  const columns = ['--key-column', 'Key', '--value-columns', 'Value', '--value-as', 'base64'];
  expect(await printed(response, '--format', 'consul')).toMatchObject({ code: 0, entries: HEX });
  expect(await printed([...response, { Key: 'x', Value: true }, { Key: 'y', Value: '?' }], ...columns)).toMatchObject({
    code: 2,
    entries: HEX,
  });
  expect(await printed(response)).toMatchObject({ code: 1, entries: [] });
  expect(
    await printed([...response, { Key: 'lock', Value: null, Session: 'adf4238a' }], '--format', 'consul'),
  ).toMatchObject({
    code: 2,
    entries: HEX,
    stderr: expect.stringMatching(/"lock" has a session.*LeasedKey/),
  });
});

const RAW_COLUMN = ['--key-column', 'id', '--value-columns', 'v', '--value-as'];

test.each([
  ['hex', ['\\xfbff00fe', '\\\\xfbff00fe', '0xFBFF00FE', 'fbff\n00fe'], ['0xf', 'fb0xff', '0xzz']],
  ['base64', ['+/8A\r\n/g==\n', '+/8A\\n/g==', '-_8A_g==', '-_8A_g'], ['hello', 'no', 'a bc', '/g=', '/g==/g==']],
])('a column of %s is decoded in its common spellings', async (form, good, bad) => {
  const rows = [...good, ...bad].map((v, id) => `${id},"${v}"\n`);
  expect(await printed(`id,v\n${rows.join('')}`, ...RAW_COLUMN, form)).toMatchObject({
    code: 2,
    entries: good.map((_, id) => `${id}=fbff00fe`),
  });
});

test('a key column is decoded like a value column', async () => {
  expect((await printed('id,v\n0x6162,\\x\n', ...RAW_COLUMN, 'hex', '--key-format', 'hex')).entries).toEqual(['6162=']);
});

test.each([50, 51, 20_000])('the header may be in line %i', async (line) => {
  const text = `${'a remark, with a comma\n'.repeat(line - 1)}id;v\nk;a\n`;
  const from = (row: number) => printed(text, ...RAW_COLUMN, 'raw', '--header-row', String(row));
  expect(await from(line)).toMatchObject({ code: 0, entries: ['k=61'] });
  expect(await from(line + 2)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('not the beginning of a row'),
  });
});

const hexOf = (entries: Record<string, string>): string[] =>
  Object.entries(entries).map(([key, value]) => `${key}=${Buffer.from(value).toString('hex')}`);

describe('one JSON object of keys and values', () => {
  const text = '{"a":"x, \\"y\\"}","b":12345678901234567890,"c":{"d":[1.0,"é"]},"e":null,"__proto__":""}';
  const entries = [
    ...hexOf({ a: 'x, "y"}', b: '12345678901234567890', c: '{"d":[1.0,"é"]}', e: 'null' }),
    '__proto__=',
  ];
  const spread = text.replace(/[:[{]/g, '$&\r\n  ').replaceAll(',"', ',\r\n"');

  const members = (input: unknown, ...flags: string[]) => printed(input, '--format', 'json', ...flags);

  test.each<[string, unknown, string[]]>([
    ['in one line', text, []],
    ['over several lines', spread, []],
    ['in UTF-16', Buffer.from(`\uFEFF${spread}`, 'utf16le'), []],
  ])('is imported as its members %s', async (_, input, flags) => {
    expect(await members(input, ...flags)).toMatchObject({ code: 0, entries });
  });

  test.each<[string, string[], string[]]>([
    ['{"a":"x"}', ['--value-as', 'json'], hexOf({ a: '"x"' })],
    ['{"a":"AP8="}', ['--value-as', 'base64', '--key-prefix', 'p/'], ['p/a=00ff']],
    ['{"key":"a","value":"b"}', [], hexOf({ key: 'a', value: 'b' })],
    ['{"id":"a"}', ['--key-column', 'id'], hexOf({ a: '{"id":"a"}' })],
    ['{"a":1,"a":2}', ['--on-duplicate', 'last'], hexOf({ a: '2' })],
    ['{}', [], []],
  ])('%s with %j', async (input, flags, expected) => {
    expect(await members(input, ...flags)).toMatchObject({ code: 0, entries: expected });
  });

  test('may have more members than a row may have fields', async () => {
    const texts = Array.from({ length: 100_001 }, (_, i) => `"k${i}":1`);
    const { code, stdout } = await runAlone(['import', '-', '--dry-run', '--format', 'json'], {
      stdin: `{${texts.join(',')}}`,
    });
    expect([code, stdout]).toEqual([0, expect.stringMatching(/100.?001/)]);
  });

  test('is refused for a comment above it, which the error names', async () => {
    expect((await printed('// cache\n{"a":1}', '--format', 'json')).stderr).toContain('line 1 has text outside');
  });

  test('loses only a member that is invalid', async () => {
    expect(await members('{"a":NaN,"":1,"b":2}')).toMatchObject({ code: 2, entries: hexOf({ b: '2' }) });
  });

  test.each([
    ['{"id":1}\n{"id":2}', 'no key column'],
    ['{\n  "apiVersion": "braid/v1",\n  "items": []\n}', 'braid scan -o jsonl'],
    ['{"a":1,\n"b":2', 'the object is not closed'],
    ['{"a":1,"b":"x', 'unmatched "'],
    ['{"a":1} more', 'text outside the object'],
  ])('%j is refused', async (input, message) => {
    expect(await members(input)).toMatchObject({ code: 1, entries: [], stderr: expect.stringContaining(message) });
  });

  test.each([text, '{"type":"FeatureCollection","features":[{"id":1}]}', '{"key":"a","value":"b"}'])(
    '%j is refused without --format json, and the error names both readings',
    async (input) => {
      const stderr = expect.stringMatching(/either keys and values, or rows.*--format json.*--key-column/s) as string;
      expect(await printed(input)).toMatchObject({ code: 1, entries: [], stderr });
    },
  );
});

test.each<[string, string[], Record<string, string>]>([
  [
    '1,bolt\n2,nut',
    ['--key-column', '1', '--no-header'],
    { 1: '{"column1":"1","column2":"bolt"}', 2: '{"column1":"2","column2":"nut"}' },
  ],
  [
    'a,2\nb,3',
    ['--key-column', '2', '--no-header', '--value-columns', '1'],
    { 2: '{"column1":"a"}', 3: '{"column1":"b"}' },
  ],
  ['1,2\n3,4', ['--key-column', '1', '--columns', '1,2'], { 1: '{"1":"1","2":"2"}', 3: '{"1":"3","2":"4"}' }],
  ['land,2024\nde,7', ['--key-column', '2024'], { 7: '{"land":"de","2024":"7"}' }],
  ['1,name\n5,bolt', ['--key-column', '1', '--header'], { 5: '{"1":"5","name":"bolt"}' }],
])("a column's number is no evidence of a header: %j with %j", async (input, flags, expected) => {
  expect(await printed(input, ...flags)).toMatchObject({ code: 0, entries: hexOf(expected) });
});
