/** What snapshots, counts and contended transactions cost, counted in the whole stack on virtual time. */
import { expect, test } from 'vitest';
import { utf8 } from '../../src/index.ts';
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
