/** Transactions of a limited user finish beside steady writers, on real processes. CI runs most cases only in the simulator. */
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { connect } from '../../src/index.ts';
import { soakTest } from '../support/depth.ts';
import { numbersOf, PROGRESS_CASES, steadily, wait } from '../support/txn-progress.ts';
import { startUserCluster, type UserCluster } from './user-cluster.ts';

let users: UserCluster;

beforeAll(async () => {
  users = await startUserCluster({ pdSettings: ['placement.merge-schedule-limit=0'] });
});

afterAll(() => users[Symbol.asyncDispose]());

test('a user that reads a read-only key and a hot key of its own commits', async () => {
  const [db, other] = [numbersOf(await users.connect('shop')), numbersOf(users.root)];
  await splitAt(['shop/a']);
  await other.put('catalog/price', 3);
  await using _ = steadily(other, 50, (n) => other.put('shop/0-hot', n));
  const { attempts } = await db.transaction(
    async (tx) => {
      const [price] = await tx.getMany(['catalog/price', 'shop/0-hot']);
      await wait(db, 500);
      tx.put('shop/0-total', price!);
    },
    { details: true, timeoutMs: 30_000 },
  );
  expect(attempts).toBeLessThanOrEqual(5);
  expect(await db.get('shop/0-total')).toBe(3);
});

soakTest.each(PROGRESS_CASES.map((one, i) => [one.title, one, `shop/case-${10 + i}/`] as const))(
  '%s',
  async (_, { splits = [], run }, start) => {
    await splitAt(['', ...splits].map((key) => start + key).concat(start.replace(/\/$/, '1')));
    await using db = await connect({ pd: users.cluster.pdAddress, tls: users.filesOf('shop') });
    await run(numbersOf(db.sub(start)), numbersOf(users.root.sub(start)));
  },
);

/** A region refuses a split while it has another operator. */
function splitAt(keys: readonly string[]): Promise<void> {
  const admin = users.root.admin();
  return vi.waitFor(
    async () => {
      const submission = await admin.splitRegion(
        (await admin.region({ key: utf8(keys[0]!) })).region.id,
        keys.map(utf8),
      );
      if (submission.type === 'started') {
        await admin.waitOperator(submission.operator.id);
      }
    },
    { timeout: 40_000, interval: 100 },
  );
}
