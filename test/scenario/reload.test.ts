/** Data that were changed behind a store's back while their region was unavailable: a reload finds them before the region serves. */
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import { encodeDataValue } from '../../src/codec/data-value.ts';
import { dataKey } from '../../src/engine/index.ts';
import type { MaintenanceChange } from '../../src/meta/maintenance.ts';
import type { StoreCluster } from '../sim/store-cluster.ts';
import { Stage } from './support/stage.ts';

const REGION = regionId(1);
const STORES = [1, 2, 3] as const;
const RELOAD = 'reload-1';

const replicaOn = (cluster: StoreCluster, store: number) =>
  cluster.machine(store).store?.inspect().replicas.get(REGION)?.fsm.replica;

const modeOn = (cluster: StoreCluster, store: number) => replicaOn(cluster, store)?.region.maintenance?.mode;

const fenced = (cluster: StoreCluster) => STORES.filter((store) => replicaOn(cluster, store)?.fence !== undefined);

async function change(cluster: StoreCluster, wanted: Partial<MaintenanceChange>): Promise<void> {
  const by = { expectVersion: undefined, reason: '', by: 'ada', resumeAtMs: 0, holder: '', lock: undefined };
  await cluster.mustAdmin(REGION, () => ({
    type: 'set-maintenance',
    change: { ...by, changeId: 'away', to: 'unavailable', ...wanted },
  }));
}

/** A region whose leader alone compares replicas when a reload asks for it, taken away with `a` = 1 in it. */
async function takenAway(seed = 1): Promise<StoreCluster> {
  const cluster = await new Stage(seed).start({ config: { consistencyCheckMs: 0, maintenanceTickMs: 100 } });
  await change(cluster, {});
  await cluster.until('every store knows', () => STORES.every((store) => modeOn(cluster, store) === 'unavailable'));
  await cluster.settle();
  // What follows is damaged on purpose: the checks of the stage would stop it.
  cluster.observer = undefined;
  return cluster;
}

async function edit(cluster: StoreCluster, store: number, value = 'wrong'): Promise<void> {
  const { engine } = cluster.machine(store);
  if (engine === undefined) {
    throw new Error(`store ${store} does not run`);
  }
  const batch = engine.createBatch();
  batch.put(dataKey(utf8('a')), encodeDataValue(utf8(value), 0));
  await cluster.run(engine.write(batch));
}

const reload = (cluster: StoreCluster, trusted = 0): Promise<void> =>
  change(cluster, {
    changeId: `${RELOAD}-${trusted}`,
    holder: RELOAD,
    lock: { holder: RELOAD, kind: 'reload', returnsTo: 'resume', storeId: trusted },
  });

/** What readers of `a` are shown, who ask every store all the time, as followers, too. */
function readers(cluster: StoreCluster): Set<string | undefined> {
  const shown = new Set<string | undefined>();
  const ask = (): void => {
    for (const store of STORES) {
      const replica = replicaOn(cluster, store);
      if (replica !== undefined) {
        void cluster.readAt(store, replica.region, replica.peer.id, 'a', true).then((answer) => {
          if (!('error' in answer)) {
            shown.add(answer.value);
          }
        });
      }
    }
    cluster.scheduler.at(3, ask, { node: 0, kind: 'readers' });
  };
  ask();
  return shown;
}

describe('a replica that was edited while its region was unavailable', () => {
  test.each(STORES)(
    'on store %i is found by a reload before the region serves, and nobody reads it',
    async (edited) => {
      const cluster = await takenAway();
      await edit(cluster, edited);
      const shown = readers(cluster);
      await reload(cluster);
      await cluster.until('the region serves', () =>
        STORES.every((store) => {
          const serves = modeOn(cluster, store) === 'available';
          expect(
            serves && store === edited && replicaOn(cluster, store)?.fence === undefined,
            'it serves unfenced',
          ).toBe(false);
          return serves;
        }),
      );
      expect(await cluster.mustGet('a')).toBe('1');
      await cluster.mustPut('b', 'goes on');
      await cluster.advance(2_000);
      expect([...shown]).toEqual(['1']);
      expect(fenced(cluster)).toEqual([edited]);
      expect(cluster.leaderStore(REGION)).not.toBe(edited);
    },
  );

  test('is found when its store comes back after the reload, and nobody reads it', async () => {
    const cluster = await takenAway();
    const away = 3;
    await edit(cluster, away);
    cluster.crash(away, 'kill');
    await reload(cluster);
    await cluster.until('the region serves', () => modeOn(cluster, 1) === 'available');
    expect(await cluster.mustGet('a')).toBe('1');
    const shown = readers(cluster);
    // Reading all of a region takes long.
    cluster.machine(away).disk.setBehavior({ readDelayMs: [300, 400] });
    await cluster.restart(away);
    await cluster.until('the fence', () => replicaOn(cluster, away)?.fence?.reason === 'divergent');
    expect(await cluster.mustGet('a')).toBe('1');
    expect([...shown]).toEqual(['1']);
  });

  test.each([1, 3])('on store %i is found whenever that store loses its power during the reload', async (edited) => {
    for (let afterMs = 0; afterMs <= 120; afterMs += 6) {
      const cluster = await takenAway(1 + afterMs);
      await edit(cluster, edited);
      cluster.machine(edited).disk.setBehavior({ readDelayMs: [40, 60] });
      const shown = readers(cluster);
      await reload(cluster);
      await cluster.advance(afterMs);
      cluster.crash(edited, 'power-loss');
      await cluster.restart(edited);
      await cluster.until('the region serves', () => STORES.every((store) => modeOn(cluster, store) === 'available'));
      expect(fenced(cluster), `after ${afterMs} ms`).toEqual([edited]);
      expect(await cluster.mustGet('a')).toBe('1');
      await cluster.advance(100);
      expect([...shown]).toEqual(['1']);
    }
  });

  test.each(STORES)('on store %i is what everybody reads if people call it right', async (edited) => {
    const cluster = await takenAway();
    await edit(cluster, edited, 'imported');
    const shown = readers(cluster);
    await reload(cluster, edited);
    await cluster.until(
      'it leads',
      () => cluster.leaderStore(REGION) === edited && modeOn(cluster, edited) === 'available',
    );
    await cluster.advance(1_000);
    expect(fenced(cluster)).toEqual(STORES.filter((store) => store !== edited));
    expect([...shown]).toEqual(['imported']);
  });
});

test('a region whose replicas all differ stays away and locked until people say which is right', async () => {
  const cluster = await takenAway();
  await edit(cluster, 2, 'second');
  await edit(cluster, 3, 'third');
  const shown = readers(cluster);
  await reload(cluster);
  await cluster.until(
    'the reload gives up',
    () => replicaOn(cluster, 1)?.region.maintenance?.lock?.kind === 'operator',
  );
  await cluster.advance(1_000);
  expect([modeOn(cluster, 1), fenced(cluster), [...shown]]).toEqual(['unavailable', [], []]);
  await reload(cluster, 3);
  await cluster.until('somebody reads', () => shown.size > 0);
  await cluster.advance(1_000);
  expect([fenced(cluster), [...shown]]).toEqual([[1, 2], ['third']]);
});

test('the parts of a split are fenced though the store dies in the moment of the split', async () => {
  const cluster = await takenAway();
  await edit(cluster, 3);
  await reload(cluster);
  await cluster.until('the region serves', () => STORES.every((store) => modeOn(cluster, store) === 'available'));
  cluster.failpoints.set('3!split::before-create', { type: 'crash' });
  await cluster.mustAdmin(REGION, () => ({ type: 'split', keys: [utf8('b')] }));
  await cluster.until('its death', () => !cluster.isUp(3));
  await cluster.restart(3);
  expect(
    cluster
      .store(3)
      .status()
      .map(({ fence }) => fence?.reason),
  ).toEqual(['divergent', 'divergent']);
});

test.each(['reload', 'check'])('replicas that lost against an import do not outvote it in the next %s', async (how) => {
  const cluster = await takenAway();
  await edit(cluster, 2, 'imported');
  await reload(cluster, 2);
  await cluster.until('it leads', () => cluster.leaderStore(REGION) === 2 && modeOn(cluster, 2) === 'available');
  await (how === 'reload' ? reload(cluster) : cluster.mustAdmin(REGION, () => ({ type: 'compute-hash' })));
  await cluster.advance(2_000);
  expect([fenced(cluster), await cluster.mustGet('a')]).toEqual([[1, 3], 'imported']);
});

describe('a region that takes far longer to hash than a leader waits for news', () => {
  const PAGES = 20;
  const PAGE_MS = 500;

  /** Every store takes ten seconds to read the region, where the leader waits five. */
  async function large(): Promise<StoreCluster> {
    const cluster = await new Stage(1).start({ config: { consistencyCheckMs: 0, maintenanceTickMs: 100 } });
    cluster.observer = undefined;
    for (let page = 0; page < PAGES; page++) {
      await cluster.mustPut(`page ${page}`, 'x'.repeat(128 * 1024));
    }
    await cluster.settle();
    for (const store of STORES) {
      cluster.machine(store).disk.setBehavior({ readDelayMs: [PAGE_MS, PAGE_MS] });
    }
    return cluster;
  }

  test('is reloaded in one pass, without rests', async () => {
    const cluster = await large();
    await change(cluster, {});
    await reload(cluster);
    await cluster.until('the region serves', () => modeOn(cluster, 1) === 'available', (PAGES + 3) * PAGE_MS);
    expect(cluster.store(1).counters.checks).toMatchObject({ consistent: 1, incomplete: 0 });
  });

  test('is compared to the end, also if only a follower is slow', async () => {
    const cluster = await large();
    cluster.machine(1).disk.setBehavior({ readDelayMs: [0.1, 0.1] });
    await cluster.mustAdmin(REGION, () => ({ type: 'compute-hash' }));
    await cluster.until('the verdict', () => replicaOn(cluster, 1)?.consistency.finished !== undefined);
    expect(replicaOn(cluster, 1)?.consistency.finished).toMatchObject({ result: 'consistent', silent: [] });
  });

  test('is judged without a replica whose hash gets on no more', async () => {
    const cluster = await large();
    await cluster.mustAdmin(REGION, () => ({ type: 'compute-hash' }));
    await cluster.advance(3_000);
    cluster.machine(3).disk.setBehavior({ readDelayMs: [600_000, 600_000] });
    await cluster.until('the verdict', () => replicaOn(cluster, 1)?.consistency.finished !== undefined);
    expect(replicaOn(cluster, 1)?.consistency.finished).toMatchObject({ result: 'consistent', silent: [3] });
  });
});

test('a replica that restarts during a reload is compared, although it has its hash before it knows the leader', async () => {
  const cluster = await takenAway();
  cluster.failpoints.set('3!apply::before-compute-hash', { type: 'pause' });
  await reload(cluster);
  await cluster.advance(500);
  cluster.crash(3, 'kill');
  cluster.failpoints.clear();
  cluster.filters.add(({ to }) => to.storeId === 3);
  await cluster.restart(3);
  await cluster.advance(500);
  cluster.filters.clear();
  await cluster.until('the region serves', () => modeOn(cluster, 1) === 'available');
  expect(replicaOn(cluster, 1)?.consistency.finished).toMatchObject({ result: 'consistent', silent: [] });
});
