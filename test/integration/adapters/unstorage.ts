/** The driver within the real unstorage, whose package contains no suite for drivers. */
import { createStorage, type Storage } from 'unstorage';
import { expect, onTestFinished, test } from 'vitest';
import { type BraidDriverOptions, braidDriver } from '../../../src/adapters/unstorage.ts';
import { CodecError, prefix as prefixRange } from '../../../src/index.ts';
import { waitFor } from '../cluster.ts';
import { failing, hoursLeft, MANY_KEYS, type Setting } from './setting.ts';

function storageOn(db: Setting['db'], options?: BraidDriverOptions): Storage {
  const storage = createStorage({ driver: braidDriver(db, options) });
  onTestFinished(() => storage.dispose());
  return storage;
}

export function unstorageTests(setting: Setting): void {
  test('stores, lists and clears items under a mount point', async () => {
    const storage = createStorage().mount('app', braidDriver(setting.db));
    await setting.db.put('outside', 'kept');
    await storage.setItems(['app/a', 'app/b/c', 'app/bc'].map((key) => ({ key, value: { key } })));
    expect(await storage.getItems(['app:a', 'app:none'])).toEqual([
      { key: 'app:a', value: { key: 'app/a' } },
      { key: 'app:none', value: null },
    ]);
    expect(await storage.getKeys('app:b')).toEqual(['app:b:c']);
    expect(await storage.getKeys('', { maxDepth: 1 })).toEqual(['app:a', 'app:bc']);
    await storage.removeItem('app:a');
    expect([await storage.getItem('app:a'), await storage.hasItem('app:bc')]).toEqual([null, true]);
    await storage.clear();
    expect([await storage.getKeys(), await setting.db.get('outside')]).toEqual([[], 'kept']);
  });

  test('stores raw bytes and reports metadata', async () => {
    const storage = storageOn(setting.db);
    await storage.setItemRaw('a', Uint8Array.of(0, 255).buffer);
    await storage.setMeta('a', { owner: 'ann' });
    expect(await storage.getItemRaw('a')).toEqual(Buffer.of(0, 255));
    expect(await storage.getMeta('a')).toEqual({ size: 2, mtime: expect.any(Date), owner: 'ann' });
    expect([await storage.getItemRaw('none'), await storage.getMeta('none')]).toEqual([null, {}]);
  });

  test('takes a TTL in seconds from the item or from the driver', async () => {
    const storage = storageOn(setting.db, { prefix: 'p/', ttl: 3600 });
    await Promise.all([storage.set('a', 1), storage.set('b', 1, { ttl: 7200 }), storage.set('c', 1, { ttl: 0 })]);
    expect(await Promise.all(['p/a', 'p/b', 'p/c'].map((key) => hoursLeft(setting.db, key)))).toEqual([1, 2, Infinity]);
    expect((await storage.getMeta('a')).ttl).toBeCloseTo(3600, -3);
  });

  test('watches the writes of another client, clear and expiry', async () => {
    const events: string[] = [];
    await storageOn(setting.db).watch((event, key) => events.push(`${event} ${key}`));
    const writer = storageOn(setting.other);
    await writer.setItem('a', 1);
    await writer.removeItem('a');
    await writer.setItem('b/c', 1);
    await writer.clear();
    await writer.setItem('d', 1, { ttl: 0.05 });
    await waitFor('six events', () => events.length >= 6);
    expect(events).toEqual(['update a', 'remove a', 'update b:c', 'remove b:c', 'update d', 'remove d']);
  });

  test('a watch reports each item of a deleted range', async () => {
    const events: string[] = [];
    const writer = storageOn(setting.other);
    await writer.setItems(['a', 'b:old', 'c'].map((key) => ({ key, value: 1 })));
    await storageOn(setting.db).watch((event, key) => events.push(`${event} ${key}`));
    await writer.setItem('b:new', 1);
    await setting.other.deleteRange(prefixRange('unstorage/b:'));
    await setting.other.deleteRange(prefixRange('unstorage/b:'));
    await writer.setItem('d', 1);
    await waitFor('the last event', () => events.includes('update d'));
    expect(events).toEqual(['update b:new', 'remove b:old', 'remove b:new', 'update d']);
  });

  test('a watch survives a listener that throws, and ends with dispose', async () => {
    const errors: unknown[] = [];
    const storage = storageOn(setting.db, { onError: (error) => errors.push(error) });
    const disposed = storageOn(setting.db);
    await disposed.watch((_, key) => errors.push(key));
    await disposed.dispose();
    await storage.watch((_, key) => {
      throw new Error(key);
    });
    await storage.setItem('a', 1);
    await storage.setItem('b', 1);
    await waitFor('two errors', () => errors.length >= 2);
    expect(errors).toEqual([new Error('a'), new Error('b')]);
  });

  test('with JSON options it has its own connection, which dispose closes after the calls in flight', async () => {
    const { cluster, prefix } = setting;
    const options = {
      driver: 'braidkv/unstorage',
      pd: cluster.pdAddress,
      timeoutMs: 60_000,
      queueMax: 1000,
      prefix,
      ttl: 3600,
    };
    const storage = createStorage({ driver: braidDriver(options) });
    const items = MANY_KEYS.map((key) => ({ key, value: key }));
    const [, read] = await Promise.all([storage.setItems(items), storage.getItems(MANY_KEYS), storage.dispose()]);
    expect([read, await hoursLeft(setting.db, 'k0')]).toEqual([items, 1]);
    await expect(storage.getItem('k0')).rejects.toMatchObject({ code: 'ClientClosed' });
  });

  test('the caller of setItemRaw may reuse its buffer immediately', async () => {
    const bytes = Buffer.from('kept');
    const written = storageOn(setting.db).setItemRaw('a', bytes);
    bytes.fill(0);
    await written;
    expect(await setting.db.get('unstorage/a')).toBe('kept');
  });

  test('reports failed calls and a failed watch', async () => {
    await expect(storageOn(failing(setting.db)).getItem('a')).rejects.toMatchObject({ code: 'Aborted' });
    const errors: unknown[] = [];
    await storageOn(setting.db, { onError: (error) => errors.push(error) }).watch(() => {});
    await setting.db.sub('unstorage/').sub(Uint8Array.of(255)).put('', 'The key is not UTF-8.');
    expect(await waitFor('the error', () => errors[0])).toBeInstanceOf(CodecError);
  });
}
