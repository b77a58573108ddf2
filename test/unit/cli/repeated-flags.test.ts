import { expect, test } from 'vitest';
import { fromUtf8 } from '../../../src/base/bytes.ts';
import { FakeAdmin } from './fake-admin.ts';

test('a region is split at every --key, in key order', async () => {
  const admin = new FakeAdmin();
  const { code } = await admin.run(['ctl', 'region', 'split', '2', '--key', 'v', '--key', 'u', '--key', 'v']);
  expect([code, (admin.changes[0] as { keys: Uint8Array[] }).keys.map(fromUtf8)]).toEqual([0, ['u', 'v']]);
});

test.each([
  'ctl region move 2 --from 1 --to 2 --to 3',
  'ctl maintenance pause --partition a --partition b',
  'ctl maintenance pause --store 1 --store=2',
  'ctl maintenance drain --prefix a --prefix b',
  'ctl maintenance reload --key a --key b',
  'scan --prefix a --prefix b',
  'cas k v --expect a --expect b',
])('%s is refused instead of acting on the last one', async (line) => {
  const admin = new FakeAdmin();
  expect(await admin.run(line.split(' '))).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('is given twice'),
  });
  expect(admin.changes).toEqual([]);
});

test('the same value may be repeated, and the last value of a plain setting wins', async () => {
  const words = 'ctl region list --store 1 --store 1 -o yaml -o json --timeout 1s --timeout 9s'.split(' ');
  const { code, stdout } = await new FakeAdmin().run(words);
  expect([code, stdout[0]]).toEqual([0, '{']);
});
