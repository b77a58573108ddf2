/** Pages have exactly their limit, whatever the regions are, and a cursor cannot leave its range. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { connectWith } from '../../../src/client/connect.ts';
import { all, json, type Page, type PageOptions, prefix, utf8 } from '../../../src/index.ts';
import { FakeCluster } from './fake-cluster.ts';

const keyOf = (i: number): string => `o/${String(i).padStart(2, '0')}`;

async function open(count: number, splits: readonly number[] = []) {
  const cluster = new FakeCluster({ splits: splits.map((i) => `s/${keyOf(i)}`) });
  const drive = cluster.clock.drive.bind(cluster.clock);
  const root = await drive(connectWith(cluster.env, { pd: 'pd:1' }));
  const keys = Array.from({ length: count }, (_, i) => keyOf(i));
  ['a', 'a1', ...keys, 'z', 'z1'].forEach((key) => cluster.put(`s/${key}`, '1'));
  return { cluster, drive, keys, db: root.sub('s/').withCodec({ key: utf8, value: json<number>() }) };
}

async function readAll(read: (options: PageOptions) => Promise<Page<string, number>>, options: PageOptions) {
  const pages: string[][] = [];
  for (let cursor: string | null | undefined = null; cursor !== undefined && pages.length < 50;) {
    const page: Page<string, number> = await read({ ...options, cursor });
    pages.push(page.entries.map(({ key }) => key));
    cursor = page.cursor;
    expect(cursor ?? 'end').toMatch(/^[\w-]+$/);
  }
  return pages;
}

test('every page but the last is full, and none is empty, also in a transaction and a snapshot', async () => {
  const splits = fc.uniqueArray(fc.nat(32), { maxLength: 5 });
  const holds = fc.property(
    fc.nat(30),
    splits,
    fc.integer({ min: 1, max: 12 }),
    fc.boolean(),
    async (count, at, limit, reverse) => {
      const { db, drive, keys } = await open(count, at);
      const ordered = reverse ? keys.toReversed() : keys;
      const expected = Array.from({ length: Math.ceil(count / limit) || 1 }, (_, i) =>
        ordered.slice(i * limit, (i + 1) * limit),
      );
      const pagesOf = (reader: Pick<typeof db, 'page'>) =>
        readAll((options) => reader.page(prefix('o/'), options), { limit, reverse });
      expect(await drive(pagesOf(db))).toEqual(expected);
      expect(await drive(db.transaction(pagesOf))).toEqual(expected);
      expect(await drive(db.snapshot().then(pagesOf))).toEqual(expected);
    },
  );
  await fc.assert(holds, { numRuns: 25, examples: [[30, [3], 10, false]] });
});

test.each([false, true])('a cursor of another range stays inside the range (reverse: %s)', async (reverse) => {
  const { db, drive, keys } = await open(2);
  const pageAfter = async (other: string): Promise<string[]> => {
    const { cursor } = await drive(db.page(prefix(other), { limit: 1, reverse }));
    expect(cursor).toBeDefined();
    const options = { limit: 9, reverse, cursor };
    const page = await drive(db.page(prefix('o/'), options));
    expect(await drive(db.transaction((tx) => tx.page(prefix('o/'), options)))).toEqual(page);
    return page.entries.map(({ key }) => key);
  };
  expect([await pageAfter('a'), await pageAfter('z')]).toEqual(reverse ? [[], keys.toReversed()] : [keys, []]);
});

test('a malformed cursor or limit is an InvalidArgument', async () => {
  const { db, drive } = await open(3);
  const { cursor = '' } = await drive(db.page(all(), { limit: 3 }));
  const cursors = ['nonsense', cursor.slice(0, -2), `${cursor}=`, ` ${cursor}`, [cursor], 7, 'A'.repeat(20_000)];
  const mistakes = [
    ...cursors.map((bad) => ({ limit: 1, cursor: bad })),
    { limit: 1, cursor, reverse: true },
    { limit: 0 },
    { limit: '1' },
    {},
    undefined,
  ];
  for (const options of mistakes) {
    await expect(db.page(all(), options as never)).rejects.toMatchObject({ code: 'InvalidArgument' });
  }
});

test('an unreadable entry fails only the page that holds it', async () => {
  const { cluster, db, drive } = await open(3);
  cluster.put(`s/${keyOf(2)}`, 'not JSON');
  const { cursor } = await drive(db.page(prefix('o/'), { limit: 2 }));
  await expect(drive(db.page(prefix('o/'), { limit: 2, cursor }))).rejects.toMatchObject({ code: 'Codec' });
});
