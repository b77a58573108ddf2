/** What snapshots, counts, watches and contended transactions cost, counted in the whole stack on virtual time. */
import { expect, test } from 'vitest';
import { all, prefix, range, utf8 } from '../../src/index.ts';
import { numbered } from '../support/stubs.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { TxnConfig } from './transactions/case.ts';

const viewOf = ({ db }: CalmCluster) => db.withCodec({ key: utf8, value: utf8 });

test('short snapshots register nothing, and long ones share a safe point that follows the oldest', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const db = viewOf(calm);
      const held = async () => (await calm.admin.transactions.status()).services.map(({ safePoint }) => safePoint);
      await db.put('a', '1');
      const first = await Promise.all(numbered(50, () => db.snapshot()));
      expect(await held()).toEqual([]);
      await db.put('a', '2');
      await calm.sleep(12_000);
      const last = await db.snapshot();
      expect([await first[0]!.get('a'), await held()]).toEqual(['1', [expect.any(BigInt)]]);
      await Promise.all(first.map((snapshot) => snapshot.close()));
      await calm.sleep(5_000);
      expect((await held()).map((ts) => ts > first[0]!.ts && ts < last.ts)).toEqual([true]);
      await last.close();
      expect(await held()).toEqual([]);
    },
    { transactions: { historyMs: 6_000 } as TxnConfig },
  ));

test('a count has the live entries of all regions, and in a transaction its own writes and range deletions', () =>
  CalmCluster.run(['c', 'e'], async (calm) => {
    const db = viewOf(calm);
    await db.writeMany(['a', 'b', 'c', 'd', 'e', 'f'].map((key) => ({ type: 'put', key, value: 'v' })));
    await db.put('expired', 'v', { ttlMs: 100 });
    await calm.sleep(300);
    await calm.carryOut(
      calm.admin.mergeRegions({ source: (await calm.region('a')).id, target: (await calm.region('c')).id }),
    );
    expect([await db.count(all()), await db.sub('f').count(all())]).toEqual([
      { keys: 6, bytes: 12 },
      { keys: 1, bytes: 2 },
    ]);
    await using snapshot = await db.snapshot();
    const seen: unknown[] = [];
    await db.transaction(async (tx) => {
      ['a', 'bb'].forEach((key) => tx.put(key, 'new'));
      tx.deleteRange(range('b', 'f'));
      tx.put('d', 'again');
      seen.push([await tx.count(all()), await tx.has('c'), (await tx.scan(all()).toArray()).length]);
      await (seen.length === 1 ? db.put('cc', 'phantom') : undefined);
    });
    expect(seen).toEqual(numbered(2, () => [{ keys: 3, bytes: 12 }, false, 3]));
    expect((await db.scan(all()).toArray()).map(({ key, value }) => `${key}=${value}`)).toEqual([
      'a=new',
      'd=again',
      'f=v',
    ]);
    expect(await snapshot.count(range('b', 'z'))).toEqual({ keys: 5, bytes: 10 });
  }));

test('gets in plain regions restart a transaction only if something that it has read has changed', () => {
  const keys = ['b', 'c', 'd', 'e', 'f', 'g', 'h'];
  return CalmCluster.run(keys, async (calm) => {
    const db = viewOf(calm);
    let runs = 0;
    const seen = await db.transaction(async (tx) => {
      runs++;
      const values = await Promise.all([tx.get('a'), tx.has('b')]);
      await (runs === 1 ? db.writeMany(['a', 'c'].map((key) => ({ type: 'put', key, value: '1' }))) : undefined);
      for (const key of keys.slice(1)) {
        values.push(await tx.get(key));
      }
      return values.slice(0, 3);
    });
    expect([runs, seen]).toEqual([2, ['1', false, '1']]);
  });
});

test.each([
  ['a', 'b'],
  ['a', 'x'],
  ['x', 'a'],
])('a slow transaction that copies the hot key %s to %s commits after a few conflicts', (hot, copy) =>
  CalmCluster.run(['m'], async (calm) => {
    const db = viewOf(calm);
    const done = new AbortController();
    const writer = calm.until(() => db.increment(hot).then(() => done.signal.aborted));
    const { attempts, value } = await db.transaction(
      async (tx) => {
        const seen = await tx.get(hot);
        await calm.sleep(300);
        tx.put(copy, seen ?? '');
        return [seen, await db.get(hot)];
      },
      { details: true, timeoutMs: 20_000 },
    );
    done.abort();
    await writer;
    expect([attempts, value[1], await db.get(copy)]).toEqual([4, value[0], value[0]]);
  }),
);

test('a transaction gives up its locks if its function waits for a write to their keys', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { db } = calm;
    const lost = db.transaction(
      async (tx) => {
        await tx.get('a');
        await Promise.all([db.put('a', 'outside'), calm.sleep(300)]);
        tx.put('a', 'inside');
      },
      { attemptsMax: 9, timeoutMs: 20_000 },
    );
    await expect(lost).rejects.toMatchObject({ code: 'Conflict', details: { key: 'a' } });
  }));

test('a watch resumes across many splits and merges, and a recent one does not read their records', () =>
  CalmCluster.run(['m'], async (calm) => {
    const db = viewOf(calm);
    await using recording = db.watch(all());
    await recording.ready;
    const revisions: bigint[] = [];
    for (let round = 0; round < 20; round++) {
      const [source, target] = [(await calm.region('x')).id, (await calm.region('a')).id];
      await calm.carryOut(calm.admin.mergeRegions({ source, target }));
      await calm.carryOut(calm.admin.splitRegion(target, [new TextEncoder().encode('m')]));
      revisions.push((await db.put('a', String(round), { details: true })).revision!);
    }
    const revisionsAfter = async (from: bigint) => {
      const seen = [];
      for await (const { revision } of db.watch(prefix('a'), { from })) {
        seen.push(revision);
        if (revision === revisions.at(-1)) {
          break;
        }
      }
      return seen;
    };
    expect(await revisionsAfter(revisions[0]!)).toEqual(revisions.slice(1));

    let scanned = 0;
    calm.cluster.onScanned = () => void scanned++;
    const resumed = await Promise.all(numbered(100, () => revisionsAfter(revisions.at(-2)!)));
    expect(resumed).toEqual(numbered(100, () => revisions.slice(-1)));
    expect(scanned).toBeLessThan(100 * 10);
  }));
