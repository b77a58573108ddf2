/** What a commit costs the replicas of a region whose changes are recorded. */
import { expect, test, vi } from 'vitest';
import { regionId } from '../../src/base/ids.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { commitIdsRange, dataKey, historyRange } from '../../src/engine/keyspace.ts';
import { all, type Braid, range, utf8 } from '../../src/index.ts';
import { CalmCluster } from '../sim/calm-cluster.ts';
import { numbered } from '../support/stubs.ts';

type Texts = Braid<string, string>;

/** Runs a script beside a watch, whose changes it can await as texts. */
const watched = (
  title: string,
  script: (calm: CalmCluster, db: Texts, next: (count: number) => Promise<string[]>) => Promise<void>,
) =>
  test(title, () =>
    CalmCluster.run(['m'], async (calm) => {
      const db = calm.db.withCodec({ key: utf8, value: utf8 });
      await Promise.all([db.put('a', '1'), db.put('b', '1'), db.put('e', '1', { ttlMs: 5_000 })]);
      const watch = db.watch(all());
      await watch.ready;
      const changes = watch[Symbol.asyncIterator]();
      await script(calm, db, async (count) => {
        const texts = [];
        while (texts.length < count) {
          const change = (await changes.next()).value!;
          texts.push(`${change.type === 'put' ? (change.existed ? 'replace' : 'create') : change.type} ${change.key}`);
        }
        return texts;
      });
    }),
  );

async function followersOf(calm: CalmCluster) {
  const { id, peers, leader } = await calm.region('a');
  return peers
    .filter(({ storeId }) => storeId !== leader?.storeId)
    .map((peer) => calm.machineOf(peer).store!.mailboxes.replicaOf(regionId(id))!.ctx.engine);
}

watched('a follower reads nothing for the puts and deletes of an uncontended commit', async (calm, db, next) => {
  await calm.sleep(1_000);
  const spies = (await followersOf(calm)).map((engine) => vi.spyOn(engine, 'getSync'));
  await db.transaction(async (tx) => {
    tx.put('a', `${await tx.get('a')}!`);
    ['b', 'c'].forEach((key) => tx.delete(key));
    ['d', 'e'].forEach((key) => tx.put(key, ''));
  });
  await db.transaction((tx) => ['b', 'd'].forEach((key) => tx.put(key, '')));
  expect(await next(6)).toEqual(['replace a', 'delete b', 'create d', 'replace e', 'create b', 'replace d']);
  await calm.sleep(500);
  const isData = ([key]: [Uint8Array]) => key[0] === dataKey(new Uint8Array(0))[0];
  expect(spies.flatMap(({ mock }) => mock.calls.filter(isData))).toEqual([]);
});

watched('the changes of a key are right while several of its writes are in flight', async (calm, db, next) => {
  calm.cluster.machines.forEach(({ disk }) => disk.setBehavior({ writeDelayMs: [30, 40] }));
  const writes: (() => Promise<unknown>)[] = [
    () => db.put('k', ''),
    () => db.transaction((tx) => ['j', 'k'].forEach((key) => tx.put(key, ''))),
    () => db.deleteRange(range('a', 'l')),
    () => db.transaction((tx) => ['a', 'j'].forEach((key) => tx.put(key, ''))),
    () => db.transaction((tx) => ['a', 'k'].forEach((key) => tx.delete(key))),
    () => db.put('l', ''),
  ];
  await Promise.all(writes.map((write, i) => calm.sleep(10 * i).then(write)));
  const exists = new Set(['a', 'b', 'e']);
  for (let seen = 0, [change] = await next(1); change !== 'create l' && seen < 20; seen++, [change] = await next(1)) {
    const [type, key = ''] = change!.split(' ');
    if (type === 'deleteRange') {
      [...exists].filter((one) => one >= key).forEach((one) => exists.delete(one));
    } else {
      expect(exists.has(key), change).toBe(type !== 'create');
      exists[type === 'delete' ? 'delete' : 'add'](key);
    }
  }
});

watched('the entries of one flush share their records of history and of commit ids', async (calm, db, next) => {
  const [engine] = await followersOf(calm);
  const counts = () =>
    Promise.all(
      [historyRange, commitIdsRange].map(
        async (of) => (await engine!.scan({ range: of(FULL_RANGE), limit: 999 })).entries.length,
      ),
    );
  const flushes = vi.spyOn(engine!, 'write');
  const before = await counts();
  for (let i = 0; i < 40; i++) {
    await db.transaction((tx) => ['a', 'b'].forEach((key) => tx.put(key, String(i))));
  }
  expect(await next(80)).toEqual(numbered(80, (i) => `replace ${'ab'[i % 2]}`));
  await calm.sleep(500);
  const withData = flushes.mock.calls.filter(([batch]) => !batch.isAppend).length;
  const added = (await counts()).map((count, i) => count - before[i]!);
  expect(withData).toBeLessThan(30);
  // The first changes of a part also add the record of its size.
  expect(Math.max(added[0]! - 1, added[1]!)).toBeLessThanOrEqual(withData);
});
