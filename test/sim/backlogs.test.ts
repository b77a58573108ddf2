/** Background work keeps up without readers, and versioned regions cope without PD or free space. The regions meet at `m`. */
import { expect, test } from 'vitest';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { regionId } from '../../src/base/ids.ts';
import { all, prefix } from '../../src/index.ts';
import { readValuePage } from '../../src/storage/values.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { TxnConfig } from './transactions/case.ts';

const run = (script: (calm: CalmCluster) => Promise<void>) =>
  CalmCluster.run(['m'], script, { transactions: { tsoWindowMs: 5_000, historyMs: 600_000 } as TxnConfig });

const fill = ({ db }: CalmCluster, count: number, bytes: number, ttl: { ttlMs?: number } = {}) =>
  db.writeMany(
    Array.from({ length: count }, (_, i) => ({ type: 'put', key: `a${i}`, value: 'v'.repeat(bytes), ...ttl })),
  );

/** A read by a client would remove expired values and resolve locks. */
async function storedValues(calm: CalmCluster): Promise<number> {
  const { id, leader } = await calm.region('a');
  const { engine } = calm.machineOf(leader).store!.mailboxes.replicaOf(regionId(id))!.ctx;
  return (await readValuePage(engine, { range: FULL_RANGE, limit: 1000, keysOnly: true })).entries.length;
}

test('values that are never read are removed soon after much has expired', () =>
  run(async (calm) => {
    await fill(calm, 40, 8_000, { ttlMs: 2_000 });
    await calm.sleep(1_000);
    expect(await storedValues(calm)).toBe(40);
    await calm.sleep(4_000);
    expect(await storedValues(calm)).toBe(0);
  }));

test('a draining region is drained soon after its last value has expired', () =>
  run(async (calm) => {
    await fill(calm, 20, 1, { ttlMs: 4_000 });
    await calm.set('a', 'draining');
    await calm.sleep(6_000);
    expect(await storedValues(calm)).toBe(0);
  }));

test('a new leader commits the secondaries that a client has left', () =>
  run(async (calm) => {
    await calm.db.transaction((tx) => tx.getMany(['a', 'x']));
    calm.cluster.interceptTxn = (request, _, serve) =>
      request.type === 'commit' && request.keys.length > 1 ? new Promise(() => {}) : serve();
    await calm.db.transaction((tx) => ['a', 'b', 'c', 'x'].forEach((key) => tx.put(key, 'v')), { details: true });
    const { id, peers, leader } = await calm.region('a');
    await calm.carryOut(
      calm.admin.transferLeader(id, peers.find(({ storeId }) => storeId !== leader?.storeId)!.storeId),
    );
    await calm.sleep(200);
    expect(await storedValues(calm)).toBe(1);
    await calm.sleep(5_000);
    expect(await storedValues(calm)).toBe(4);
  }));

test('without PD, a versioned region reports expired values as absent', () =>
  run(async (calm) => {
    const { db } = calm;
    await db.transaction((tx) => tx.put('b', 'v'), { details: true });
    await fill(calm, 2, 1, { ttlMs: 1_000 });
    expect(await db.scan(all()).toArray()).toHaveLength(3);
    calm.cluster.crashPd('kill');
    await calm.sleep(1_100);
    expect(await db.get('a0', { timeoutMs: 5_000 })).toBeUndefined();
    expect(await db.scan(all(), { timeoutMs: 5_000 }).toArray()).toHaveLength(1);
  }));

test('a versioned region refuses deletions whose old values do not fit on the disk', () =>
  run(async (calm) => {
    const { db } = calm;
    const setBudget = (bytes: number) =>
      calm.cluster.machines.forEach(({ store }) => {
        const { space } = store!.cluster;
        const allowances = { ...space.measured.allowances, copy: bytes };
        space.measured = { allowances, isAmple: false, lockedBytes: 0, writtenBytes: space.writtenBytes };
      });
    const refusal = { code: 'DiskFull', message: expect.stringContaining('transactions.history') };
    await fill(calm, 10, 1_000);
    await db.transaction((tx) => tx.get('a'), { details: true });
    setBudget(5_000);
    await expect(db.deleteRange(prefix('a'), { timeoutMs: 1_000 })).rejects.toMatchObject(refusal);
    await db.deleteRange(prefix('a1'));
    setBudget(-1);
    await expect(db.delete('a2', { timeoutMs: 1_000 })).rejects.toMatchObject(refusal);
    await db.deleteRange(prefix('x'));
    expect(await storedValues(calm)).toBe(9);
  }));
