/** Keyv's own suite, and what it leaves out: expiry in the cluster, similar namespaces, races and failures. */
import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite';
import { Keyv } from 'keyv';
import * as vitest from 'vitest';
import { KeyvBraid } from '../../../src/adapters/keyv.ts';
import { failing, HOUR_MS, hoursLeft, MANY_KEYS, type Setting, smallClient } from './setting.ts';

const { describe, expect, test } = vitest;

export function keyvTests(setting: Setting): void {
  const store = (): KeyvBraid => new KeyvBraid(setting.db);

  describe('@keyv/test-suite', () => {
    keyvTestSuite(vitest, Keyv, store);
    // One test of the suite gives one adapter to two Keyvs. The test after this block repeats it with an adapter for each.
    const it = (title: string, run: (context: vitest.TestContext) => Promise<void>): void =>
      test(title, (context) =>
        title.includes('from other namespaces')
          ? expect(run(context)).rejects.toThrow('belongs to a Keyv')
          : run(context),
      );
    keyvIteratorTests({ ...vitest, it: it as typeof vitest.it }, Keyv, store);
  });

  test('an iterator yields no entries of other namespaces', async () => {
    const [first, second] = ['a', 'b'].map((namespace) => new Keyv({ store: store(), namespace }));
    await Promise.all([first!.set('x', 1), second!.set('y', 2)]);
    const entries: unknown[] = [];
    for await (const entry of second!.iterator!('b')) {
      entries.push(entry);
    }
    expect(entries).toEqual([['y', 2]]);
  });

  test('the cluster expires entries, and a negative TTL removes the previous value', async () => {
    const cache = new Keyv(store(), { ttl: HOUR_MS });
    await cache.set('a', 1);
    expect(await hoursLeft(setting.db, 'keyv/keyv/keyv:a')).toBe(1);
    await cache.set('a', 2, 0);
    expect(await hoursLeft(setting.db, 'keyv/keyv/keyv:a')).toBe(Infinity);
    await cache.set('a', 3, -1);
    expect(await cache.has('a')).toBe(false);
  });

  test.each([true, false])('clear spares similar namespaces (useKeyPrefix: %s)', async (useKeyPrefix) => {
    const caches = ['a', 'ab', 'a:b', 'a/b'].map((namespace) => new Keyv(store(), { namespace, useKeyPrefix }));
    await Promise.all(caches.map((cache, i) => cache.set('key', i)));
    await caches[0]?.clear();
    expect(await Promise.all(caches.map((cache) => cache.get('key')))).toEqual([undefined, 1, 2, 3]);
  });

  test('exactly one of two concurrent deletes finds the value', async () => {
    const caches = [setting.db, setting.other].map((db) => new Keyv(new KeyvBraid(db)));
    await caches[0]?.set('token', 1);
    expect((await Promise.all(caches.map((cache) => cache.delete('token')))).filter(Boolean)).toHaveLength(1);
  });

  test('a set follows a delete that was not awaited, and an iterator follows both', async () => {
    const adapter = store();
    await adapter.set('a', 'old');
    const [existed, , first] = await Promise.all([
      adapter.delete('a'),
      adapter.set('a', 'new'),
      adapter.iterator().next(),
    ]);
    expect([existed, first.value, await adapter.get('a')]).toEqual([true, ['a', 'new'], 'new']);
  });

  test('multi-key calls take more keys than the connection takes calls', async () => {
    await using db = await smallClient(setting);
    const cache = new Keyv(new KeyvBraid(db), { throwOnErrors: true });
    await cache.setMany(MANY_KEYS.map((key) => ({ key, value: key })));
    expect(
      await Promise.all([
        cache.getMany(MANY_KEYS),
        cache.deleteMany(MANY_KEYS.slice(1)),
        cache.hasMany(MANY_KEYS),
        cache.deleteMany(MANY_KEYS),
      ]),
    ).toEqual([MANY_KEYS, true, MANY_KEYS.map((_, i) => i === 0), false]);
  });

  test('disconnect waits for a set', async () => {
    const db = await smallClient(setting);
    const cache = new Keyv(new KeyvBraid(db));
    const written = cache.set('a', 1);
    await cache.disconnect();
    db.destroy();
    expect(await written).toBe(true);
  });

  test('failed reads and writes are error events', async () => {
    const cache = new Keyv(new KeyvBraid(failing(setting.db)));
    const errors: unknown[] = [];
    cache.on('error', (error) => errors.push(error));
    expect([await cache.get('a'), await cache.set('a', 1)]).toEqual([undefined, false]);
    expect(errors).toMatchObject([{ code: 'Aborted' }, { code: 'Aborted' }]);
  });
}
