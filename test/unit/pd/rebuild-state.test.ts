/** The ties in the plan of a rebuilt PD, and the state that it starts from. */
import { expect, test, vi } from 'vitest';
import { regionId, storeId } from '../../../src/base/ids.ts';
import { type Peer, type Region, unlistedStore } from '../../../src/meta/region.ts';
import { loadGroupRegions } from '../../../src/pd/replication/group-disk.ts';
import { type Inventory, planRebuild } from '../../../src/pd/replication/rebuild.ts';
import { loadState } from '../../../src/pd/state/state-log.ts';
import { rebuildPd } from '../../../src/server/pd/rebuild.ts';
import { instantEngine } from '../../support/instant-engine.ts';
import { numbered, someRegion, span, stub } from '../../support/stubs.ts';

const plan = (...inventories: Partial<Inventory>[]) =>
  planRebuild(
    inventories.map((more) => ({
      clusterId: 7n,
      storeId: 1,
      stores: [],
      regions: [someRegion()],
      largestId: 100,
      timeMs: 500,
      featureLevel: 4,
      ...more,
    })),
    { wallMs: 1_000.5, idsAhead: 50, timeAheadMs: 60_000 },
  );
const part = (id: number, start: string, end: string, version = 5, more: Partial<Region> = {}) =>
  someRegion({ id: regionId(id), range: span(start, end), epoch: { confVer: 1, version }, ...more });

test('the newer membership and the later start win, and a removal beats both, in either order', () => {
  const at = (id: number, address: string, startTimestamp: number) => ({
    ...unlistedStore(storeId(id), address),
    startTimestamp,
  });
  const older = {
    regions: [part(2, '', '')],
    stores: [
      at(9, 'only:1', 0),
      at(1, 'old:1', 1),
      at(2, 'only:2', 0),
      { ...at(8, 'gone:1', 1), state: 'tombstone' as const },
    ],
  };
  const newer = { stores: [at(1, 'new:1', 2), at(8, 'up:1', 2)] };
  for (const { regions, stores } of [plan(older, newer), plan(newer, older)]) {
    expect([regions, stores.map(({ address }) => address)]).toEqual([
      [someRegion()],
      ['new:1', 'only:2', '127.0.0.1:0', 'gone:1', 'only:1'],
    ]);
  }
});

test.each([[part(3, '', 'n', 4)], [part(2, '', 'm', 4)]])('an outdated descriptor fills no hole (%#)', (old) => {
  expect(() => plan({ regions: [part(2, 'm', ''), old] })).toThrow('current replica');
});

test('the number of replicas is the median of the voters, without learners', () => {
  const voters = (count: number) => ({
    peers: numbered(6, (i) => stub<Peer>({ id: 20 + i, storeId: 6 - i, role: i < count ? 'voter' : 'learner' })),
  });
  expect(
    plan({
      regions: [part(2, '', 'c', 5, voters(5)), part(3, 'c', 'm', 5, voters(1)), part(4, 'm', '', 5, voters(2))],
    }),
  ).toMatchObject({ maxReplicas: 2, unreadStoreIds: [2, 3, 4, 5, 6] });
});

test('the directory holds the whole plan, and is never overwritten', async () => {
  const engine = await instantEngine();
  const close = (engine.close = vi.fn(async () => {}));
  const open = vi.fn(async () => engine);
  const rebuild = () => rebuildPd(stub({ engines: { open }, clock: { wallMs: () => 1_000.5 } }), 'pd', plan({}));
  await rebuild();
  const state = await loadState(engine);
  expect([state.meta, state.idLimit, state.tsoSavedMs, state.timeReservedMs, state.featureLevel]).toMatchObject([
    { clusterId: 7n, bootstrapped: true, maxReplicas: 3, bootstrapWallMs: 1_000 },
    150,
    61_000,
    500,
    4,
  ]);
  expect([...state.stores.values()]).toMatchObject(
    [1, 2, 3].map((id) => ({ store: { id }, physicallyDestroyed: false, lastHeartbeatWallMs: 0 })),
  );
  expect((await loadGroupRegions(engine)).map(({ id }) => id)).toEqual([2]);
  await expect(rebuild()).rejects.toThrow('already holds');
  expect([open.mock.lastCall, close.mock.calls.length]).toEqual([[{ path: 'pd', createIfMissing: true }], 2]);
});
