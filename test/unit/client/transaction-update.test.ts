/** `update` in a transaction. */
import { expect, test } from 'vitest';
import { DELETE, json } from '../../../src/index.ts';
import { withView } from './fake-view.ts';

const value = json<number>();
const add = (n = 0) => n + 1;

test('it keeps or replaces a time to live, and loses no concurrent update', () =>
  withView(async (root) => {
    const db = root.withCodec({ value });
    await Promise.all(['kept', 'set'].map((key) => db.put(key, 1, { ttlMs: 60_001 })));
    const results = await db.transaction((tx) =>
      Promise.all([
        tx.update('kept', add),
        tx.update('kept', add),
        tx.update('set', add, { ttlMs: 9_000 }),
        tx.update('new', add),
      ]),
    );
    expect(results).toEqual([{ value: 2 }, { value: 3 }, { value: 2 }, { value: 1 }]);
    expect(await db.getMany(['kept', 'set', 'new'])).toEqual([3, 2, 1]);
    expect(await Promise.all(['kept', 'set', 'new'].map((key) => db.ttl(key)))).toEqual([
      expect.closeTo(60_000, -3),
      expect.closeTo(9_000, -3),
      Infinity,
    ]);
  }));

test('it deletes only with the marker', () =>
  withView(async (root) => {
    const db = root.withCodec({ value });
    await db.put('k', 1);
    await expect(db.transaction((tx) => tx.update('k', () => undefined))).rejects.toThrow('returned nothing');
    await db.transaction((tx) => tx.update('k', () => DELETE));
    expect(await db.has('k')).toBe(false);
  }));

test('nothing is written if it is not awaited, or if its key is written meanwhile', () =>
  withView(async (root, cluster) => {
    const db = root.withCodec({ value });
    const unawaited = (change: () => number | Promise<number>) =>
      db.transaction((tx) => {
        tx.put('other', 1);
        void tx.update('k', change);
      });
    await expect(unawaited(add)).rejects.toThrow('await');
    await expect(unawaited(() => Promise.reject(new Error('mine')))).rejects.toThrow('mine');
    await expect(unawaited(() => new Promise(() => {}))).rejects.toMatchObject({ code: 'DeadlineExceeded' });
    await expect(db.transaction((tx) => tx.update('k', () => tx.increment('k')))).rejects.toThrow('during an update');
    expect(cluster.keys()).toEqual([]);
  }));
