/** PD's decisions about affinities, with default settings and real sizes. */
import { expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { GIB, MIB } from '../../../src/base/units.ts';
import { affinityWarnings } from '../../../src/pd/affinity/explain.ts';
import { type PlacementConfig, withPlacementDefaults } from '../../../src/pd/defaults.ts';
import { numbered } from '../../support/stubs.ts';
import { AffinityWorld, type Area, HOUR, type Load, MINUTE } from './affinity-world.ts';
import { accepted, SMALL_REGIONS } from './world.ts';
import { FULL_RANGE, rangesEqual } from '../../../src/base/key-range.ts';
import { encodeRecord } from '../../../src/codec/record.ts';
import { FEATURE_LEVEL } from '../../../src/meta/feature-level.ts';
import { AffinityKeeper } from '../../../src/pd/affinity/keeper.ts';
import type { LeaderContext } from '../../../src/pd/leader-context.ts';
import { decodeAffinities, NO_AFFINITIES, type SavedAffinities } from '../../../src/pd/state/affinity-record.ts';
import { loadPdConfig } from '../../../src/server/config.ts';

const [INDEX, RECORDS, ARCHIVE]: [Area, Area, Area] = [
  [100_000, 200_000],
  [200_000, 300_000],
  [500_000, 900_000],
];
const BOTH: Area = [INDEX[0], RECORDS[1]];
const ORDERS: Load = { areas: [INDEX, RECORDS], keysPerSecond: 8_000 };
const IMAGES: Load = { areas: [[190_000, 230_000]], keysPerSecond: 250, valueBytes: MIB };
const TENANTS = numbered(4, (i): Area => [500_000 + i * 100_000, 600_000 + i * 100_000]);
const inTenants = (keysPerSecond: number): Load[] => TENANTS.map((area) => ({ areas: [area, area], keysPerSecond }));

function loaded(config: Partial<PlacementConfig> = {}, seed?: number, stores?: number): AffinityWorld {
  const world = new AffinityWorld({ ...SMALL_REGIONS, ...config }, seed, stores);
  world.data.push(
    { area: INDEX, bytes: 200 * MIB },
    { area: RECORDS, bytes: 800 * MIB },
    { area: ARCHIVE, bytes: 1.25 * GIB },
  );
  world.run(10 * MINUTE);
  return world;
}

function merged(stores?: number): AffinityWorld {
  const world = loaded({}, 1, stores);
  expect(world.regionsIn(BOTH)).toBeGreaterThan(12);
  world.loads = [ORDERS];
  world.run(5 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(1);
  return world;
}

const warningsIn = ({ placement }: AffinityWorld): string[] =>
  affinityWarnings(placement.affinities, placement.cluster).map(({ code }) => code);

const mergesIn = ({ changes }: AffinityWorld): number => changes.filter(({ type }) => type === 'merge').length;

test('a region stays whole for weeks after its last transactions, also under a new leader of PD', () => {
  const world = merged();
  expect(world.regionsIn(ARCHIVE)).toBeGreaterThan(12);
  world.loads = [];
  world.restart();
  world.run(20 * 24 * HOUR, undefined, 2 * HOUR);
  expect([world.regionsIn(BOTH), world.placement.affinities.held.length]).toEqual([1, 1]);
  expect(world.explanation(250_000)).toMatch(/have used .* together, so the range is not split below 2.0 GiB/);
  world.data[1]!.bytes = 2 * GIB;
  world.run(MINUTE);
  expect(world.regionsIn(BOTH)).toBeGreaterThan(12);
});

test('a region stays whole while its transactions use only a part of it', () => {
  const world = merged();
  world.loads = [{ areas: [INDEX, INDEX], keysPerSecond: 2_000 }];
  world.run(70 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(1);
});

test('a rare distant key neither prevents a merge nor extends it', () => {
  const world = loaded();
  world.loads = [ORDERS, { areas: [INDEX, [890_000, 900_000]], keysPerSecond: 80 }];
  world.run(10 * MINUTE);
  expect([world.regionsIn(BOTH), world.regionsIn(ARCHIVE) > 12]).toEqual([1, true]);
});

test.each<[string, number, Load[]]>([
  ['a short job', 40_000, [ORDERS]],
  ['a job with few transactions', HOUR, [{ ...ORDERS, keysPerSecond: 20 }]],
  [
    'transactions beside many gets',
    10 * MINUTE,
    [
      { ...ORDERS, keysPerSecond: 400 },
      { areas: [BOTH], keysPerSecond: 8_000 },
    ],
  ],
])('nothing is merged for %s', (_, ms, loads) => {
  const world = loaded();
  world.loads = loads;
  world.run(ms);
  world.loads = [];
  world.run(2 * MINUTE);
  expect(mergesIn(world)).toBe(0);
});

test.each<[string, RegExp, (world: AffinityWorld) => void, (() => void)?]>([
  [
    'are too large',
    /the regions hold 2\.\d GiB, which leaves no room below 2\.0 GiB/,
    (world) => (world.data[0]!.bytes = 1.5 * GIB),
  ],
  [
    'exceed a sixteenth of a disk',
    /no room below 640\.0 MiB/,
    (world) => (world.stats = { capacityBytes: 10 * GIB, availableBytes: 9 * GIB }),
  ],
  [
    'would overload one store',
    /would need about \d+ % of a core/,
    (world) =>
      (world.loads = [
        { ...ORDERS, keysPerSecond: 20_000 },
        { areas: [BOTH], keysPerSecond: 60_000 },
      ]),
  ],
  [
    'have large values between an index and its records',
    /would need about 1\d\d % of a core/,
    (world) => (world.loads = [{ ...ORDERS, keysPerSecond: 1_000 }, IMAGES]),
  ],
  [
    "TiKV's clients keep busy",
    /would need about 1\d\d % of a core/,
    (world) => (world.loads = [{ ...ORDERS, kind: 'tikv' }]),
  ],
  [
    'keep several tasks of a group busy',
    /one task of group billing would need about 200 % of its time/,
    (world) => (world.group = { tasks: 4, changesPerTask: 2_000 }),
  ],
  [
    'have a group that other changes overload',
    /group billing has not caught up/,
    (world) => {
      world.group = { tasks: 4, changesPerTask: 100 };
      world.loads = [
        { ...ORDERS, keysPerSecond: 400 },
        { areas: [ARCHIVE], keysPerSecond: 4_000, kind: 'put' },
      ];
    },
  ],
])('regions that %s are not merged, and PD says so', (_, reason, change) => {
  const world = loaded();
  world.loads = [ORDERS];
  change(world);
  world.run(10 * MINUTE);
  expect(world.placement.affinities.held).toEqual([]);
  expect(world.explanation(250_000)).toMatch(reason);
});

test('regions that would outgrow the limit within an hour are not merged', () => {
  const world = loaded();
  world.loads = [ORDERS];
  let explanations = '';
  world.run(10 * MINUTE, () => {
    world.data[1]!.bytes += 10 * MIB;
    explanations += world.explanation(250_000);
  });
  expect(mergesIn(world)).toBe(0);
  expect(explanations).toMatch(/grow by 1\.\d GiB an hour/);
});

test('growth is announced, ends the affinity, and a higher limit restores it', () => {
  const world = merged();
  const warnings = (): string[] => warningsIn(world);
  expect(warnings()).toEqual([]);
  world.data[1]!.bytes = 1.5 * GIB;
  world.run(MINUTE);
  expect([warnings(), world.regionsIn(BOTH)]).toEqual([['AffinityNearLimit'], 1]);
  world.data[1]!.bytes = 2 * GIB;
  world.run(MINUTE);
  expect([warnings(), world.regionsIn(BOTH) > 30]).toEqual([['AffinityLost'], true]);
  world.placement.cluster.setSettings(new Map([['affinity-size-max', 4 * GIB]]));
  world.run(10 * MINUTE);
  expect([warnings(), world.regionsIn(BOTH)]).toEqual([[], 1]);
});

test('the warning about an outgrown range stays for as long as its transactions run', () => {
  const world = merged();
  world.data[1]!.bytes = 2 * GIB;
  world.run(20_000);
  world.run(65 * MINUTE, () => expect(warningsIn(world)).toEqual(['AffinityLost']));
  world.restart();
  world.run(2 * MINUTE);
  expect(warningsIn(world)).toEqual(['AffinityLost']);
  world.loads = [];
  world.run(MINUTE);
  expect(warningsIn(world)).toEqual([]);
});

const GETS: Load = { areas: [BOTH], keysPerSecond: 50_000 };

test('gets that keep a store busy, or saturate it for 40 s in every 100, do not end an affinity', () => {
  const world = merged();
  world.loads = [ORDERS, { ...GETS, keysPerSecond: 20_000 }];
  world.run(5 * MINUTE);
  let step = 0;
  world.run(10 * MINUTE, () => (world.loads = step++ % 5 < 2 ? [ORDERS, GETS] : [ORDERS]));
  expect([world.regionsIn(BOTH), warningsIn(world)]).toEqual([1, []]);
});

test('minutes of saturation pause an affinity briefly, and for eight days if they return', () => {
  const world = merged();
  const burst = (): void => {
    world.loads = [ORDERS, GETS];
    world.run(3 * MINUTE);
    world.loads = [ORDERS];
    world.restart();
    world.run(4 * MINUTE);
    expect([world.regionsIn(BOTH) > 8, warningsIn(world)]).toEqual([true, ['AffinityLost']]);
  };
  burst();
  expect(world.explanation(250_000)).toMatch(/at a peak at .* counts for another \dm/);
  world.run(10 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(1);
  burst();
  for (const [idleMs, isMerged] of [
    [188 * HOUR, false],
    [4 * HOUR, true],
  ] as const) {
    world.loads = [];
    world.run(idleMs, undefined, idleMs / 4);
    world.loads = [ORDERS];
    world.run(5 * MINUTE);
    expect(world.regionsIn(BOTH) === 1).toBe(isMerged);
  }
});

test('the record of version 0.15.0 opens', () => {
  const [start, end] = [utf8('a'), utf8('b')];
  const saved = decodeAffinities(encodeRecord(1, [[[start, end]], [[start, end, 'calls', HOUR]], [[start, end]]]));
  expect([...saved.held, ...saved.merging].map((one) => rangesEqual(one, { start, end }))).toEqual([true, true]);
  expect(saved.peaks).toEqual([]);
});

test('a store that the transactions themselves saturate keeps the region', () => {
  const world = merged();
  world.loads = [{ ...ORDERS, keysPerSecond: 50_000 }];
  world.run(10 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(1);
});

test('a store that is saturated by a load that no split would spread keeps the region', () => {
  const world = merged();
  world.loadSplitObstacle = 'the load is concentrated on one key';
  world.loads = [ORDERS, { areas: [BOTH], keysPerSecond: 50_000 }];
  world.run(5 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(1);
});

test("a light load of TiKV's clients is merged, and is split again when it saturates the store", () => {
  const world = loaded();
  world.loads = [{ ...ORDERS, keysPerSecond: 2_000, kind: 'tikv' }];
  world.run(5 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(1);
  world.loads = [{ ...ORDERS, kind: 'tikv' }];
  world.run(10 * MINUTE);
  expect(world.regionsIn(BOTH)).toBeGreaterThan(12);
  world.loads = [{ ...ORDERS, keysPerSecond: 2_000, kind: 'tikv' }];
  world.run(2 * MINUTE);
  expect(world.explanation(250_000)).toMatch(/at a peak at .* counts for another 7d23h/);
});

test('cheap transactions that saturate a store are spread if the cluster is large enough to pay for it', () => {
  const world = merged(24);
  world.loads = [{ ...ORDERS, keysPerSecond: 35_000 }];
  world.run(5 * MINUTE);
  expect(world.regionsIn(BOTH)).toBeGreaterThan(12);
});

test.each([
  ['runs for 20 s in every 100', 5, false],
  ['has ended, also under a new leader of PD', Infinity, true],
])('slow merges finish and last if the job that began them %s', (_, period, restarts) => {
  const world = loaded();
  const [before, changes] = [world.regionsIn(BOTH), world.changes.length];
  world.roundsPerStep = 1;
  world.loads = [ORDERS];
  world.run(80_000);
  expect(world.regionsIn(BOTH)).toBeGreaterThan(4);
  if (restarts) {
    world.restart();
  }
  let step = 1;
  world.run(restarts ? 10 * MINUTE : 80 * MINUTE, () => (world.loads = step++ % period === 0 ? [ORDERS] : []));
  expect(world.regionsIn(BOTH)).toBe(1);
  expect(world.changes.slice(changes).map(({ type }) => type)).toEqual(numbered(before - 1, () => 'merge'));
});

test.each([
  ['spare tasks', { tasks: 4, changesPerTask: 20_000 }],
  ['one task, which more partitions would not help', { tasks: 1, changesPerTask: 2_000 }],
])('a group with %s prevents no merge', (_, group) => {
  const world = loaded();
  [world.loads, world.group] = [[ORDERS], group];
  world.run(10 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(1);
});

test('a group that falls behind gets a partition for each task, also in a small region, and keeps them', () => {
  const world = new AffinityWorld(SMALL_REGIONS);
  world.data.push({ area: BOTH, bytes: MIB });
  world.loads = [{ ...ORDERS, keysPerSecond: 140 }];
  world.run(2 * MINUTE);
  world.group = { tasks: 4, changesPerTask: 36 };
  world.run(4 * MINUTE);
  expect([world.regionsIn(BOTH), warningsIn(world)]).toEqual([4, ['AffinityLost']]);
  world.run(70 * MINUTE);
  expect([world.regionsIn(BOTH), Math.max(...world.lagsMs.values())]).toEqual([4, 0]);
});

test('a quiet time does not take the partitions from a group', () => {
  const world = new AffinityWorld(SMALL_REGIONS);
  const busy = [{ ...ORDERS, keysPerSecond: 140 }];
  world.data.push({ area: BOTH, bytes: MIB });
  world.loads = busy;
  world.run(2 * MINUTE);
  world.group = { tasks: 4, changesPerTask: 36 };
  world.run(4 * MINUTE);
  world.loads = [];
  world.run(15 * MINUTE);
  world.loads = busy;
  world.run(5 * MINUTE);
  expect([world.regionsIn(BOTH), Math.max(...world.lagsMs.values())]).toEqual([4, 0]);
});

test('a group that works off an old backlog leaves the region whole', () => {
  const world = merged();
  world.group = { tasks: 4, changesPerTask: 5_000 };
  world.lagsMs = new Map([...world.regions.keys()].map((id) => [id, HOUR]));
  world.run(10 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(1);
});

test('a Partition inside an affinity gets its own region and keeps it, until it is deleted', () => {
  const world = merged();
  const { resources, cluster } = world.placement;
  world.addStore(2, [{ key: 'name', value: 'pod2' }]);
  const spec = { range: { start: '22', end: '26' }, primary: 'pod2' };
  resources.store.apply(resources.planApply([{ kind: 'Partition', metadata: { name: 'part' }, spec }]).change!);
  world.run(5 * MINUTE);
  const changes = world.changes.length;
  world.run(10 * MINUTE);
  const { region, leader } = cluster.tree.find(utf8('23'))!;
  expect([fromUtf8(region.range.start), fromUtf8(region.range.end), leader?.storeId]).toEqual(['22', '26', 2]);
  expect([resources.store.partition('part')?.status.ready, world.changes.length]).toEqual([true, changes]);
  expect(world.explanation(150_000)).toMatch(/are not merged: .*Partition part/);
  resources.store.apply(resources.planDelete('Partition', 'part', 0).change!);
  world.run(10 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(1);
});

test('a dip of a heavy load starts no merge, but its end does', () => {
  const world = loaded();
  world.loads = [{ ...ORDERS, kind: 'tikv' }];
  world.run(3 * MINUTE);
  world.loads = [{ ...ORDERS, kind: 'tikv', keysPerSecond: 2_000 }];
  world.run(5 * MINUTE);
  expect([mergesIn(world), world.explanation(250_000)]).toEqual([
    0,
    expect.stringContaining('at a peak at 2023-11-14T22:'),
  ]);
  world.run(7 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(1);
});

test('each tenant gets a region of its own', () => {
  const world = loaded();
  world.loads = inTenants(2_000);
  world.run(10 * MINUTE);
  expect([
    TENANTS.map(([from, to]) => world.regionsIn([from + 2_000, to - 2_000])),
    world.regionsIn([502_000, 900_000]),
  ]).toEqual([[1, 1, 1, 1], 4]);
});

test('a requested split lasts for split-merge-interval', () => {
  const world = merged();
  const { id } = world.placement.cluster.tree.find(utf8('2'))!.region;
  accepted(world.placement.splitRegion(id, [utf8('2')]));
  world.placement.coordinator.noteSplit([id], 'admin');
  world.run(4 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(2);
  world.run(2 * MINUTE);
  expect(world.regionsIn(BOTH)).toBe(1);
});

test('records with growing keys are merged with their index', () => {
  const world = loaded();
  let newest = 296_000;
  world.run(4 * MINUTE, () => (world.loads = [{ ...ORDERS, areas: [INDEX, [newest, (newest += 100)]] }]));
  expect(world.regionsIn([INDEX[0], newest])).toBe(1);
});

test('the parts of a range that is no longer used split as usual', () => {
  const world = merged();
  world.loads = [];
  accepted(world.placement.splitRegion(world.placement.cluster.tree.find(utf8('2'))!.region.id, [utf8('2')]));
  world.run(2 * MINUTE);
  expect([world.regionsIn(BOTH) > 12, world.explanation(250_000)]).toEqual([true, '']);
});

test('the stored ranges follow the held ones, also if their number stays the same', () => {
  const world = loaded();
  const state = { featureLevel: FEATURE_LEVEL, affinities: NO_AFFINITIES };
  const log = { state, propose: ({ ranges }: { ranges: SavedAffinities }) => void (state.affinities = ranges) };
  const context = { env: { clock: world.time }, log, placement: world.placement, inBackground: () => {} };
  const keeper = new AffinityKeeper(context as unknown as LeaderContext);
  for (const area of [INDEX, BOTH]) {
    world.loads = [{ ...ORDERS, areas: [area, area] }];
    world.run(5 * MINUTE);
    state.affinities = { ...state.affinities, held: world.placement.affinities.held.map(() => FULL_RANGE) };
    keeper.tick();
    expect(state.affinities.held).toEqual(world.placement.affinities.held);
    expect(state.affinities.held.length).toBeGreaterThan(0);
  }
});

const STORE_LIMIT = {
  splitSettings: {
    regionInitialSizeBytes: 0,
    regionMaxSizeBytes: 256 * MIB,
    regionMaxKeys: 960_000,
    isMaxSizeGiven: true,
  },
};

test.each<[Partial<PlacementConfig>, AffinityWorld['stats'], number]>([
  [{}, {}, 2 * GIB],
  [{ affinitySizeMaxBytes: 0 }, {}, 0],
  [{ regionMaxSizeBytes: 96 * MIB }, {}, 96 * MIB],
  [loadPdConfig({}).config.placement, STORE_LIMIT, 256 * MIB],
  [loadPdConfig({ env: { BRAID_PLACEMENT__AFFINITY_SIZE_MAX: '2GiB' } }).config.placement, STORE_LIMIT, 2 * GIB],
  [{ regionMaxSizeBytes: 256 * MIB, affinitySizeMaxBytes: GIB }, STORE_LIMIT, GIB],
  [
    {},
    { splitSettings: { ...STORE_LIMIT.splitSettings, regionMaxSizeBytes: 96 * MIB, isMaxSizeGiven: true } },
    96 * MIB,
  ],
  // A store of 0.15.0, or one with a small disk, has a lower default.
  [{}, { splitSettings: { regionInitialSizeBytes: 0, regionMaxSizeBytes: 96 * MIB, regionMaxKeys: 960_000 } }, 2 * GIB],
  [{ affinitySizeMaxBytes: 100 * GIB }, {}, 6.25 * GIB],
])('the limit follows the settings and the stores (case %#)', (config, stats, limit) => {
  // PD completes its settings once for the file, and once more when it starts.
  const world = new AffinityWorld(withPlacementDefaults(withPlacementDefaults(config)));
  world.beat(2, stats);
  expect(world.placement.affinities.limitBytes).toBe(limit);
});
