/** Reads at the nearest replica, on the whole stack. */
import { describe, expect, test, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import { openData } from '../../src/client/connect.ts';
import { all, type ReadOptions, utf8 as text } from '../../src/index.ts';
import { storeMessage } from '../../src/region/hibernation/liveness.ts';
import { longTest } from '../support/depth.ts';
import { importPlanted } from '../support/planted.ts';
import { readPastFaults, SCRIPTS, Zones } from './nearest-scripts.ts';
import { draw, runCase } from './worlds.ts';

const FIVE_SECONDS = { read: 'nearest', maxStaleMs: 5_000 } as const;
const ANY_AGE = { read: 'nearest', maxStaleMs: Infinity } as const;
const TEXT = { key: text, value: text };

/** Returns a view whose replicas are being kept fresh. */
async function warmView(zones: Zones, zone?: string | null) {
  const db = (await zones.connect(zone)).withCodec(TEXT).with(FIVE_SECONDS);
  for (let n = 0; n < 3; n++) {
    await db.getMany(['a', 'x']);
    await zones.calm.sleep(500);
  }
  zones.sent.length = 0;
  return db;
}

const storesAsked = ({ sent }: Zones) => [...new Set(sent.map(({ storeId }) => storeId))];
const replicasOn = ({ near }: Zones) => [...near.store!.inspect().replicas.values()].map(({ fsm }) => fsm.replica);

describe('the promise', () => {
  test.each(Object.entries(SCRIPTS))('holds when %s', async (_, script) => {
    await expect(script()).resolves.toBeUndefined();
  });

  longTest.each([
    ['freshness-counts-from-the-answer', 'the answers of the leader take longer than the bound'],
    ['leader-renews-without-its-lease', 'a leader was replaced while it was paused'],
    ['split-part-is-born-fresh', 'a lagging replica splits'],
    ['frozen-source-stays-fresh', 'a replica of the source does not learn that its merge is committed'],
    ['locked-key-is-as-fresh-as-its-replica', 'a transaction is acknowledged long before its last key is committed'],
  ] as const)('its checker finds %s', async (defect, script) => {
    const planted = await importPlanted<{ SCRIPTS: typeof SCRIPTS }>('test/sim/nearest-scripts.ts', defect);
    await expect(planted.SCRIPTS[script]()).rejects.toThrow(/had been acknowledged \d+ ms earlier/);
  });

  longTest.each(['merge-storm', 'full', 'transactions', 'swarm', 'unhealed'] as const)(
    'is checked in the profile %s',
    async (profile) => {
      const { failure, stats } = await runCase(draw(profile, 4));
      expect(failure).toBeUndefined();
      expect(stats.checks['nearest reads'] ?? stats.actions['nearest reads']).toBeGreaterThan(10);
    },
  );
});

describe('a read is prompt while a usable replica exists', () => {
  test.each([{ read: 'follower' }, FIVE_SECONDS, { ...FIVE_SECONDS, maxStaleMs: 9_000 }] as const)(
    'with %j',
    async (options) => {
      expect((await readPastFaults(options))[`${options.read} reads served`]).toBeGreaterThan(50);
    },
  );

  longTest.each([
    ['lagging-follower-keeps-its-reads', { read: 'follower' }],
    ['nearest-read-stays-at-a-stale-replica', { read: 'nearest', maxStaleMs: 1_500 }],
  ] as const)('its checker finds %s', async (defect, options) => {
    const planted = await importPlanted<{ readPastFaults: typeof readPastFaults }>(
      'test/sim/nearest-scripts.ts',
      defect,
    );
    await expect(planted.readPastFaults(options)).rejects.toThrow(/although a replica has been usable for \d+ ms/);
  });
});

test('every kind of read is served in the zone, and calls that write read at the leader', () =>
  Zones.run(async (zones) => {
    await zones.calm.db.put('a', '1', { ttlMs: 600_000 });
    await zones.calm.db.put('x', '2');
    const db = await warmView(zones);
    const keysOf = (entries: readonly { key: string }[]) => entries.map(({ key }) => key);
    expect([await db.get('a'), await db.has('x'), await db.ttl('x')]).toEqual(['1', true, Infinity]);
    expect(await db.sub('a').get('', { details: true })).toMatchObject({ value: '1' });
    expect(keysOf(await db.scan(all(), { reverse: true, details: true }).toArray())).toEqual(['x', 'a']);
    expect(keysOf((await db.page(all(), { limit: 5 })).entries)).toEqual(['a', 'x']);
    expect(await db.count(all())).toEqual({ keys: 2, bytes: 4 });
    expect(storesAsked(zones)).toEqual([zones.near.storeId]);

    zones.delayToNear(3_000);
    await zones.calm.db.put('x', '3');
    expect([await db.get('x'), await db.get('x', { read: 'leader' })]).toEqual(['2', '3']);
    zones.sent.length = 0;
    expect((await db.update('x', (value) => value)).value).toBe('3');
    expect(await db.transaction((tx) => tx.get('x'))).toBe('3');
    await (await db.lock('x-lock')).release();
    for await (const change of db.watchKey('x', { initial: true })) {
      expect(change).toMatchObject({ value: '3' });
      break;
    }
    expect(storesAsked(zones)).not.toContain(zones.near.storeId);
  }));

test('connect waits for the list of stores only until its deadline', () =>
  Zones.run(async ({ calm }) => {
    const { scheduler } = calm.cluster;
    const startMs = scheduler.nowMs;
    const { core } = await calm.cluster.connect('client-2', { connectTimeoutMs: 300 });
    // Finding PD's leader has used most of the time.
    await calm.sleep(200);
    core.pd.getAllStores = () => calm.sleep(2_000).then(() => []);
    await openData(core);
    expect(scheduler.nowMs - startMs).toBeCloseTo(300, -2);
  }));

test('a client without a zone chooses by round trips', () =>
  Zones.run(async (zones) => {
    for (const far of ['store-1', 'store-2']) {
      zones.calm.cluster.network.line('client-near-0', far).shape = { delayMs: 50, bytesPerSecond: Infinity };
    }
    await (await warmView(zones, null)).getMany(['a', 'x']);
    expect(storesAsked(zones)).toEqual([zones.near.storeId]);
  }));

test('reads stay in the zone while regions split and merge, and while transactions lock their keys', () =>
  Zones.run(async (zones) => {
    const { calm } = zones;
    await zones.write('a', 'x');
    await warmView(zones);
    const db = await zones.connect();
    const work = async () => {
      for (let round = 0; round < 3; round++) {
        await calm.carryOut(calm.admin.splitRegion((await calm.region('a')).id, [utf8('c')]));
        await zones.write('a', 'x');
        await calm.sleep(1_500);
        const [source, target] = [(await calm.region('a')).id, (await calm.region('c')).id];
        await calm.carryOut(calm.admin.mergeRegions({ source, target }));
        await calm.sleep(1_500);
      }
    };
    await zones.whileReading(db, ['a', 'x'], work, 5_000);
    const elsewhere = zones.sent.filter(({ storeId }) => storeId !== zones.near.storeId);
    expect(zones.reads.length).toBeGreaterThan(150);
    expect(elsewhere.length).toBeLessThanOrEqual(zones.sent.length / 100);
  }));

test('a client follows a replica that moves within its zone, without waiting for PD', () =>
  Zones.run(
    async (zones) => {
      const { calm, near } = zones;
      const { id, peers } = await calm.region('a');
      const spare = calm.cluster.machines.get(4)!;
      expect(peers.map(({ storeId }) => storeId)).not.toContain(spare.storeId);
      const db = await warmView(zones);
      for (const { name } of calm.cluster.pdMembers) {
        calm.cluster.network.line('client-near-0', name).shape = { delayMs: 1_000, bytesPerSecond: Infinity };
      }
      await calm.carryOut(calm.admin.moveRegion(id, { fromStore: near.storeId, toStore: spare.storeId }));
      await calm.until(() => Promise.resolve(near.store!.regionById(regionId(id)) === undefined));
      for (let n = 0; n < 3; n++) {
        await db.get('a');
        await calm.sleep(50);
      }
      expect(zones.sent.at(-1)).toMatchObject({ storeId: spare.storeId, outcome: 'ok' });
    },
    { stores: 4, zones: ['z1', 'z2', 'z3', 'z3'] },
  ));

describe('in a zone that is cut off', () => {
  test.each([1, 3])('reads continue until their bound, and then the error has the age (leader on store %i)', (leader) =>
    Zones.run(async (zones) => {
      await zones.calm.db.put('a', '1');
      await zones.lead('a', leader);
      const db = await warmView(zones);
      zones.cutZone();
      await zones.calm.sleep(3_000);
      expect(await db.get('a')).toBe('1');
      await zones.calm.sleep(2_000);
      await expect(db.get('a')).rejects.toThrow(/the replica may be \d{4,5} ms old, and maxStaleMs is 5000/);
      await zones.calm.sleep(20_000);
      expect(await db.get('a', ANY_AGE)).toBe('1');
    }),
  );

  test('a client knows the stores as soon as it has connected', () =>
    Zones.run(async (zones) => {
      await zones.calm.db.put('a', '1');
      await zones.calm.sleep(500);
      const db = (await zones.connect()).withCodec(TEXT);
      zones.cutZone();
      expect(await db.get('a', ANY_AGE)).toBe('1');
    }));

  test('the stores name the regions for the first call of a client, with or without a zone', () =>
    Zones.run(async (zones) => {
      await Promise.all([zones.write('a'), zones.write('x')]);
      const [first, second] = [await zones.connect(), await zones.connect(null)];
      await zones.calm.sleep(6_000);
      zones.cutZone();
      expect(await first.count(all(), ANY_AGE)).toMatchObject({ keys: 2 });
      const below = { start: utf8('a'), end: utf8('m') };
      expect(await second.scan(below, { ...ANY_AGE, reverse: true }).toArray()).toHaveLength(1);
    }));

  test('a client returns to the regions that its store knows', () =>
    Zones.run(async (zones) => {
      const { calm } = zones;
      await calm.db.put('a', '1');
      const db = await warmView(zones);
      calm.cutOff(zones.near);
      await calm.carryOut(calm.admin.splitRegion((await calm.region('a')).id, [utf8('c')]));
      await db.get('a', { read: 'leader' });
      zones.cutZone();
      expect(await db.get('a', ANY_AGE)).toBe('1');
    }));

  test('a suspension makes the age unknown until the next renewal', () =>
    Zones.run(async (zones) => {
      const { calm, near } = zones;
      const db = (await warmView(zones)).with({ maxStaleMs: 3_600_000 });
      zones.cutZone();
      calm.cluster.jumpWall(near.id, 2_000);
      await expect(db.get('a')).rejects.toThrow('the age of the replica is unknown');
      calm.cluster.network.blocks.clear();
      await calm.until(() => db.get('a').then(() => zones.sent.at(-1)?.storeId === near.storeId));
    }));

  test.each(['plain', 'versioned'])('only Infinity serves a TTL before the time is known, in a %s region', (kind) =>
    Zones.run(async (zones) => {
      const { calm, near } = zones;
      await calm.db.put('a', '1', { ttlMs: 600_000 });
      await calm.db.put('b', '2', { ttlMs: 500 });
      if (kind === 'versioned') {
        await zones.write('c', 'x');
      }
      const db = await warmView(zones);
      zones.cutZone();
      // A simulated store cannot start without PD, so this stands for its restart.
      const { cluster } = near.store!;
      const passedMs = cluster.passedMs();
      Object.assign(cluster, { awaitsTime: () => true, nowMs: () => undefined, passedMs: () => passedMs });
      expect(await db.getMany(['a', 'b'], ANY_AGE)).toEqual(['1', undefined]);
      const keys = { start: utf8('a'), end: utf8('c') };
      for (const options of [ANY_AGE, { ...ANY_AGE, details: true }]) {
        expect(await db.scan(keys, options).toArray()).toMatchObject([{ key: 'a', value: '1' }]);
      }
      expect(await db.count(keys, ANY_AGE)).toMatchObject({ keys: 1 });
      expect(await db.ttl('a', ANY_AGE)).toBeCloseTo(598_000, -4);
      await expect(db.get('a', { timeoutMs: 500 })).rejects.toThrow(/500 ms/);
    }),
  );

  test('values expire without a write, and a restarted replica serves only reads without a bound', () =>
    Zones.run(async (zones) => {
      const { calm, near } = zones;
      await calm.db.put('a', '1', { ttlMs: 3_000 });
      await calm.db.put('x', '2');
      const db = await warmView(zones);
      zones.cutZone();
      await calm.sleep(2_000);
      // Only the leader knows whether the value was renewed since the cut.
      await expect(db.get('a', { timeoutMs: 200 })).rejects.toThrow(/200 ms/);
      const anyAge = db.with(ANY_AGE);
      expect([await anyAge.get('a'), await anyAge.scan(all()).toArray()]).toEqual([
        undefined,
        [{ key: 'x', value: '2' }],
      ]);
      const before = near.store;
      calm.cluster.network.blocks.clear();
      calm.cluster.network.blocks.add(
        (from, to) => from.startsWith('store') && to.startsWith('store') && [from, to].includes('store-3'),
      );
      calm.cluster.crashStore(near.id, 'keep-all');
      await calm.until(() => Promise.resolve(near.store !== undefined && near.store !== before));
      await calm.sleep(1_000);
      zones.cutZone();
      expect(await db.get('x', ANY_AGE)).toBe('2');
      // A late reply to the earlier process has a time of another clock.
      const regions = replicasOn(zones).map(({ region }) => ({
        regionId: region.id,
        version: region.epoch.version,
        index: 0,
      }));
      const { incarnation } = replicasOn(zones)[0]!.ctx.liveness;
      const reply = { type: 'freshness-reply', incarnation: incarnation + 1, askedAtMs: 0, regions } as const;
      near.store!.receive(storeMessage(calm.cluster.machines.get(1)!.storeId, near.storeId, reply));
      await expect(db.get('x', { maxStaleMs: 3_600_000 })).rejects.toThrow('the age of the replica is unknown');
    }));
});

test('a snapshot makes the age of a replica unknown', () =>
  Zones.run(
    async (zones) => {
      const { calm, near } = zones;
      const db = await warmView(zones);
      const { id } = await calm.region('a');
      const asOfMs = () => replicasOn(zones).find(({ region }) => region.id === id)?.freshness?.asOfMs;
      expect(asOfMs()).toBeGreaterThan(-Infinity);
      const reconnect = calm.cutOff(near);
      for (let n = 0; n < 100; n++) {
        await calm.db.put('a', `${n}`);
      }
      await calm.sleep(12_000);
      const snapshots = vi.spyOn(near.store!, 'snapshotReceived');
      const receive = near.store!.receive.bind(near.store);
      near.store!.receive = (message) => void (message.body.type !== 'freshness-reply' && receive(message));
      reconnect();
      await calm.until(
        async () => (await db.get('a', ANY_AGE)) === '99' && zones.sent.at(-1)?.storeId === near.storeId,
      );
      expect(snapshots).toHaveBeenCalled();
      expect(asOfMs()).toBe(-Infinity);
    },
    { logGcThreshold: 5, logGcCountLimit: 20 },
  ));

test('a paused region refuses nearest reads', () =>
  Zones.run(async (zones) => {
    const db = await warmView(zones);
    await zones.calm.set('a', 'paused');
    await zones.calm.sleep(500);
    await expect(db.get('a', { ...ANY_AGE, timeoutMs: 500 })).rejects.toThrow(/paused/i);
  }));

test('hibernating regions stay asleep and still show new writes', () =>
  Zones.run(
    async (zones) => {
      const { calm } = zones;
      const db = await warmView(zones);
      const sleepers = () => replicasOn(zones).filter(({ hibernation }) => hibernation.isHibernating).length;
      await calm.until(() => Promise.resolve(sleepers() === 2));
      await calm.db.put('a', 'new');
      zones.sent.length = 0;
      for (let n = 0; n < 20; n++) {
        await calm.sleep(100);
        await db.get('a', { maxStaleMs: 1_500 });
        expect(sleepers()).toBe(2);
      }
      expect(await db.get('a', { maxStaleMs: 1_500 })).toBe('new');
      expect(storesAsked(zones)).toEqual([zones.near.storeId]);
    },
    { raftstore: { hibernateFromRegions: 1, abnormalLeaderMissingMs: 60_000, maxLeaderMissingMs: 120_000 } },
  ));

test('stores exchange no renewals without readers, one request a second with them, and none a minute later', () =>
  Zones.run(async (zones) => {
    const { calm } = zones;
    let requests = 0;
    for (const { store } of calm.cluster.machines.values()) {
      const receive = store!.receive.bind(store);
      store!.receive = (message) => {
        requests += Number(message.body.type === 'freshness-request');
        receive(message);
      };
    }
    const requestsIn = async (work: Promise<unknown>) => {
      requests = 0;
      await work;
      return requests;
    };
    expect(await requestsIn(Promise.all([zones.keepWriting('a', 2_000), calm.db.get('a', { read: 'follower' })]))).toBe(
      0,
    );
    expect(replicasOn(zones).map(({ freshness }) => freshness)).toEqual([undefined, undefined]);
    await warmView(zones);
    expect(await requestsIn(calm.sleep(5_000))).toBeOneOf([4, 5]);
    await calm.sleep(56_000);
    expect(await requestsIn(calm.sleep(3_000))).toBe(0);
  }));

test('wrong options are refused with their cause', () =>
  Zones.run(async ({ calm }) => {
    const { db } = calm;
    const cases: [unknown, string][] = [
      [{ read: 'nearest' }, "read: 'nearest' needs maxStaleMs"],
      [{ maxStaleMs: 5 }, "maxStaleMs needs read: 'nearest', but read is 'leader'"],
      [{ read: 'follower', maxStaleMs: 5 }, "but read is 'follower'"],
      [{ read: 'near' }, `read must be 'leader', 'follower' or 'nearest', got "near"`],
      ...[-1, Number.NaN, '5', null].map((maxStaleMs): [unknown, string] => [
        { read: 'nearest', maxStaleMs },
        'maxStaleMs must be a number of milliseconds',
      ]),
    ];
    for (const [options, message] of cases) {
      await expect(db.get('a', options as ReadOptions)).rejects.toThrow(message);
      await expect(db.scan(all(), options as ReadOptions).toArray()).rejects.toThrow(message);
      expect(() => db.with(options as ReadOptions)).toThrow(message);
    }
    await expect(db.update('a', (value) => value, ANY_AGE as object)).rejects.toThrow('update has no option "read"');
    await expect(db.transaction(() => 1, ANY_AGE as object)).rejects.toThrow('transaction has no option "read"');
    await expect(db.transaction((tx) => tx.scan(all(), ANY_AGE as object).toArray())).rejects.toThrow(
      'no option "read"',
    );
    expect(() => db.watch(all(), { read: 'nearest' } as object)).toThrow('only for gets, scans and counts');
    await expect(calm.cluster.connect('client-2', { zone: '' })).rejects.toThrow('the option zone must be');
    expect([
      await db.get('a', { ...ANY_AGE, maxStaleMs: 0 }),
      await db.get('a', { ...ANY_AGE, maxStaleMs: 1e300 }),
    ]).toEqual([undefined, undefined]);
  }));
