/** A running Assignment never keeps PD from replacing a lost voter, even without a spare store. It completes when the store returns. */
import { expect, test } from 'vitest';
import { defaultRule } from '../../../src/pd/schedule/placement/rule.ts';
import { DocumentWorld } from './document-world.ts';

const LIMIT = { timeout: 120_000 };
const casesOf = (stores: number[]) => ['default', 'other'].flatMap((rules) => stores.map((dead) => ({ rules, dead })));

function withPartitions(rules: string, primary: string, ranges: Record<string, string>): DocumentWorld {
  const made = new DocumentWorld(['pod1', 'pod2', 'pod3', 'pod4'], {
    warmupMaxMs: 0,
    proxyThresholdMs: 500,
    storeDownMs: 21_000,
  });
  made.world.region({ id: 1, on: ['1', '2', '3'] });
  if (rules === 'other') {
    made.world.placement.cluster.setRules([defaultRule(2), { ...defaultRule(1), id: 'third' }]);
  }
  for (const [start, end] of Object.entries(ranges)) {
    made.apply({ kind: 'Partition', metadata: { name: start }, spec: { range: { start, end }, primary } });
  }
  made.until('ready', () => Object.keys(ranges).every((name) => made.partition(name).status.ready));
  return made;
}

function pass(made: DocumentWorld, ticks: number): void {
  for (let i = 0; i < ticks; i++) {
    made.tick();
    made.world.regions.forEach(({ region }) => made.world.report(region.id));
  }
}

function expectRepairAndCompletion(made: DocumentWorld, dead: number): void {
  made.until(
    'the repair',
    () => {
      let isRepaired = true;
      for (const truth of made.world.regions.values()) {
        const live = truth.region.peers.filter(({ storeId, role }) => storeId !== dead && role === 'voter');
        if (truth.leader.storeId === dead) {
          truth.leader = live[0]!;
          truth.term++;
        }
        made.world.report(truth.region.id);
        isRepaired &&= live.length === 3 && truth.region.peers.length === 3;
      }
      return isRepaired;
    },
    1_000,
  );
  made.silent.clear();
  made.until(
    'the end',
    () => made.assignment('m1').status.phase === 'completed' && made.regionAt('a').leader.storeId === 4,
    1_000,
  );
}

test.each(casesOf([1, 4]))('with $rules rules, store $dead dies at any moment of a move', LIMIT, ({ rules, dead }) => {
  for (let ticks = 0; ticks < 10; ticks++) {
    const made = withPartitions(rules, 'pod1', { a: 'o' });
    const moveParams = { partition: 'a', from: 'pod1', to: 'pod4' };
    made.apply({ kind: 'Assignment', metadata: { name: 'm1' }, spec: { type: 'InterWorkerMove', moveParams } });
    pass(made, ticks);
    made.silent.add(dead);
    expectRepairAndCompletion(made, dead);
  }
});

test.each(casesOf([1, 2, 3, 4]))(
  'with $rules rules, store $dead dies while a merge aligns its regions',
  LIMIT,
  ({ rules, dead }) => {
    const made = withPartitions(rules, 'pod4', { a: 'f', h: 'o' });
    const mergeParams = { partitions: ['a', 'h'] };
    made.apply({ kind: 'Assignment', metadata: { name: 'm1' }, spec: { type: 'InWorkerMerge', mergeParams } });
    made.held.add('change-peer-joint');
    pass(made, 3);
    expect(made.regionAt('g').region.peers.map(({ role }) => role)).toContain('learner');
    made.silent.add(dead);
    pass(made, 150);
    made.held.clear();
    expectRepairAndCompletion(made, dead);
  },
);

test.each(['default', 'other'])(
  "with %s rules, a repair waits for a busy store and spares a Partition's follower",
  (rules) => {
    const made = withPartitions(rules, 'pod1', { a: 'o' });
    const { world } = made;
    const spec = {
      range: { start: 'a', end: 'o' },
      assignedPods: [
        { name: 'pod1', type: 'primary' },
        { name: 'pod4', type: 'follower' },
      ],
    };
    made.apply({ kind: 'Partition', metadata: { name: 'a' }, spec });
    const rolesOn = (store: number) =>
      made
        .regionAt('a')
        .region.peers.filter(({ storeId }) => storeId === store)
        .map(({ role }) => role);
    made.until('the follower', () => rolesOn(4).length > 0);
    world.addStore(5);
    made.silent.add(2).add(5);
    for (let i = 0; i < 300; i++) {
      world.beat(5, { isBusy: true });
      pass(made, 1);
    }
    expect([2, 4, 5].map(rolesOn)).toEqual([['voter'], ['learner'], []]);
    made.silent.delete(5);
    pass(made, 100);
    expect([2, 4, 5].map(rolesOn)).toEqual([[], ['learner'], ['voter']]);
  },
);

test('a lost voter is reported and replaced while the parts of a merge are proxies', () => {
  const made = withPartitions('default', 'pod1', { a: 'f', f: 'o' });
  const mergeParams = { partitions: ['a', 'f'], proxyThreshold: '10m' };
  made.apply({ kind: 'Assignment', metadata: { name: 'm1' }, spec: { type: 'InWorkerMerge', mergeParams } });
  made.until('the merge', () => made.assignment('m1').status.phase === 'proxying');
  const health = () =>
    made.world.placement.explainRegion(made.regionAt('a').region.id)?.find(({ name }) => name === 'healthy');
  made.silent.add(2);
  made.until('the report', () => health()?.refusal?.message.startsWith('down: 2;') === true, 300);
  pass(made, 300);
  expect(made.regionAt('a').region.peers.map(({ storeId }) => storeId)).toEqual([1, 3, 4]);
  expect([made.assignment('m1').status.phase, health()?.refusal]).toEqual(['proxying', undefined]);
});

test.each(['default', 'other'])('with %s rules, a follower votes only until the lost voter returns', (rules) => {
  const made = withPartitions(rules, 'pod1', { a: 'o' });
  const assignedPods = [
    { name: 'pod1', type: 'primary' },
    { name: 'pod4', type: 'follower' },
  ];
  made.apply({ kind: 'Partition', metadata: { name: 'a' }, spec: { range: { start: 'a', end: 'o' }, assignedPods } });
  const state = () => ({
    roles: Object.fromEntries(made.regionAt('a').region.peers.map(({ storeId, role }) => [storeId, role])),
    conditions: made.partition('a').status.conditions.map(({ message }) => message),
  });
  const healthy = { roles: { 1: 'voter', 2: 'voter', 3: 'voter', 4: 'learner' }, conditions: [] };
  pass(made, 30);
  expect(state()).toEqual(healthy);
  made.silent.add(2);
  pass(made, 300);
  expect(state()).toEqual({
    roles: { 1: 'voter', 3: 'voter', 4: 'voter' },
    conditions: ['pod pod4 votes until another store can take its vote'],
  });
  made.silent.clear();
  pass(made, 100);
  expect(state()).toEqual(healthy);
  const { epoch } = made.regionAt('a').region;
  pass(made, 100);
  expect(made.regionAt('a').region.epoch).toEqual(epoch);
});

test.each([
  ['c', 'learner'],
  ['a', 'voter'],
])('with the spare store in zone %s, the follower in zone c ends as a %s', (spareZone, role) => {
  const made = new DocumentWorld([], { warmupMaxMs: 0, locationLabels: ['zone'] });
  for (const [i, zone] of ['a', 'b', 'c', spareZone].entries()) {
    made.world.addStore(i + 1, [
      { key: 'name', value: `pod${i + 1}` },
      { key: 'zone', value: zone },
    ]);
  }
  made.world.region({ id: 1, on: ['1', '2', '3'] });
  const assignedPods = [
    { name: 'pod1', type: 'primary' },
    { name: 'pod3', type: 'follower' },
  ];
  made.apply({ kind: 'Partition', metadata: { name: 'a' }, spec: { range: { start: 'a', end: 'o' }, assignedPods } });
  pass(made, 60);
  expect(made.regionAt('a').region.peers.find(({ storeId }) => storeId === 3)?.role).toBe(role);
});
