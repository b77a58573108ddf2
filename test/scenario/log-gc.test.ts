/** Scripted schedules of log compaction and of the cleaning of ranges. */
import { describe, expect } from 'vitest';
import { compareBytes, utf8 } from '../../src/base/bytes.ts';
import { logIndex, regionId } from '../../src/base/ids.ts';
import { KIB } from '../../src/base/units.ts';
import { dataKey, raftLogRange } from '../../src/engine/index.ts';
import { EARLY_GC, scenario, type Scenario } from './support/scenario.ts';

function logEntries(scene: Scenario, store: number, region: number): number {
  const { start, end } = raftLogRange(regionId(region), logIndex(0), logIndex(1_000_000));
  let count = 0;
  for (const [key] of scene.cluster.machine(store).disk.database('db')?.view.entriesFrom(start) ?? []) {
    if (compareBytes(key, end) >= 0) {
      break;
    }
    count++;
  }
  return count;
}

/** Bytes of the log entries that a store holds of a region. */
function logBytes(scene: Scenario, store: number, region: number): number {
  const { start, end } = raftLogRange(regionId(region), logIndex(0), logIndex(1_000_000));
  let bytes = 0;
  for (const [key, value] of scene.cluster.machine(store).disk.database('db')?.view.entriesFrom(start) ?? []) {
    if (compareBytes(key, end) >= 0) {
      break;
    }
    bytes += key.length + value.length;
  }
  return bytes;
}

describe('log compaction', () => {
  scenario(
    'G-01 the log is cut at its thresholds, never beyond what is applied, and its last term is known',
    async (scene) => {
      const limit = scene.rng.pick(['entries', 'count', 'bytes'] as const);
      const cluster = await scene.start({
        config: {
          logGcThreshold: limit === 'entries' ? 5 : 1_000_000,
          logGcCountLimit: limit === 'count' ? 12 : 1_000_000,
          ...(limit === 'bytes' ? { logGcSizeLimitBytes: 600 } : {}),
        },
      });
      await scene.fill('b', 40);
      await cluster.advance(1_500);
      await cluster.settle();
      for (const store of [1, 2, 3]) {
        const s = scene.status(store, 1);
        expect(s?.firstIndex).toBeGreaterThan(6);
        expect(s?.firstIndex).toBeLessThanOrEqual((s?.appliedIndex ?? 0) + 1);
      }
      // Whoever leads next can still match a follower against the cut.
      await cluster.mustTransferLeader(1, 2);
      cluster.crash(3);
      await scene.fill('c', 3);
      await cluster.restart(3);
      await cluster.settle();
    },
  );

  scenario('G-01b a few large entries fill the size limit, also after a restart and for who lags', async (scene) => {
    const logGcSizeLimitBytes = 64 * KIB;
    const cluster = await scene.start({
      config: { logGcThreshold: 1_000_000, logGcCountLimit: 1_000_000, logGcSizeLimitBytes, maintenanceTickMs: 20_000 },
    });
    await scene.fill('b', 40, 4 * KIB);
    expect(logBytes(scene, 1, 1)).toBeGreaterThan(2 * logGcSizeLimitBytes);
    for (const store of [1, 2, 3]) {
      cluster.crash(store);
    }
    for (const store of [1, 2, 3]) {
      await cluster.restart(store);
    }
    await cluster.settle();
    await cluster.advance(45_000);
    for (const store of [1, 2, 3]) {
      expect(logBytes(scene, store, 1)).toBeLessThan(logGcSizeLimitBytes);
    }
    const heal = cluster.isolate(3);
    await scene.fill('c', 40, 4 * KIB);
    await cluster.advance(45_000);
    expect(logBytes(scene, 1, 1)).toBeLessThan(logGcSizeLimitBytes);
    heal();
    await cluster.settle();
    expect(logBytes(scene, 3, 1)).toBeLessThan(logGcSizeLimitBytes);
  });

  scenario('G-02 a slow follower loses its place by force only', async (scene) => {
    const cluster = await scene.start({ config: { logGcThreshold: 3, logGcCountLimit: 60 } });
    const heal = cluster.isolate(3);
    await scene.fill('b', 30);
    await cluster.advance(2_000);
    const lagging = scene.status(3, 1)?.lastIndex ?? 0;
    expect(scene.status(1, 1)?.firstIndex).toBeLessThanOrEqual(lagging + 1);
    if (scene.rng.chance(0.5)) {
      await scene.fill('c', 60);
      await cluster.until('it was left behind', () => (scene.status(1, 1)?.firstIndex ?? 0) > lagging + 1);
    }
    heal();
    await cluster.settle();
  });

  scenario(
    'G-03 nothing is compacted while a region merges, and everything is again after a rollback',
    async (scene) => {
      const cluster = await scene.start({ config: { ...EARLY_GC, logGcThreshold: 4 } });
      const { left, right } = await scene.twoRegions();
      await scene.fill('b', 3);
      cluster.failpoints.set('merge::before-commit', { type: 'pause' });
      // A compaction that is in the log behind PrepareMerge has no effect.
      const resume = scene.pause(1, 'apply::before-prepare-merge', left.id);
      const merge = cluster.admin(left.id, { type: 'merge', target: scene.region(right.id) });
      await cluster.advance(scene.rng.below(400));
      const s = scene.status(1, left.id);
      void cluster.admin(left.id, { type: 'compact-log', index: (s?.appliedIndex ?? 7) - 1 });
      await cluster.advance(scene.rng.below(400));
      resume();
      await cluster.until('the source is merging', () => scene.record(1, left.id)?.state === 'merging');
      const first = scene.status(1, left.id)?.firstIndex;
      if (scene.rng.chance(0.5)) {
        cluster.crash(1);
        await cluster.restart(1);
      }
      await cluster.advance(1_500);
      expect(scene.status(1, left.id)?.firstIndex).toBe(first);
      const leader = await cluster.mustLeader(left.id);
      const applied = scene.status(leader, left.id)?.appliedIndex ?? 7;
      expect(await scene.attempt(left.id, { type: 'compact-log', index: applied - 1 })).not.toBe('ok');
      await cluster.mustAdmin(right.id, () => ({ type: 'split', keys: [utf8('p')] }));
      cluster.failpoints.clear();
      await cluster.run(merge);
      await cluster.until('the rollback', () => scene.record(1, left.id)?.state === 'normal');
      await scene.fill('c', 30);
      await cluster.until(
        'it is compacted again',
        () => (scene.status(1, left.id)?.firstIndex ?? 0) > (first as number) + 10,
      );
    },
  );

  scenario('G-04 no log is left of a replica that ended while its log was being deleted', async (scene) => {
    const cluster = await scene.start({ stores: 4, config: EARLY_GC });
    await scene.addVoter(1, 4);
    await scene.fill('b', 20);
    cluster.machine(4).disk.setBehavior({ writeDelayMs: [20, 80] });
    await scene.fill('c', 15);
    await cluster.advance(scene.rng.below(300));
    await scene.remove(1, 4);
    await cluster.advance(scene.rng.below(400));
    if (scene.rng.chance(0.6)) {
      cluster.crash(4, scene.rng.pick(['kill', 'power-loss'] as const));
      await cluster.restart(4);
    }
    cluster.machine(4).disk.setBehavior({ writeDelayMs: [0.1, 1] });
    await scene.gone(1, 4);
    if (logEntries(scene, 4, 1) > 0) {
      cluster.crash(4);
      await cluster.restart(4);
    }
    expect(logEntries(scene, 4, 1)).toBe(0);
  });

  scenario('G-05 a start removes what lies outside all ranges, and nothing else', async (scene) => {
    const cluster = await scene.start({ stores: 4, config: EARLY_GC });
    const { left, right } = await scene.twoRegions();
    await scene.addLearner(right.id, 4);
    await scene.data(right.id, 4);
    // The left region is being installed when the store stops: its range counts, though its data is not there yet.
    scene.pause(4, 'snapshot::before-install', left.id);
    const isInstalling = scene.rng.chance(0.5);
    if (isInstalling) {
      await scene.addLearner(left.id, 4);
      await cluster.until('an installation', () => scene.record(4, left.id)?.state === 'applying');
    }
    const { engine } = cluster.machine(4);
    const batch = engine?.createBatch();
    for (const key of ['a9', 'b', 'jj']) {
      batch?.put(dataKey(utf8(key)), Uint8Array.of(0));
    }
    await cluster.run(
      engine?.write(batch as NonNullable<typeof batch>) ?? Promise.reject(new Error('store 4 is down')),
    );
    cluster.crash(4, 'kill');
    await cluster.restart(4);
    cluster.failpoints.clear();
    await cluster.until('the strays are gone', () => scene.leftovers(4).length === 0);
    if (isInstalling) {
      await scene.data(left.id, 4);
    }
    await cluster.settle();
    await cluster.advance(1_000);
    expect(await cluster.keysOn(4)).toEqual(isInstalling ? ['a', 'z'] : ['z']);
  });
});

scenario(
  'an idle log stops growing although a commit takes longer than the interval of truncations',
  { config: EARLY_GC },
  async (s) => {
    s.cluster.travelMs = () => 150;
    await s.fill('k', 8);
    await s.cluster.advance(5_000);
    const lastIndex = () => s.status(1, s.regionAt('a'))!.lastIndex;
    const before = lastIndex();
    await s.cluster.advance(3_000);
    expect(lastIndex()).toBe(before);
  },
);

scenario(
  'logs in the oldest segments of a store are truncated early, except for the entries that a follower lacks',
  {
    storage: {
      limits: { segmentBytes: 128 * KIB, segmentsMax: 4, zerosAheadBytes: 4 * KIB },
      cacheBytes: 100_000,
      delays: { log: [0, 0], database: [0, 0] },
    },
    config: { logGcThreshold: 512, logGcCountLimit: 65_536, consistencyCheckMs: 0 },
  },
  async (s) => {
    const { cluster } = s;
    const leader = cluster.leaderStore(1)!;
    const follower = [1, 2, 3].find((store) => store !== leader)!;
    const write = async (): Promise<void> => {
      for (let i = 0; i < 40; i++) {
        await s.put(`k${i}`, 'v'.repeat(16 * KIB));
        await cluster.advance(20);
      }
    };
    const { lastIndex: before } = s.status(leader, 1)!;
    await write();
    expect(s.status(leader, 1)!.firstIndex).toBeGreaterThan(before + 20);

    await cluster.settle();
    const { lastIndex } = s.status(follower, 1)!;
    cluster.crash(follower);
    await write();
    expect(s.status(leader, 1)!.firstIndex).toBeLessThanOrEqual(lastIndex + 1);
    await cluster.restart(follower);
    await cluster.settle();
  },
);
