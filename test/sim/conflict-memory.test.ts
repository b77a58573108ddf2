/** Changes that the leader's memory of recent writes has not seen, and that the histories of the profile `conflicts` seldom reach. */
import { expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { encodeDataValue } from '../../src/codec/data-value.ts';
import { dataKey } from '../../src/engine/index.ts';
import { EngineWriteBatch } from '../../src/engine/write-batch.ts';
import { range, type Transaction } from '../../src/index.ts';
import { numbersOf } from '../support/txn-progress.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { Machine } from './full-cluster.ts';

/** Edits a key in the files of a follower, and reloads the region from there. The first leader then leads again. */
async function importValue(calm: CalmCluster, key: string, value: number): Promise<void> {
  const { cluster, admin } = calm;
  const { edits } = cluster.invariants.model;
  await calm.set(key, 'unavailable');
  const { id, leader, peers } = await calm.region(key);
  const machine = calm.machineOf(peers.find((peer) => peer.id !== leader?.id));
  const region = cluster.invariants.model.regions.get(id)!;
  const hasCaughtUp = ({ store }: Machine): boolean =>
    store
      ?.status()
      .some((one) => one.region.id === id && one.fence === undefined && one.appliedIndex === region.index) === true;
  await calm.until(async () => hasCaughtUp(machine));

  cluster.crashStore(machine.id, 'kill');
  const stored = encodeDataValue(utf8(String(value)), 0);
  const batch = new EngineWriteBatch();
  batch.put(dataKey(utf8(key)), stored);
  const database = machine.disk.findOrCreate('db', false);
  database.open(calm);
  database.complete(database.begin([batch], 0));
  database.release();
  edits.onEdit({ store: machine.storeId, region: region.descriptor, key: utf8(key), stored });
  cluster.bootStore(machine.id);
  await calm.until(async () => hasCaughtUp(machine));

  const { maintenance } = admin.withReason(edits.askToTrust(machine.storeId));
  await maintenance.reload([region.descriptor.range], { storeId: machine.storeId, authoritative: true });
  await calm.until(async () => (await maintenance.reloadStatus())?.state !== 'running');
  await calm.until(async () => (await numbersOf(calm.db).get(key)) === value);
  await calm.until(async () => hasCaughtUp(calm.machineOf(leader)));
  await calm.until(async () => {
    await calm.carryOut(admin.transferLeader(id, leader!.storeId));
    return (await calm.region(key)).leader?.storeId === leader?.storeId;
  });
}

/** Two transactions read the absent key a and its range. They commit after `change`, which must set that key to 7. */
const expectConflicts = (change: (calm: CalmCluster) => Promise<void>): Promise<void> =>
  CalmCluster.run(['m'], async (calm) => {
    const db = numbersOf(calm.db).with({ timeoutMs: 60_000 });
    const changed = calm.sleep(100).then(() => change(calm));
    const copy = async (
      target: string,
      read: (tx: Transaction<string, number>) => Promise<number>,
    ): Promise<number | undefined> => {
      await db.transaction(async (tx) => {
        tx.put(target, await read(tx));
        await changed;
      });
      return db.get(target);
    };
    const copies = await Promise.all([
      copy('c', async (tx) => (await tx.get('a')) ?? 0),
      copy('d', async (tx) => (await tx.count(range('a', 'b'))).keys),
    ]);
    expect(copies).toEqual([7, 1]);
  });

test('a value that a reload has imported conflicts with earlier reads', () =>
  expectConflicts((calm) => importValue(calm, 'a', 7)));

test('a write under the previous leader conflicts with earlier reads', () =>
  expectConflicts(async (calm) => {
    const db = numbersOf(calm.db);
    const { id, leader, peers } = await calm.region('a');
    await db.put('a', 7);
    await calm.carryOut(calm.admin.transferLeader(id, peers.find((peer) => peer.id !== leader?.id)!.storeId));
    // This read starts the memory of the new leader.
    await db.transaction((tx) => tx.get('b'));
  }));
