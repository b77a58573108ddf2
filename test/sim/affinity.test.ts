/** Regions that transactions use together are merged and stay whole, in the whole stack on virtual time. */
import { expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { KIB } from '../../src/base/units.ts';
// Virtual time would race ahead while the SDK loads this module on demand.
import '../../src/client/group/start-task.ts';
import { createRng, type Rng } from '../../src/env/rng.ts';
import { longTest, soakTest } from '../support/depth.ts';
import { numbered } from '../support/stubs.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { SimConfig } from './case.ts';

const KEYS = 100;
const VALUE = 'v'.repeat(800);
const SMALL_REGIONS = { regionMaxSizeBytes: 40 * KIB, regionSplitSizeBytes: 24 * KIB, splitCheckMs: 2_000 };
const LARGE_REGIONS = { regionMaxSizeBytes: 1024 * KIB, regionSplitSizeBytes: 512 * KIB };

const keyOf = (prefix: string, n: number): string => `${prefix}/${String(n).padStart(3, '0')}`;
const anyIn = (prefix: string, rng: Rng): string => keyOf(prefix, rng.below(KEYS));
const recordAndIndex = (rng: Rng): string[] => [anyIn('index', rng), anyIn('record', rng)];

function run(script: (world: World) => Promise<void>, config: Partial<SimConfig> = {}): Promise<void> {
  const placement = { affinitySizeMaxBytes: 1024 * KIB, mergeSourceSizeMaxBytes: 1, ...config.placement };
  const raftstore = { ...SMALL_REGIONS, ...config.raftstore };
  const all = { automaticMerge: true, ...config, placement, raftstore };
  return CalmCluster.run(['~'], (calm) => script(new World(calm)), all, { limitMs: 900_000 });
}

class World {
  readonly calm: CalmCluster;
  readonly #rng = createRng(1);

  constructor(calm: CalmCluster) {
    this.calm = calm;
  }

  async fill(...prefixes: string[]): Promise<void> {
    for (const prefix of prefixes) {
      const puts = numbered(KEYS, (n) => ({ type: 'put' as const, key: keyOf(prefix, n), value: VALUE }));
      const small = puts.map((put) => ({ ...put, key: `${put.key}+`, value: '' }));
      await this.calm.db.writeMany([...puts, ...small], { timeoutMs: 60_000 });
    }
    await this.calm.sleep(10_000);
  }

  /** Starts transactions at a steady rate. All of them must succeed. */
  async transact(seconds: number, keysOf: (rng: Rng) => string[], perSecond = 10): Promise<void> {
    const running: Promise<unknown>[] = [];
    for (let n = 0; n < seconds * perSecond; n++) {
      const keys = keysOf(this.#rng).map((key) => `${key}+`);
      const done = this.calm.db.transaction(
        async (tx) => (await tx.getMany(keys)).forEach((_, i) => tx.put(keys[i]!, '')),
        { timeoutMs: 20_000 },
      );
      running.push(done.catch(String));
      await this.calm.sleep(1000 / perSecond);
    }
    expect((await Promise.all(running)).filter((failure) => failure !== undefined)).toEqual([]);
  }

  /** Returns the boundaries of the regions after `from`, up to `to`. */
  async boundaries(from = 'index/000', to = 'record/099'): Promise<string[]> {
    const { regions } = await this.calm.admin.regions();
    return regions.map(({ range }) => fromUtf8(range.start)).filter((key) => key > from && key <= to);
  }

  async explanation(key = 'index/050'): Promise<string> {
    const findings = await this.calm.admin.explain({ regionId: (await this.calm.region(key)).id });
    const finding = findings.find(({ name }) => name === 'affinity');
    return finding?.refusal === undefined
      ? (finding?.detail ?? '')
      : `${finding.refusal.message}; ${finding.refusal.hint}`;
  }
}

test('records and their index become one region after a minute, and stay one through restarts', () =>
  run(async (world) => {
    const { calm } = world;
    await world.fill('cold', 'index', 'record', 'unused');
    const [before, cold] = [await world.boundaries(), await world.boundaries('cold/000', 'cold/060')];
    expect(Math.min(before.length - 4, cold.length)).toBeGreaterThan(0);
    await world.transact(40, recordAndIndex);
    expect(await world.boundaries()).toEqual(expect.arrayContaining(before));
    expect(await world.explanation()).toContain('are merged if that lasts for a minute');
    await world.transact(50, recordAndIndex);
    expect(await world.boundaries()).toEqual([]);
    expect(await world.boundaries('cold/000', 'cold/060')).toEqual(cold);
    expect(await world.explanation()).toMatch(/^transactions use .* together.* not split below 1.0 MiB/);

    calm.cluster.crashPd('kill');
    await calm.cluster.startPd();
    await calm.until(async () => (await calm.region('index/050')).leader !== undefined);
    const { id, peers, leader } = await calm.region('index/050');
    await calm.carryOut(calm.admin.transferLeader(id, peers.find((peer) => peer.id !== leader?.id)!.storeId));
    await calm.sleep(40_000);
    expect(await world.boundaries()).toEqual([]);
    expect(await world.explanation()).toMatch(/^transactions have used .* together.* not split below 1.0 MiB/);
    expect((await calm.region('index/050')).hasAffinity).toBe(true);
  }));

soakTest.each<[string, number, number, Partial<SimConfig>]>([
  ['a short job', 45, 10, {}],
  // PD must know that these keys do not fit into an ordinary region, or it would move the boundaries that they cross.
  ['a job with few transactions', 100, 2, { placement: { regionMaxSizeBytes: SMALL_REGIONS.regionMaxSizeBytes } }],
  ['a limit of 0', 80, 10, { placement: { affinitySizeMaxBytes: 0 } }],
  ['a paused merge checker', 80, 10, { automaticMerge: false }],
])('nothing is merged for %s', (_, seconds, perSecond, config) =>
  run(async (world) => {
    await world.fill('index', 'record');
    const before = await world.boundaries();
    await world.transact(seconds, recordAndIndex, perSecond);
    await world.calm.sleep(30_000);
    expect(await world.boundaries()).toEqual(expect.arrayContaining(before));
  }, config),
);

soakTest('a run that is too large or has a pinned region says why it is not merged', () =>
  run(async (world) => {
    await world.fill('index', 'record', ...numbered(12, (i) => `m${i}`));
    await world.transact(80, recordAndIndex);
    expect(await world.explanation()).toMatch(/are not merged: the regions hold .*affinity-size-max.*common prefix/);
    const inIndex = (rng: Rng): string[] => [anyIn('index', rng), anyIn('index', rng)];
    const { id } = await world.calm.region('index/050');
    await world.calm.admin.pinRegion(id, true);
    const before = await world.boundaries('index/000', 'index/099');
    await world.transact(90, inIndex);
    expect(await world.explanation()).toMatch(/are not merged: .*pinned/);
    expect(await world.boundaries('index/000', 'index/099')).toEqual(expect.arrayContaining(before));
  }),
);

longTest('growth is announced, and then ends the affinity', () =>
  run(async (world) => {
    const { admin } = world.calm;
    await world.fill('index', 'record');
    await world.transact(90, recordAndIndex);
    expect((await admin.status()).warnings).toBeUndefined();
    await world.fill(...numbered(8, (i) => `m${i}`));
    await world.calm.until(async () => (await admin.status()).warnings !== undefined);
    expect(await admin.status()).toMatchObject({
      problems: [],
      warnings: [{ code: 'AffinityNearLimit', hint: expect.stringMatching(/affinity-size-max.*common prefix/) }],
    });
    expect(await world.boundaries()).toEqual([]);
    await world.fill(...numbered(5, (i) => `n${i}`));
    await world.transact(90, recordAndIndex);
    expect((await world.boundaries()).length).toBeGreaterThan(20);
    expect(await admin.status()).toMatchObject({ problems: [], warnings: [{ code: 'AffinityLost' }] });
  }),
);

soakTest('a task group keeps its partitions while it needs them, and gets them back when it falls behind', () =>
  run(
    async (world) => {
      const { calm } = world;
      await world.fill('index', 'record');
      await calm.admin.streams.create('all');
      // Twenty changes a second need two tasks.
      let handlerMs = 100;
      const handled = [0, 0, 0, 0];
      const tasks = handled.map((_, i) =>
        calm.db.subscribe({ stream: 'all', group: 'billing', concurrency: 1 }, async () => {
          await calm.sleep(handlerMs);
          handled[i]!++;
        }),
      );
      await Promise.all(tasks.map(({ ready }) => ready));
      const before = await world.boundaries();
      await world.transact(90, recordAndIndex);
      expect(await world.boundaries()).toEqual(expect.arrayContaining(before));
      expect(await world.explanation()).toMatch(/one task of group billing would need about (1[89]|2[01])\d %/);

      // PD remembers the peak for five minutes here, and then waits for another minute.
      handlerMs = 1;
      await world.transact(420, recordAndIndex);
      expect(await world.boundaries()).toEqual([]);

      handlerMs = 100;
      await world.transact(270, recordAndIndex);
      handled.fill(0);
      await world.transact(20, recordAndIndex);
      // Each task has at least a tenth of the 400 changes.
      expect(Math.min(...handled)).toBeGreaterThanOrEqual(40);
      // About 2,000 changes were waiting when the parent partition ended, and they take another three minutes.
      expect(await world.explanation()).toContain('are not merged: group billing has not caught up');
      await Promise.all(tasks.map((task) => task.close()));
    },
    { placement: { peakHistoryMs: 300_000 } },
  ),
);

longTest(
  'a region without transactions is split for a lagging task, and a pause under a new PD does not merge it',
  () =>
    run(
      async (world) => {
        const { calm } = world;
        const rng = createRng(2);
        await world.fill('cold');
        await calm.admin.streams.create('all');
        const handled = [0, 0, 0, 0];
        const tasks = handled.map((_, i) =>
          calm.db.subscribe({ stream: 'all', group: 'billing', concurrency: 1 }, async () => {
            await calm.sleep(500);
            handled[i]!++;
          }),
        );
        await Promise.all(tasks.map(({ ready }) => ready));
        for (let n = 0; n < 1_000 && (await world.boundaries('event', 'f')).length === 0; n++) {
          await Promise.all([calm.db.put(anyIn('event', rng), 'v'), calm.sleep(200)]);
        }
        const boundaries = await world.boundaries('event', 'f');
        expect(boundaries).toHaveLength(3);
        await calm.sleep(10_000);
        calm.cluster.crashPd('kill');
        await calm.cluster.startPd();
        await calm.sleep(150_000);
        expect(await world.boundaries('event', 'f')).toEqual(boundaries);
        const findings = await calm.admin.explain({ regionId: (await calm.region('event/099')).id });
        expect(findings.find(({ name }) => name === 'merge-checker')?.refusal?.message).toMatch(
          /^at a peak at \d{4}-.*Z, .* one task of group billing .* counts for another 7d23h/,
        );
        await Promise.all(tasks.map((task) => task.close()));
        await calm.admin.groups.drop('billing');
        await calm.sleep(30_000);
        expect(await world.boundaries('event', 'f')).toEqual([]);
      },
      { raftstore: LARGE_REGIONS, placement: { splitMergeIntervalMs: 10_000, mergeSourceSizeMaxBytes: 1024 * KIB } },
    ),
);

test('old values count as size, but split no region', () =>
  run(
    async (world) => {
      const { calm } = world;
      await world.fill('record');
      const before = await world.boundaries('', '~');
      const snapshot = await calm.db.snapshot();
      await snapshot.getMany(numbered(KEYS, (n) => keyOf('record', n)));
      await world.fill('record', 'record');
      await calm.sleep(20_000);
      expect((await calm.region('record/050')).sizeBytes).toBeGreaterThan(SMALL_REGIONS.regionMaxSizeBytes);
      expect(await world.boundaries('', '~')).toEqual(before);
      const findings = await calm.admin.explain({ regionId: (await calm.region('record/050')).id });
      expect(findings.find(({ name }) => name === 'size')?.detail).toContain('old values do not count');
      await snapshot.close();
    },
    { placement: { regionMaxSizeBytes: SMALL_REGIONS.regionMaxSizeBytes } },
  ));

longTest('a boundary that rare transactions keep crossing moves to the edge of their tenant', () =>
  run(
    async (world) => {
      await world.fill('t1', 't2', 't3');
      const { calm } = world;
      await calm.carryOut(calm.admin.splitRegion((await calm.region('t2/050')).id, ['t2/050']));
      await world.transact(150, (rng) => [anyIn('t2', rng), anyIn('t2', rng)], 0.5);
      // The tenant's keys run from t2/000 to t2/099+, so they all share this prefix, and none is before it.
      expect(await world.boundaries('t1', 't4')).toEqual(['t2/0']);
    },
    { raftstore: LARGE_REGIONS, placement: { splitMergeIntervalMs: 10_000, regionMaxSizeBytes: 260 * KIB } },
  ),
);

const BY_LOAD = {
  raftstore: { regionMaxSizeBytes: 96 * KIB * KIB, regionSplitSizeBytes: 64 * KIB * KIB, loadSplitQps: 30 },
};

test('a busy region is not cut where its transactions would cross', () =>
  run(async (world) => {
    await world.fill('index', 'record');
    await world.transact(40, recordAndIndex);
    expect(await world.boundaries()).toEqual([]);
  }, BY_LOAD));

longTest('a busy region is split between its tenants', () =>
  run(async (world) => {
    const tenants = ['t1', 't2', 't3', 't4', 't5'];
    await world.fill(...tenants);
    const inTenant = (rng: Rng): string[] => [rng.pick(tenants)].flatMap((one) => [anyIn(one, rng), anyIn(one, rng)]);
    // Each second, note the number of regions and the most tenants that one store leads.
    const history: { regions: number; most: number }[] = [];
    const observe = async (): Promise<void> => {
      while (history.length < 90) {
        const { tree } = world.calm.cluster.pdLeader.watched!.placement.cluster;
        const leaderOf = (one: string) => tree.find(utf8(keyOf(one, 50)))?.leader?.storeId;
        const most = Math.max(
          ...Map.groupBy(tenants, leaderOf)
            .values()
            .map(({ length }) => length),
        );
        history.push({ regions: tree.size, most });
        await world.calm.sleep(1_000);
      }
    };
    await Promise.all([world.transact(90, inTenant, 40), observe()]);
    const inside = await Promise.all(tenants.map((one) => world.boundaries(`${one}/000`, `${one}/099+`)));
    expect(inside.flat()).toEqual([]);
    expect((await world.boundaries('t1', 't6')).length).toBeGreaterThanOrEqual(3);
    // Two, two and one of the tenants are the best that three stores can share, so a split then would relieve none.
    const beforeSplits = history.filter(({ regions }, i) => regions < (history[i + 1]?.regions ?? 0));
    expect(beforeSplits.filter(({ most }) => most <= 2)).toEqual([]);
  }, BY_LOAD),
);

longTest('a boundary inside a tenant moves to its edge', () =>
  run(
    async (world) => {
      const { calm } = world;
      const tenants = ['t1', 't2', 't3'];
      await world.fill(...tenants);
      await calm.carryOut(calm.admin.splitRegion((await calm.region('t1')).id, [utf8('t2/050')]));
      const inTenant = (rng: Rng): string[] => [rng.pick(tenants)].flatMap((one) => [anyIn(one, rng), anyIn(one, rng)]);
      await world.transact(120, inTenant, 40);
      expect(await world.boundaries('t2/000', 't2/099')).toEqual([]);
      expect((await world.boundaries('t1/099', 't3/000')).length).toBe(2);
    },
    { raftstore: { ...BY_LOAD.raftstore, loadSplitQps: 0 } },
  ),
);
