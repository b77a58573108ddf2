/** The exit codes of the plain data commands and of restores where the cluster has a table. */
import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { createBackup, restoreBackup } from '../../src/backup/index.ts';
import { all, type Braid, prefix } from '../../src/index.ts';
import { startCluster, type TestCluster } from '../../src/testing/index.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { numbered } from '../support/stubs.ts';
import { CLEAN, usersIn } from '../support/tables.ts';
import { braid, ensureBuilt, TemporaryDirectory } from './cluster.ts';

let cluster: TestCluster;
let db: Braid;

beforeAll(async () => {
  ensureBuilt();
  cluster = await startCluster({ stores: 1 });
  db = await cluster.connect({ timeoutMs: 60_000 });
});
afterAll(() => cluster.close());

const run = (...args: string[]) => braid([...args, '--pd', cluster.pd.join()]);
const key = (...parts: (string | number)[]) => `\\${JSON.stringify(parts)}`;

test('commands refuse to write beneath a table, and name the right command', async () => {
  using directory = new TemporaryDirectory();
  await usersIn(db.sub(['shop'])).put('a', { email: 'a@' });
  await db.put(prefix(['shop', 'catalog']).start, '[]');
  const [rows, script] = [directory.join('rows.csv'), directory.join('txn')];
  writeFileSync(rows, 'id,email\nb,a@\n');
  writeFileSync(script, `put plain 1\ndel ${key('shop', 't', 'catalog')}\n`);
  const { keys } = await db.count(all());
  for (const [command, ...args] of [
    ['import', 'put', key('shop', 't', 17), '{}'],
    ['import', 'incr', key('shop', 't', 'records', 1)],
    ['import', 'import', rows, '--key-column', 'id', '--key-prefix', key('shop', 't', 'records')],
    ['delete', 'del', key('shop', 't', 'catalog')],
    ['delete', 'del', '--prefix', key('shop', 't', 'records'), '--yes'],
    ['delete', 'del', '--start', key('shop'), '--end', key('shop', 't', 'j'), '--yes'],
    ['delete', 'txn', script],
  ]) {
    expect(await run(...args)).toMatchObject({ code: 3, stderr: expect.stringContaining(`braid table ${command}`) });
  }
  expect((await db.count(all())).keys).toBe(keys);
  expect(await run('put', key('shop', 'name'), 'Acme')).toMatchObject({ code: 0 });
  expect(await run('del', '--prefix', key('shop', 't'), '--yes')).toMatchObject({ code: 0 });
  expect((await db.count(all())).keys).toBe(2);
});

test('a restore that violates uniqueness names the records, and exits with 2', async () => {
  using directory = new TemporaryDirectory();
  const users = usersIn(db);
  await users.put('a', { email: 'a@' });
  expect(await run('backup', directory.join('b'))).toMatchObject({ code: 0 });
  await users.delete('a');
  await users.put('b', { email: 'a@' });
  const { code, stdout } = await run('restore', directory.join('b'), '--on-conflict', 'keep');
  expect([code, stdout]).toEqual([2, expect.stringMatching(/records.*a.* email .*b.* has the same unique key/)]);
  expect(await users.index('email').check()).toEqual(CLEAN);
});

// Blocks of this size are compressed in the thread pool, which the simulator does not wait for.
test('records that have exchanged their unique keys across batches are no violations', async () => {
  const [users, store] = [usersIn(db.sub(['swap'])), new MemoryObjectStore()];
  const records = (of: (i: number) => number) =>
    numbered(450, (i) => ({ key: `u${1000 + i}`, value: { email: `${of(i)}@` } }));
  await users.putMany(records((i) => i));
  await createBackup(db, store, { prefixes: [['swap']] });
  for (const moved of [(i: number) => 449 - i, (i: number) => (i + 1) % 450]) {
    await users.putMany(records(moved));
    expect(await restoreBackup(db, store, { onConflict: 'replace' })).toMatchObject({ written: 450, violations: [] });
    expect(await users.scan(all()).toArray()).toMatchObject(records((i) => i));
    expect(await users.index('email').check()).toEqual(CLEAN);
  }
});
