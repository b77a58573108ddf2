/** The rules of merge planning, each for both regions and on both sides of its limit. */
import { describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { regionId, storeId } from '../../../src/base/ids.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { MIB } from '../../../src/base/units.ts';
import {
  followsPlan,
  type MergeLimits,
  nextAlignments,
  nextMerges,
  planGroup,
  planMerges,
  type PlanRegion,
} from '../../../src/meta/merge-plan.ts';
import type { Peer } from '../../../src/meta/region.ts';
import { type RegionInfo, toPlanRegion } from '../../../src/pd/cluster/region-info.ts';
import { DEFAULT_PLACEMENT_CONFIG, type PlacementConfig } from '../../../src/pd/defaults.ts';
import {
  canAnchor,
  firstRefusal,
  boundaryObstacle,
  mayJoin,
  mergeChecks,
  sourceRefusal,
} from '../../../src/pd/schedule/checker/merge-checks.ts';
import {
  chooseAlignment,
  chooseMerge,
  mergeCheckerChecks,
  type MergeCheckerContext,
} from '../../../src/pd/schedule/checker/merge-choice.ts';
import { MergeRuns } from '../../../src/pd/schedule/checker/merge-runs.ts';
import { leavesRoom } from '../../../src/pd/schedule/checker/merge-usage.ts';
import type { Operator } from '../../../src/pd/schedule/operator/operator.ts';
import { newlyVersioned, nextRound, planRange, storeObstacle } from '../../../src/pd/schedule/range-merge.ts';
import { refuse } from '../../../src/pd/schedule/verdict.ts';
import { numbered, type Partly, patch, span, stub } from '../../support/stubs.ts';
import { keyAt, MergingWorld, type Shape } from './merging-world.ts';

const HERE = [1, 2, 3];
const THERE = [4, 5, 6];
const REFUSAL = refuse('OperatorExists', 'claimed', 'wait');
const alike = (count: number): Shape[] => numbered(count, () => [100, HERE]);

/** Regions with ten keys each. Those of up to 200 bytes are small, and merges may fill 600 of 900 bytes. */
function planning(shapes: readonly Shape[] = alike(2), config: Partial<PlacementConfig> = {}) {
  const world = new MergingWorld(shapes, { regionMaxSizeBytes: 900, mergeSourceSizeMaxBytes: 200, ...config });
  const { cluster, controller } = world.placement;
  const context: MergeCheckerContext = {
    cluster,
    controller,
    nowMs: 1_000,
    startedMs: 0,
    splitAtMs: () => undefined,
    runs: new MergeRuns(),
    stopped: undefined,
    blockedRepair: () => undefined,
  };
  const info = (id: number): RegionInfo => cluster.tree.get(regionId(id)) as RegionInfo;
  const failed = (isAutomatic: boolean = true): string[] =>
    (isAutomatic
      ? mergeCheckerChecks(context, regionId(1), regionId(2))
      : mergeChecks(context, regionId(1), regionId(2), false)
    )
      .filter(({ refusal }) => refusal !== undefined)
      .map(({ name }) => name);
  return { world, context, info, failed };
}
type Planning = ReturnType<typeof planning>;
/** Changes the region or the store with this id. */
type Change = (p: Planning, id: number) => unknown;

const unchanged: Change = () => {};
const reported =
  (fields: Partly<RegionInfo>): Change =>
  ({ info }, id) =>
    patch(info(id), fields);
const claimed =
  (reason: string): Change =>
  ({ context: { cluster } }, id) => {
    const none = (): undefined => undefined;
    const claims = {
      pinnedReason: none,
      pausedReason: none,
      heldReason: none,
      keptReason: none,
      [reason]: ({ region }: RegionInfo) => (region.id === id ? REFUSAL : undefined),
    };
    Object.assign(cluster, { claims });
  };
const running =
  (operator: Partly<Operator>): Change =>
  ({ context }, id) =>
    patch(context, {
      controller: { runningOn: (region: number) => (region === id ? { kinds: [], ...operator } : undefined) },
    });
const damaged: Change = ({ context }, id) =>
  patch(context, {
    cluster: {
      damageOf: (region: number, peer: Peer) => (region === id && peer.storeId === 2 ? 'differs' : undefined),
    },
  });
const incomplete: Change = ({ context }, id) =>
  patch(context, { cluster: { isFullyReplicated: ({ region }: RegionInfo) => region.id !== id } });
const storeIn =
  (state: 'offline' | 'tombstone'): Change =>
  ({ context }, id) =>
    Object.assign(context.cluster.store(storeId(id))?.record.store ?? {}, { state });
const full: Change = ({ world }, id) => world.beat(id, { availableBytes: 0 });

describe.each([
  ['source', 1],
  ['target', 2],
])('the %s', (side, id) => {
  test.each<[string, Change, ('request' | 'run' | 'range')[]]>([
    ['not-paused', claimed('pausedReason'), ['request', 'run', 'range']],
    ['not-pinned', claimed('pinnedReason'), ['run', 'range']],
    ['not-held', claimed('heldReason'), ['request', 'range']],
    ['available', reported({ region: { maintenance: { mode: 'draining' } } }), ['run', 'range']],
    [
      'not-joint',
      ({ info }, region) => Object.assign(info(region).region.peers[1] ?? {}, { role: 'incoming-voter' }),
      ['request'],
    ],
    ['not-merging', reported({ merging: true }), ['request']],
    ['no-pending-peer', reported({ pendingPeers: [{ storeId: 2 }] }), ['request']],
    ['has-leader', reported({ leader: undefined }), ['request']],
    ['no-down-peer', reported({ downPeers: [{ peer: {} }] }), ['request', 'run']],
    ['not-damaged', damaged, ['request', 'run']],
    ['fully-replicated', incomplete, ['run']],
    ['no-operator', running({ isCancelable: true }), []],
    ['no-operator', running({ isCancelable: false }), ['request']],
    ['no-operator', running({ isCancelable: true, priority: 'urgent' }), ['request']],
  ])('fails the check %s (%#)', (name, change, stops) => {
    const p = planning();
    change(p, id);
    expect(p.failed().includes(`${side}-${name}`)).toBe(name !== 'not-held');
    expect(p.failed(false).includes(`${side}-${name}`)).toBe(stops.includes('request'));
    expect(mayJoin(p.context, p.info(3 - id), p.info(id))).toBe(!stops.includes('run'));
    expect(boundaryObstacle(p.context, p.info(1), p.info(2)) !== undefined).toBe(stops.includes('range'));
  });

  test.each([
    [500, []],
    [501, ['started-long-ago', `${side}-not-recently-split`]],
  ])('waits for the interval after a start and a split at %i ms', (atMs, names) => {
    const { context, failed, info } = planning(alike(2), { splitMergeIntervalMs: 500 });
    patch(context, { splitAtMs: (region: number) => (region === id ? atMs : undefined) });
    expect(sourceRefusal(context, info(id))?.message).toBe(
      names.length > 0 ? `region ${id} was split 0 s ago` : undefined,
    );
    patch(context, { startedMs: atMs });
    expect(failed()).toEqual(names);
  });

  test('must have a known size', () => {
    const { context, failed, info } = planning();
    patch(info(id), { sizeBytes: 0 });
    expect(failed()).toEqual([id === 1 ? 'source-small' : 'target-size-known']);
    expect(sourceRefusal(context, info(id))?.message).toContain('an unknown size');
    expect(mayJoin(context, info(3 - id), info(id))).toBe(false);
    expect(nextRound(context, planRange(context, FULL_RANGE))).toMatchObject({
      merges: [],
      obstacle: { code: 'TooLarge' },
    });
  });

  test('does not spread its versioning, unless the administrator allows that', () => {
    const { context, failed, info } = planning();
    const spread = (keepsPlain?: boolean): number[] =>
      planRange(context, FULL_RANGE, keepsPlain).groups.map(newlyVersioned);
    Object.assign(info(id), { versionedFor: 'transactions' });
    expect([failed(), mayJoin(context, info(1), info(2)), spread(), spread(true)]).toEqual([
      ['same-versioning'],
      false,
      [1],
      [0, 0],
    ]);
    Object.assign(info(3 - id), { versionedFor: 'transactions' });
    expect(failed()).toEqual([]);
  });

  test('is not taken from a repair by the merge of a range', () => {
    const p = planning([
      [100, HERE],
      [150, THERE],
    ]);
    running({ isCancelable: true, kinds: ['replica'] })(p, id);
    const { merges, alignments, obstacle } = nextRound(p.context, planRange(p.context, FULL_RANGE));
    expect([merges, alignments.length, obstacle?.message]).toEqual([[], id - 1, `region ${id} is being repaired`]);
  });
});

test.each<[keyof PlacementConfig, number, string]>([
  ['mergeSourceSizeMaxBytes', 100, 'source-small'],
  ['mergeSourceKeysMax', 10, 'source-small'],
  ['mergedSizeMaxBytes', 200, 'merged-size'],
  ['mergedSizeMaxBytes', 200, 'not-split-again'],
  ['regionMaxSizeBytes', 201, 'not-split-again'],
  ['regionMaxKeys', 21, 'not-split-again'],
  ['mergeQpsMax', 12, 'not-busy'],
  ['mergeFlowMaxBytes', 70, 'not-busy'],
])('%s must be at least %i for the check %s', (setting, limit, name) => {
  const [at, below] = [limit, limit - 1].map((value) => {
    const { info, failed } = planning(alike(2), { [setting]: value });
    patch(info(1), { keysPerSecond: 5, bytesReadPerSecond: 30 });
    patch(info(2), { loadPeaks: [{ untilMs: Infinity, keys: 7, bytes: 40 }] });
    return failed();
  });
  expect(at).toEqual([]);
  expect(below).toContain(name);
});

test.each([
  [200, 400, 200],
  [400, 400, 400],
  [10, 820, 200],
])('%i bytes fit into at most %i if sources may have %i', (bytes, targetBytes, mergeSourceSizeMaxBytes) => {
  const config = { ...DEFAULT_PLACEMENT_CONFIG, regionMaxSizeBytes: 900, mergeSourceSizeMaxBytes };
  expect(
    [0, 1].map((more) =>
      leavesRoom(
        stub({ config, regionMax: { bytes: 900, keys: 900 } }),
        stub({ bytes, keys: 1 }),
        stub({ bytes: targetBytes + more, keys: 1 }),
      ),
    ),
  ).toEqual([true, false]);
});

test.each([
  [100, 200, 20, true],
  [100, 199, 20, false],
  [100, 200, 19, false],
  [1, 50, 5, true],
  [2, 50, 5, false],
])(
  '%i bytes merge although one store splits above %i bytes or %i keys: %s',
  (bytes, regionMaxSizeBytes, regionMaxKeys, isMerged) => {
    const { world, failed } = planning([
      [bytes, HERE],
      [100, HERE],
    ]);
    world.beat(2, stub({ splitSettings: { regionMaxSizeBytes, regionMaxKeys, regionInitialSizeBytes: 0 } }));
    expect(failed()).toEqual(isMerged ? [] : ['not-split-again']);
  },
);

test.each<[Shape, Change, number, string[]]>([
  [[100, HERE], full, 5, ['target-stores-have-space']],
  [[1, HERE], full, 5, []],
  [[100, THERE], full, 5, []],
  [[100, HERE], storeIn('offline'), 5, ['target-stores-usable']],
  [[100, THERE], storeIn('offline'), 5, []],
  [[100, THERE], storeIn('tombstone'), 5, ['target-stores-usable', 'source-stores-connected']],
  [[100, HERE], storeIn('tombstone'), 2, ['source-stores-connected']],
])('every store of a merge is checked (%#)', (source, change, store, names) => {
  const p = planning([source, [150, THERE]]);
  change(p, store);
  expect(p.failed().filter((name) => name.includes('-stores-'))).toEqual(names);
  expect(canAnchor(p.context, p.info(2))).toBe(store === 2 || change === full);
});

test.each<[Shape[], number[] | string]>([
  [
    [
      [150, HERE],
      [100, HERE],
      [160, HERE],
    ],
    [2, 1],
  ],
  [
    [
      [160, HERE],
      [100, HERE],
      [150, HERE],
    ],
    [2, 3],
  ],
  [alike(2), [2, 1]],
  [
    [
      [99, HERE],
      [100, HERE],
    ],
    [1, 2],
  ],
  [
    [
      [160, HERE],
      [1, HERE],
      [150, THERE],
    ],
    [2, 1],
  ],
  [
    [
      [150, THERE],
      [1, HERE],
      [160, HERE],
    ],
    [2, 3],
  ],
  [
    [
      [150, THERE],
      [100, HERE],
    ],
    [2, 1],
  ],
  [
    [
      [50, THERE],
      [100, HERE],
      [890, THERE],
    ],
    'CheaperMerge',
  ],
  [
    [
      [100, HERE],
      [201, HERE],
    ],
    'TooLarge',
  ],
])('region 2 of %j chooses %j', (shapes, expected) => {
  const { context, info } = planning(shapes);
  const result = chooseMerge(context, info(2));
  expect(result?.type === 'ok' ? result.value.map(({ region }) => region.id) : result?.refusal.code).toEqual(expected);
});

test.each<[Change, number, boolean]>([
  [unchanged, 1, true],
  [reported({ sizeBytes: 1 }), 1, false],
  [claimed('pinnedReason'), 1, false],
  [storeIn('tombstone'), 2, false],
  [full, 5, false],
  [({ context }) => patch(context, { stopped: REFUSAL }), 1, false],
  [({ context }) => patch(context, { blockedRepair: () => REFUSAL }), 1, false],
  [({ context }) => patch(context, { controller: { storeRefusalOfMerge: () => REFUSAL } }), 1, false],
  [running({ kinds: ['merge'] }), 2, true],
  [running({ kinds: ['replica'] }), 2, false],
  [running({ isCancelable: true }), 1, false],
  [(p, id) => [running({ kinds: ['merge'] }), damaged].forEach((change) => change(p, id)), 2, false],
])('a region moves to its anchor only if it can merge there (%#)', (change, id, isMoved) => {
  const p = planning([
    [50, HERE],
    [50, HERE],
    [200, THERE],
  ]);
  p.context.runs.groupOf(p.context, p.info(1));
  change(p, id);
  expect(chooseAlignment(p.context, p.info(1))?.region.id).toBe(isMoved ? 3 : undefined);
});

describe('a run', () => {
  const idsOf = ({ context, info }: Planning, id: number): number[] =>
    context.runs
      .groupOf(context, info(id))
      .regions.map((one) => one.id)
      .toSorted((a, b) => a - b);

  test('ends at the size limit and at another run, and hands out its members in turn', () => {
    const p = planning(alike(8));
    expect([idsOf(p, 1), idsOf(p, 8)]).toEqual([
      [1, 2, 3, 4, 5, 6],
      [7, 8],
    ]);
    expect([1, 2, 3, 9].map((id) => p.context.runs.nextMembers(regionId(id)))).toEqual([
      [1, 2, 3, 4],
      [5, 6],
      [1, 2, 3, 4],
      [],
    ]);
  });

  test.each([reported({ keysPerSecond: 1e9 }), claimed('pinnedReason'), reported({ sizeBytes: 890 })])(
    'ends before a busy, pinned or full region, and is not stored for one region (%#)',
    (change) => {
      const p = planning(alike(4));
      change(p, 3);
      expect([idsOf(p, 1), idsOf(p, 4), p.context.runs.nextMembers(regionId(4))]).toEqual([[1, 2], [4], []]);
    },
  );

  test.each<[(p: Planning) => void, number]>([
    [({ context }) => context.runs.noteMerge(regionId(2), 10_999), 20_999],
    [({ context, info }) => context.runs.adopt(context.runs.groupOf(context, info(1)), 5_000), 15_000],
    [({ context, info }) => context.runs.noteAlignment(info(1), 5_000), 605_000],
  ])('is protected from balancing for a time after it has started (%#)', (start, untilMs) => {
    const p = planning();
    const { runs } = p.context;
    idsOf(p, 1);
    runs.noteMerge(regionId(1), 11_000);
    expect(runs.isMerging(p.info(1), 1_000)).toBe(false);
    start(p);
    expect(runs.nextMembers(regionId(1))).toEqual([1, 2]);
    runs.dropExpired(untilMs - 1);
    expect([untilMs - 1, untilMs].map((nowMs) => runs.isMerging(p.info(1), nowMs))).toEqual([true, false]);
    runs.dropExpired(untilMs + 9_998);
    expect(runs.isMerging(p.info(1), 0)).toBe(true);
    runs.dropExpired(untilMs + 9_999);
    expect(runs.isMerging(p.info(1), 0)).toBe(false);
  });
});

describe('the merge of a range', () => {
  test('names each boundary that stays', () => {
    const p = planning(alike(9), { regionMaxKeys: 100 });
    claimed('pinnedReason')(p, 9);
    expect(planRange(p.context, FULL_RANGE).kept.map(({ key, reason }) => [fromUtf8(key), reason.message])).toEqual([
      [keyAt(6), 'a region would exceed 600 B or 66 keys'],
      [keyAt(8), 'claimed'],
    ]);
  });

  test.each([
    [4_095, '', undefined],
    [4_096, '', keyAt(4_095)],
    [4_096, keyAt(4_096), undefined],
  ])('with %i regions and the end "%s" continues at %s', (count, end, next) => {
    const { context, info } = planning();
    const scan = (): RegionInfo[] =>
      numbered(count, (i) => ({ ...info(1), region: { ...info(1).region, range: span(keyAt(i), keyAt(i + 1)) } }));
    patch(context, { cluster: { tree: { scan }, isFullyReplicated: () => false } });
    expect(planRange(context, span('', end)).nextStart).toEqual(next && utf8(next));
  });

  test.each([
    [0, 9, 3],
    [1, 9, 1],
    [5, 9, 2],
    [6, 9, 3],
    [6, 2, 2],
  ])('with the limits %i and %i for each store starts %i merges', (mergeScheduleLimit, storeMergeLimit, count) => {
    const { context } = planning(alike(6), { mergeScheduleLimit, storeMergeLimit });
    expect(nextRound(context, planRange(context, FULL_RANGE)).merges).toHaveLength(count);
  });

  test.each<[number[], Change, number[], string | undefined]>([
    [THERE, full, [2], undefined],
    [THERE, full, [2, 5], 'StoreLowOnSpace'],
    [HERE, full, [2], undefined],
    [THERE, storeIn('offline'), [5], undefined],
    [THERE, storeIn('tombstone'), [5], 'StoreRemoved'],
    [HERE, reported({ reportedAtMs: undefined }), [2], 'NoLeader'],
  ])('names the obstacle of any of its stores (%#)', (stores, change, ids, code) => {
    const p = planning([
      [100, HERE],
      [100, stores],
    ]);
    ids.forEach((id) => change(p, id));
    expect(storeObstacle(p.context, planRange(p.context, FULL_RANGE).groups)?.code).toBe(code);
  });

  test('aligns regions that are far apart first, and leaves out empty ones', () => {
    const regions = numbered(9, (id) =>
      stub<PlanRegion>({ id, bytes: id === 7 ? 1 : 2, stores: id === 8 ? THERE : HERE, canAnchor: id === 8 }),
    );
    expect(nextAlignments(planGroup(regions), 3).map(({ id }) => id)).toEqual([1, 4, 0, 2, 3, 5, 6]);
  });
});

describe('a plan', () => {
  const regionOf = (bytes: number, stores: number[] = HERE, more: Partial<PlanRegion> = {}): PlanRegion => ({
    id: 0,
    bytes,
    keys: bytes,
    stores,
    canAnchor: true,
    joinsNext: true,
    ...more,
  });

  test.each([
    [
      [5, 5, 5, 5, 2],
      [2, 2, 1],
    ],
    [
      [5, 6],
      [1, 1],
    ],
    [
      [1, 1, 18, 1],
      [3, 1],
    ],
    [
      [19, 1, 1],
      [2, 1],
    ],
    [
      [2, 17],
      [1, 1],
    ],
  ])('groups the sizes %j as %j, with limits of 10 and 20', (sizes, lengths) => {
    for (const unlimited of ['bytes', 'keys']) {
      const limit = (size: number): MergeLimits => ({ bytes: size, keys: size, [unlimited]: Infinity });
      expect(
        planMerges(
          sizes.map((size) => regionOf(size)),
          limit(20),
          limit(10),
        ).map(({ regions }) => regions.length),
      ).toEqual(lengths);
    }
  });

  test.each<[PlanRegion[], number, number]>([
    [[regionOf(5), regionOf(5, THERE)], 0, 15],
    [[regionOf(5), regionOf(5), regionOf(10, THERE)], 2, 30],
    [[regionOf(6), regionOf(6), regionOf(10, THERE)], 0, 30],
    [[regionOf(1), regionOf(0, THERE), regionOf(0, THERE)], 1, 0],
    [[regionOf(5, HERE, { canAnchor: false })], -1, 0],
  ])('anchors at the cheapest, then the largest, then the first region (%#)', (regions, at, bytes) => {
    const { anchor, bytesToCopy } = planGroup(regions);
    expect([regions.indexOf(anchor as PlanRegion), bytesToCopy]).toEqual([at, bytes]);
  });

  test.each<[PlanRegion, PlanRegion, boolean]>([
    [regionOf(2), regionOf(2), true],
    [regionOf(2), regionOf(2, THERE), true],
    [regionOf(1, THERE), regionOf(2), false],
    [regionOf(2, [1, 2]), regionOf(2), false],
    [regionOf(1, [1, 2]), regionOf(2), true],
    [regionOf(1, [1, 2]), regionOf(2, HERE, { canAnchor: false }), false],
  ])('moves data only to the anchor (%#)', (source, target, isFollowed) => {
    expect(followsPlan(planGroup([regionOf(9, THERE)]), { source, target })).toBe(isFollowed);
  });

  test.each([
    [4, 1],
    [5, 0],
  ])('prefers the smaller source, and then the left one (%#)', (bytes, id) => {
    expect(nextMerges(planGroup([regionOf(5), regionOf(bytes, HERE, { id: 1 })]))).toMatchObject([{ source: { id } }]);
  });

  test.each<[Shape[], string[]]>([
    [
      [
        [50, HERE],
        [300, HERE],
      ],
      [],
    ],
    [
      [
        [50, HERE],
        [50, HERE],
      ],
      ['copies-least'],
    ],
    [
      [
        [1, HERE],
        [50, HERE],
      ],
      [],
    ],
    [
      [
        [50, HERE],
        [300, [1, 2, 4]],
      ],
      ['copies-least'],
    ],
  ])('for other stores holds back a merge, unless that is free and final (%#)', (shapes, names) => {
    const { context, info, failed } = planning([...shapes, [200, THERE]]);
    claimed('pinnedReason')(stub({ context }), 3);
    context.runs.adopt(planGroup([1, 3].map((id) => toPlanRegion(info(id), true))), 1_000);
    expect(failed()).toEqual(names);
  });

  test.each<[Shape[], number[], number | undefined]>([
    [
      [
        [100, HERE],
        [201, THERE],
        [250, HERE],
      ],
      [],
      2,
    ],
    [
      [
        [300, THERE],
        [100, HERE],
        [300, [1, 2, 4]],
      ],
      [],
      3,
    ],
    [
      [
        [300, [1, 2, 4]],
        [100, HERE],
        [300, THERE],
      ],
      [],
      1,
    ],
    [
      [
        [300, THERE],
        [100, HERE],
      ],
      [5],
      2,
    ],
    [
      [
        [150, THERE],
        [100, HERE],
      ],
      [5],
      2,
    ],
    [
      [
        [1, THERE],
        [1, HERE],
      ],
      [],
      undefined,
    ],
  ])('for region 2 of %j, with the full stores %j, has the anchor %s', (shapes, stores, id) => {
    const p = planning(shapes);
    stores.forEach((store) => full(p, store));
    expect(p.context.runs.groupOf(p.context, p.info(2)).anchor?.id).toBe(id);
  });

  test('has at most 4,096 regions', () => {
    const { context, info } = planning(alike(2), { regionMaxSizeBytes: MIB });
    patch(context, { cluster: { tree: { neighbours: () => ({ next: info(2) }) }, isFullyReplicated: () => true } });
    expect(context.runs.groupOf(context, info(1)).regions).toHaveLength(4_096);
  });

  test.each<[Change, number, number[]]>([
    [unchanged, 1, [3]],
    [running({ isCancelable: true, kinds: ['replica'] }), 3, []],
    [damaged, 2, []],
  ])('of a range aligns the regions that are not merging and can follow (%#)', (change, id, ids) => {
    const p = planning([
      [200, THERE],
      [50, HERE],
      [50, HERE],
    ]);
    change(p, id);
    expect(nextRound(p.context, planRange(p.context, FULL_RANGE)).alignments.map(([{ region }]) => region.id)).toEqual(
      ids,
    );
  });
});

test.each([
  [1_000, 'is still catching up'],
  [3_600_000, 'lags, and store 2'],
])('%i ms after the heartbeat of its store, a pending peer %s', (nowMs, text) => {
  const { context, info } = planning();
  patch(info(1), { pendingPeers: [{ storeId: 2 }] });
  expect(firstRefusal(mergeChecks({ ...context, nowMs }, regionId(1), regionId(2), false))?.message).toContain(text);
});

test.each([
  [9, 2, 'source-known'],
  [1, 9, 'target-known'],
  [1, 1, 'different-regions'],
])('the merge of %i into %i fails only the check %s', (source, target, name) => {
  expect(
    mergeCheckerChecks(planning().context, regionId(source), regionId(target)).filter(
      ({ refusal }) => refusal !== undefined,
    ),
  ).toMatchObject([{ name }]);
});

test('the only region has no merge, and no reason against one', () => {
  const { context, info } = planning([[500, HERE]]);
  expect(chooseMerge(context, info(1))).toBeUndefined();
});

test('an empty region needs no alignment, so no run is planned for it', () => {
  const { context, info } = planning([
    [1, HERE],
    [100, THERE],
  ]);
  expect([chooseAlignment(context, info(1)), context.runs.nextMembers(regionId(1))]).toEqual([undefined, []]);
});
