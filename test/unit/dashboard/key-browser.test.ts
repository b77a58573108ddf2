/** How the key browser shows values, and how it limits its reads. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { connectWith } from '../../../src/client/connect.ts';
import { KeyBrowser, type KeySource, shownValue } from '../../../src/dashboard/serve/key-browser.ts';
import { arrayKey } from '../../../src/index.ts';
import { FakeCluster } from '../client/fake-cluster.ts';

test.each(['', '{"a":"\\"ü\\""}\r\n\t', '<b>日本語</b>'])('the text %j is unchanged', (text) => {
  expect(shownValue(utf8(text))).toMatchObject({ text, isEscaped: false });
});

test.each([
  ['a\\xc3', Uint8Array.of(0x61, 0xc3)],
  ['\\\\\\x00', utf8('\\\0')],
  ['a\\xe2\\x80\\xaeb', utf8('a\u202eb')],
])('bytes that would be lost or hidden are escaped: %s', (text, value) => {
  expect(shownValue(value)).toMatchObject({ text, isEscaped: true });
});

test('a long text is truncated between two characters', () => {
  expect(shownValue(utf8('語'.repeat(30_000)))).toEqual({
    text: '語'.repeat(21_845),
    isEscaped: false,
    sizeBytes: 90_000,
    shownBytes: 65_536,
  });
});

test('an array key is found by its first elements, and shown as an array', async () => {
  const cluster = new FakeCluster();
  const db = await cluster.clock.drive(connectWith(cluster.env, { pd: 'pd:1' }));
  const orders = db.withCodec({ key: arrayKey() });
  await cluster.clock.drive(Promise.all([orders.put(['ann', 1], ''), orders.put(['anna', 1], '')]));
  const { keys } = await cluster.clock.drive(new KeyBrowser(db).page('\\["ann"]', ''));
  expect(keys.map(({ label }) => label)).toEqual(['\\["ann",1]']);
});

test('concurrent reads are limited, and a failed read frees its place', async () => {
  const source: Partial<KeySource> = { get: (): Promise<never> => Promise.reject(new Error('no leader')) };
  const browser = new KeyBrowser(source as KeySource);
  const results = await Promise.allSettled(Array.from({ length: 9 }, () => browser.entry('YQ')));
  expect(results.slice(-2)).toMatchObject([{ reason: { status: 503 } }, { reason: { status: 429 } }]);
  await expect(browser.entry('YQ')).rejects.toThrow('no leader');
});
