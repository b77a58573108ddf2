/** What PD says about a region to the commands and the dashboard. */
import { expect, test } from 'vitest';
import { MIB } from '../../../src/base/units.ts';
import { regionDetailsFromWire } from '../../../src/client/admin/admin-wire.ts';
import { regionRow } from '../../../src/dashboard/observe/rows.ts';
import { lacksQuorum } from '../../../src/meta/region.ts';
import { findProblems, type Problem } from '../../../src/pd/cluster/statistics.ts';
import { refuse } from '../../../src/pd/schedule/verdict.ts';
import { operatorToWire, regionToWire } from '../../../src/server/pd/admin-wire.ts';
import { mergeSuggestions } from '../../../src/server/pd/checks/checks.ts';
import { accepted, key, peersOf, R, S, World } from './world.ts';

function oneRegion(sizeBytes = MIB, keys = 10): World {
  const world = new World({ warmupMaxMs: 0 }, [1, 2, 3, 4]);
  world.region({ id: 1, on: ['1', '2', '3'], sizeBytes, keys });
  return world;
}

function reason({ placement }: World, name: string): string | undefined {
  const finding = placement.explainRegion(R(1))?.find((one) => one.name === name);
  return finding?.refusal?.message ?? finding?.detail;
}

test.each([
  [MIB / 2, 1, false, /^it is within the maximum size of 1(\.0)? MiB/],
  [3 * MIB, 1, false, /^it is above the maximum size of 1(\.0)? MiB.*, but it has only one key$/],
  [39 * MIB, 39, true, /^it is above the maximum size.*, but it is pinned$/],
  [39 * MIB, 39, false, /^it is above the maximum size.*, so its leader splits it/],
])(
  'the size of %i bytes in %i keys is judged by the limit of its store (pinned: %s)',
  (bytes, keys, isPinned, text) => {
    const world = oneRegion(bytes, keys);
    world.beat(1, {
      splitSettings: { regionInitialSizeBytes: MIB, regionMaxSizeBytes: 96 * MIB, regionMaxKeys: 1_000 },
    });
    world.placement.cluster.claims.pinnedReason = () =>
      isPinned ? refuse('RegionPinned', 'it is pinned', '') : undefined;
    expect(reason(world, 'size')).toMatch(text);
  },
);

test.each([
  [1, MIB, 'stays, because the first score exceeds the second by no more than the tolerance'],
  [1, 2_000 * MIB, 'is so large that its move would only reverse the difference'],
  [20, MIB, 'may move there'],
])(
  'balancing says what it does with one of %i regions of %i bytes while a store is empty',
  (count, sizeBytes, text) => {
    const world = new World({ warmupMaxMs: 0 }, [1, 2, 3, 4]);
    for (let id = 1; id <= count; id++) {
      world.region({ id, start: `k${100 + id}`, end: `k${101 + id}`, on: ['1', '2', '3'], sizeBytes });
    }
    expect(reason(world, 'balance-region')).toContain(`and store 4 0 B; the region ${text}`);
  },
);

test("balancing compares the fullest of a region's stores with the emptiest other one", () => {
  const world = new World({ warmupMaxMs: 0 }, [1, 2, 3, 4, 5, 6]);
  world.region({ id: 1, end: 'm', on: ['1', '2', '3'], sizeBytes: MIB });
  world.region({ id: 2, start: 'm', on: ['2', '4', '6'], sizeBytes: 50 * MIB });
  expect(reason(world, 'balance-region')).toMatch(/^store 2 has the score .*, and store 5 0 B;/);
});

test('the move of a drain names the store', () => {
  const { placement, time } = oneRegion();
  const planned = placement.stores.planStoreState(S(3), 'removing', false);
  placement.cluster.applyStoreRecord(planned.type === 'ok' ? planned.value! : expect.unreachable(), time.nowMs);
  placement.tickPatrol();
  expect(placement.controller.runningOn(R(1))?.note).toBe('store 3 is being removed');
});

test('a move shows why the store refuses its snapshot', () => {
  const world = oneRegion();
  const operator = accepted(world.placement.moveRegion(R(1), S(3), S(4)));
  world.take().forEach((command) => world.execute(command));
  world.truth(1).pending.add(4);
  const rates = { doneBytes: 0, totalBytes: 0, bytesPerSecond: 0, logBytesPerSecond: 0, isFallingBehind: false };
  const copies = [{ ...rates, storeId: 4, phase: 'receiving', refusal: 'it is still deleting' }] as const;
  world.placement.onRegionHeartbeat({ ...world.heartbeatOf(1), copies });
  expect(operator.stepTimes[0]?.detail).toBe('store 4 refuses the snapshot for now: it is still deleting');
  expect(reason(world, 'learner-checker')).toBe('nothing to do until the running change has ended');
});

test.each([
  [[4], [], []],
  [[1], [1], ['replica down']],
  [[1, 2], [1, 2], ['no quorum']],
])('without the stores %j, the replicas on %j are down although no leader says so', (absent, down, marks: string[]) => {
  const isLost = marks.includes('no quorum');
  const world = oneRegion();
  world.advance(30_000);
  world.beatAll(absent);
  const { placement, time } = world;
  const region = regionDetailsFromWire(regionToWire(placement.cluster.tree.get(R(1))!, placement, time.nowMs));
  expect([region.downPeers.map(({ peer }) => peer.storeId), regionRow(region).marks]).toEqual([down, marks]);
  expect(
    findProblems(placement.cluster, time.nowMs).filter(({ code }) => code === 'RegionWithoutQuorum'),
  ).toMatchObject(isLost ? [{ regionId: 1, hint: 'bring back its stores that are down: 1, 2' }] : []);
});

test.each([
  [['1', '2'], [1], true],
  [['1', '2', '3', '4'], [1], false],
  [['1', '2', '3', '4'], [1, 2], true],
])('of the voters %j, those on %j are down, and the quorum is lost: %s', (on, down, isLost) => {
  const peers = peersOf(1, on);
  const downPeers = peers.filter(({ storeId }) => down.includes(storeId)).map((peer) => ({ peer }));
  expect(lacksQuorum({ peers, downPeers })).toBe(isLost);
});

test('a frozen source is not called idle or about to split after its operator was canceled', () => {
  const world = oneRegion(400 * MIB, 200);
  world.placement.onRegionHeartbeat({ ...world.heartbeatOf(1), merging: true });
  expect(reason(world, 'operator')).toBe('a merge has frozen it');
  expect(reason(world, 'size')).toMatch(/^it is above the maximum size.*, but a merge has frozen it$/);
});

test.each([
  ['KeySpaceHole', false],
  ['RegionWithoutLeader', true],
])('a split causes %s only if its parts do not report soon', (code, isNamed) => {
  const world = oneRegion();
  const { cluster, coordinator } = world.placement;
  const parts = [R(1), ...world.splitTruth(1, [key('m')])];
  coordinator.noteSplit(parts);
  world.report(1);
  world.placement.onSplitReport(isNamed ? parts.map((id) => world.truth(id).region) : []);
  const codes = (afterMs: number): string[] =>
    findProblems(cluster, world.time.nowMs + afterMs, (id) => coordinator.mergeContext().splitAtMs(id)).map(
      (problem) => problem.code,
    );
  expect([codes(0), codes(5_000)]).toEqual([[], [code]]);
});

test('CatchUpLogs is not called done without the reports of the stores', () => {
  const world = new World();
  world.region({ id: 1, end: 'm', on: ['1', '2', '3'] });
  world.region({ id: 2, start: 'm', on: ['1', '2', '3'] });
  const operator = accepted(world.placement.mergeRegions(R(1), R(2)));
  world.settle();
  world.commitMerge(1, 2);
  world.report(2);
  const { phases } = operatorToWire(operator, world.placement.cluster.config);
  expect([operator.status, ...phases.map(({ name }) => name)]).toEqual(['success', 'align', 'prepare', 'commit']);
});

test('a check of the regions adds the findings that leave the cluster healthy', () => {
  const world = new World({ warmupMaxMs: 0, regionMaxSizeBytes: 400 * MIB }, [1, 2, 3, 4, 5]);
  world.region({ id: 1, end: 'c', on: ['1', '2', '3'], sizeBytes: 700 * MIB });
  world.region({ id: 2, start: 'c', end: 'f', on: ['1', '2', '3', '4'] });
  world.region({ id: 3, start: 'f', end: 'm', on: ['1', '2', '5'] });
  world.region({ id: 4, start: 'x', on: ['1', '2', '3'] });
  world.advance(61_000);
  world.beatAll([5]);
  [2, 3].forEach((id) => world.report(id));
  world.placement.onRegionHeartbeat({ ...world.heartbeatOf(4), pendingPeers: world.truth(4).region.peers.slice(2) });
  const found = (check?: Parameters<typeof findProblems>[3]): string[] =>
    findProblems(world.placement.cluster, world.time.nowMs, undefined, check).map(
      ({ code, regionId, storeId }: Problem) => [code, regionId ?? '-', storeId ?? '-'].join(' '),
    );
  expect(found()).toEqual(['KeySpaceHole - -', 'StoreDisconnected - 5']);
  const details = ['ExtraReplica 2 -', 'RegionDownPeer 3 5', 'PendingReplica 4 3', 'StoreDisconnected - 5'];
  expect(found({ staleAfterMs: 60_000, staysWhole: () => false })).toEqual([
    'KeySpaceHole - -',
    'StaleReport 1 1',
    'Oversized 1 -',
    ...details,
  ]);
  expect(found({ staleAfterMs: 120_000, staysWhole: () => true })).toEqual(['KeySpaceHole - -', ...details]);
});

test('automatic merging is suggested for many small regions, unless it is on or resumes automatically', () => {
  const world = new World({ warmupMaxMs: 0 }, [1, 2, 3]);
  const suggestions = (isOn: boolean, untilWallMs?: number): string[] => {
    world.placement.switches.set('merge-checker', isOn, untilWallMs);
    return mergeSuggestions(world.placement);
  };
  for (let id = 1; id <= 20; id++) {
    expect(suggestions(false)).toEqual([]);
    world.region({ id, start: `k${100 + id}`, end: `k${101 + id}`, on: ['1', '2', '3'], sizeBytes: 1 });
  }
  expect(suggestions(false)).toEqual([expect.stringMatching(/20 of 20 regions .* scheduler resume merge-checker/)]);
  expect([suggestions(true), suggestions(false, Number.MAX_SAFE_INTEGER)]).toEqual([[], []]);
});
