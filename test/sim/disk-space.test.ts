/** Each kind of write is charged what it writes, and stores with little space protect themselves. The regions meet at `m`. */
import { describe, expect, test } from 'vitest';
import { regionId, storeId } from '../../src/base/ids.ts';
import { KIB } from '../../src/base/units.ts';
import { type Braid, prefix } from '../../src/index.ts';
import { proposeAdmin } from '../../src/region/admin-proposal.ts';
import type { Allowances } from '../../src/region/write/space-budget.ts';
import type { RaftStore } from '../../src/store/raft-store.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { TxnConfig } from './transactions/case.ts';

const VALUE_BYTES = 50 * KIB;
const KEYS = ['a0', 'a1', 'a2', 'a3'];
const ALL_BYTES = KEYS.length * VALUE_BYTES;
const REFUSED = { code: 'DiskFull', outcome: 'not-applied' };

const run = (script: (calm: CalmCluster) => Promise<void>, boundaries: readonly string[] = ['m']) =>
  CalmCluster.run(boundaries, script, { transactions: { tsoWindowMs: 5_000, historyMs: 600_000 } as TxnConfig });

const fill = (db: Braid, ttl: { ttlMs?: number } = {}) =>
  Promise.all(KEYS.map((key) => db.put(key, 'v'.repeat(VALUE_BYTES), ttl)));

const storesOf = ({ cluster }: CalmCluster) => [...cluster.machines.values()].map(({ store }) => store!);
const leaderOf = async (calm: CalmCluster) => calm.machineOf((await calm.region('a')).leader).store!;

function measure(store: RaftStore, bytes: number, others: Partial<Allowances> = {}): void {
  const { space } = store.cluster;
  const allowances = { put: bytes, copy: bytes, minority: Infinity, free: Infinity, ...others };
  space.measured = { allowances, isAmple: false, lockedBytes: store.lockedBytes(), writtenBytes: space.writtenBytes };
}

const KEEPERS = {
  snapshot: async (db: Braid) => void (await (await db.snapshot()).get('a')),
  watch: (db: Braid) => db.watch(prefix('a'), { previous: true }).ready,
};

const WRITES: Record<string, (db: Braid) => Promise<unknown>> = {
  put: (db) => db.put('a0', 'small'),
  delete: (db) => db.delete('a0'),
  touch: (db) => db.touch('a0', 600_000),
  'batch delete': (db) => db.writeMany(KEYS.map((key) => ({ type: 'delete', key }))),
  'one-phase commit': (db) => db.transaction((tx) => KEYS.forEach((key) => tx.delete(key))),
  'two-phase commit': (db) => db.transaction((tx) => tx.deleteRange(prefix('a'))),
};

describe.each(['snapshot', 'watch'] as const)('with an open %s', (keeper) => {
  test('a write is refused if its old values do not fit, and is otherwise charged at least what it writes', () =>
    run(async (calm) => {
      const db = calm.db.with({ timeoutMs: 1_000 });
      await KEEPERS[keeper](calm.db);
      const leader = await leaderOf(calm);
      const { engine } = leader.mailboxes.replicaOf(regionId((await calm.region('a')).id))!.ctx;
      const range: typeof WRITES = keeper === 'snapshot' ? { 'range deletion': () => db.deleteRange(prefix('a')) } : {};
      for (const [name, write] of Object.entries({ ...WRITES, ...range })) {
        measure(leader, Infinity);
        await fill(db);
        await calm.sleep(300);
        measure(leader, VALUE_BYTES - 1);
        await expect(write(db), name).rejects.toThrow('no space');
        await calm.sleep(300);
        measure(leader, 2.1 * ALL_BYTES);
        const before = engine.bytesWritten;
        await write(db);
        await calm.sleep(300);
        expect(engine.bytesWritten - before, name).toBeGreaterThan(VALUE_BYTES);
        // Raft and apply states are not charged.
        expect(leader.cluster.space.pendingBytes + KIB, name).toBeGreaterThan(engine.bytesWritten - before);
      }
      measure(leader, 0);
      expect(leader.cluster.space.pendingBytes).toBe(0);
    }));

  test('simultaneous deletions share the space', () =>
    run(async (calm) => {
      await fill(calm.db);
      await KEEPERS[keeper](calm.db);
      await calm.sleep(300);
      measure(await leaderOf(calm), 1.5 * VALUE_BYTES);
      const outcomes = await Promise.allSettled(KEYS.map((key) => calm.db.delete(key, { timeoutMs: 1_000 })));
      expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
    }));

  test('expired values that cannot be copied stay on the disk, and are read as absent', () =>
    run(async (calm) => {
      await KEEPERS[keeper](calm.db);
      await fill(calm.db, { ttlMs: 1_000 });
      await calm.sleep(300);
      const leader = await leaderOf(calm);
      measure(leader, 0);
      await calm.sleep(3_000);
      expect(await calm.db.get('a0')).toBeUndefined();
      expect(await calm.db.scan(prefix('a')).toArray()).toEqual([]);
      expect(leader.cluster.space.pendingBytes).toBeLessThan(VALUE_BYTES);
    }));
});

test('locks hold the space of their commit on every replica, and the commit is never refused', () =>
  run(async (calm) => {
    await fill(calm.db);
    await KEEPERS.snapshot(calm.db);
    const leader = await leaderOf(calm);
    const write = leader.write.bind(leader);
    let held: number[] = [];
    leader.write = (request) => {
      const [op] = request.ops;
      if (op?.type !== 'txn' || op.command.type !== 'commit') {
        return write(request);
      }
      void calm.sleep(1_000).then(() => {
        held = storesOf(calm).map((store) => Math.round(store.lockedBytes() / VALUE_BYTES));
        measure(leader, 0, { free: 0 });
        write(request);
      });
    };
    // The read in another region makes the commit take two phases.
    await calm.db.transaction((tx) => tx.get('z').then(() => tx.deleteRange(prefix('a'))));
    expect(held.filter((values) => values > 0)).toEqual([4, 4, 4]);
    await calm.until(async () => storesOf(calm).every((store) => store.lockedBytes() === 0));
  }));

test('a leader with ample space refuses what does not fit on a majority', () =>
  run(async (calm) => {
    await fill(calm.db);
    await KEEPERS.snapshot(calm.db);
    await calm.sleep(300);
    const leader = await leaderOf(calm);
    const followers = (await calm.region('a')).peers.filter((peer) => peer.storeId !== leader.storeId);
    const tight = followers.map((peer) => [storeId(peer.storeId), KIB] as const);
    leader.cluster.space.noteOthers(new Map(tight));
    await expect(calm.db.delete('a0', { timeoutMs: 1_000 })).rejects.toMatchObject(REFUSED);
    leader.cluster.space.noteOthers(new Map(tight.slice(1)));
    await calm.db.delete('a0');
  }));

test('a single full store gives up its leadership, takes no entries, and catches up when it has space', () =>
  run(async (calm) => {
    const full = await leaderOf(calm);
    const { engine } = full.mailboxes.replicaOf(regionId((await calm.region('a')).id))!.ctx;
    full.cluster.fullStores = [storeId(full.storeId)];
    measure(full, -1, { minority: -1 });
    const before = engine.bytesWritten;
    await fill(calm.db);
    await calm.sleep(2_000);
    expect(engine.bytesWritten - before).toBeLessThan(VALUE_BYTES);
    measure(full, Infinity);
    await calm.until(async () => engine.bytesWritten - before > ALL_BYTES);
  }));

test('a follower without space still takes the truncation of its log', () =>
  run(async (calm) => {
    const leader = await leaderOf(calm);
    const id = regionId((await calm.region('a')).id);
    const full = storesOf(calm).find((store) => store !== leader)!;
    const { node } = full.mailboxes.replicaOf(id)!;
    await fill(calm.db);
    await calm.sleep(2_000);
    measure(full, -1, { minority: -1 });
    const replica = leader.mailboxes.replicaOf(id)!;
    const index = replica.appliedIndex;
    expect(node.firstIndex).toBeLessThan(index);
    const command = { type: 'compact-log', index, term: replica.node.termAt(index) } as const;
    expect(proposeAdmin(replica, command, () => {}).type).toBe('proposed');
    await calm.until(async () => node.firstIndex > index);
    expect(full.cluster.space.measured.allowances.minority).toBe(-1);
  }));

test('new TTLs are charged for a value that is not on the disk yet', () =>
  run(async (calm) => {
    const db = calm.db.with({ timeoutMs: 1_000 });
    await db.get('a');
    measure(await leaderOf(calm), 10 * VALUE_BYTES);
    const writes = [db.put('a', 'v'.repeat(VALUE_BYTES)), ...Array.from({ length: 20 }, () => db.touch('a', 600_000))];
    const { length } = (await Promise.allSettled(writes)).filter(({ status }) => status === 'fulfilled');
    expect(length).toBeGreaterThan(1);
    expect(length).toBeLessThan(10);
  }));

describe('the margin of a deletion', () => {
  const PREFIXES = ['a', 'n', 'x'];
  const DELETIONS: Record<string, (db: Braid, start: string) => Promise<unknown>> = {
    'tx.deleteRange': (db, start) => db.transaction((tx) => tx.deleteRange(prefix(start))),
    deleteRange: (db, start) => db.deleteRange(prefix(start)),
  };

  /** Runs a script on three versioned regions of `ALL_BYTES` each, which so many different stores lead. */
  const runWithLeaders = (leaders: number, script: (calm: CalmCluster, db: Braid) => Promise<void>) =>
    run(
      async (calm) => {
        const snapshot = await calm.db.snapshot();
        for (const [at, start] of PREFIXES.entries()) {
          const [region, { storeId: target }] = [await calm.region(start), storesOf(calm)[at % leaders]!];
          if (region.leader?.storeId !== target) {
            await calm.carryOut(calm.admin.transferLeader(region.id, target));
          }
          await Promise.all(KEYS.map((key) => calm.db.put(start + key, 'v'.repeat(VALUE_BYTES))));
          await snapshot.get(start);
        }
        await calm.sleep(300);
        await script(calm, calm.db.with({ timeoutMs: 1_000 }));
      },
      ['m', 'w'],
    );

  /** Gives all stores the same allowances, in multiples of the values of one region. */
  function measureAll(calm: CalmCluster, copy: number, free: number): void {
    for (const store of storesOf(calm)) {
      measure(store, copy * ALL_BYTES, { free: free * ALL_BYTES });
      const others = storesOf(calm).filter((other) => other !== store);
      store.cluster.space.noteOthers(new Map(others.map((other) => [storeId(other.storeId), copy * ALL_BYTES])));
    }
  }

  describe.each(Object.entries(DELETIONS))('%s', (_, remove) => {
    test.each([1, 2, 3])(
      'with %i leaders, it needs its copies once above the reserve, and once per leader in all',
      (leaders) =>
        runWithLeaders(leaders, async (calm, db) => {
          measureAll(calm, 0.99, 100);
          await expect(remove(db, 'a')).rejects.toMatchObject(REFUSED);
          measureAll(calm, Math.min(1.05, 0.99 * leaders), 0.99 * leaders);
          await expect(remove(db, 'a')).rejects.toMatchObject(REFUSED);
          measureAll(calm, 1.05, 1.05 * leaders);
          await remove(db, 'a');
          expect(await db.scan(prefix('a')).toArray()).toEqual([]);
        }),
    );

    test('three leaders together never admit more than the disks hold', () =>
      runWithLeaders(3, async (calm, db) => {
        const admitted = async (): Promise<number> =>
          (await Promise.allSettled(PREFIXES.map((start) => remove(db, start)))).filter(
            ({ status }) => status === 'fulfilled',
          ).length;
        measureAll(calm, 2, 2.99);
        expect(await admitted()).toBe(0);
        measureAll(calm, 2, 3.1);
        expect(await admitted()).toBe(3);
      }));

    test('a leader with much more space does not count on the reserves of its followers', () =>
      runWithLeaders(3, async (calm, db) => {
        for (const followersHave of [2.9, 3.1]) {
          measureAll(calm, followersHave, 100);
          measure(await leaderOf(calm), 1_000 * ALL_BYTES, { free: 1_010 * ALL_BYTES });
          await (followersHave < 3 ? expect(remove(db, 'a')).rejects.toMatchObject(REFUSED) : remove(db, 'a'));
        }
      }));

    test('it succeeds after the next measurement if only earlier charges are in the way', () =>
      runWithLeaders(1, async (calm) => {
        measureAll(calm, 2.1, 100);
        await remove(calm.db, 'a');
        let isDone = false;
        const second = remove(calm.db, 'n').then(() => (isDone = true));
        await calm.sleep(1_000);
        expect(isDone).toBe(false);
        measureAll(calm, 1.05, 100);
        await second;
      }));
  });

  test('an overwrite does not count on the reserve', () =>
    runWithLeaders(3, async (calm, db) => {
      measureAll(calm, 2.9 / KEYS.length, 100);
      await expect(db.put('aa0', 'small')).rejects.toMatchObject(REFUSED);
      await db.delete('aa0');
    }));
});
