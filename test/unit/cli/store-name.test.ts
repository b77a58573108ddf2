/** Every command that takes a store id also takes the store's name. */
import { expect, test } from 'vitest';
import { FakeAdmin, store } from './fake-admin.ts';

function namedStores(...names: string[]): FakeAdmin {
  const admin = new FakeAdmin();
  admin.stores = names.map((name, i) => ({ ...store(i + 1), labels: [{ key: 'name', value: name }] }));
  return admin;
}

test.each([
  'store show STORE',
  'store weight STORE --leader 2',
  'store cancel-drain STORE',
  'region list --store STORE',
  'region move 2 --from 1 --to STORE --dry-run',
  'region transfer-leader 2 --to STORE --dry-run',
  'operator add add-learner 2 STORE --dry-run',
  'explain store STORE',
  'maintenance status --store STORE',
  'maintenance log --store STORE',
])('ctl %s gives the same result for a name as for the id', async (line) => {
  const run = (text: string): ReturnType<FakeAdmin['run']> =>
    namedStores('a', 'b', 'c').run(['ctl', ...line.replace('STORE', text).split(' ')]);
  const byId = await run('2');
  expect(byId.stderr).not.toContain('(Usage)');
  expect(await run('b')).toMatchObject({ code: byId.code, stdout: byId.stdout });
});

test('an unknown or ambiguous name is refused', async () => {
  const admin = namedStores('a', 'twin', 'twin');
  expect((await admin.run(['ctl', 'store', 'show', 'b'])).stderr).toContain('no store has the id or name "b"');
  expect((await admin.run(['ctl', 'store', 'show', 'twin'])).stderr).toContain('stores 2, 3 have the same name');
});

test('the list of stores shows their names', async () => {
  const listed = await namedStores('a', 'b').run(['ctl', 'store', 'list', '--columns', 'id,name', '--no-headers']);
  expect(listed.stdout).toMatch(/^ *1 +a\n *2 +b\n$/);
});
