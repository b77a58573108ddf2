/** Restores that merge into tables, or copy them, leave every index right. */
import { expect, test, vi } from 'vitest';
import { createBackup, restoreArchive, restoreBackup } from '../../src/backup/index.ts';
import { TableMerge } from '../../src/backup/restore/table-merge.ts';
import { keyLabel } from '../../src/base/readable-key.ts';
import { all, arrayKey, type Braid, json, prefix, textPrefix } from '../../src/index.ts';
import { ArchiveSite } from '../sim/archive-site.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { CLEAN, CODECS, codeOf, inBothLayouts, inOneRegion, usersIn } from '../support/tables.ts';

async function saved(db: Braid): Promise<MemoryObjectStore> {
  const store = new MemoryObjectStore();
  await createBackup(db, store, { prefixes: [['t']] });
  return store;
}

const fill = (db: Braid, emails: Record<string, string>) =>
  usersIn(db).putMany(Object.entries(emails).map(([key, email]) => ({ key, value: { email, tags: ['x'] } })));

/** Returns the address of each record, after it has checked the indexes. */
async function emailsIn(db: Braid): Promise<Record<string, string | undefined>> {
  const users = usersIn(db);
  expect([await users.index('email').check(), await users.index('tag').check()]).toEqual([CLEAN, CLEAN]);
  return Object.fromEntries((await users.scan(all()).toArray()).map(({ key, value }) => [key, value.email]));
}

inBothLayouts('keep and replace write records through the indexes, and report a duplicate', async ({ db }) => {
  await fill(db, { a: 'a@', b: 'b@' });
  await usersIn(db).put('c', { email: 'c@' }, { ttlMs: 600_000 });
  const store = await saved(db);
  await Promise.all([usersIn(db).delete('b'), usersIn(db).delete('c')]);
  await fill(db, { a: 'new@', d: 'b@' });
  expect(await restoreBackup(db, store, { dryRun: true })).toMatchObject({
    written: 2,
    conflicts: 1,
    tableKeysSkipped: 7,
  });
  const result = await restoreBackup(db, store, { onConflict: 'keep' });
  expect(result).toMatchObject({ written: 1, kept: 1, isPartial: true, violations: [{ index: 'email' }] });
  expect(result.violations.map(({ key, otherKey }) => [key.at(-1), otherKey?.at(-1)])).toEqual([[0x62, 0x64]]);
  expect(await emailsIn(db)).toEqual({ a: 'new@', c: 'c@', d: 'b@' });
  expect(await db.sub(['t', 'records']).ttl('c')).toBeLessThan(600_000);
  await usersIn(db).delete('d');
  const ofRecords = { onConflict: 'replace', prefix: ['t', 'records'] } as const;
  expect(await restoreBackup(db, store, ofRecords)).toMatchObject({ written: 2, isPartial: false });
  expect(await emailsIn(db)).toEqual({ a: 'a@', b: 'b@', c: 'c@' });
});

test('the undo from an archive returns a deleted record, and keeps a changed one', () =>
  ArchiveSite.run(async (site) => {
    const db = site.calm.db.sub('k/');
    site.start({ keepMs: 60_000 });
    await site.expectCaughtUp();
    await fill(db, { a: 'a@', b: 'b@' });
    await site.calm.sleep(5_000);
    const to = site.nowMs - 2_000;
    await Promise.all([usersIn(db).delete('b'), fill(db, { a: 'new@' })]);
    const workspace = { store: new MemoryObjectStore(), memoryBytes: Infinity };
    expect(await restoreArchive(site.calm.db, site.open(), { to, onConflict: 'keep' }, workspace)).toMatchObject({
      written: 1,
    });
    expect(await emailsIn(db)).toEqual({ a: 'new@', b: 'b@' });
  }));

inOneRegion('another tenant keeps its own indexes, and a copy that was interrupted ends right', async ({ db }) => {
  await fill(db, { a: 'a@', b: 'b@' });
  const store = await saved(db);
  const [other, copy] = [db.sub('other/'), db.sub(['copy'])];
  await fill(other, { a: 'mine@' });
  const toOther = { prefix: ['t'], toPrefix: other.sub(['t']).internals.prefix, onConflict: 'keep' } as const;
  await restoreBackup(db, store, toOther);
  expect(await emailsIn(other)).toEqual({ a: 'mine@', b: 'b@' });
  const toCopy = { prefix: ['t'], toPrefix: ['copy', 't'] };
  const finish = vi.spyOn(TableMerge.prototype, 'finish');
  finish.mockResolvedValueOnce([]).mockRejectedValueOnce(new Error('interrupted'));
  await expect(restoreBackup(db, store, toCopy)).rejects.toThrow('interrupted');
  finish.mockRestore();
  await copy.deleteRange(prefix(['t', 'index', 'tag']));
  expect([await usersIn(copy).describe(), await codeOf(usersIn(copy).put('z', {}))]).toEqual([
    undefined,
    'IndexNotReady',
  ]);
  expect(await restoreBackup(db, store, toCopy)).toMatchObject({ written: 3, isPartial: false });
  expect(await emailsIn(copy)).toEqual({ a: 'a@', b: 'b@' });
});

inOneRegion('records without a catalog are indexed, and a duplicate leaves its index not ready', async ({ db }) => {
  await fill(db, { a: 'a@', b: 'b@' });
  const store = await saved(db);
  await db.deleteRange(prefix(['t']));
  const records = db.sub(['t', 'records']).withCodec(CODECS);
  await Promise.all([records.put('a', { email: 'own@' }), records.put('z', { email: 'b@', tags: ['y'] })]);
  expect(await restoreBackup(db, store, { onConflict: 'keep' })).toMatchObject({ violations: [{ index: 'email' }] });
  const users = usersIn(db);
  expect([await users.index('tag').count(all()), await codeOf(users.index('email').count(all()))]).toEqual([
    2,
    'IndexNotReady',
  ]);
  await users.delete('z');
  await users.migrate();
  expect(await emailsIn(db)).toEqual({ a: 'own@', b: 'b@' });
});

inOneRegion('an index with a key function refuses a restore before it writes, but not an exact one', async ({ db }) => {
  await fill(db, { a: 'a@' });
  await db.put(prefix(['t', 'about']).start, 'plain');
  const catalog = db.sub(['t']).withCodec({ key: arrayKey(), value: json() });
  await catalog.put(['catalog'], [{ name: 'email', state: 'ready', shape: 'unique [string]' }]);
  const store = await saved(db);
  expect(await restoreBackup(db, store, { onConflict: 'keep' })).toMatchObject({ written: 0 });
  await Promise.all([db.deleteRange(prefix(['t', 'records'])), catalog.delete(['about'])]);
  await expect(restoreBackup(db, store, { onConflict: 'keep' })).rejects.toMatchObject({
    code: 'IndexMismatch',
    message: expect.stringContaining(keyLabel(prefix(['t']).start)),
    hint: expect.stringContaining('migrate'),
  });
  expect(await catalog.has(['about'])).toBe(false);
  expect(await restoreBackup(db, store, { exact: true, prefix: ['t'] })).toMatchObject({ written: 2 });
});

inOneRegion('an exact restore refuses to replace a part of a table, and may copy it elsewhere', async ({ db }) => {
  await fill(db, { a: 'a@' });
  const [whole, records] = [await saved(db), new MemoryObjectStore()];
  await createBackup(db, records, { prefixes: [['t', 'records']] });
  await fill(db, { a: 'new@', b: 'b@' });
  for (const [store, options] of [
    [whole, { prefix: ['t', 'records'] }],
    [whole, { prefix: ['t', 'index', 'email'] }],
    [whole, { prefix: textPrefix(['t', 'rec']).start }],
    [records, {}],
  ] as const) {
    await expect(restoreBackup(db, store, { exact: true, ...options })).rejects.toMatchObject({
      code: 'Refused',
      details: { table: keyLabel(prefix(['t']).start) },
    });
  }
  expect(await emailsIn(db)).toEqual({ a: 'new@', b: 'b@' });
  const aside = { exact: true, prefix: ['t', 'records'], toPrefix: ['old'] };
  expect(await restoreBackup(db, whole, aside)).toMatchObject({ written: 1 });
  await restoreBackup(db, whole, { exact: true, prefix: ['t'] });
  expect(await emailsIn(db)).toEqual({ a: 'a@' });
});
