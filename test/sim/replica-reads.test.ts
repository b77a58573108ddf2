/** Follower and nearest reads in the situations for which people choose them, on the whole stack. */
import { expect, test, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { all, type Braid, utf8 as text } from '../../src/index.ts';
import { MsgType } from '../../src/raft/types.ts';
import { storeMessage } from '../../src/region/hibernation/liveness.ts';
import { longTest } from '../support/depth.ts';
import { numbered } from '../support/stubs.ts';
import type { Machine } from './full-cluster.ts';
import { Zones } from './nearest-scripts.ts';

const NEAREST = { read: 'nearest', maxStaleMs: 5_000 } as const;
const FOLLOWER = { read: 'follower' } as const;
const TWO_IN_ZONE = { zones: ['z1', 'z3', 'z3'] };

const viewOf = async (zones: Zones, options: typeof NEAREST | typeof FOLLOWER, zone?: string) =>
  (await zones.connect(zone)).withCodec({ key: text, value: text }).with(options);
const machine = ({ calm }: Zones, n: number): Machine => calm.cluster.machines.get(n)!;
const replicasOn = ({ store }: Machine) => [...store!.inspect().replicas.values()].map(({ fsm }) => fsm.replica);

/** Reads every 50 ms, and returns how long each read took and the machines that served them. */
async function readFor(zones: Zones, db: Braid<string, string>, ms: number, timeoutMs?: number) {
  const { scheduler, machines } = zones.calm.cluster;
  zones.sent.length = 0;
  const reads: Promise<number>[] = [];
  for (let left = ms; left > 0; left -= 50) {
    const startMs = scheduler.nowMs;
    reads.push(db.get('a', { timeoutMs }).then(() => scheduler.nowMs - startMs));
    await zones.calm.sleep(50);
  }
  const tookMs = await Promise.all(reads);
  const served = new Set(zones.sent.filter(({ outcome }) => outcome === 'ok').map(({ storeId }) => storeId));
  return { tookMs, servedBy: [1, 2, 3].filter((n) => served.has(machines.get(n)!.storeId)) };
}

test.each([
  [5_000, 0],
  [5_000, 2_000],
  [Infinity, 0],
  [Infinity, 700],
])(
  'a value that is always renewed in time is never absent, with a bound of %d and a delay of %i ms',
  (maxStaleMs, delayMs) =>
    Zones.run(async (zones) => {
      const { calm } = zones;
      await calm.db.put('a', '1', { ttlMs: 1_500 });
      await calm.sleep(500);
      const db = (await viewOf(zones, NEAREST)).with({ maxStaleMs });
      zones.delayToNear(delayMs);
      const seen = new Set<unknown>();
      for (let n = 0; n < 100; n++) {
        if (n % 10 === 0) {
          await calm.db.put('a', '1', { ttlMs: 1_500 });
        }
        const reads = [
          db.get('a'),
          ...[{ limit: 9 }, { limit: 9, details: true }].map(
            async (how) => (await db.scan(all(), how).toArray())[0]?.value,
          ),
        ];
        reads.forEach((read) => void read.then((value) => seen.add(value)));
        await calm.sleep(100);
      }
      expect([...seen]).toEqual(['1']);
    }),
);

test('a replica needs no leader for an expired value once a read has had it removed', () =>
  Zones.run(async (zones) => {
    await zones.calm.db.put('a', '1', { ttlMs: 500 });
    const db = await viewOf(zones, NEAREST);
    await readFor(zones, db, 2_500);
    zones.cutZone();
    expect(await db.get('a')).toBeUndefined();
  }));

test.each([
  [500, 5_000, 2_700],
  [500, 200, 100],
  [1_500, 5_000, 100],
])(
  '%i ms after a cut, a read of any age with a timeout of %i ms hides an expired value within %i ms',
  (cutMs, timeoutMs, withinMs) =>
    Zones.run(async (zones) => {
      const { calm } = zones;
      await calm.db.put('a', '1', { ttlMs: 800 });
      const db = (await viewOf(zones, NEAREST)).with({ maxStaleMs: Infinity });
      await readFor(zones, db, 500);
      await db.get('a', { read: 'leader' });
      zones.cutZone();
      await calm.sleep(cutMs);
      const startMs = calm.cluster.scheduler.nowMs;
      expect(await db.get('a', { timeoutMs })).toBeUndefined();
      expect(calm.cluster.scheduler.nowMs - startMs).toBeLessThan(withinMs);
    }),
);

test('follower reads leave a lagging replica promptly, and return to it', () =>
  Zones.run(async (zones) => {
    const db = await viewOf(zones, FOLLOWER);
    zones.delayToNear(700);
    const [{ tookMs, servedBy }] = await Promise.all([readFor(zones, db, 8_000), zones.keepWriting('a', 8_000)]);
    expect(servedBy).toEqual([2]);
    expect(Math.max(...tookMs)).toBeLessThan(1_000);
    expect(Math.max(...tookMs.slice(30))).toBeLessThan(100);
    zones.delayToNear(0);
    await readFor(zones, db, 6_000);
    expect((await readFor(zones, db, 2_000)).servedBy).toEqual([2, 3]);
  }));

test.each([FOLLOWER, NEAREST])(
  'reads with %j leave a frozen store within a deadline of 1 s, and return to it',
  (options) =>
    Zones.run(async (zones) => {
      const [connected, fresh] = [await viewOf(zones, options), await viewOf(zones, options)];
      await readFor(zones, connected, 3_000);
      zones.near.host!.clock.stall(8_000);
      const [{ tookMs }] = await Promise.all([
        readFor(zones, connected, 6_000, 1_000),
        readFor(zones, fresh, 6_000, 1_000),
      ]);
      expect(Math.max(...tookMs)).toBeLessThan(450);
      expect(Math.max(...tookMs.slice(15))).toBeLessThan(50);
      await readFor(zones, connected, 6_000);
      expect((await readFor(zones, connected, 2_000)).servedBy).toContain(3);
    }),
);

test('follower reads stay at stores that are only far away', () =>
  Zones.run(async (zones) => {
    for (const n of [1, 2, 3]) {
      zones.calm.cluster.network.line(`store-${n}`, 'client-near-0').shape = { delayMs: 450, bytesPerSecond: Infinity };
    }
    const { tookMs, servedBy } = await readFor(zones, await viewOf(zones, FOLLOWER), 3_000);
    expect(Math.min(...tookMs)).toBeGreaterThan(450);
    expect(servedBy).toEqual([2, 3]);
    expect(zones.sent.filter(({ outcome }) => outcome !== 'ok')).toEqual([]);
  }));

test('follower reads do not wait for PD or a backoff while a store lacks its replica', () =>
  Zones.run(async (zones) => {
    const db = await viewOf(zones, FOLLOWER);
    await readFor(zones, db, 1_000);
    // A store that has missed a split does not know the new region.
    zones.calm.cutOff(zones.near);
    await zones.calm.carryOut(zones.calm.admin.splitRegion((await zones.calm.region('a')).id, [utf8('c')]));
    await db.get('a', { read: 'leader' });
    const { tookMs, servedBy } = await readFor(zones, db, 4_000);
    expect(servedBy).toEqual([2]);
    expect(Math.max(...tookMs)).toBeLessThan(20);
    expect(zones.sent.filter(({ outcome }) => outcome !== 'ok').length).toBeLessThanOrEqual(3);
  }));

test('a follower read that cannot reach the leader succeeds once the followers have caught up', () =>
  Zones.run(async (zones) => {
    const { calm } = zones;
    const { network } = calm.cluster;
    await calm.db.put('a', '1');
    const db = await viewOf(zones, FOLLOWER);
    await db.get('a');
    network.blocks.add(
      (from, to) => [from, to].includes('store-1') && [from, to].some((name) => name.startsWith('client-near')),
    );
    await readFor(zones, db, 500);
    machine(zones, 1).host!.clock.stall(600);
    expect(await db.get('a')).toBe('1');
  }));

test('a nearest read reaches the leader after many replicas of its zone have refused', () =>
  Zones.run(
    async (zones) => {
      const { calm } = zones;
      const { id } = await calm.region('a');
      await calm.admin.setSwitch('learner-checker', false);
      for (const n of [4, 5]) {
        await calm.carryOut(calm.admin.addPeer(id, machine(zones, n).storeId, { learner: true }));
      }
      const db = (await viewOf(zones, NEAREST)).with({ ...NEAREST, maxStaleMs: 0 });
      expect(await db.get('a')).toBeUndefined();
      expect(zones.sent.length).toBe(5);
    },
    { stores: 5, zones: ['z1', 'z3', 'z3', 'z3', 'z3'] },
  ));

test('a store that has restarted gets follower reads again from a program that only reads', () =>
  Zones.run(async (zones) => {
    const db = await viewOf(zones, FOLLOWER);
    await readFor(zones, db, 1_000);
    zones.calm.cluster.crashStore(3, 'keep-all');
    await readFor(zones, db, 10_000);
    expect((await readFor(zones, db, 2_000)).servedBy).toEqual([2, 3]);
  }));

test('a program that only reads at followers spares a new leader, and uses the former one', () =>
  Zones.run(async (zones) => {
    const db = await viewOf(zones, FOLLOWER);
    await readFor(zones, db, 1_000);
    await zones.lead('a', 2);
    await readFor(zones, db, 10_000);
    expect((await readFor(zones, db, 1_000)).servedBy).toEqual([1, 3]);
  }));

test('follower reads of many regions look up at most one of them a second', () =>
  Zones.run(async (zones) => {
    const { calm } = zones;
    const keys = ['b', 'c', 'd', 'e', 'f', 'g', 'h', 'i'];
    await calm.carryOut(calm.admin.splitRegion((await calm.region('a')).id, keys.map(utf8)));
    let lookups = 0;
    const { braid } = await calm.cluster.connect('client-near', {
      regionCacheMax: 100,
      onTrace: (event) => void (lookups += Number(event.type === 'rpc' && event.method.endsWith('/GetRegion'))),
    });
    await braid.getMany(keys, FOLLOWER);
    await calm.sleep(10_000);
    lookups = 0;
    for (let n = 0; n < 10; n++) {
      await Promise.all([braid.getMany(keys, FOLLOWER), calm.sleep(300)]);
    }
    expect(lookups).toBe(3);
  }));

test('clients share the replicas of their zone, and use the other one if theirs lags or fails', () =>
  Zones.run(async (zones) => {
    const [views, chosen] = [[] as Braid<string, string>[], [] as string[]];
    for (let n = 0; n < 8; n++) {
      views.push(await viewOf(zones, { ...NEAREST }));
      await readFor(zones, views[n]!, n === 0 ? 3_000 : 100);
      chosen.push((await readFor(zones, views[n]!, 200)).servedBy.join());
    }
    expect(new Set(chosen)).toEqual(new Set(['2', '3']));
    const db = views[chosen.indexOf('3')]!.with({ ...NEAREST, maxStaleMs: 2_500 });
    zones.delayToNear(3_000);
    await readFor(zones, db, 3_000);
    expect((await readFor(zones, db, 3_000)).servedBy).toEqual([2]);
    zones.delayToNear(0);
    await readFor(zones, db, 6_000);
    expect((await readFor(zones, db, 500)).servedBy).toEqual([3]);
    zones.calm.cluster.network.blocks.add((from, to) => [from, to].includes('store-1'));
    zones.calm.failDisk(zones.near);
    expect((await readFor(zones, db.with({ ...NEAREST, maxStaleMs: 60_000 }), 1_000)).servedBy).toEqual([2]);
  }, TWO_IN_ZONE));

test('a pause that only a replica that is cut off still shows does not fail a read', () =>
  Zones.run(async (zones) => {
    const { calm } = zones;
    await calm.db.put('a', '1');
    const db = (await viewOf(zones, NEAREST)).with({ onPaused: 'fail' });
    await calm.set('a', 'paused');
    await calm.sleep(1_000);
    await expect(db.get('a')).rejects.toMatchObject({ code: 'MaintenancePaused' });
    calm.cutOff(zones.near);
    await calm.set('a', 'resume');
    expect(await db.get('a')).toBe('1');
  }));

test('a misspelled zone causes a warning that names the zones', () =>
  Zones.run(async (zones) => {
    using warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
    await readFor(zones, await viewOf(zones, NEAREST, 'z2'), 500);
    expect(warn).not.toHaveBeenCalled();
    await readFor(zones, await viewOf(zones, NEAREST, 'z-2'), 500);
    expect(warn.mock.calls).toEqual([[expect.stringMatching(/"z-2".*z1, z2, z3/), { code: 'BRAID_UNKNOWN_ZONE' }]]);
  }));

test('five gets a second in a region that is awake do not wait for a quorum', () =>
  Zones.run(
    async (zones) => {
      const { calm } = zones;
      const { scheduler, network, rng } = calm.cluster;
      for (const to of ['store-2', 'store-3']) {
        network.line('store-1', to).shape = { delayMs: 20, bytesPerSecond: Infinity };
      }
      let [waited, heartbeats] = [0, 0];
      const { store } = machine(zones, 2);
      const receive = store!.receive.bind(store);
      const { id } = await calm.region('a');
      store!.receive = (message) => {
        const { regionId, body } = message;
        heartbeats += Number(regionId === id && body.type === 'raft' && body.message.type === MsgType.Heartbeat);
        receive(message);
      };
      const beganMs = scheduler.nowMs;
      for (let n = 0; n < 100; n++) {
        await calm.sleep(-200 * Math.log(1 - rng.float()));
        const startMs = scheduler.nowMs;
        await calm.db.get('a');
        waited += Number(scheduler.nowMs - startMs >= 20);
      }
      expect(waited).toBeLessThanOrEqual(3);
      // One heartbeat is due every 200 ms, and some reads renew a lease that is about to end.
      expect(heartbeats).toBeLessThan((1.7 * (scheduler.nowMs - beganMs)) / 200);
    },
    { leaderLeaseMs: 250, raftstore: { hibernateFromRegions: 0 } },
  ));

test.each([FOLLOWER, NEAREST])('reads with %j count for statistics, merges and splits', (options) =>
  Zones.run(
    async (zones) => {
      const { calm } = zones;
      const keys = numbered(40, (i) => `k${String(i).padStart(2, '0')}`);
      await calm.db.writeMany([...keys, 'x'].map((key) => ({ type: 'put', key, value: 'v' })));
      const db = await viewOf(zones, options);
      const read = async (seconds: number, perTurn: number): Promise<void> => {
        for (let n = 0; n < 10 * seconds; n++) {
          await Promise.all([...numbered(perTurn, () => db.get(calm.cluster.rng.pick(keys))), calm.sleep(100)]);
        }
      };
      await read(4, 4);
      await calm.admin.setSwitch('merge-checker', true);
      await read(6, 4);
      expect((await calm.admin.regions()).regions.length).toBe(2);
      expect((await calm.region('a')).bytesReadPerSecond).toBeGreaterThan(100);
      await read(14, 12);
      expect((await calm.region('k00')).id).not.toBe((await calm.region('k39')).id);
    },
    {
      placement: { mergeQpsMax: 8, splitMergeIntervalMs: 5_000 },
      raftstore: { loadSplitQps: 80, loadSplitDetectMs: 6_000, splitCheckMs: 2_000 },
    },
  ),
);

longTest('renewals after a short pause of a store wake few regions', () =>
  Zones.run(
    async (zones) => {
      const { calm } = zones;
      const keys = numbered(200, (i) => `k${String(i).padStart(3, '0')}`);
      await calm.carryOut(calm.admin.splitRegion((await calm.region('a')).id, keys.map(utf8)));
      const db = await viewOf(zones, NEAREST);
      const leader = machine(zones, 1);
      const awake = (): number => replicasOn(leader).filter(({ hibernation }) => !hibernation.isHibernating).length;
      await db.getMany(keys);
      await calm.until(() => Promise.resolve(awake() < 5));
      let most = 0;
      const watch = async (ms: number): Promise<void> => {
        for (let left = ms; left > 0; left -= 10) {
          await calm.sleep(10);
          most = Math.max(most, awake());
        }
      };
      // The first pause begins while the reads of a request for renewals wait in the mailboxes.
      const store = leader.store!;
      const receive = store.receive.bind(store);
      store.receive = (message) => {
        receive(message);
        if (message.body.type === 'freshness-request') {
          store.receive = receive;
          leader.host!.clock.stall(600);
        }
      };
      await watch(2_500);
      for (let pause = 0; pause < 5; pause++) {
        leader.host!.clock.stall(600);
        await watch(1_200);
      }
      expect(most).toBeGreaterThan(5);
      expect(most).toBeLessThan(60);
    },
    {
      leaderLeaseMs: 250,
      raftstore: { hibernateFromRegions: 1, abnormalLeaderMissingMs: 600_000, maxLeaderMissingMs: 1_200_000 },
    },
  ),
);

test('successive requests for renewals give their wakes to different regions', () =>
  Zones.run(async (zones) => {
    const leader = machine(zones, 1);
    const regions = replicasOn(leader).map(({ region }) => ({ regionId: region.id, version: 0, index: 0 }));
    using offer = vi.spyOn(leader.store!.mailboxes, 'offer');
    const first = new Set<unknown>();
    for (let askedAtMs = 0; askedAtMs < 5_000; askedAtMs += 1_000) {
      offer.mockClear();
      const body = { type: 'freshness-request', incarnation: 0, askedAtMs, regions } as const;
      leader.store!.receive(storeMessage(zones.near.store!.storeId, leader.storeId, body));
      first.add(offer.mock.calls[0]![0].fsm.replica.regionId);
    }
    expect(first).toEqual(new Set(regions.map(({ regionId }) => regionId)));
  }));

const termsOf = (zones: Zones): number[] => replicasOn(machine(zones, 2)).map(({ node }) => node.term);

test.each([0, 1])(
  'the regions of a frozen store serve after one election timeout (hibernation from %i regions)',
  (hibernateFromRegions) =>
    Zones.run(
      async (zones) => {
        const { calm } = zones;
        const { scheduler } = calm.cluster;
        await calm.carryOut(
          calm.admin.splitRegion((await calm.region('a')).id, ['b', 'c', 'd', 'e', 'f', 'g'].map(utf8)),
        );
        await calm.sleep(3_000);
        const startMs = scheduler.nowMs;
        machine(zones, 1).host!.clock.stall(10_000);
        const leaders = (): number =>
          [2, 3].flatMap((n) => replicasOn(machine(zones, n))).filter(({ isLeader }) => isLeader).length;
        await calm.until(() => Promise.resolve(leaders() === 8));
        // The next heartbeat was due up to 200 ms after the freeze, and `until` looks every 100 ms.
        expect(scheduler.nowMs - startMs).toBeLessThanOrEqual(1_400);
      },
      { raftstore: { hibernateFromRegions } },
      // In about one seed of ten, one region splits its vote and needs a second timeout.
      3,
    ),
);

test('neither a short pause of the leader nor a long one of its followers causes an election', () =>
  Zones.run(async (zones) => {
    const before = termsOf(zones);
    for (const [paused, ms] of [
      [[1], 700],
      [[2], 3_000],
      [[3], 3_000],
      [[2, 3], 900],
    ] as const) {
      paused.forEach((n) => machine(zones, n).host!.clock.stall(ms));
      await zones.calm.sleep(ms + 2_000);
    }
    expect(termsOf(zones)).toEqual(before);
  }));

test.each(['idle', 'busy'])(
  'neither a reset nor a pause just below the election timeout replaces the leaders of a store that is %s',
  (load) =>
    Zones.run(
      async (zones) => {
        const { calm } = zones;
        const before = termsOf(zones);
        // A short random timeout of Raft itself could end within the pause, so all followers get the longest one.
        for (const { node } of [2, 3].flatMap((n) => replicasOn(machine(zones, n)))) {
          node.internals.randomizedElectionTimeout = 19;
        }
        for (let round = 0; round < 6; round++) {
          for (let n = 0; n < 20; n++) {
            await Promise.all([load === 'busy' && calm.db.put('a', '1'), calm.sleep(50)]);
          }
          await calm.sleep(load === 'busy' ? 0 : 37 * round);
          machine(zones, 1).host!.clock.stall(load === 'busy' ? 920 : 980);
          await Promise.all([load === 'busy' && calm.db.put('a', '1'), calm.sleep(1_500)]);
          calm.cluster.network.reset(`store-${1 + (round % 3)}`);
        }
        expect(termsOf(zones)).toEqual(before);
      },
      { raftstore: { hibernateFromRegions: 0 } },
    ),
);

test('a reset causes no election if a heartbeat is due before the store has reconnected', () =>
  Zones.run(
    async (zones) => {
      const { calm } = zones;
      const before = termsOf(zones);
      // The resets visit the whole heartbeat interval.
      for (let round = 0; round < 20; round++) {
        await calm.sleep(810);
        calm.cluster.network.reset('store-1');
      }
      await calm.sleep(1_000);
      expect(termsOf(zones)).toEqual(before);
    },
    { leaderLeaseMs: 250, raftstore: { hibernateFromRegions: 0 } },
  ));
