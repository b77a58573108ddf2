/** Array keys on the command line, and hints that name flags there and options in a program. */
import { expect, test } from 'vitest';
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
  for (const key of [String.raw`\["ann", 1]`, String.raw`\["ann\u0000",1]`, String.raw`\["anna",1]`]) {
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
