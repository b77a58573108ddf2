/** The reads that a transaction begins in one turn share a call, and still show one state. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { TxnReadRequest } from '../../src/gen/braid/data/v1/data.ts';
import { all, range } from '../../src/index.ts';
import { scenario, type Tx } from './one-region-scenario.ts';

const BD = range('b', 'd');
const values = async (tx: Tx, reverse = false) =>
  (await tx.page(BD, { limit: 5, reverse })).entries.map(({ key, value }) => `${key}${value}`).join();
const count = async (tx: Tx) => (await tx.count(range('a', 'e'))).keys;
const everything = (tx: Tx) => Promise.all([values(tx), tx.get('a'), count(tx), tx.has('e'), values(tx, true)]);
const EVERYTHING = ['b1,c1', 1, 3, false, 'c1,b1'];

test.each<[string, (tx: Tx) => Promise<unknown>, string]>([
  ['nothing else', async () => {}, 'read'],
  ['a page', values, 'read + page'],
  ['a count', count, 'read + page'],
])('a transaction that gets a key, adds to a counter and reads %s takes two calls', (_, read, call) =>
  scenario(async ({ db, sent }) => {
    await db.transaction(async (tx) => {
      tx.add('e', 1);
      const [, [a = 0]] = await Promise.all([read(tx), tx.getMany(['a'])]);
      tx.put('a', a + 1);
    });
    expect(sent()).toEqual([call, 'commit']);
  }),
);

test.each<[string, (tx: Tx) => Promise<unknown>, unknown, string[]]>([
  ['keys and ranges', everything, EVERYTHING, ['read + page + page + page']],
  ['ranges', (tx) => Promise.all([values(tx), count(tx)]), ['b1,c1', 3], ['page + page']],
  ['later reads', (tx) => tx.get('c').then(() => everything(tx)), EVERYTHING, ['read', 'read + page + page + page']],
  [
    'twenty counts',
    (tx) => Promise.all(Array.from({ length: 20 }, () => count(tx))),
    Array(20).fill(3),
    [16, 4].map((pages) => Array(pages).fill('page').join(' + ')),
  ],
])('%s of one turn share a call', (_, read, result, calls) =>
  scenario(async ({ db, sent }) => expect([await db.transaction(read), sent()]).toEqual([result, calls])),
);

test('a store of 0.15.0 ignores the further pages, and is asked for them one by one', () =>
  scenario(async ({ db, sent }) => {
    const { decode } = TxnReadRequest;
    const older = vi
      .spyOn(TxnReadRequest, 'decode')
      .mockImplementation((...all) => ({ ...decode(...all), morePages: [] }));
    onTestFinished(() => older.mockRestore());
    expect([await db.transaction(everything), sent()]).toEqual([EVERYTHING, ['read', 'page', 'page', 'page']]);
  }));

test('in a versioned region, the reads of one turn take as long as one read', () =>
  scenario(async ({ calm, db, sent }) => {
    await db.transaction((tx) => tx.count(all()));
    await db.transaction(everything);
    sent();
    let sentTogether: string[] = [];
    const result = await db.transaction((tx) => {
      const page = values(tx).finally(() => (sentTogether = sent()));
      return Promise.all([page, tx.get('a'), values(tx, true)]);
    });
    await calm.sleep(10);
    expect([result, sentTogether, sent()]).toEqual([
      ['b1,c1', 1, 'c1,b1'],
      ['get at a timestamp', 'scan at a timestamp', 'scan at a timestamp'],
      [],
    ]);
  }));

test('a key and a range of one call show one state while both are written', () =>
  scenario(async ({ db, other }) => {
    let isWriting = true;
    const write = async () => {
      for (let n = 2; n < 60; n++) {
        await other.transaction((tx) => ['a', 'b', 'c'].forEach((key) => tx.put(key, n)));
      }
      isWriting = false;
    };
    const seen = new Set<number | undefined>();
    const read = async () => {
      for (let reads = 0; isWriting && reads < 1000; reads++) {
        await db.transaction(async (tx) => {
          const [a, page] = await Promise.all([tx.get('a'), values(tx)]);
          expect(page).toBe(`b${a},c${a}`);
          seen.add(a);
        });
      }
    };
    await Promise.all([write(), read(), read(), read()]);
    expect(seen.size).toBeGreaterThan(10);
  }));

test('a key and a range of one call lose values that expire together at the same moment', () =>
  scenario(async ({ calm, db, other }) => {
    const states = new Set<string>();
    for (let round = 0; round < 12; round++) {
      await other.transaction((tx) => ['a', 'b', 'c'].forEach((key) => tx.put(key, 1, { ttlMs: 30 })));
      await calm.sleep(20 + round / 7);
      for (let reads = 0, state = ''; state !== '|' && reads < 100; reads++) {
        state = (await db.transaction((tx) => Promise.all([tx.get('a'), values(tx)]))).join('|');
        states.add(state);
      }
    }
    expect(states).toEqual(new Set(['1|b1,c1', '|']));
  }));

test('a key that the store refuses does not fail a later page', () =>
  scenario(async ({ db }) => {
    const read = async (tx: Tx) => [await tx.get('a'.repeat(9000)).catch(() => 'refused'), await values(tx)];
    expect(await db.transaction(read)).toEqual(['refused', 'b1,c1']);
  }));
