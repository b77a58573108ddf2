/** Partitions of pods that leave the cluster: they go on in the steps of a move, and nothing points at nothing. */
import { expect, test } from 'vitest';
import { GIB } from '../../../src/base/units.ts';
import { documentProblems } from '../../../src/pd/documents/document-problems.ts';
import { type MoveSpec, primaryOf } from '../../../src/pd/documents/resource.ts';
import { DocumentWorld } from './document-world.ts';
import { S } from './world.ts';

const PODS = ['pod1', 'pod2', 'pod3', 'pod4'] as const;

function served(form: 'words' | 'pods', pods: readonly string[] = PODS): DocumentWorld {
  const made = new DocumentWorld(pods, { warmupMaxMs: 0, proxyThresholdMs: 2_000 });
  made.world.region({ id: 1, on: ['1', '2', '3'] });
  const pod = pods.at(-1) as string;
  const spec = form === 'words' ? { primary: pod } : { assignedPods: [{ name: pod, type: 'primary' }] };
  made.apply({ kind: 'Partition', metadata: { name: 'part1' }, spec: { range: { start: 'a', end: 'o' }, ...spec } });
  made.until('ready', () => made.partition('part1').status.ready);
  return made;
}

function setState(made: DocumentWorld, id: number, target: 'removing' | 'removed'): void {
  const { placement, time } = made.world;
  const planned = placement.stores.planStoreState(S(id), target, target === 'removed');
  if (planned.type === 'refused' || planned.value === undefined) {
    throw new Error(`the store is not ${target}: ${JSON.stringify(planned)}`);
  }
  placement.cluster.applyStoreRecord(planned.value, time.monoMs());
}

const problems = (made: DocumentWorld): string[] => documentProblems(made.store).map(({ code }) => code);

test.each(['words', 'pods'] as const)('a pod that is drained hands its Partitions over (%s)', (form) => {
  const made = served(form);
  setState(made, 4, 'removing');
  made.until('another pod serves, and the old one is empty', () => {
    const phase = made.store.list('Assignment').map(({ status }) => ('phase' in status ? status.phase : ''))[0] ?? '';
    const left = made.store.activeAssignments()[0]?.status.remainingMs ?? 0;
    if (phase === 'proxying' && left > 500) {
      // Old clients are sent on from there until the threshold is over.
      expect(made.world.placement.cluster.tree.ofStore(S(4)).peers.size).toBe(1);
    }
    return phase === 'completed' && made.world.placement.cluster.tree.ofStore(S(4)).peers.size === 0;
  });
  const [name] = made.store.list('Assignment').map(({ meta }) => meta.name);
  const phases = made
    .statusesOf(name ?? '')
    .map((shown) => (shown as { move?: { status: string } } | null)?.move?.status);
  expect([...new Set(phases)]).toEqual([undefined, 'loading', 'following', 'proxying', 'completed']);
  const { spec, status } = made.partition('part1');
  expect([['pod1', 'pod2', 'pod3'].includes(primaryOf(spec) ?? ''), status.ready, problems(made)]).toEqual([
    true,
    true,
    [],
  ]);
  expect(made.regionAt('a').leader.storeId).toBe(Number(primaryOf(spec)?.slice(3)));
});

test.each([
  [28 * GIB, 'pod2'],
  [28 * GIB - 1, 'pod3'],
])('if the next pod has %i bytes free, the only replica of a Partition of 8 GiB goes to %s', (availableBytes, pod) => {
  const made = new DocumentWorld(PODS.slice(0, 3), { warmupMaxMs: 0, maxReplicas: 1 });
  const { world } = made;
  world.region({ id: 1, on: ['1'], sizeBytes: 8 * GIB });
  made.apply({ kind: 'Partition', metadata: { name: 'part1' }, spec: { range: {}, primary: 'pod1' } });
  made.until('ready', () => made.partition('part1').status.ready);
  const beat = world.beat.bind(world);
  world.beat = (id) => beat(id, id === 2 ? { availableBytes } : {});
  world.beatAll();
  setState(made, 1, 'removing');
  made.until('another pod serves', () => primaryOf(made.partition('part1').spec) !== 'pod1');
  expect(primaryOf(made.partition('part1').spec)).toBe(pod);
});

test('a pod that is gone for good is replaced', () => {
  const made = served('pods');
  setState(made, 4, 'removing');
  made.silent.add(4);
  made.world.placement.switches.set('replica-checker', false);
  const { cluster } = made.world.placement;
  const { record } = cluster.store(S(4)) ?? {};
  // Somebody has declared it destroyed, and its replicas were replaced.
  const truth = made.regionAt('a');
  const peers = truth.region.peers.filter(({ storeId }) => storeId !== 4);
  truth.region = { ...truth.region, peers, epoch: { ...truth.region.epoch, confVer: truth.region.epoch.confVer + 1 } };
  truth.leader = peers[0] as (typeof peers)[number];
  truth.term++;
  made.world.report(truth.region.id);
  if (record !== undefined) {
    cluster.applyStoreRecord({ ...record, store: { ...record.store, state: 'tombstone' } }, made.world.time.monoMs());
  }
  for (let i = 0; i < 5; i++) {
    made.tick();
  }
  // Nobody may repair anything: then the documents say so.
  expect([made.partition('part1').status.ready, problems(made)]).toEqual([false, ['PartitionUnhealthy']]);
  made.world.placement.switches.set('replica-checker', true);
  made.until('another pod serves', () => made.partition('part1').status.ready);
  expect(primaryOf(made.partition('part1').spec)).not.toBe('pod4');
  expect(problems(made)).toEqual([]);
});

test('a pod that nobody could replace is emptied all the same, and the Partition says what is missing', () => {
  const made = served('words', ['pod1']);
  made.world.addStore(2);
  made.world.addStore(3);
  made.world.addStore(4);
  setState(made, 1, 'removing');
  made.until('the store is empty', () => made.world.placement.cluster.tree.ofStore(S(1)).peers.size === 0, 2_000);
  expect(problems(made)).toEqual(['PartitionUnhealthy']);
});

test('a move that waits for a pod that has died says so, also while its operator runs', () => {
  const made = served('pods', ['pod2', 'pod3', 'pod4', 'pod1']);
  made.held.add('change-peer');
  const moveParams = { partition: 'part1', from: 'pod1', to: 'pod2' };
  made.apply({ kind: 'Assignment', metadata: { name: 'm1' }, spec: { type: 'InterWorkerMove', moveParams } });
  made.until('loading', () => made.assignment('m1').status.phase === 'loading');
  made.silent.add(1);
  made.until('the condition', () => made.conditionsOf(made.assignment('m1')).includes('Unhealthy'));
  expect(problems(made)).toEqual(['PartitionUnhealthy']);
  made.silent.clear();
  made.held.clear();
  made.until('the end', () => made.assignment('m1').status.phase === 'completed');
});

test('a move waits for a destination that is down, and is undone when that store is removed', () => {
  const made = served('pods');
  made.world.addStore(5, [{ key: 'name', value: 'pod5' }]);
  made.held.add('change-peer');
  const moveParams = { partition: 'part1', from: 'pod4', to: 'pod5' };
  made.apply({ kind: 'Assignment', metadata: { name: 'm1' }, spec: { type: 'InterWorkerMove', moveParams } });
  made.until('loading', () => made.assignment('m1').status.phase === 'loading');
  made.silent.add(5);
  made.world.advance(600_000);
  made.until('the condition', () => made.conditionsOf(made.assignment('m1')).includes('Unhealthy'));
  setState(made, 5, 'removed');
  made.until('the cancellation', () => made.store.assignment('m1') === undefined && problems(made).length === 0);
  expect(made.partition('part1')).toMatchObject({
    spec: { pods: [{ name: 'pod4', type: 'primary' }] },
    status: { ready: true },
  });
});

test('a drain chooses another pod when the destination of its move is down', () => {
  const made = served('pods');
  made.world.addStore(5, [{ key: 'name', value: 'pod5' }]);
  setState(made, 4, 'removing');
  made.until('a move', () => made.store.activeAssignments().length > 0);
  const { to } = made.store.activeAssignments()[0]!.spec as MoveSpec;
  made.silent.add(Number(to.slice(3)));
  made.world.advance(600_000);
  const primary = () => primaryOf(made.partition('part1').spec);
  made.until('the end', () => primary() !== 'pod4' && made.store.activeAssignments().length === 0);
  expect(primary()).not.toBe(to);
  expect(`pod${made.regionAt('a').leader.storeId}`).toBe(primary());
});
