/** A boundary changes only when something gains. The model of PD runs with real sizes and times. */
import { expect, test } from 'vitest';
import { toHex, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { GIB, MIB } from '../../../src/base/units.ts';
import { Peaks } from '../../../src/pd/cluster/peaks.ts';
import { encodeAffinities } from '../../../src/pd/state/affinity-record.ts';
import { KeySample } from '../../../src/taskgroup/run/key-sample.ts';
import { numbered } from '../../support/stubs.ts';
import { AffinityWorld, type Area, HOUR, type Load, MINUTE } from './affinity-world.ts';
import { SMALL_REGIONS } from './world.ts';

const DAY = 24 * HOUR;
const TABLE: Area = [100_000, 200_000];
const tenant = (i: number): Area => [300_000 + 1_000 * i, 301_000 + 1_000 * i];
const quiet = (area: Area, other: Area = area): Load => ({ areas: [area, other], keysPerSecond: 1, drawn: 2 });

function worldWith(data: AffinityWorld['data'], boundaries: readonly string[] = [], stores = 6): AffinityWorld {
  const world = new AffinityWorld(SMALL_REGIONS, 1, stores);
  world.data.push(...data);
  world.splitTruth(1, boundaries.map(utf8));
  world.changes.length = 0;
  return world;
}

function idle(world: AffinityWorld, ms: number): void {
  world.loads = [];
  world.run(ms, undefined, ms / 8);
}

const changesOf = ({ changes }: AffinityWorld): string[] => changes.map(({ type, place }) => `${type} ${place}`);
const tenants = (count: number): AffinityWorld['data'] =>
  numbered(count, (i) => ({ area: tenant(i), bytes: 20 * MIB }));

test('a boundary that rare transactions keep crossing moves with one split and one merge', () => {
  const world = worldWith(tenants(7), ['3035']);
  world.loads = numbered(7, (i) => quiet(tenant(i)));
  world.run(4 * MINUTE);
  expect([changesOf(world), world.commits().plain]).toEqual([[], 0]);
  world.run(30 * MINUTE);
  expect(changesOf(world)).toEqual(['split 303000', 'merge 303500']);
  expect(world.commits().plain).toBeCloseTo(7);
});

test('all 16 cut tenants of an upgraded cluster become whole, also if PD fails over meanwhile', () => {
  const cuts = numbered(16, (i) => String(3_025 + 30 * i));
  const world = worldWith(tenants(50), cuts);
  world.loads = numbered(50, (i) => quiet(tenant(i)));
  world.roundsPerStep = 1;
  world.run(7 * MINUTE);
  world.restart();
  world.run(HOUR);
  expect(numbered(50, (i) => world.regionsIn(tenant(i)))).toEqual(numbered(50, () => 1));
  expect(world.regions.size).toBeLessThanOrEqual(20);
});

test.each<[string, Load[]]>([
  ['any two tenants', [quiet([300_000, 340_000])]],
  ['keys far apart', [quiet(tenant(2), [800_000, 900_000])]],
])('no boundary moves for transactions between %s', (_, loads) => {
  const world = worldWith([...tenants(40), { area: [800_000, 900_000], bytes: 20 * MIB }]);
  world.run(10 * MINUTE);
  world.changes.length = 0;
  world.loads = loads;
  world.run(30 * MINUTE);
  expect(changesOf(world)).toEqual([]);
});

test.each<[string, Load[], unknown[]]>([
  ['merges if it is idle', [], [expect.stringMatching(/^merge [23]00000$/)]],
  [
    'stays if it has plain writes',
    [{ areas: [[200_000, 210_000]], keysPerSecond: 10, kind: 'put', valueBytes: 100 }],
    [],
  ],
])('an empty region between two versioned ones %s', (_, writes, changes) => {
  const sides: Area[] = [
    [100_000, 110_000],
    [300_000, 310_000],
  ];
  const world = worldWith(
    sides.map((area) => ({ area, bytes: 90 * MIB })),
    ['2', '3'],
  );
  world.loads = [...sides.map((area): Load => ({ ...quiet(area), kind: 'tikv' })), ...writes];
  world.run(6 * MINUTE);
  expect(changesOf(world)).toEqual(changes);
});

function affinity(): AffinityWorld {
  const world = worldWith([{ area: TABLE, bytes: 1.3 * GIB, oldBytes: 1.3 * GIB }]);
  world.run(10 * MINUTE);
  world.loads = [{ areas: [TABLE, TABLE], keysPerSecond: 2_000 }];
  world.run(10 * MINUTE);
  expect(world.regionsIn(TABLE)).toBe(1);
  [world.changes.length, world.copiedBytes] = [0, 0];
  return world;
}

test('an affinity outlasts a night with a backup during which it is overwritten', () => {
  const world = affinity();
  world.isBackingUp = true;
  world.run(10 * MINUTE);
  idle(world, 2 * HOUR);
  expect(world.placement.cluster.tree.find(utf8('15'))!.sizeBytes).toBeGreaterThan(2.5 * GIB);
  world.isBackingUp = false;
  idle(world, 16 * HOUR);
  expect([changesOf(world), world.copiedBytes]).toEqual([[], 0]);
});

test('balancing copies nothing because of the old values of a backup', () => {
  const world = worldWith([...tenants(40), { area: TABLE, bytes: 60 * MIB, oldBytes: 2 * GIB }]);
  idle(world, 4 * HOUR);
  world.run(20 * MINUTE);
  [world.isBackingUp, world.copiedBytes] = [true, 0];
  world.run(20 * MINUTE);
  expect(world.copiedBytes).toBe(0);
});

test.each([
  ['for its parts only', 21, true],
  ['for all of it', 30, false],
  ['for nothing', 19, false],
])('an affinity on a full store, while the others have room %s', (_, availableGib, isSplit) => {
  const world = affinity();
  idle(world, 2 * HOUR);
  const { peers } = world.placement.cluster.tree.find(utf8('15'))!.region;
  world.stats = { availableBytes: availableGib * GIB };
  world.statsOf.set(peers[0]!.storeId, { availableBytes: 10 * GIB });
  world.run(2 * MINUTE);
  expect(world.regionsIn(TABLE) > 1).toBe(isSplit);
});

const CHANGES: Load = { areas: [TABLE], keysPerSecond: 2_000, kind: 'put' };
const GETS: Load = { areas: [TABLE], keysPerSecond: 40_000 };
const lagOf = ({ lagsMs }: AffinityWorld): number => Math.max(...lagsMs.values());

function afterPeak(load: Load, ms: number): AffinityWorld {
  const world = worldWith([{ area: TABLE, bytes: 8 * MIB }], ['125', '15', '175']);
  [world.loads, world.group] = [[load], { tasks: 4, changesPerTask: 1_000 }];
  world.run(ms);
  world.restart();
  return world;
}

const PEAKS: [string, Load, string][] = [
  ['a group', CHANGES, 'one task of group billing would have needed 100 % of its time for their changes'],
  ['load', GETS, 'the range served 10000 keys and 0 B per second'],
];

test.each(PEAKS)('a peak of %s keeps its boundaries for eight days, and PD says so', (_, load, text) => {
  const world = afterPeak(load, 12 * MINUTE);
  idle(world, 7 * DAY);
  expect(changesOf(world)).toEqual([]);
  const finding = world.placement.explainRegion(world.placement.cluster.tree.find(utf8('13'))!.region.id)!;
  expect(finding.find(({ name }) => name === 'merge-checker')?.refusal?.message).toMatch(
    new RegExp(`^at a peak at 2023-11-14T22:2\\d:\\d0Z, ${text}; that counts for another 2(4h0|3h5\\d)m`),
  );
  idle(world, DAY);
  world.run(5 * MINUTE);
  expect(world.regions.size).toBe(1);
});

test.each(PEAKS)('a peak of %s does not delay the merge of a range whose data was deleted', (_, load) => {
  for (const bytes of [0, MIB / 8]) {
    const world = afterPeak(load, 12 * MINUTE);
    [world.data[0]!.bytes, world.loads] = [bytes, []];
    world.run(7 * MINUTE);
    expect(world.regions.size).toBe(1);
  }
});

test('one burst of load keeps no boundary, but a burst that returns does', () => {
  const world = afterPeak(GETS, 2 * MINUTE);
  idle(world, HOUR);
  expect(world.regions.size).toBe(1);
  world.splitTruth([...world.regions.keys()][0]!, ['125', '15', '175'].map(utf8));
  world.loads = [GETS];
  world.run(2 * MINUTE);
  idle(world, DAY);
  expect(world.regions.size).toBe(4);
});

test('a task that falls behind gets its region split where the changes are, and keeps up after a pause', () => {
  const world = worldWith([{ area: TABLE, bytes: MIB }, ...tenants(4)]);
  [world.loads, world.group] = [[CHANGES], { tasks: 4, changesPerTask: 1_000 }];
  world.run(10 * MINUTE);
  expect([world.regionsIn(TABLE), world.regions.size, lagOf(world)]).toEqual([4, 4, 0]);
  idle(world, 16 * MINUTE);
  world.loads = [CHANGES];
  world.run(HOUR, () => expect(lagOf(world)).toBe(0));
});

test.each<[string, (world: AffinityWorld) => void]>([
  ['no task is idle', (world) => (world.loads = [{ ...CHANGES, keysPerSecond: 8_000 }])],
  ['all changes concern one key', (world) => (world.loads = [{ ...CHANGES, areas: [[130_000, 130_001]] }])],
])('no region is split for a group if %s', (_, change) => {
  const world = worldWith([{ area: TABLE, bytes: 8 * MIB }], ['125', '15', '175']);
  world.group = { tasks: 4, changesPerTask: 1_000 };
  change(world);
  world.run(10 * MINUTE);
  expect([lagOf(world) > 4 * MINUTE, changesOf(world).filter((text) => text.startsWith('split'))]).toEqual([true, []]);
});

test('a task reports the keys of its changes, unless they are appends', () => {
  const sampleOf = (keyAt: (i: number) => number): string[] => {
    const sample = new KeySample();
    numbered(100, (i) => sample.note([{ key: utf8(String(1_000 + keyAt(i))) }]));
    return sample.toHex();
  };
  expect(sampleOf((i) => (37 * i) % 100)).toEqual(
    numbered(32, (i) => toHex(utf8(String(1_000 + ((37 * (68 + i)) % 100))))),
  );
  // Concurrent writers append slightly out of order.
  expect(sampleOf((i) => i ^ 3)).toEqual([]);
});

test('dropping a group drops only its own peaks', () => {
  const peaks = new Peaks();
  for (const group of ['', 'billing', 'dropped']) {
    peaks.note({ range: FULL_RANGE, cause: group === '' ? 'load' : 'group', group, text: '', bytes: MIB });
  }
  peaks.keepGroups((group) => group === 'billing');
  expect(peaks.all.map(({ group }) => group)).toEqual(['', 'billing']);
});

test('the history stays small', () => {
  const peaks = new Peaks();
  peaks.advance(1_700_000_000_000, 8 * DAY);
  for (let i = 0; i < 2_000; i++) {
    const range = { ...FULL_RANGE, start: utf8(`tenant/${i}/`) };
    peaks.note({ range, cause: 'load', group: '', text: 'the range served 10000 keys and 0 B per second', bytes: MIB });
  }
  expect(peaks.all).toHaveLength(1_024);
  expect(encodeAffinities({ held: [], merging: [], peaks: peaks.all }).length).toBeLessThan(128 * 1_024);
});
