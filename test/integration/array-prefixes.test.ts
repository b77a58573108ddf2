/** An array prefix selects the same keys as its view, in every tool. */
import { createHash } from 'node:crypto';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { archiveStatus, restoreArchive, runArchive } from '../../src/backup/index.ts';
import { all, arrayKey, type Braid, DELETE, json, prefix, utf8 } from '../../src/index.ts';
import { table } from '../../src/table/index.ts';
import { startCluster, type TestCluster } from '../../src/testing/index.ts';
import { braid, ensureBuilt, TemporaryDirectory } from './cluster.ts';

const FILES = 2_000;
const WAIT = { timeout: 60_000 };
let cluster: TestCluster;
let db: Braid;

beforeAll(async () => {
  ensureBuilt();
  cluster = await startCluster({ stores: 1 });
  db = await cluster.connect({ timeoutMs: 60_000 });
});
afterAll(() => cluster.close());

const run = (...args: string[]) => braid([...args, '--pd', cluster.pd.join()]);
const countOf = async (name: string) => (await db.sub([name]).count(all())).keys;

/** One in 256 of these keys begins with the byte 0xff. */
const addFiles = (name: string) =>
  db.sub([name]).writeMany(
    Array.from({ length: FILES }, (_, i) => ({
      type: 'put',
      key: createHash('sha256').update(`${i}`).digest(),
      value: '',
    })),
  );

test('backup, restore and del include the binary keys of the view', async () => {
  using directory = new TemporaryDirectory();
  await Promise.all([addFiles('files'), addFiles('files2')]);
  const files = ['--prefix', String.raw`\["files"]`];
  expect(await run('backup', directory.join('b'), ...files)).toMatchObject({ code: 0 });
  expect(await run('del', ...files, '--yes')).toMatchObject({ code: 0 });
  expect([await countOf('files'), await countOf('files2')]).toEqual([0, FILES]);
  expect(await run('restore', directory.join('b'), ...files, '--to-prefix', String.raw`\["copy"]`)).toMatchObject({
    code: 0,
  });
  expect(await countOf('copy')).toBe(FILES);
  await db.deleteRange(prefix(['copy']));
  expect(await countOf('copy')).toBe(0);
});

test('so do streams, from the SDK and from a document', async () => {
  const admin = db.admin();
  await admin.streams.create('sdk', { prefix: ['streamed'] });
  await admin.documents.apply([{ kind: 'Stream', metadata: { name: 'document' }, spec: { prefix: ['streamed'] } }]);
  expect((await admin.streams.get('document')).range).toEqual((await admin.streams.get('sdk')).range);
  let seen = 0;
  await using subscription = db.sub(['streamed']).subscribe({ stream: 'sdk' }, () => void seen++);
  await subscription.ready;
  await addFiles('streamed');
  await vi.waitFor(() => expect(seen).toBe(FILES), WAIT);
});

test('so does an archive', async () => {
  using directory = new TemporaryDirectory();
  await addFiles('archived');
  const stop = new AbortController();
  const location = directory.join('a');
  const running = runArchive(db, location, { prefix: ['archived'], signal: stop.signal });
  await vi.waitFor(async () => expect((await archiveStatus(location)).restorable).not.toEqual([]), WAIT);
  stop.abort();
  await running.catch(() => {});
  await db.sub(['archived']).deleteRange(all());
  await restoreArchive(db, location, { prefix: ['archived'], to: 'latest' });
  expect(await countOf('archived')).toBe(FILES);
});

test('a prefix that ends with bytes matches that whole element', async () => {
  const ids = db.withCodec({ key: arrayKey('bytes', 'integer') });
  await Promise.all([ids.put([Uint8Array.of(1), 1], ''), ids.put([Uint8Array.of(1, 0), 1], '')]);
  await db.deleteRange(prefix([Uint8Array.of(1)]));
  expect(await run('del', '--prefix', String.raw`\[0x01]`, '--yes')).toMatchObject({ code: 0 });
  expect([await ids.has([Uint8Array.of(1), 1]), await ids.has([Uint8Array.of(1, 0), 1])]).toEqual([false, true]);
});

test('no call stores an array key whose text has a zero character, but a stored one can be read and deleted', async () => {
  const key = ['ann\0x', 1] as const;
  const codec = arrayKey('string', 'integer');
  const view = db.withCodec({ key: codec, value: json<number>() });
  await using lease = await view.lease({ ttlMs: 60_000 });
  const calls: (() => unknown)[] = [
    () => view.put(key, 1),
    () => view.update(key, () => 1),
    () => view.compareAndSwap(key, { expected: undefined, value: 1 }),
    () => view.increment(key),
    () => view.writeMany([{ type: 'put', key, value: 1 }]),
    () => view.transaction((tx) => tx.put(key, 1)),
    () => view.transaction((tx) => tx.add(key, 1)),
    () => view.lock(key),
    () => lease.put(key, 1),
    () => table(db.sub(['table']), { key: codec, value: utf8, indexes: {} }).put(key, ''),
  ];
  for (const call of calls) {
    await expect(Promise.try(call), String(call)).rejects.toThrow('has a zero character');
  }
  expect(await run('put', String.raw`\["ann\u0000x",1]`, '1')).toMatchObject({
    stderr: expect.stringContaining('has a zero character'),
  });
  expect(await view.has(key)).toBe(false);
  for (const remove of [
    () => view.delete(key),
    () => view.update(key, () => DELETE),
    () => view.compareAndSwap(key, { expected: 7, value: undefined }),
  ]) {
    await db.put(codec.encode(key), '7');
    expect(await view.get(key)).toBe(7);
    await remove();
    expect(await view.has(key)).toBe(false);
  }
});
