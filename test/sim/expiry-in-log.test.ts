/** Only the log decides what has expired, wherever a write or a read has waited. All keys here are in one region. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { LOOPBACK_SHAPE } from '../../jepsen-lite/network/line.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { prefix, utf8 } from '../../src/index.ts';
import { RegionAccess } from '../../src/kv/region-access.ts';
import type { Numbers } from '../support/txn-progress.ts';
import type { CalmCluster } from './calm-cluster.ts';
import { scenario } from './one-region-scenario.ts';

const leaderOf = async (calm: CalmCluster) => calm.machineOf((await calm.region('a')).leader);

async function followerOf(calm: CalmCluster) {
  const { id, peers, leader } = await calm.region('a');
  const peer = peers.find(({ storeId }) => storeId !== leader?.storeId)!;
  return { machine: calm.machineOf(peer), lead: () => calm.carryOut(calm.admin.transferLeader(id, peer.storeId)) };
}

const openAuction = (db: Numbers, ttlMs: number) =>
  db.transaction((tx) => ['e/index', 'e/record'].forEach((key) => tx.put(key, 1, { ttlMs })));

/** Resolves to whether the bid was accepted. */
const bid = (db: Numbers, beforeCommit: () => Promise<unknown> = () => Promise.resolve()) =>
  db.transaction(async (tx) => {
    const isOpen = await tx.has('e/record');
    await beforeCommit();
    if (isOpen) {
      tx.put('e/top-bid', 1);
    }
    return isOpen;
  });

const close = (db: Numbers) =>
  db.transaction(async (tx) => ((await tx.count(prefix('e/index'))).keys > 0 ? 'open' : tx.has('e/top-bid')));

test('a bid that waits for its timestamp beyond the end of its auction is refused', () =>
  scenario(async ({ calm, db, other }) => {
    await other.watchKey('b').ready;
    const { host } = await leaderOf(calm);
    await openAuction(db, 100);
    const block = (from: string, to: string) => from === 'pd' && to === host?.name;
    calm.cluster.network.blocks.add(block);
    const accepted = bid(db);
    await calm.sleep(120);
    const hasBid = await close(other);
    calm.cluster.network.blocks.delete(block);
    expect([hasBid, await accepted, await db.has('e/top-bid')]).toEqual([false, false, false]);
  }));

test('a touch that a barrier holds beyond the expiry finds no value', () =>
  scenario(async ({ calm, db }) => {
    const hold = (await leaderOf(calm)).store!.prepareHold(FULL_RANGE)!;
    await db.put('e', 1, { ttlMs: 100 });
    await calm.sleep(90);
    hold.begin(1_000);
    const touched = db.touch('e', 10_000);
    await calm.sleep(60);
    const rows = db.scan(prefix('e')).toArray();
    await calm.sleep(20);
    hold.end();
    expect([await touched, await rows]).toEqual([false, []]);
  }));

test('a TTL counts from the log entry, however long the write was held', () =>
  scenario(async ({ calm, db }) => {
    const hold = (await leaderOf(calm)).store!.prepareHold(FULL_RANGE)!;
    hold.begin(1_000);
    const written = [db.put('e', 1, { ttlMs: 300 }), db.touch('a', 300), db.increment('f', 1, { ttlMs: 300 })];
    await calm.sleep(400);
    hold.end();
    await Promise.all(written);
    for (const key of ['e', 'a', 'f']) {
      expect(await db.ttl(key)).toBeGreaterThan(280);
    }
  }));

test('a new leader whose clock is behind refuses a bid after the auction was closed', () =>
  scenario(async ({ calm, db, other }) => {
    const { machine, lead } = await followerOf(calm);
    const { store, host } = await leaderOf(calm);
    await openAuction(db, 900);
    // PD cannot correct the leader, whose clock now is 800 ms ahead.
    const block = (from: string, to: string) => from === 'pd' && to === host?.name;
    calm.cluster.network.blocks.add(block);
    store!.cluster.observe({ timeMs: store!.cluster.nowMs()! + 800, featureLevel: 0 });
    let hasBid: unknown;
    const accepted = await bid(db, async () => {
      if (hasBid === undefined) {
        await calm.sleep(110);
        hasBid = await close(other);
        calm.cluster.network.blocks.delete(block);
        await lead();
      }
    });
    expect([hasBid, accepted, await leaderOf(calm)]).toEqual([false, false, machine]);
  }));

test.each([false, true])(
  'a follower that becomes the leader during a scan shows an accepted bid (details: %s)',
  (details) =>
    scenario(async ({ calm, db, other }) => {
      await openAuction(db, 300);
      const beforeExpiry = calm.sleep(270);
      const { id, peers } = await calm.region('a');
      const leader = await leaderOf(calm);
      const options = { read: 'follower', details, timeoutMs: 20_000 } as const;
      const scan = () => other.scan(prefix('e/'), options).toArray();
      await Promise.all([scan(), scan()]);
      await beforeExpiry;
      // The follower gets its read index after the expiry, and the bid a little later.
      for (const to of calm.cluster.machines.keys()) {
        calm.cluster.network.line(`store-${leader.id}`, `store-${to}`).shape = { ...LOOPBACK_SHAPE, delayMs: 40 };
      }
      let isAtFollower = false;
      const accepted = calm.sleep(10).then(() => bid(db));
      // oxlint-disable-next-line typescript/unbound-method
      const { readPage } = RegionAccess.prototype;
      const pause = vi.spyOn(RegionAccess.prototype, 'readPage');
      onTestFinished(() => pause.mockRestore());
      pause.mockImplementationOnce(async function (this: RegionAccess, request, headerOf, entryOf) {
        const { storeId } = peers.find((peer) => peer.id === headerOf().peerId)!;
        const { id: follower } = calm.machineOf({ storeId });
        // The client must not get a quicker answer from another store.
        calm.cluster.network.blocks.add(
          (from, to) => from === 'client-1' && to.startsWith('store') && to !== `store-${follower}`,
        );
        isAtFollower = follower !== leader.id;
        await accepted;
        await calm.carryOut(calm.admin.transferLeader(id, storeId));
        return readPage.call(this, request, headerOf, entryOf);
      });
      const keys = (await scan()).map(({ key }) => key);
      expect([isAtFollower, await accepted, keys]).toEqual([true, true, ['e/top-bid']]);
    }),
);

test('the snapshot of a region shows an auction as open if it lacks a bid that is in flight', () =>
  scenario(async ({ calm, db }) => {
    await db.writeMany(Array.from({ length: 1_100 }, (_, i) => ({ type: 'put', key: `e/a${i}`, value: 1 })));
    await db.put('e/old', 1, { ttlMs: 1 });
    await openAuction(db, 100);
    const reconnect = calm.cutOff(await leaderOf(calm));
    const accepted = bid(db);
    await calm.sleep(130);
    const part = calm.admin.regionData().read({ start: utf8.encode('e/'), end: utf8.encode('f') });
    const rows = part.then((pages) => Array.fromAsync(pages));
    await calm.sleep(30);
    reconnect();
    const keys = (await rows)
      .flat()
      .slice(1_100)
      .map(({ key }) => utf8.decode(key));
    expect([await accepted, keys]).toEqual([true, ['e/index', 'e/record']]);
  }));

const READS: Record<string, (db: Numbers, keys: string[]) => Promise<string[]>> = {
  'a scan': async (db) => (await db.scan(prefix('e/'), { limit: 1_000 }).toArray()).map(({ key }) => key),
  'a scan with details': async (db) => (await db.scan(prefix('e/'), { details: true }).toArray()).map(({ key }) => key),
  'a transaction that gets': (db, keys) =>
    db.transaction(async (tx) => (await tx.getMany(keys)).flatMap((value, i) => (value ? [keys[i]!] : []))),
  'a transaction that scans': (db) =>
    db.transaction(async (tx) => (await tx.page(prefix('e/'), { limit: 1_000 })).entries.map(({ key }) => key)),
};

test.each(Object.entries(READS))(
  'steady expiry does not starve %s, which shows both keys of a pair or none',
  (_, read) =>
    scenario(async ({ calm, db, other }) => {
      const keys = ['e/a', 'e/b'].flatMap((start) => Array.from({ length: 60 }, (_, i) => start + (10_000 + i)));
      await db.transaction((tx) => keys.forEach((key, i) => tx.put(key, 1, { ttlMs: 100 + 10 * (i % 60) })));
      calm.cluster.machines.forEach(({ disk }) => disk.setBehavior({ writeDelayMs: [10, 15] }));
      const { scheduler } = calm.cluster;
      const startMs = scheduler.nowMs;
      await calm.sleep(110);
      // These readers remove only the second key of each pair.
      const removers = keys.slice(60).map((key, i) => calm.sleep(10 * i).then(() => other.get(key)));
      const sizes = new Set<number>();
      while (scheduler.nowMs < startMs + 500) {
        const askedMs = scheduler.nowMs;
        const found = await read(db, keys);
        const halves = ['e/a', 'e/b'].map((start) =>
          found.flatMap((key) => (key.startsWith(start) ? [key.slice(3)] : [])),
        );
        expect(halves[0]).toEqual(halves[1]);
        expect(scheduler.nowMs - askedMs).toBeLessThan(200);
        sizes.add(found.length);
      }
      await Promise.all(removers);
      expect(sizes.size).toBeGreaterThan(1);
    }),
);

test.each(Object.entries(READS))(
  '%s shows neither key of a pair if another reader has removed one of them during its own removal',
  (_, read) =>
    scenario(async ({ calm, db, other }) => {
      const ttls = { 'e/early': 100, 'e/index': 150, 'e/lasting': 60_000, 'e/record': 150 };
      await db.transaction((tx) => Object.entries(ttls).forEach(([key, ttlMs]) => tx.put(key, 1, { ttlMs })));
      // The barrier lets both removals enter the log together.
      const hold = (await leaderOf(calm)).store!.prepareHold(FULL_RANGE)!;
      hold.begin(1_000);
      await calm.sleep(120);
      const found = read(db, Object.keys(ttls));
      await calm.sleep(50);
      const record = other.get('e/record');
      await calm.sleep(20);
      hold.end();
      expect([await record, await found]).toEqual([undefined, ['e/lasting']]);
    }),
);

test.each<[string, (db: Numbers, keys: string[]) => Promise<number>]>([
  ['a count', async (db) => (await db.count(prefix('e/'))).keys],
  ['getMany', async (db, keys) => (await db.getMany(keys)).filter(Boolean).length],
  ['a scan with details', async (db) => (await READS['a scan with details']!(db, [])).length],
])('%s of a versioned region shows both keys of a pair or none', (_, read) =>
  scenario(async ({ calm, db, other }) => {
    await using snapshot = await db.snapshot();
    await snapshot.get('a');
    const keys = ['e/a', 'e/b'].flatMap((start) => Array.from({ length: 60 }, (_, i) => start + (10_000 + i)));
    await db.transaction((tx) => keys.forEach((key, i) => tx.put(key, 1, { ttlMs: 100 + 10 * (i % 60) })));
    calm.cluster.machines.forEach(({ disk }) => disk.setBehavior({ writeDelayMs: [10, 15] }));
    await calm.sleep(110);
    const removers = keys.slice(60).map((key, i) => calm.sleep(10 * i).then(() => other.get(key)));
    const counts = [];
    while (counts.length < 5) {
      counts.push(await read(db, keys));
    }
    await Promise.all(removers);
    expect([counts.filter((count) => count % 2 === 1), counts[2]! > 0]).toEqual([[], true]);
  }),
);

test('a read waits only once for a PD that is down', () =>
  scenario(async ({ calm, db }) => {
    await using snapshot = await db.snapshot();
    await snapshot.get('a');
    await db.put('e', 1, { ttlMs: 100 });
    calm.cluster.network.blocks.add((from, to) => from.startsWith('store') && to === 'pd');
    await calm.sleep(1_200);
    const startMs = calm.cluster.scheduler.nowMs;
    expect(await db.getMany(['a', 'e'])).toEqual([1, undefined]);
    expect(calm.cluster.scheduler.nowMs - startMs).toBeLessThan(1_500);
  }));
