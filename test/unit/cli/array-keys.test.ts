/** Array keys on the command line, and hints that name flags there and options in a program. */
import { describe, expect, test } from 'vitest';
import { arrayKeyText } from '../../../src/base/array-key-text.ts';
import { concatBytes, unescapeKey, utf8 } from '../../../src/base/bytes.ts';
import { withFlags } from '../../../src/cli/option-flags.ts';
import { parseScript } from '../../../src/cli/txn/script.ts';
import { arrayKey, prefix } from '../../../src/index.ts';
import { findAll, readSources } from '../../tidy/source-tree.ts';
import { FakeCluster } from '../client/fake-cluster.ts';
import { runOn } from './harness.ts';

test('tables print array keys as they are typed, and output for programs keeps its escapes', async () => {
  const cluster = new FakeCluster();
  for (const key of [String.raw`\["ann", 1]`, String.raw`\["anna",1]`]) {
    expect(await runOn(cluster, ['put', key, 'v'])).toMatchObject({ code: 0 });
  }
  const scan = async (...flags: string[]): Promise<string> =>
    (await runOn(cluster, ['scan', '--prefix', String.raw`\["ann"]`, '--keys-only', '--no-headers', ...flags])).stdout;
  expect(await scan()).toBe('\\["ann",1]\n');
  expect(await scan('-o', 'name', '--key-format', 'auto')).toBe('\\["ann",1]\n');
  expect(JSON.parse(await scan('-o', 'json'))).toMatchObject({ items: [{ key: String.raw`\x02ann\x00\x15\x01` }] });
});

test('a key without the backslash stays text, with a note', async () => {
  const cluster = new FakeCluster();
  const { stderr } = await runOn(cluster, ['put', '["a"]', '["value"]']);
  expect(cluster.keys()).toEqual(['["a"]']);
  expect(stderr.match(/^note.*/gm)).toEqual([
    `note: ["a"] is read as text; an array key starts with a backslash: '\\["a"]'`,
  ]);
});

test('an array may follow a text prefix, and text is never shown as an array', () => {
  const key = concatBytes(utf8('a\\/'), arrayKey().encode(['é', true]));
  expect(arrayKeyText(key)).toBe(String.raw`a\\/\["é",true]`);
  expect(unescapeKey(arrayKeyText(key)!)).toEqual(key);
  const end = Uint8Array.of(...key, 0xff);
  expect([arrayKeyText(end), unescapeKey(arrayKeyText(end)!)]).toEqual([`${arrayKeyText(key)}\\xff`, end]);
  expect(
    ['', '&', '!abcdefgh', 'a\x14', '\x02a', '\x15\x00'].map((text) => arrayKeyText(utf8(text))).filter(Boolean),
  ).toEqual([]);
});

test('a transaction takes an array key as one word', () => {
  const { success } = parseScript(
    String.raw`put \["a \"]", 1] v` + '\n' + String.raw`del \["a"] --prefix`,
    '-',
    'auto',
  );
  expect(success).toMatchObject([{ key: arrayKey().encode(['a "]', 1]) }, { range: prefix(['a']) }]);
});

test('hints of the SDK name a flag only as part of a command, and the command line shows its flags', () => {
  const sdk = ['src/client', 'src/backup', 'src/objectstore', 'src/changestream', 'src/rpc'].flatMap((folder) =>
    readSources(folder),
  );
  const lines = findAll(
    sdk,
    /^(?!\s*(\/?\*|\/\/))(?!.*(braid |npm |the certificate of )).*['"`].*[ (]--[a-z].*$/m,
    'text',
  );
  expect(lines.map(({ place }) => place)).toEqual([]);
  expect(withFlags('raise timeoutMs, or check the option tls.ca and the option keyFile')).toBe(
    'raise --timeout, or check --tls-ca (tls.ca) and --key-file',
  );
});

describe('import', () => {
  async function imported(stdin: string, ...flags: string[]) {
    const cluster = new FakeCluster();
    const { code, stderr, stdout: summary } = await runOn(cluster, ['import', '-', ...flags], { stdin });
    const { stdout } = await runOn(cluster, ['scan', '--keys-only', '--no-headers']);
    return { code, stderr, summary, keys: stdout.split('\n').filter(Boolean) };
  }
  const SHOP = ['--key-prefix', String.raw`\["shop"]`];

  test('the key column is one more element after an array prefix, and the key of a dump follows it unchanged', async () => {
    expect(await imported('id,v\n7,a\n', '--key-column', 'id', ...SHOP)).toMatchObject({
      code: 0,
      keys: [String.raw`\["shop","7"]`],
    });
    expect((await imported('{"a":1}', '--format', 'json', ...SHOP)).keys).toEqual([String.raw`\["shop","a"]`]);
    const row = JSON.stringify({ key: String.raw`\x15\x01`, value: 'v' });
    expect((await imported(row, '--format', 'rows', ...SHOP)).keys).toEqual([String.raw`\["shop",1]`]);
  });

  test.each([
    'v,t,n,big,f,b\nx,7,-2,9007199254740993,2,true\n',
    '{"t":7,"n":"-2","big":9007199254740993,"f":2,"b":true}\n',
  ])('builds an array key from several columns of %j', async (text) => {
    expect(await imported(text, '--key-columns', 't,n:integer,big:bigint,f:float,b:boolean', ...SHOP)).toMatchObject({
      code: 0,
      keys: [String.raw`\["shop","7",-2,9007199254740993,2.0,true]`],
    });
  });

  test('rejects a row whose key column is empty or has another type', async () => {
    const outcome = await imported('t,n\na,1\n,2\na,1.5\na,9007199254740993\n', '--key-columns', 't,n:integer');
    expect(outcome).toMatchObject({ code: 2, keys: [String.raw`\["a",1]`] });
    expect(outcome.summary).toMatch(/a key column is empty[^]*"n" is not of the type integer/);
  });

  test.each([
    [['t,n:int'], 'neither NAME nor NAME:TYPE'],
    [['t,m'], '--key-columns: there is no column "m"'],
    [['t,n', '--key-column', 't'], 'cannot be used with'],
    [['t,n', '--key-format', 'hex'], 'cannot be used with'],
    [['t'], 'not unique'],
  ])('refuses --key-columns %j', async (flags, message) => {
    const { keys, stderr } = await imported('t,n\na,1\na,2\n', '--key-columns', ...flags);
    expect([keys, stderr]).toEqual([[], expect.stringContaining(message)]);
  });
});
